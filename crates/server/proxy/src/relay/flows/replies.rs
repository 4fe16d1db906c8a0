//! Reads what servers send: replies to handshakes and to requests, and pub/sub messages.

use super::Relay;
use crate::client_state::INVALIDATION;
use crate::relay::backends::cluster::{self, DISCARDED};
use crate::relay::clients::LongReply;
use crate::relay::clients::client::Client;
use crate::relay::links::{Link, LinkId, Skipped, SubscriptionReply};
use crate::relay::merge::{LINE_ENDING, Pieces, is_denial, is_error};
use crate::relay::notifications;
use crate::relay::request::{ClientId, Recipient};
use connector::Target;
use machine::{Level, Now, Out};
use session::gate;
use std::fmt::Display;
use std::slice;
use std::sync::Arc;
use wire::reply::Protocol;

/// In place of WRONGPASS, for which a client would blame its own password.
const POOL_REFUSED: &[u8] =
    b"-NOAUTH Authentication required: the servers refuse the pool's redis_auth\r\n";
/// A subscriber with more unread output than this, in bytes, is disconnected.
const MAX_OUTPUT: usize = 32 << 20;

/// Whether a reply refuses a login. The proxy may get its password before the servers do.
pub(super) fn is_handshake_error(reply: &[u8]) -> bool {
    is_error(reply) && !reply.starts_with(b"-ERR AUTH <password> called without any password")
}

impl Relay {
    /// Delivers every complete reply in a server's input.
    pub(super) fn replies(&mut self, id: LinkId, bytes: &[u8], now: Now, out: &mut Out) {
        let mut at = 0;
        while at < bytes.len() {
            let Some(link) = self.links.get_mut(id) else {
                at = bytes.len();
                break;
            };
            link.on_received(now.mono, out);
            match link.scanner().find(&bytes[at..]) {
                Ok(None) => {
                    at += link.on_incomplete_reply(&bytes[at..], out);
                    break;
                }
                Ok(Some(len)) if link.has_parts() => {
                    let parts = link.take_parts(&bytes[at..at + len]);
                    at += len;
                    self.reply_in_parts(id, parts, now, out);
                }
                Ok(Some(len)) if link.awaits_log() && bytes[at] != b'>' => {
                    self.log_opened(id, &bytes[at..at + len], now, out);
                    at += len;
                }
                Ok(Some(_)) if link.has_only_unsent_requests() && bytes[at] != b'>' => {
                    self.protocol_error(id, &"a reply to no request", now, out);
                }
                Ok(Some(len)) => {
                    let reply = &bytes[at..at + len];
                    at += len;
                    self.reply(id, reply, now, out);
                }
                Err(why) => self.protocol_error(id, &why, now, out),
            }
        }
        self.clients.flush(out);
        out.consumed(at);
    }

    /// A node has answered the request for a reply log. If it cannot serve yet, the requests that
    /// have waited are retried, so that none of them runs without a log.
    #[cold]
    fn log_opened(&mut self, id: LinkId, reply: &[u8], now: Now, out: &mut Out) {
        let asked = self.links.server(id).map(|server| self.links.target(server));
        if asked.is_some_and(|asked| cluster::redirect(reply, asked).is_some()) {
            self.clients.flush(out);
            self.lost(id, None, now, out);
        } else if let Some(link) = self.links.get_mut(id) {
            link.on_log_opened(reply, out);
        }
    }

    #[cold]
    fn protocol_error(&mut self, id: LinkId, why: &dyn Display, now: Now, out: &mut Out) {
        let Some(link) = self.links.get(id) else { return };
        let Target { host, port } = self.links.target(link.server);
        out.log(Level::Warning, format_args!("Protocol error from server {host}:{port}: {why}"));
        self.clients.flush(out);
        self.lost(id, None, now, out);
    }

    /// The rest of a large string has arrived, with its line ending.
    #[cold]
    pub(super) fn large_reply(&mut self, id: LinkId, body: Arc<[u8]>, now: Now, out: &mut Out) {
        let Some(link) = self.links.get_mut(id) else { return };
        link.on_received(now.mono, out);
        let header = format!("${}\r\n", body.len() - 2);
        self.reply_in_parts(id, vec![Arc::from(header.as_bytes()), body], now, out);
    }

    /// Passes a long reply on without a copy, if its client or a merger is ready for it.
    #[cold]
    fn reply_in_parts(&mut self, id: LinkId, parts: Pieces, now: Now, out: &mut Out) {
        self.clients.flush(out);
        let Some(link) = self.links.get_mut(id) else { return };
        let request_id = link.next_client_request().filter(|request_id| {
            link.subscriber().is_none() && !self.retries.has(request_id.client.conn)
        });
        let len = parts.iter().map(|part| part.len()).sum::<usize>();
        if request_id.is_some_and(|request_id| self.clients.take_pieces(request_id, &parts, out)) {
            // The line ending takes the normal path and completes the request.
            link.count_replies(0, len - LINE_ENDING.len());
            self.reply(id, LINE_ENDING, now, out);
        } else {
            self.reply(id, &parts.concat(), now, out);
        }
        self.clients.flush(out);
    }

    /// Delivers a reply that another thread has merged.
    #[cold]
    pub(super) fn merged_reply(&mut self, reply: &LongReply, now: Now, out: &mut Out) {
        let is_sent = self.clients.take_pieces(reply.id, slice::from_ref(&reply.bytes), out);
        self.deliver(reply.id, if is_sent { LINE_ENDING } else { &reply.bytes }, now, out);
    }

    #[inline]
    pub(super) fn reply(&mut self, id: LinkId, reply: &[u8], now: Now, out: &mut Out) {
        let Some(link) = self.links.get_mut(id) else { return };
        if link.is_in_handshake() {
            return self.handshake_reply(id, reply, now, out);
        }
        link.count_replies(1, reply.len());
        if let Some(request_id) = link.next_client_request()
            && link.is_plain()
            && !matches!(reply[0], b'-' | b'!' | b'>')
            && !self.retries.has(request_id.client.conn)
        {
            link.pop_request();
            if self.clients.deliver(request_id, reply, out) {
                self.clients.flush(out);
                self.resume(request_id.client.conn, now, out);
            }
            return;
        }
        self.clients.flush(out);
        if let Some(keys) = reply.strip_prefix(INVALIDATION) {
            let login = link.login;
            if let Some(client) = self.links.login(login).tracker() {
                self.invalidate(client, Some(keys).filter(|keys| keys.starts_with(b"*")), out);
            }
            return;
        }
        self.backends[link.front].check_health(link, reply, now, out);
        if link.subscriber().is_some() {
            return self.pubsub_reply(id, reply, now, out);
        }
        self.uncommon_reply(id, reply, now, out);
    }

    /// Slow path for any reply that is not simply a client's next one.
    fn uncommon_reply(&mut self, id: LinkId, reply: &[u8], now: Now, out: &mut Out) {
        let Some(link) = self.links.get_mut(id) else { return };
        // Unsolicited data is a push message, and shared connections have no subscribers.
        let Some(pending) = link.pending().front().filter(|_| reply[0] != b'>') else { return };
        let (recipient, owner) = (pending.recipient, link.owner());
        let has_asking = pending.leading_replies() > 0;
        let Some(Skipped { first_error, replies: mut collected, .. }) = link.take_skipped() else {
            if !link.skip_reply(reply, out) {
                self.links.remove(id, out);
                let error = [DISCARDED.as_bytes(), &reply[1..]].concat();
                self.route_reply(recipient, id, Ok(&error), now, out);
            }
            return;
        };
        // The server has refused MULTI and run the commands, which must not be sent again.
        let ran_singly = is_error(&collected);
        let is_denied = first_error.as_deref().is_some_and(is_denial);
        let mut errors = first_error.as_deref().into_iter().chain([reply]);
        if is_error(reply)
            && !ran_singly
            && !is_denied
            && errors.any(|error| self.redirected(id, error, now, out))
        {
            return;
        }
        if let Recipient::Client(request_id) = recipient
            && self.repeats_read(id, request_id, reply, now, out)
        {
            return;
        }
        self.links.finish_request(id, now.mono);
        match (owner, recipient) {
            // Its keys are still watched.
            (Some(_), _) if ran_singly => self.links.close([id], out),
            (Some(owner), Recipient::Client(_)) => match self.clients.get(owner) {
                Some(client) if client.dedicated == Some(id) => {
                    client.release_dedicated(is_error(reply), &mut self.links, now.mono);
                }
                _ => self.links.close([id], out),
            },
            _ => {}
        }
        if let Recipient::Client(request_id) = recipient
            && self.continues_tail_read(request_id, reply, now.mono, out)
        {
            return;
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
        self.route_reply(recipient, id, Ok(reply), now, out);
    }

    #[cold]
    fn handshake_reply(&mut self, id: LinkId, reply: &[u8], now: Now, out: &mut Out) {
        let is_expected = |link: &Link| {
            let selects_first = self.links.login(link.login).selects_first;
            link.is_pinging() || selects_first && reply.starts_with(b"-NOAUTH")
        };
        if !is_handshake_error(reply) || self.links.get(id).is_some_and(is_expected) {
            return self.links.greeted(id, out);
        }
        let is_replica = |link: &Link| {
            let deployment = self.backends[link.front].deployment();
            deployment.is_some_and(|deployment| deployment.is_replica(link.server))
        };
        // The primary may accept the login, and gets the reads.
        if self.links.get(id).is_some_and(is_replica) {
            return self.lost(id, None, now, out);
        }
        // The handshake failed: all pending requests get its error.
        let Some(link) = self.links.remove(id, out) else { return };
        let is_wrong =
            reply.starts_with(b"-WRONGPASS") || reply.starts_with(b"-ERR invalid password");
        let is_pool = !self.backends[link.front].is_cluster();
        let reply = if is_wrong && is_pool { POOL_REFUSED } else { reply };
        if let Some(subscriber) = link.subscriber() {
            out.queue(subscriber.conn, reply);
            return out.close_after_flush(subscriber.conn);
        }
        for pending in link.pending() {
            self.route_reply(pending.recipient, id, Ok(reply), now, out);
        }
    }

    /// Handles a reply or message on a subscriber's connection.
    fn pubsub_reply(&mut self, id: LinkId, reply: &[u8], now: Now, out: &mut Out) {
        let Some(link) = self.links.get_mut(id) else { return };
        let Some(subscriber @ ClientId { conn, .. }) = link.subscriber() else { return };
        // The first word of a list, such as `message`.
        let kind = reply.split(|byte| *byte == b'\n').nth(2).unwrap_or_default().trim_ascii_end();
        let server = link.server;
        let is_hidden = self.clients.get(subscriber).is_some_and(|client| {
            client.notifications.is_some()
                && client.pubsub_links.first() != Some(&id)
                && !notifications::is_forwarded(reply, kind)
        });
        if link.take_pong(reply, kind) {
            return;
        } else if link.pending().is_empty() {
            return match kind {
                _ if is_hidden => {}
                // Its slot has moved. A plain client subscribes again only on a new connection.
                b"sunsubscribe" => out.close_after_flush(conn),
                _ if out.queued(conn) > MAX_OUTPUT => self.drop_subscriber(subscriber, out),
                _ => out.queue(conn, reply),
            };
        }
        let (error, is_subscribed) = match link.subscription_reply(reply, kind) {
            SubscriptionReply::Forward if is_hidden => return,
            SubscriptionReply::Forward => return out.queue(conn, reply),
            SubscriptionReply::Kept => return,
            SubscriptionReply::Done { error, is_subscribed } => (error, is_subscribed),
        };
        let redirect = self.backends.apply_redirect(id, &error, &mut self.links, now.mono);
        // A RESP2 client is restricted while any subscription remains.
        if let Some((client, session)) = self.clients.with_session(subscriber)
            && session.protocol == Protocol::Resp2
        {
            if !is_subscribed {
                client.pubsub_links.retain(|own| *own != id);
                self.links.remove(id, out);
            }
            session.set_closed(gate::UNSUBSCRIBED, !client.pubsub_links.is_empty());
        }
        if redirect.is_some() {
            return self.defer_held(conn, now, out);
        }
        self.with_client(conn, now, out, |_, cx| {
            let Client { notifications, held, .. } = &mut *cx.client;
            let names = Vec::from_iter(held.iter().flatten().skip(1).map(|name| &name[..]));
            let names = error.is_empty().then_some(&names[..]);
            // The held request is dispatched again, until the client's own server has answered it.
            if !notifications.as_mut().is_some_and(|own| own.on_answered(server, names)) {
                cx.client.held = None;
                cx.reply(&error);
            }
        });
        self.resume(conn, now, out);
    }

    #[cold]
    fn drop_subscriber(&mut self, id: ClientId, out: &mut Out) {
        let Some((client, session)) = self.clients.with_session(id) else { return };
        let address = session.remote();
        let text = format_args!(
            "Closing subscriber {address}: it has not read its last {MAX_OUTPUT} bytes"
        );
        out.log(Level::Warning, text);
        client.close_links(&mut self.links, out);
        out.close(id.conn);
    }
}
