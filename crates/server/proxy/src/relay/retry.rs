//! Requests that wait to be sent again, in their client's order.
//!
//! A node may reject one pipelined request, recover, and execute the next. To keep the order of
//! requests for a key:
//! - nothing is sent again before the client's other requests on that connection are answered;
//! - if one of those has read the same key, its reply is discarded and it is sent again too;
//! - if it has written the key, the client gets the rejection of the earlier one;
//! - the first request is retried alone, and the others once it has succeeded.

use super::Relay;
use super::backend::{Backend, RETRY_DELAY, RETRY_TIMEOUT, RETRY_TIMEOUT_ERROR};
use super::link::{PendingRequest, Recipient};
use super::links::LinkId;
use super::login::LoginId;
use super::reply_queue::RequestId;
use machine::{ConnId, Instant, Now, Out, Span};
use std::collections::BTreeMap;

/// How often a queue checks whether the requests that it waits for are answered.
const POLL: Span = Span::millis(1);
/// The errors with which a node refuses a write without running it, whatever its keys hold.
const REFUSALS: [&[u8]; 3] = [b"-MISCONF ", b"-NOREPLICAS ", b"-OOM "];

/// A request that has to be sent again.
pub(super) struct Retry {
    pub(super) front: u16,
    pub(super) login: LoginId,
    pub(super) expected: PendingRequest,
    pub(super) bytes: Vec<u8>,
}

/// The reason for a retry.
pub(super) enum Cause {
    /// It had no server, or lost it.
    Unanswered,
    /// It belongs to the owner of its slot, or with ASKING to this server.
    Redirected(Option<u32>),
    /// It was rejected with this transient error.
    Rejected(Vec<u8>),
    /// A script ended with this error, which may be its own.
    Unverified(Vec<u8>),
}

struct Entry {
    place: RequestId,
    retry: Retry,
    cause: Cause,
}

impl Entry {
    /// Whether its last attempt was too late for another.
    fn has_expired(&self) -> bool {
        let PendingRequest { since, sent, .. } = self.retry.expected;
        since + RETRY_TIMEOUT <= sent && !matches!(self.cause, Cause::Unverified(_))
    }
}

/// The requests of one client.
#[derive(Default)]
struct Queue {
    entries: Vec<Entry>,
    /// The request that was retried alone and has no reply yet.
    in_flight: Option<RequestId>,
    /// That request has been answered, so the others are sent together.
    is_released: bool,
    /// Connections, and how many requests each has to answer before anything is retried.
    barriers: BTreeMap<LinkId, u64>,
    due: Option<Instant>,
}

/// The retry queues of all clients.
#[derive(Default)]
pub(super) struct Retries {
    queues: BTreeMap<ConnId, Queue>,
    /// No queue is due before this time.
    next: Option<Instant>,
}

impl Retries {
    pub(super) fn next(&self) -> Option<Instant> {
        self.next
    }

    #[inline]
    pub(super) fn has(&self, conn: ConnId) -> bool {
        !self.queues.is_empty() && self.queues.contains_key(&conn)
    }

    /// Whether an earlier request of the same client is being retried.
    pub(super) fn precedes(&self, request_id: RequestId) -> bool {
        let Some(queue) = self.queues.get(&request_id.conn) else { return false };
        let first = queue.entries.first().map(|entry| entry.place);
        queue.in_flight.into_iter().chain(first).any(|other| other.is_before(request_id))
    }

    pub(super) fn forget(&mut self, conn: ConnId) {
        self.queues.remove(&conn);
    }

    /// A request has got its reply.
    pub(super) fn answered(&mut self, request_id: RequestId, now: Instant) {
        if let Some(queue) = self.queues.get_mut(&request_id.conn)
            && queue.in_flight.take_if(|in_flight| *in_flight == request_id).is_some()
        {
            queue.is_released = true;
            self.schedule(request_id.conn, now);
        }
    }

    /// Blocks the client's retries until `link` has answered `requests` requests in total.
    pub(super) fn add_barrier(&mut self, conn: ConnId, link: LinkId, requests: u64) {
        if let Some(queue) = self.queues.get_mut(&conn) {
            queue.barriers.insert(link, requests);
        }
    }

    /// Takes out a script whose error was to be verified, with that error.
    pub(super) fn take_unverified(
        &mut self,
        request_id: RequestId,
        now: Instant,
    ) -> Option<(Retry, Vec<u8>)> {
        let entries = &mut self.queues.get_mut(&request_id.conn)?.entries;
        let is_it = |it: &Entry| it.place == request_id && matches!(it.cause, Cause::Unverified(_));
        let Entry { retry, cause, .. } = entries.remove(entries.iter().position(is_it)?);
        self.schedule(request_id.conn, now);
        if let Cause::Unverified(error) = cause { Some((retry, error)) } else { None }
    }

    fn schedule(&mut self, conn: ConnId, at: Instant) {
        if let Some(queue) = self.queues.get_mut(&conn) {
            queue.due = Some(at);
            self.next = Some(self.next.map_or(at, |next| next.min(at)));
        }
    }
}

impl Relay {
    /// Keeps a request until it can be sent again.
    #[cold]
    pub(super) fn retry_later(&mut self, retry: Retry, cause: Cause, now: Instant, out: &mut Out) {
        if let Backend::Cluster(cluster) = &mut self.backends[usize::from(retry.front)]
            && matches!(cause, Cause::Unanswered | Cause::Rejected(_))
        {
            cluster.refresh_soon(now);
        }
        let place = match retry.expected.recipient {
            Recipient::Client(request_id) => request_id,
            Recipient::Migration(front) => {
                return self.markers_checked(front, RETRY_TIMEOUT_ERROR, now, out);
            }
            _ => return,
        };
        let is_hasty =
            matches!(cause, Cause::Redirected(_)) && retry.expected.retries_immediately();
        let queue = self.retries.queues.entry(place.conn).or_default();
        queue.in_flight.take_if(|in_flight| *in_flight == place);
        let at = queue.entries.partition_point(|entry| !place.is_before(entry.place));
        queue.entries.insert(at, Entry { place, retry, cause });
        if at == 0 || queue.due.is_none() {
            queue.is_released &= at > 0;
            self.retries.schedule(place.conn, if is_hasty { now } else { now + RETRY_DELAY });
        }
    }

    /// A server has answered a request while earlier ones of its client wait for a retry. Returns
    /// whether it is a read that has to be repeated after them.
    #[cold]
    pub(super) fn has_overtaken(
        &mut self,
        request_id: RequestId,
        expected: &PendingRequest,
        bytes: &[u8],
        reply: &[u8],
        now: Now,
        out: &mut Out,
    ) -> bool {
        let Some(queue) = self.retries.queues.get(&request_id.conn) else { return false };
        let earlier = queue.entries.iter().take_while(|entry| entry.place.is_before(request_id));
        let mut rejected =
            earlier.filter(|entry| matches!(entry.cause, Cause::Rejected(_))).peekable();
        let Some(first) = rejected.peek() else { return false };
        let later = self.parse(first.retry.front, bytes);
        if later.script.is_none() && REFUSALS.iter().any(|refusal| reply.starts_with(refusal)) {
            return false;
        }
        let conflicts = |entry: &&Entry| {
            let Retry { front, expected: own, bytes, .. } = &entry.retry;
            let shares_key = || {
                let earlier = self.parse(*front, bytes);
                earlier.writes_all || earlier.keys.iter().any(|key| later.keys.contains(key))
            };
            (own.writes || expected.writes) && (later.writes_all || shares_key())
        };
        if !expected.writes {
            return rejected.any(|entry| conflicts(&entry));
        }
        let overtaken: Vec<RequestId> =
            rejected.filter(conflicts).map(|entry| entry.place).collect();
        let Some(queue) = self.retries.queues.get_mut(&request_id.conn) else { return false };
        let overtaken = queue.entries.extract_if(.., |entry| overtaken.contains(&entry.place));
        for Entry { place, cause, .. } in overtaken.collect::<Vec<_>>() {
            if let Cause::Rejected(error) = cause {
                self.deliver(place, &error, now, out);
            }
        }
        false
    }

    /// Retries what is due.
    pub(super) fn run_retries(&mut self, now: Now, out: &mut Out) {
        if self.retries.next.take_if(|next| *next <= now.mono).is_none() {
            return;
        }
        let is_due = |(conn, queue): (&ConnId, &mut Queue)| {
            queue.due.take_if(|due| *due <= now.mono).map(|_| *conn)
        };
        for conn in self.retries.queues.iter_mut().filter_map(is_due).collect::<Vec<_>>() {
            self.run_queue(conn, now, out);
        }
        self.retries.next = self.retries.queues.values().filter_map(|queue| queue.due).min();
    }

    fn run_queue(&mut self, conn: ConnId, now: Now, out: &mut Out) {
        let Some(queue) = self.retries.queues.get_mut(&conn) else { return };
        let links = &self.links;
        queue.barriers.retain(|link, count| links.answered(*link).is_some_and(|it| it < *count));
        if !queue.barriers.is_empty() {
            return self.retries.schedule(conn, now.mono + POLL);
        }
        if queue.in_flight.is_some() {
            return;
        }
        let expired: Vec<Entry> = queue.entries.extract_if(.., |it| it.has_expired()).collect();
        let is_verified = |entry: &&Entry| !matches!(entry.cause, Cause::Unverified(_));
        let ready = queue.entries.iter().take_while(is_verified).count();
        let all = std::mem::take(&mut queue.is_released) || !expired.is_empty();
        // Requests on different connections could overtake each other.
        let all = all && !queue.entries.iter().any(|entry| entry.retry.expected.is_suspect());
        let sent: Vec<Entry> =
            queue.entries.drain(..if all { ready } else { ready.min(1) }).collect();
        queue.in_flight = sent.last().map(|entry| entry.place);
        if queue.entries.is_empty() {
            self.retries.forget(conn);
        }
        for Entry { retry, cause, .. } in sent {
            let importer = if let Cause::Redirected(importer) = cause { importer } else { None };
            self.resend(retry, importer, now.mono, out);
        }
        for entry in expired {
            self.deliver(entry.place, RETRY_TIMEOUT_ERROR, now, out);
        }
    }
}
