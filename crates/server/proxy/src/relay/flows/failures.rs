//! Lost and unresponsive server connections: which of their requests are retried, and which fail.

use super::Relay;
use super::redirect::OUTCOME_UNKNOWN;
use crate::relay::backends::{Silence, Verdict};
use crate::relay::links::{Link, LinkId, LostRequest, Refusal};
use crate::relay::login::LoginId;
use crate::relay::request::{PendingRequest, Recipient, RequestId};
use crate::relay::retries::{Cause, Retry};
use crate::resumption::{Kind, kinds_of};
use crate::stream_tail::TailRead;
use machine::{NetError, Now, Out, Span};
use wire::command::CommandId;

/// After this long without a reply, the permission checks at a node are sent to another node.
const REPEAT_AFTER: Span = Span::millis(500);
/// The last node that is asked may take its time, so that a slow network cannot prevent an answer.
const MAX_REPEATS: usize = 3;
/// How often a connection whose reply is overdue is tested.
const PROBE_INTERVAL: Span = Span::secs(1);
/// The same during a blocking command. There may be thousands of those, and each probe stays in the
/// server's query buffer until the command ends.
const BLOCKED_PROBE_INTERVAL: Span = Span::secs(5);
/// A subscriber's node gets a PING after this long without data, and has as long to answer it.
const SUBSCRIBER_TIMEOUT: Span = Span::secs(5);
/// The same for a node that is no longer a primary.
const REPLACED_TIMEOUT: Span = Span::millis(500);

/// What is known about the writes that a lost link has sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// Nothing, except for the error with which the connection has ended.
    Unknown(Option<NetError>),
    /// Its reply log shows that they have not run, and never will.
    NotRun,
}

impl Relay {
    /// Handles a failed or closed server connection.
    pub(super) fn lost(&mut self, id: LinkId, why: Option<NetError>, now: Now, out: &mut Out) {
        if let Some(link) = self.links.get_mut(id) {
            link.on_loss(why, now.mono);
        }
        if self.links.is_reattaching(id) {
            self.links.end_attempt(id, Refusal::Transient, now.mono, out);
        } else if !self.links.begin_reattachment(id, now.mono, out) {
            return self.end_link(id, Outcome::Unknown(why), now, out);
        }
        let Some(link) = self.links.get(id) else { return };
        self.backends[link.front].lost(link, why, now, out);
        // No further request of these clients may overtake those of the link.
        for pending in link.pending() {
            if let Recipient::Client(request) = pending.recipient
                && let Some(client) = self.clients.get(request.client)
            {
                client.waits = true;
            }
        }
    }

    /// Removes a lost link, and retries or fails its pending requests.
    pub(super) fn end_link(&mut self, id: LinkId, outcome: Outcome, now: Now, out: &mut Out) {
        let was_reattaching = self.links.is_reattaching(id);
        let Some(mut link) = self.links.remove(id, out) else { return };
        if !was_reattaching {
            self.links.count_loss(link.server);
        }
        if let Some(owner) = link.owner()
            && let Some(client) = self.clients.at(owner.conn)
        {
            client.dedicated.take_if(|own| *own == id);
            client.pubsub_links.retain(|own| *own != id);
            if link.subscriber().is_some() && !link.was_ready() {
                return self.defer_held(owner.conn, now, out);
            }
            if link.subscriber().is_some() {
                return self.clients.disconnect_subscriber(owner.conn, out);
            } else if link.is_half_closing() {
                return out.close_after_flush(owner.conn);
            }
        }
        let (front, login) = (link.front, link.login);
        let is_cluster = self.backends[front].is_cluster();
        let why = if let Outcome::Unknown(why) = outcome { why } else { None };
        if !was_reattaching {
            if is_cluster && link.was_ready() {
                self.links.suspect(link.server, out);
            }
            self.backends[front].lost(&link, why, now, out);
        }
        let error = match why.filter(|_| !is_cluster) {
            Some(why) => format!("-ERR {why}\r\n").into_bytes(),
            None => OUTCOME_UNKNOWN.to_vec(),
        };
        while let Some(mut request) = link.take_lost(now.mono) {
            if let Recipient::Client(RequestId { client, .. }) = request.pending.recipient
                && is_cluster
                && link.was_ready()
                && TailRead::skips_entries(&request.bytes)
                && self.clients.get(client).is_some()
            {
                // Like a subscriber, the client has to learn that it may have missed something.
                out.close_after_flush(client.conn);
                continue;
            }
            request.is_in_doubt &= outcome != Outcome::NotRun
                || !kinds_of(&request.bytes).all(Kind::is_covered_by_log);
            self.retry_or_fail((id, front, login), request, &error, now, out);
        }
    }

    /// Retries a request of a lost link, or answers it with `error` if it must not run again.
    pub(super) fn retry_or_fail(
        &mut self,
        (link, front, login): (LinkId, u16, LoginId),
        LostRequest { pending, bytes, is_in_doubt, blame }: LostRequest,
        error: &[u8],
        now: Now,
        out: &mut Out,
    ) {
        let is_cluster = self.backends[front].is_cluster();
        self.outcomes.unknown += u64::from(is_in_doubt);
        match pending.recipient {
            Recipient::Client(id) if !is_in_doubt => {
                let mut retry =
                    Retry { id, cause: Cause::Unanswered, front, login, pending, bytes };
                if self.abort_watching_exec(&retry, now, out) {
                    return;
                }
                if let Some(blame) = blame {
                    self.deliver(id, blame, now, out);
                } else if !is_cluster {
                    self.deliver(id, error, now, out);
                } else if let Some(client) = self.clients.get(id.client) {
                    client.waits = true;
                    retry.strip_asking(self.frontends.renames(front));
                    self.retries.add(retry, &mut self.backends, now.mono);
                }
            }
            Recipient::Auth(request_id) | Recipient::Lookup(request_id) if is_cluster => {
                self.retry_query(request_id, now, out);
            }
            recipient => self.route_reply(recipient, link, Err(error), now, out),
        }
    }

    /// Retries an AUTH or COMMAND INFO query whose node was lost.
    #[cold]
    fn retry_query(&mut self, id: RequestId, now: Now, out: &mut Out) {
        let Some(client) = self.clients.get(id.client) else { return };
        client.replies.take_back();
        if let Some(auth) = client.pending_auth.take() {
            self.links.release_login(auth.login, now.mono);
        }
        self.defer_held(id.client.conn, now, out);
    }

    /// Looks for connections whose oldest request has waited for too long.
    pub(super) fn check_timeouts(&mut self, now: Now, out: &mut Out) {
        if !self.backends.start_timeout_check(now.mono) {
            return;
        }
        self.check_subscribers(now, out);
        self.close_outdated_links(out);
        let waiting = self.links.iter().filter_map(|(id, link)| {
            let wait = now.mono.since(link.silent_since()?);
            let &PendingRequest { blocks, prefers_replica, .. } = link.pending().front()?;
            Some((id, Silence { server: link.server, wait, blocks, prefers_replica }))
        });
        for (id, silence) in waiting.collect::<Vec<_>>() {
            let backend = &mut self.backends[self.links.front(silence.server)];
            match backend.judge(silence, now.mono) {
                Verdict::Fine => {}
                Verdict::Blocked => {
                    if let Some(link) = self.links.get_mut(id) {
                        link.probe_if_silent(BLOCKED_PROBE_INTERVAL, now.mono, out);
                    }
                }
                Verdict::Stalled => {
                    backend.refresh_soon(now.mono);
                    if let Some(link) = self.links.get_mut(id) {
                        link.stall();
                        link.probe_if_silent(PROBE_INTERVAL, now.mono, out);
                    }
                    if silence.wait > REPEAT_AFTER {
                        self.repeat_checks(id, now, out);
                    }
                }
                Verdict::TimedOut => self.lost(id, Some(NetError::TimedOut), now, out),
            }
        }
    }

    /// Closes the unused links whose reply log is on a former primary. Its host may have died
    /// without closing them. If it became the primary again, it would no longer have those logs.
    fn close_outdated_links(&mut self, out: &mut Out) {
        let is_outdated = |link: &Link| {
            link.has_log()
                && link.pending().is_empty()
                && link.owner().is_none()
                && self.backends[link.front].is_primary(link.server) == Some(false)
        };
        let outdated = self.links.iter().filter(|(_, link)| is_outdated(link)).map(|(id, _)| id);
        self.links.close(outdated.collect::<Vec<_>>(), out);
    }

    /// Disconnects the subscribers whose cluster node has gone silent or has been replaced. They
    /// send no requests, so nothing else would show that they miss messages.
    fn check_subscribers(&mut self, now: Now, out: &mut Out) {
        let subscribers = self.links.iter().filter(|(_, link)| link.subscriber().is_some());
        for id in subscribers.map(|(id, _)| id).collect::<Vec<LinkId>>() {
            let client = self.links.get(id).and_then(Link::subscriber);
            if let Some(client) = client
                && (self.is_away_from_publishers(client, id)
                    || self.has_outdated_notifications(client, id))
            {
                self.clients.disconnect_subscriber(client.conn, out);
            }
            let Some(link) = self.links.get_mut(id) else { continue };
            let Some(is_primary) = self.backends[link.front].is_primary(link.server) else {
                continue;
            };
            let timeout = if is_primary { SUBSCRIBER_TIMEOUT } else { REPLACED_TIMEOUT };
            let renames = self.frontends.renames(link.front);
            let ping = || {
                let mut request = Vec::new();
                renames.encode(CommandId::Ping, &[], &mut request);
                request
            };
            let silent_since = link.test_subscription(timeout, ping, now.mono, out);
            if silent_since.is_some_and(|since| now.mono.since(since) > timeout) {
                self.lost(id, Some(NetError::TimedOut), now, out);
            }
        }
    }

    /// Moves the permission checks that wait on a silent connection to other nodes, so that the
    /// loss of one shard does not stall requests which do not need it.
    #[cold]
    fn repeat_checks(&mut self, id: LinkId, now: Now, out: &mut Out) {
        let Some(link) = self.links.get(id) else { return };
        let other_shards = self.backends[link.front].shards().len().saturating_sub(1);
        let oldest = link.pending().front().map(|request| request.recipient);
        if other_shards > 0 && matches!(oldest, Some(Recipient::Queued(_))) {
            // The node that runs the transaction checks its commands anyway.
            return self.lost(id, Some(NetError::TimedOut), now, out);
        }
        let checks = link.pending().iter().filter_map(|request| match request.recipient {
            Recipient::Permission(check) => Some(check),
            _ => None,
        });
        for check in checks.collect::<Vec<_>>() {
            if let Some(client) = self.clients.get(check.client)
                && client.checks.serial == check.part
                && usize::from(client.checks.repeats) < other_shards.min(MAX_REPEATS)
            {
                client.end_check();
                client.checks.skipped_nodes = client.checks.skipped_nodes.wrapping_add(1);
                client.checks.repeats += 1;
                self.links.close(client.checks.link.take(), out);
                self.resume(check.client.conn, now, out);
            }
        }
    }
}
