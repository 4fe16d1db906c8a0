//! Handles redirects and lost server connections: which requests are retried, and where.

use super::Relay;
use super::backend::{Backend, RETRY_TIMEOUT};
use super::cluster::{self, Redirect};
use super::dispatch::OutgoingRequest;
use super::link::{LinkState, PendingRequest, Recipient};
use super::links::LinkId;
use super::merge::is_error;
use super::reply_queue::RequestId;
use super::retry::{Cause, Retry};
use connector::Target;
use core::net::IpAddr;
use machine::{Instant, NetError, Now, Out, Token};
use wire::command::CommandId;
use wire::reply::Protocol;
use wire::request::encode;

const OUTCOME_UNKNOWN: &[u8] =
    b"-ERR The server was lost before it answered: the command may have been \
    executed\r\n";
const CLOSED_REPEATEDLY: &[u8] =
    b"-ERR The server closes the connection instead of answering this request: its reply may \
    exceed client-output-buffer-limit or maxmemory-clients\r\n";

impl Relay {
    /// Handles an error reply to a connection's oldest request. Returns true if it was a redirect
    /// or a transient error, in which case the request has been taken over for retry.
    #[cold]
    pub(super) fn handle_redirect(
        &mut self,
        id: LinkId,
        error: &[u8],
        now: Now,
        out: &mut Out,
    ) -> bool {
        let Some(server) = self.links.server(id) else { return false };
        let (asked, front) = &self.servers[server as usize];
        let is_cluster = matches!(self.backends[usize::from(*front)], Backend::Cluster(_));
        if !is_cluster || cluster::redirect(error, asked).is_none() {
            return false;
        }
        let recipient =
            self.links.get_mut(id).and_then(|link| Some(link.pending.front()?.recipient));
        let Some(Recipient::Client(request_id)) = recipient else {
            // The error of a verification is read by `verified`. Queued commands go to any node.
            if !matches!(recipient, Some(Recipient::Verify(_) | Recipient::Queued(_))) {
                self.apply_redirect(id, error, now.mono);
            }
            return false;
        };
        let Some((retry, was_asking)) = self.take_for_retry(id, request_id, now.mono) else {
            return true;
        };
        let parsed = self.parse(retry.front, &retry.bytes);
        if let Some(script) = parsed.script {
            self.verify((server, request_id), &retry, (script, &parsed.keys), was_asking, out);
            self.retry_later(retry, Cause::Unverified(error.to_vec()), now.mono, out);
        } else {
            self.redirect(id, request_id, retry, error, now, out);
        }
        self.hold_retries(id, request_id);
        true
    }

    /// Takes the oldest request off a connection, and says whether it was sent with ASKING. `None`:
    /// its client has left.
    pub(super) fn take_for_retry(
        &mut self,
        id: LinkId,
        request_id: RequestId,
        now: Instant,
    ) -> Option<(Retry, bool)> {
        let link = self.links.get_mut(id)?;
        let (server, login, expected) = (link.server, link.login, link.pending.front()?.clone());
        let bytes = link.resend_buffer.all()[..expected.len].to_vec();
        self.finish_request(id, now);
        // Requests pipelined after it are redirected too, in order; no new ones may overtake them.
        self.client_of(request_id.conn, request_id.generation)?.waits = true;
        let mut retry = Retry { front: self.servers[server as usize].1, login, expected, bytes };
        retry.expected.prepare_retry(now);
        retry.expected.tries = retry.expected.tries.saturating_add(1);
        let was_asking = self.strip_asking(&mut retry);
        Some((retry, was_asking))
    }

    /// Delays a client's retries until its other requests on this connection are answered.
    pub(super) fn hold_retries(&mut self, id: LinkId, request_id: RequestId) {
        if let Some(link) = self.links.get_mut(id) {
            let is_own = |pending: &PendingRequest| match pending.recipient {
                Recipient::Client(other) => other.conn == request_id.conn,
                _ => false,
            };
            let sent = link.traffic.requests;
            // A dedicated connection may block for long, or be reused by other clients.
            if link.owner.is_none() && link.pending.iter().any(is_own) {
                self.retries.add_barrier(request_id.conn, id, sent);
            }
        }
    }

    fn asking(&self, front: u16) -> Vec<u8> {
        let mut request = Vec::new();
        self.admission(front).renames.encode(CommandId::Asking, &[], &mut request);
        request
    }

    /// Whether a request began with ASKING, which is removed.
    fn strip_asking(&self, retry: &mut Retry) -> bool {
        let asking = self.asking(retry.front);
        let has_it = retry.bytes.starts_with(&asking);
        if has_it {
            retry.bytes.drain(..asking.len());
            retry.expected.len = retry.bytes.len();
            retry.expected.skip_replies -= 1;
        }
        has_it
    }

    /// Acts on an error that is known to come from the node itself, not from a script.
    fn redirect(
        &mut self,
        id: LinkId,
        request_id: RequestId,
        mut retry: Retry,
        error: &[u8],
        now: Now,
        out: &mut Out,
    ) {
        let cause = match self.apply_redirect(id, error, now.mono) {
            Some(Redirect::Moved(slot, _)) => {
                retry.expected.shard = slot;
                Cause::Redirected(None)
            }
            Some(Redirect::Ask(target)) => {
                Cause::Redirected(Some(self.server(&target, retry.front)))
            }
            _ => Cause::Rejected(error.to_vec()),
        };
        if retry.expected.dedicated && self.is_transaction(retry.front, &retry.bytes) {
            // The watched keys have been migrated and may have changed.
            return self.abort_exec(request_id, now, out);
        }
        let is_next =
            !self.retries.precedes(request_id) && now.mono < retry.expected.since + RETRY_TIMEOUT;
        match cause {
            Cause::Redirected(importer)
                if is_next && (importer.is_some() || retry.expected.retries_immediately()) =>
            {
                self.resend(retry, importer, now.mono, out);
            }
            _ => self.retry_later(retry, cause, now.mono, out),
        }
    }

    /// Sends a request again: to the owner of its slot, or with ASKING to the `importer`.
    pub(super) fn resend(
        &mut self,
        retry: Retry,
        importer: Option<u32>,
        now: Instant,
        out: &mut Out,
    ) {
        let Retry { front, login, mut expected, mut bytes } = retry;
        expected.sent = now;
        let (Some(server), Recipient::Client(request_id)) = (importer, expected.recipient) else {
            return self.send(front, login, expected, &bytes, now, out);
        };
        bytes.splice(..0, self.asking(front));
        expected.len = bytes.len();
        expected.skip_replies += 1;
        match expected.dedicated {
            true => self.send_dedicated(server, request_id, expected, &bytes, out),
            false => self.send_to(server, login, expected, &bytes, out),
        }
    }

    /// A script can return any error, also one that looks like a redirect, after it has written.
    /// It is believed only if the same node rejects the same command with an empty script too,
    /// which needs no further permission.
    fn verify(
        &mut self,
        (server, request_id): (u32, RequestId),
        script: &Retry,
        (id, keys): (CommandId, &[Vec<u8>]),
        with_asking: bool,
        out: &mut Out,
    ) {
        let mut request = if with_asking { self.asking(script.front) } else { Vec::new() };
        let count = keys.len().to_string();
        let keys = keys.iter().map(Vec::as_slice);
        let args: Vec<&[u8]> = [b"", count.as_bytes()].into_iter().chain(keys).collect();
        self.renames_at(server).encode(id, &args, &mut request);
        let sending =
            OutgoingRequest { shard: script.expected.shard, writes: false, request: &request };
        let mut expected =
            PendingRequest::new(Recipient::Verify(request_id), &sending, script.expected.sent);
        expected.skip_replies = u32::from(with_asking);
        self.send_to(server, script.login, expected, &request, out);
    }

    /// The node has answered that request, or the connection to it was lost (an empty `reply`).
    #[cold]
    pub(super) fn verified(
        &mut self,
        id: LinkId,
        request_id: RequestId,
        reply: &[u8],
        now: Now,
        out: &mut Out,
    ) {
        let Some((retry, error)) = self.retries.take_unverified(request_id, now.mono) else {
            return;
        };
        let asked = self.links.server(id).map(|server| &self.servers[server as usize].0);
        if is_error(reply) && asked.is_some_and(|asked| cluster::redirect(reply, asked).is_some()) {
            return self.redirect(id, request_id, retry, reply, now, out);
        }
        if let Backend::Cluster(cluster) = &mut self.backends[usize::from(retry.front)] {
            cluster.refresh_soon(now.mono);
        }
        self.deliver(request_id, if reply.is_empty() { OUTCOME_UNKNOWN } else { &error }, now, out);
    }

    /// Updates the slot map from a redirect error, and returns the parsed redirect.
    pub(super) fn apply_redirect(
        &mut self,
        id: LinkId,
        error: &[u8],
        now: Instant,
    ) -> Option<Redirect> {
        let (asked, front) = &self.servers[self.links.server(id)? as usize];
        let (redirect, front) = (cluster::redirect(error, asked)?, *front);
        let moved = match &redirect {
            Redirect::Moved(slot, target) => Some((*slot, self.server(target, front))),
            _ => None,
        };
        let Backend::Cluster(cluster) = &mut self.backends[usize::from(front)] else { return None };
        if let Some((slot, server)) = moved {
            cluster.moved(slot, server);
            cluster.refresh_soon(now);
        }
        Some(redirect)
    }

    /// Answers EXEC with a null, as if a watched key had changed.
    fn abort_exec(&mut self, request_id: RequestId, now: Now, out: &mut Out) {
        let speaks = self.sessions.get(request_id.conn).map(|session| session.protocol);
        let nothing: &[u8] = if speaks == Some(Protocol::Resp3) { b"_\r\n" } else { b"*-1\r\n" };
        self.deliver(request_id, nothing, now, out);
    }

    /// Returns the index of a frontend's server, registering the server if it is new.
    pub(super) fn server(&mut self, target: &Target, front: u16) -> u32 {
        let known = self.servers.iter().position(|(at, of)| at == target && *of == front);
        known.unwrap_or_else(|| {
            self.servers.push((target.clone(), front));
            self.servers.len() - 1
        }) as u32
    }

    /// Handles a failed or closed server connection: retries or fails its pending requests.
    pub(super) fn lost(&mut self, id: LinkId, why: Option<NetError>, now: Now, out: &mut Out) {
        let Some(mut link) = self.links.remove(id, out) else { return };
        self.links.closed.entry(link.server).or_default().lost += 1;
        let ready = matches!(link.stage, LinkState::Ready(_));
        if let Some(owner) = link.owner
            && let Some(client) = self.client_mut(owner.conn)
        {
            client.dedicated.take_if(|own| *own == id);
            client.pubsub_links.retain(|stream| *stream != id);
            if link.is_pubsub && !ready {
                return self.defer_held(owner.conn, now, out);
            }
            if link.is_pubsub || link.is_half_closing {
                // A subscriber may have missed messages, so it must reconnect and resubscribe.
                return out.close_after_flush(owner.conn);
            }
        }
        let front = self.servers[link.server as usize].1;
        let clustered = matches!(self.backends[usize::from(front)], Backend::Cluster(_));
        self.links.suspect.extend((clustered && ready).then_some(link.server));
        let error = match why.filter(|_| !clustered) {
            Some(why) => format!("-ERR {why}\r\n").into_bytes(),
            None => OUTCOME_UNKNOWN.to_vec(),
        };
        self.backends[usize::from(front)].lost(&link, why, now, out);
        // Bytes queued in this event-loop iteration have not been sent.
        let has_sent = ready && link.held_back() == 0;
        let mut sent = if has_sent { link.resend_buffer.len() - link.unsent } else { 0 };
        let (server, login, sent_words) =
            (link.server, link.login, link.resend_buffer.unsent_words.is_none());
        for (mut expected, bytes) in link.drain() {
            if ready {
                expected.prepare_retry(now.mono);
            }
            let has_left = sent > 0 || ready && sent_words && expected.words.is_some();
            let in_doubt = expected.writes && has_left;
            let is_closed = has_left && why != Some(NetError::TimedOut);
            let is_cause = is_closed && expected.is_suspect();
            expected.closes += u8::from(is_closed);
            sent = sent.saturating_sub(expected.len);
            match expected.recipient {
                Recipient::Client(request_id)
                    if expected.dedicated && !in_doubt && self.is_transaction(front, &bytes) =>
                {
                    self.abort_exec(request_id, now, out);
                }
                Recipient::Client(request_id) if is_cause && !in_doubt => {
                    self.deliver(request_id, CLOSED_REPEATEDLY, now, out);
                }
                Recipient::Client(request_id) if clustered && !in_doubt => {
                    self.retry_lost(request_id, Retry { front, login, expected, bytes }, now, out);
                }
                Recipient::Auth(request_id) | Recipient::Lookup(request_id) if clustered => {
                    self.retry_query(request_id, now, out);
                }
                recipient => self.fail_lost(recipient, (server, id), &error, now, out),
            }
        }
    }

    /// Tells the recipient of a request that is not retried that its connection was lost.
    fn fail_lost(
        &mut self,
        recipient: Recipient,
        link: (u32, LinkId),
        error: &[u8],
        now: Now,
        out: &mut Out,
    ) {
        match recipient {
            Recipient::Client(request_id) => self.deliver(request_id, error, now, out),
            Recipient::SlotMap(front) => {
                if let Backend::Cluster(cluster) = &mut self.backends[usize::from(front)] {
                    cluster.refresh_failed(now.mono);
                }
            }
            Recipient::Migration(front) => self.markers_checked(front, error, now.mono, out),
            Recipient::Auth(request_id) | Recipient::Lookup(request_id) => {
                self.looked_up(request_id, error, now, out);
            }
            Recipient::Verify(request_id) => self.verified(link.1, request_id, b"", now, out),
            Recipient::Permission(request_id) => self.permission_checked(request_id, b"", now, out),
            Recipient::Queued(request_id) => self.queued_checked(request_id, b"", now, out),
            Recipient::Discard => {}
            Recipient::Probe(step) => self.probed(link, step, None, now, out),
        }
    }

    /// Retries a request that lost its connection and is read-only or was never sent.
    fn retry_lost(&mut self, request_id: RequestId, mut retry: Retry, now: Now, out: &mut Out) {
        if let Some(client) = self.client_of(request_id.conn, request_id.generation) {
            client.waits = true;
            self.strip_asking(&mut retry);
            self.retry_later(retry, Cause::Unanswered, now.mono, out);
        }
    }

    pub(super) fn resolved(&mut self, token: Token, found: &[IpAddr], now: Now, out: &mut Out) {
        let Some(id) = self.links.attempt(token) else { return };
        let Some(link) = self.links.get_mut(id) else { return };
        if let LinkState::Connecting(reach) = &mut link.stage
            && let Err(why) = reach.resolved(found, out)
        {
            self.lost(id, Some(why), now, out);
        }
    }

    /// Runs the timers that are due.
    pub(super) fn wake(&mut self, now: Now, out: &mut Out) {
        self.run_retries(now, out);
        self.resume_deferred(now, out);
        self.advance_migrations(now, out);
        self.check_timeouts(now, out);
        if self.links.sweep.take_if(|at| *at <= now.mono).is_some() {
            self.sweep(out);
        }
        for front in 0..self.backends.len() {
            match &mut self.backends[front] {
                Backend::Cluster(cluster) => {
                    if cluster.start_refresh(now.mono) {
                        self.refresh_slots(front as u16, now.mono, out);
                    }
                    self.advance_probes(front as u16, now, out);
                }
                Backend::Pool(members) => {
                    if members.next_restore.is_some_and(|again| again <= now.mono) {
                        members.rebuild(now.mono);
                    }
                }
            }
        }
    }

    /// Sends CLUSTER SLOTS to the next node in rotation, preferably one that is answering.
    pub(super) fn refresh_slots(&mut self, front: u16, now: Instant, out: &mut Out) {
        let Backend::Cluster(cluster) = &mut self.backends[usize::from(front)] else { return };
        if let Some((map, node)) = cluster.own_map.clone().zip(cluster.seeds.nodes.first().cloned())
        {
            let node = self.server(&node, front);
            return self.slots_received(node, &map, now, out);
        }
        let known = cluster.servers.iter().map(|server| &self.servers[*server as usize].0);
        let mut nodes: Vec<&Target> = known.chain(&cluster.seeds.nodes).collect();
        let stalled = self.links.iter().filter(|link| link.is_stalled);
        let stalled: Vec<&Target> = stalled.map(|it| &self.servers[it.server as usize].0).collect();
        if nodes.iter().any(|node| !stalled.contains(node)) {
            nodes.retain(|node| !stalled.contains(node));
        }
        let Some(target) = nodes.get(cluster.refresh.count % nodes.len().max(1)) else { return };
        let target = (*target).clone();
        let login = cluster.login(&mut self.logins);
        let server = self.server(&target, front);
        let mut request = Vec::new();
        encode(&["CLUSTER", "SLOTS"], &mut request);
        let sending = OutgoingRequest { shard: 0, writes: false, request: &request };
        let expected = PendingRequest::new(Recipient::SlotMap(front), &sending, now);
        self.send_to(server, login, expected, &request, out);
    }
}
