//! Reads server replies and delivers them to clients.

use super::backend::Backend;
use super::link::{LinkState, PendingRequest, Recipient, Skipped};
use super::links::LinkId;
use super::merge::is_error;
use super::permission::is_denial;
use super::reply_queue::RequestId;
use super::retry::Cause;
use super::{Relay, cluster};
use machine::{ConnId, Instant, Level, Now, Out, Token};

/// In place of WRONGPASS, for which a client would blame its own password.
const POOL_REFUSED: &[u8] =
    b"-NOAUTH Authentication required: the servers refuse the pool's redis_auth\r\n";

impl Relay {
    /// Handles an established server connection.
    pub(super) fn connected(&mut self, conn: ConnId, token: Token, out: &mut Out) {
        let link = self.links.attempt(token).and_then(|id| self.links.get_mut(id));
        let Some((server, login)) = link.map(|link| (link.server, link.login)) else {
            return out.close(conn);
        };
        // A node may take the proxy's certificate for a user's, whose rights are not the client's.
        let backend = &self.backends[usize::from(self.servers[server as usize].1)];
        let resets = self.links.tls && matches!(backend, Backend::Cluster(_));
        let (greeting, count) = self.logins.get(login).greeting(resets, self.renames_at(server));
        if self.links.connected(conn, token, greeting, count, out).is_none() {
            out.close(conn);
        }
    }

    /// Delivers every complete reply in a server's input.
    pub(super) fn replies(&mut self, id: LinkId, bytes: &[u8], now: Now, out: &mut Out) {
        let mut at = 0;
        while at < bytes.len() {
            let Some(link) = self.links.get_mut(id) else {
                at = bytes.len();
                break;
            };
            link.on_received(now.mono, out);
            match link.extent.find(&bytes[at..]) {
                Ok(None) => {
                    at += self.want_large_reply(id, &bytes[at..], out);
                    break;
                }
                Ok(Some(len)) => {
                    let reply = &bytes[at..at + len];
                    at += len;
                    self.reply(id, reply, now, out);
                }
                Err(why) => {
                    let target = &self.servers[link.server as usize].0;
                    let (host, port) = (&target.host, target.port);
                    out.log(
                        Level::Warning,
                        format_args!("Protocol error from server {host}:{port}: {why}"),
                    );
                    self.lost(id, None, now, out);
                }
            }
        }
        self.reply_writer.flush(out);
        out.consumed(at);
    }

    #[inline]
    pub(super) fn reply(&mut self, id: LinkId, reply: &[u8], now: Now, out: &mut Out) {
        let Some(link) = self.links.get_mut(id) else { return };
        if matches!(link.stage, LinkState::Handshake(..)) {
            return self.greeted(id, reply, now, out);
        }
        link.traffic.replies += 1;
        link.traffic.reply_bytes += reply.len() as u64;
        if let Some(PendingRequest {
            recipient: Recipient::Client(request_id),
            skip_replies: 0,
            ..
        }) = link.pending.front()
            && link.is_plain()
            && !matches!(reply[0], b'-' | b'!' | b'>')
            && !self.retries.has(request_id.conn)
        {
            let request_id = *request_id;
            link.pop_request();
            return self.deliver_batched(request_id, reply, now, out);
        }
        self.reply_writer.flush(out);
        self.check_health(id, reply, now, out);
        self.uncommon_reply(id, reply, now, out);
    }

    /// Slow path for any reply that is not simply a client's next one.
    fn uncommon_reply(&mut self, id: LinkId, reply: &[u8], now: Now, out: &mut Out) {
        let Some(link) = self.links.get_mut(id) else { return };
        let (server, owner) = (link.server, link.owner);
        if let Some(owner) = owner.filter(|_| link.is_pubsub) {
            return self.pubsub_received(id, owner, reply, now, out);
        }
        // Unsolicited data is a push message, and shared connections have no subscribers.
        let Some(expected) = link.pending.front().filter(|_| reply[0] != b'>') else { return };
        let recipient = expected.recipient;
        if link.skipped.count < expected.skip_replies {
            return self.skipped_reply(id, reply, now, out);
        }
        let has_asking = expected.leading_replies() > 0;
        let Skipped { first_error, replies: mut collected, .. } = std::mem::take(&mut link.skipped);
        // The server has refused MULTI and run the commands, which must not be sent again.
        let ran_singly = is_error(&collected);
        let is_denied = first_error.as_deref().is_some_and(is_denial);
        let mut errors = first_error.as_deref().into_iter().chain([reply]);
        if is_error(reply)
            && !ran_singly
            && !is_denied
            && errors.any(|error| self.handle_redirect(id, error, now, out))
        {
            return;
        }
        if let Recipient::Client(request_id) = recipient
            && self.repeats_read(id, request_id, reply, now, out)
        {
            return;
        }
        self.finish_request(id, now.mono);
        match (owner, recipient) {
            // Its keys are still watched.
            (Some(_), _) if ran_singly => drop(self.links.remove(id, out)),
            (Some(owner), Recipient::Client(_)) => {
                self.release_dedicated(id, owner, is_error(reply), now.mono, out);
            }
            _ => {}
        }
        let is_rejected = reply.starts_with(b"-MOVED ") || reply.starts_with(b"-EXECABORT ");
        let reply = match (recipient, &first_error) {
            (Recipient::Migration(_), Some(error)) => error,
            // Without permission for ASKING the node has redirected the request.
            (_, Some(error)) if has_asking && is_denied && !ran_singly && is_rejected => error,
            _ if collected.is_empty() => reply,
            _ => {
                collected.extend_from_slice(reply);
                &collected
            }
        };
        self.route_reply(recipient, (server, id), reply, now, out);
    }

    /// Handles a reply that precedes the final one of the oldest request.
    fn skipped_reply(&mut self, id: LinkId, reply: &[u8], now: Now, out: &mut Out) {
        let Some(link) = self.links.get_mut(id) else { return };
        let Some(request) = link.pending.front() else { return };
        let (skipped, leading) = (&mut link.skipped, request.leading_replies());
        let is_awaited = request.held_back > 0 && skipped.count == leading;
        if request.held_back == 0 && skipped.count >= leading {
            skipped.replies.extend_from_slice(reply);
        }
        skipped.count += 1;
        if is_error(reply) && skipped.first_error.is_none() {
            skipped.first_error = Some(reply.to_vec());
        }
        if is_awaited && is_error(reply) {
            let (recipient, server) = (request.recipient, link.server);
            self.links.remove(id, out);
            let reply = [cluster::DISCARDED.as_bytes(), &reply[1..]].concat();
            self.route_reply(recipient, (server, id), &reply, now, out);
        } else if is_awaited {
            link.send(out);
        }
    }

    /// Passes a reply received on `link` to its recipient.
    fn route_reply(
        &mut self,
        recipient: Recipient,
        link: (u32, LinkId),
        reply: &[u8],
        now: Now,
        out: &mut Out,
    ) {
        match recipient {
            Recipient::Client(request_id) => self.deliver(request_id, reply, now, out),
            Recipient::Auth(request_id) => self.auth_replied(request_id, reply, now, out),
            Recipient::Lookup(request_id) => self.looked_up(request_id, reply, now, out),
            Recipient::Verify(request_id) => self.verified(link.1, request_id, reply, now, out),
            Recipient::Permission(request_id) => {
                self.permission_checked(request_id, reply, now, out)
            }
            Recipient::Queued(request_id) => self.queued_checked(request_id, reply, now, out),
            Recipient::Discard => self.discarded(link.1, reply, now, out),
            Recipient::Probe(step) => self.probed(link, step, Some(reply), now, out),
            Recipient::SlotMap(_) => self.slots_received(link.0, reply, now.mono, out),
            Recipient::Migration(front) => self.markers_checked(front, reply, now.mono, out),
        }
    }

    /// Removes a connection's oldest request, and releases the connection if it was borrowed for
    /// it.
    pub(super) fn finish_request(&mut self, id: LinkId, now: Instant) {
        let Some(link) = self.links.get_mut(id) else { return };
        let (server, login) = (link.server, link.login);
        let borrows = |it: &PendingRequest| it.is_large() || it.is_suspect() || it.held_back > 0;
        let is_borrowed = link.owner.is_none() && link.pending.front().is_some_and(borrows);
        link.pop_request();
        if is_borrowed && self.links.shared(server, login) != Some(id) {
            self.links.release(id);
            self.sweep_after(now);
        }
    }

    /// Whether the oldest request of a connection is a read that has overtaken an earlier write of
    /// its client. It is then sent again after that write.
    fn repeats_read(
        &mut self,
        id: LinkId,
        request_id: RequestId,
        reply: &[u8],
        now: Now,
        out: &mut Out,
    ) -> bool {
        let link = self.links.get_mut(id).filter(|_| self.retries.precedes(request_id));
        let Some((link, expected)) = link.and_then(|link| Some((&*link, link.pending.front()?)))
        else {
            return false;
        };
        let (expected, bytes) =
            (expected.clone(), link.resend_buffer.all()[..expected.len].to_vec());
        if !self.has_overtaken(request_id, &expected, &bytes, reply, now, out) {
            return false;
        }
        if let Some((retry, _)) = self.take_for_retry(id, request_id, now.mono) {
            self.retry_later(retry, Cause::Unanswered, now.mono, out);
        }
        true
    }

    /// Updates a pool server's health. As in nutcracker, LOADING, OOM and BUSY count as failures.
    #[cold]
    fn check_health(&mut self, id: LinkId, reply: &[u8], now: Now, out: &mut Out) {
        let Some(link) = self.links.get_mut(id) else { return };
        let errors = [&b"-LOADING "[..], b"-OOM ", b"-BUSY "];
        let is_failure = errors.iter().any(|error| reply.starts_with(error));
        // The next reply comes here too, and ends the series of failures.
        link.proven = !is_failure;
        let front = self.servers[link.server as usize].1;
        match &mut self.backends[usize::from(front)] {
            Backend::Pool(members) if is_failure => members.failed(link.server, now, out),
            Backend::Pool(members) => members.record_success(link.server),
            Backend::Cluster(_) => {}
        }
    }

    /// Handles a handshake reply.
    #[cold]
    fn greeted(&mut self, id: LinkId, reply: &[u8], now: Now, out: &mut Out) {
        let Some(link) = self.links.get_mut(id) else { return };
        // The proxy may get its password before the servers do.
        let needs_none = reply.starts_with(b"-ERR AUTH <password> called without any password");
        if !is_error(reply) || needs_none || link.is_probing {
            let server = link.server;
            link.greeted(out);
            self.links.suspect.remove(&server);
            return;
        }
        // The handshake failed: all pending requests get its error.
        let Some(mut link) = self.links.remove(id, out) else { return };
        let front = usize::from(self.servers[link.server as usize].1);
        let wrong = reply.starts_with(b"-WRONGPASS") || reply.starts_with(b"-ERR invalid password");
        let reply = match self.backends[front] {
            Backend::Pool(_) if wrong => POOL_REFUSED,
            _ => reply,
        };
        if let Some(owner) = link.owner.filter(|_| link.is_pubsub) {
            out.queue(owner.conn, reply);
            return out.close_after_flush(owner.conn);
        }
        for (expected, _) in link.drain() {
            self.route_reply(expected.recipient, (link.server, id), reply, now, out);
        }
    }

    /// Like [`Relay::deliver`], but batches consecutive replies.
    #[inline]
    fn deliver_batched(&mut self, request_id: RequestId, reply: &[u8], now: Now, out: &mut Out) {
        let client =
            self.clients.get_mut(request_id.conn.0 as usize).and_then(Option::as_deref_mut);
        let Some(client) =
            client.filter(|client| client.replies.generation == request_id.generation)
        else {
            return;
        };
        client.replies.take(request_id, reply, self.reply_writer.buffer_for(request_id.conn, out));
        if client.waits && client.replies.is_empty() {
            self.reply_writer.flush(out);
            self.resume(request_id.conn, now, out);
        }
    }

    /// Gives a client a reply, or a part of one.
    pub(super) fn deliver(&mut self, request_id: RequestId, reply: &[u8], now: Now, out: &mut Out) {
        let Some(client) = self.client_mut(request_id.conn) else { return };
        if client.replies.generation != request_id.generation {
            return;
        }
        let mut buffer = out.take_reply(request_id.conn);
        let before = buffer.len();
        client.replies.take(request_id, reply, &mut buffer);
        let continues = client.waits && client.replies.is_empty();
        out.put_reply(request_id.conn, buffer, before);
        self.retries.answered(request_id, now.mono);
        if continues {
            self.resume(request_id.conn, now, out);
        }
    }

    /// Handles a CLUSTER SLOTS reply.
    #[cold]
    pub(super) fn slots_received(
        &mut self,
        server: u32,
        reply: &[u8],
        now: Instant,
        out: &mut Out,
    ) {
        let (asked, front) = self.servers[server as usize].clone();
        let ranges = cluster::read(reply, &asked);
        let ranges = ranges.filter(|ranges| !ranges.is_empty());
        let ranges: Option<Vec<(u16, u16, u32)>> = ranges.map(|ranges| {
            let number = |(first, last, target)| (first, last, self.server(&target, front));
            ranges.into_iter().map(number).collect()
        });
        let Backend::Cluster(cluster) = &mut self.backends[usize::from(front)] else { return };
        match ranges {
            Some(ranges) => cluster.set_slots(&ranges, now),
            None => {
                if is_error(reply) && cluster.refresh.failures == 0 {
                    let why = String::from_utf8_lossy(&reply[1..]);
                    let why = why.trim_end();
                    let advice =
                        if why.starts_with("NOAUTH") { " Give the proxy a password." } else { "" };
                    let text = format_args!("Cannot read the cluster's slot map: {why}{advice}");
                    out.log(Level::Warning, text);
                }
                cluster.refresh_failed(now);
            }
        }
    }
}
