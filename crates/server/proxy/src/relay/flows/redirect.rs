//! Follows redirects, and sends rejected requests again.

use super::Relay;
use crate::relay::backends::cluster::{self, Redirect};
use crate::relay::links::{Link, LinkId};
use crate::relay::merge::is_error;
use crate::relay::request::{OutgoingRequest, PendingRequest, Recipient, RequestId};
use crate::relay::retries::{self, Cause, Overtaking, RETRY_TIMEOUT, RETRY_TIMEOUT_ERROR, Retry};
use crate::stream_tail::TailRead;
use machine::{Instant, Now, Out};
use wire::reply::Protocol;

pub(super) const OUTCOME_UNKNOWN: &[u8] =
    b"-ERR The server was lost before it answered: the command may have been executed\r\n";

impl Relay {
    /// Handles an error reply to a connection's oldest request. Returns true if it was a redirect
    /// or a transient error, in which case the request has been taken over for retry.
    #[cold]
    pub(super) fn redirected(&mut self, id: LinkId, error: &[u8], now: Now, out: &mut Out) -> bool {
        let Some(link) = self.links.get(id) else { return false };
        let server = link.server;
        if !self.backends[link.front].is_cluster() {
            return false;
        }
        let Some(kind) = cluster::redirect(error, self.links.target(server)) else { return false };
        let request_id = match link.pending().front().map(|pending| pending.recipient) {
            Some(Recipient::Client(request_id)) => request_id,
            // The error of a verification is read by `verified`. Queued commands go to any node.
            Some(Recipient::Verify(_) | Recipient::Queued(_)) => return false,
            _ => {
                self.backends.apply_redirect(id, error, &mut self.links, now.mono);
                return false;
            }
        };
        let is_marked = cluster::rejects_script(error);
        if !is_marked && link.has_log() && self.awaits_script(link) {
            // On this link, the node marks its rejections, so this error is the script's own.
            return false;
        }
        let Some(mut retry) = self.take_for_retry(id, request_id, now.mono) else { return true };
        let renames = self.frontends.renames(retry.front);
        let had_asking = retry.strip_asking(renames);
        let parsed = self.commands.parse(&self.frontends, retry.front, &retry.bytes);
        let is_harmless = kind == Redirect::Later && !retry.pending.writes;
        if let Some(command) = parsed.script.filter(|_| !is_marked && !is_harmless) {
            // A script can return any error, also one that looks like a redirect, after it has
            // written. The error is believed only if the same node rejects the same command with an
            // empty script too, which needs no further permission.
            let mut request = if had_asking { retries::asking(renames) } else { Vec::new() };
            let count = parsed.keys.len().to_string();
            let mut args: Vec<&[u8]> = vec![b"", count.as_bytes()];
            args.extend(parsed.keys.iter().map(Vec::as_slice));
            renames.encode(command, &args, &mut request);
            let recipient = Recipient::Verify(request_id);
            let mut check = PendingRequest::query(recipient, &request, now.mono);
            check.skip_replies = u32::from(had_asking);
            self.links.send(server, retry.login, check, &request, out);
            retry.cause = Cause::Unverified(error.to_vec());
            self.retries.add(retry, &mut self.backends, now.mono);
        } else {
            self.redirect(id, retry, error, now, out);
        }
        self.retries.add_barrier(request_id.client.conn, id, &self.links);
        true
    }

    /// Whether the oldest request of a link is a script.
    fn awaits_script(&self, link: &Link) -> bool {
        let parse = |bytes: &[u8]| self.commands.parse(&self.frontends, link.front, bytes);
        link.copy_oldest().is_some_and(|(_, bytes)| parse(&bytes).script.is_some())
    }

    /// The node has answered the empty script, or the connection to it was lost (an empty `reply`).
    #[cold]
    pub(super) fn verified(
        &mut self,
        link: LinkId,
        id: RequestId,
        reply: &[u8],
        now: Now,
        out: &mut Out,
    ) {
        let Some(retry) = self.retries.take_unverified(id, now.mono) else { return };
        let asked = self.links.server(link).map(|server| self.links.target(server));
        if is_error(reply) && asked.is_some_and(|asked| cluster::redirect(reply, asked).is_some()) {
            return self.redirect(link, retry, reply, now, out);
        }
        self.backends[retry.front].refresh_soon(now.mono);
        let Cause::Unverified(error) = retry.cause else { return };
        self.outcomes.unknown += u64::from(reply.is_empty());
        self.deliver(id, if reply.is_empty() { OUTCOME_UNKNOWN } else { &error }, now, out);
    }

    /// Takes the oldest request off a connection. `None`: its client has left.
    fn take_for_retry(&mut self, from: LinkId, id: RequestId, now: Instant) -> Option<Retry> {
        let link @ &Link { front, login, .. } = self.links.get(from)?;
        let (pending, bytes) = link.copy_oldest()?;
        let mut retry = Retry { id, cause: Cause::Unanswered, front, login, pending, bytes };
        self.links.finish_request(from, now);
        // Requests pipelined after it are redirected too, in order; no new ones may overtake them.
        self.clients.get(id.client)?.waits = true;
        retry.pending.prepare_retry(&mut retry.bytes, now);
        retry.pending.tries = retry.pending.tries.saturating_add(1);
        Some(retry)
    }

    /// Acts on an error that is known to come from the node itself, not from a script.
    fn redirect(&mut self, link: LinkId, mut retry: Retry, error: &[u8], now: Now, out: &mut Out) {
        retry.cause = match self.backends.apply_redirect(link, error, &mut self.links, now.mono) {
            Some(Redirect::Moved(slot, _)) => {
                retry.pending.shard = slot;
                Cause::Redirected(None)
            }
            Some(Redirect::Ask(target)) => {
                Cause::Redirected(Some(self.links.server_index(&target, retry.front)))
            }
            _ => Cause::Rejected(error.to_vec()),
        };
        if self.abort_watching_exec(&retry, now, out) {
            return;
        }
        let is_next =
            !self.retries.precedes(retry.id) && now.mono < retry.pending.since + RETRY_TIMEOUT;
        if let Cause::Redirected(importer) = retry.cause
            && is_next
            && (importer.is_some() || retry.pending.retries_immediately())
        {
            self.resend(retry, now.mono, out);
        } else {
            self.retries.add(retry, &mut self.backends, now.mono);
        }
    }

    /// A transaction after WATCH cannot be retried, because the watched keys may have changed. If
    /// the request is one, answers EXEC with a null and returns true.
    pub(super) fn abort_watching_exec(&mut self, retry: &Retry, now: Now, out: &mut Out) -> bool {
        let Retry { id, front, pending, bytes, .. } = retry;
        if !pending.dedicated || !self.commands.is_transaction(&self.frontends, *front, bytes) {
            return false;
        }
        let protocol = self.clients.sessions().get(id.client.conn).map(|session| session.protocol);
        let null: &[u8] = if protocol == Some(Protocol::Resp3) { b"_\r\n" } else { b"*-1\r\n" };
        self.deliver(*id, null, now, out);
        true
    }

    /// Sends a request again: to the owner of its slot, or with ASKING to the importer.
    fn resend(&mut self, mut retry: Retry, now: Instant, out: &mut Out) {
        let importer = if let Cause::Redirected(importer) = retry.cause { importer } else { None };
        if importer.is_some() {
            retry.add_asking(self.frontends.renames(retry.front));
        }
        let Retry { id, front, login, mut pending, bytes, .. } = retry;
        pending.sent = now;
        let server = importer.or_else(|| Some(self.backends[front].owner(pending.shard)?.0));
        if let Some(server) = server.filter(|_| pending.dedicated) {
            if let Some(client) = self.clients.get(id.client) {
                let link = client.dedicate(server, &mut self.links, out);
                self.links.push(link, pending, &bytes);
            }
        } else if let Some(importer) = importer {
            self.links.send(importer, login, pending, &bytes, out);
        } else {
            self.send(front, login, pending, &bytes, now, out);
        }
    }

    /// Handles a reply to a connection's oldest request that may have overtaken rejected requests
    /// of its client. Returns true if it is a read that is sent again after them.
    pub(super) fn repeats_read(
        &mut self,
        link: LinkId,
        id: RequestId,
        reply: &[u8],
        now: Now,
        out: &mut Out,
    ) -> bool {
        let overtaking = self.links.get(link).filter(|_| self.retries.precedes(id));
        let Some(request) = overtaking.and_then(Link::copy_oldest) else { return false };
        let parse = |front, bytes: &[u8]| self.commands.parse(&self.frontends, front, bytes);
        match self.retries.check_overtaking(id, request, reply, parse) {
            Some(Overtaking::Repeat) => {
                if let Some(mut retry) = self.take_for_retry(link, id, now.mono) {
                    retry.strip_asking(self.frontends.renames(retry.front));
                    self.retries.add(retry, &mut self.backends, now.mono);
                }
                return true;
            }
            Some(Overtaking::Fail(errors)) => {
                for (earlier, error) in errors {
                    self.deliver(earlier, &error, now, out);
                }
            }
            None => {}
        }
        false
    }

    /// Returns true if a reply answers the query of a [`TailRead`], and sends that request. After
    /// an error it is sent unchanged, and gets an error of its own.
    pub(super) fn continues_tail_read(
        &mut self,
        id: RequestId,
        reply: &[u8],
        now: Instant,
        out: &mut Out,
    ) -> bool {
        let Some(client) = self.clients.get(id.client) else { return false };
        let Some(read) = client.tail_read.take_if(|read| read.id == id) else { return false };
        let explicit = TailRead::parse(&read.request).and_then(|own| own.with_ids(reply));
        let bytes = explicit.unwrap_or(read.request);
        let outgoing = OutgoingRequest { shard: read.shard, writes: false, request: &bytes };
        let pending = PendingRequest::new(Recipient::Client(id), &outgoing, now).blocking();
        let pending = PendingRequest { dedicated: true, ..pending };
        let (front, login, cause) = (client.front, client.login, Cause::Redirected(None));
        self.resend(Retry { id, cause, front, login, pending, bytes }, now, out);
        true
    }

    /// Retries what is due.
    pub(super) fn run_retries(&mut self, now: Now, out: &mut Out) {
        let Some(conns) = self.retries.due_clients(now.mono) else { return };
        for conn in conns {
            let Some(due) = self.retries.take_due(conn, &self.links, now.mono) else { continue };
            for retry in due.retries {
                self.resend(retry, now.mono, out);
            }
            for id in due.expired {
                self.deliver(id, RETRY_TIMEOUT_ERROR, now, out);
            }
        }
        self.retries.update_deadline();
    }
}
