//! Requests that wait to be sent again, in their client's order.
//!
//! A node may reject one pipelined request, recover, and execute the next. To keep the order of
//! requests for a key:
//! - nothing is sent again before the client's other requests on that connection are answered;
//! - if one of those has read the same key, its reply is discarded and it is sent again too;
//! - if it has written the key, the client gets the rejection of the earlier one;
//! - the first request is retried alone, and the others once it has succeeded.

use super::backends::Backends;
use super::commands::Parsed;
use super::links::{LinkId, Links};
use super::login::LoginId;
use super::request::{PendingRequest, Recipient, RequestId};
use machine::{ConnId, Instant, Span};
use session::Renames;
use std::collections::BTreeMap;
use wire::command::CommandId;

/// How long a request is retried; long enough for a failover.
pub(crate) const RETRY_TIMEOUT: Span = Span::secs(5);
/// Delay before a request is retried.
pub(crate) const RETRY_DELAY: Span = Span::millis(20);
/// The reply after the retry timeout.
pub(crate) const RETRY_TIMEOUT_ERROR: &[u8] =
    b"-CLUSTERDOWN The server for this request was not found in time\r\n";
/// How often a queue checks whether the requests that it waits for are answered.
const POLL: Span = Span::millis(1);
/// The errors with which a node refuses a write without running it, whatever its keys hold.
const REFUSALS: [&[u8]; 3] = [b"-MISCONF ", b"-NOREPLICAS ", b"-OOM "];

/// A request that has to be sent again.
pub(crate) struct Retry {
    pub(crate) id: RequestId,
    pub(crate) cause: Cause,
    pub(crate) front: u16,
    pub(crate) login: LoginId,
    pub(crate) pending: PendingRequest,
    pub(crate) bytes: Vec<u8>,
}

impl Retry {
    /// Whether its last attempt was too late for another.
    fn has_expired(&self) -> bool {
        self.pending.since + RETRY_TIMEOUT <= self.pending.sent && !self.is_unverified()
    }

    fn is_unverified(&self) -> bool {
        matches!(self.cause, Cause::Unverified(_))
    }

    /// Puts ASKING before the request.
    pub(crate) fn add_asking(&mut self, renames: &Renames) {
        self.bytes.splice(..0, asking(renames));
        self.pending.len = self.bytes.len();
        self.pending.skip_replies += 1;
    }

    /// Whether the request began with ASKING, which is removed.
    pub(crate) fn strip_asking(&mut self, renames: &Renames) -> bool {
        let asking = asking(renames);
        let has_asking = self.bytes.starts_with(&asking);
        if has_asking {
            self.bytes.drain(..asking.len());
            self.pending.len = self.bytes.len();
            self.pending.skip_replies -= 1;
        }
        has_asking
    }
}

/// Encodes ASKING.
pub(crate) fn asking(renames: &Renames) -> Vec<u8> {
    let mut request = Vec::new();
    renames.encode(CommandId::Asking, &[], &mut request);
    request
}

/// The reason for a retry.
pub(crate) enum Cause {
    /// It had no server, or lost it.
    Unanswered,
    /// It belongs to the owner of its slot, or with ASKING to this server.
    Redirected(Option<u32>),
    /// It was rejected with this transient error.
    Rejected(Vec<u8>),
    /// A script ended with this error, which may be its own.
    Unverified(Vec<u8>),
}

/// What follows when a request is answered before earlier ones that were rejected.
pub(crate) enum Overtaking {
    /// It is a read that has to be repeated after them.
    Repeat,
    /// Its reply stands. These earlier requests cannot run after it, and get their errors.
    Fail(Vec<(RequestId, Vec<u8>)>),
}

/// The requests of one client that are due.
pub(crate) struct Due {
    pub(crate) retries: Vec<Retry>,
    pub(crate) expired: Vec<RequestId>,
}

/// The requests of one client.
#[derive(Default)]
struct Queue {
    entries: Vec<Retry>,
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
pub(crate) struct Retries {
    queues: BTreeMap<ConnId, Queue>,
    /// No queue is due before this time.
    next: Option<Instant>,
}

impl Retries {
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.next
    }

    #[inline]
    pub(crate) fn has(&self, conn: ConnId) -> bool {
        !self.queues.is_empty() && self.queues.contains_key(&conn)
    }

    /// Whether an earlier request of the same client is being retried.
    pub(crate) fn precedes(&self, request_id: RequestId) -> bool {
        let Some(queue) = self.queues.get(&request_id.client.conn) else { return false };
        let first = queue.entries.first().map(|entry| entry.id);
        queue.in_flight.into_iter().chain(first).any(|other| other.is_before(request_id))
    }

    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.queues.remove(&conn);
    }

    /// A request has got its reply.
    pub(crate) fn answered(&mut self, request_id: RequestId, now: Instant) {
        if let Some(queue) = self.queues.get_mut(&request_id.client.conn)
            && queue.in_flight.take_if(|in_flight| *in_flight == request_id).is_some()
        {
            queue.is_released = true;
            self.schedule(request_id.client.conn, now);
        }
    }

    /// Delays a client's retries until its other requests on this connection are answered.
    pub(crate) fn add_barrier(&mut self, conn: ConnId, id: LinkId, links: &Links) {
        let is_own = |pending: &PendingRequest| match pending.recipient {
            Recipient::Client(request_id) => request_id.client.conn == conn,
            _ => false,
        };
        // A dedicated connection may block for long, or be reused by other clients.
        if let Some(link) = links.get(id).filter(|link| link.owner().is_none())
            && link.pending().iter().any(is_own)
            && let Some(queue) = self.queues.get_mut(&conn)
        {
            queue.barriers.insert(id, link.total_requests());
        }
    }

    /// Takes out a script whose error was to be verified.
    pub(crate) fn take_unverified(&mut self, id: RequestId, now: Instant) -> Option<Retry> {
        let entries = &mut self.queues.get_mut(&id.client.conn)?.entries;
        let retry =
            entries.extract_if(.., |entry| entry.id == id && entry.is_unverified()).next()?;
        self.schedule(id.client.conn, now);
        Some(retry)
    }

    fn schedule(&mut self, conn: ConnId, at: Instant) {
        if let Some(queue) = self.queues.get_mut(&conn) {
            queue.due = Some(at);
            self.next = Some(self.next.map_or(at, |next| next.min(at)));
        }
    }

    /// Keeps a client's request until it can be sent again.
    #[cold]
    pub(crate) fn add(&mut self, retry: Retry, backends: &mut Backends, now: Instant) {
        if matches!(retry.cause, Cause::Unanswered | Cause::Rejected(_)) {
            backends[retry.front].refresh_soon(now);
        }
        let id = retry.id;
        let is_immediate =
            matches!(retry.cause, Cause::Redirected(_)) && retry.pending.retries_immediately();
        let queue = self.queues.entry(id.client.conn).or_default();
        queue.in_flight.take_if(|in_flight| *in_flight == id);
        let at = queue.entries.partition_point(|entry| !id.is_before(entry.id));
        queue.entries.insert(at, retry);
        if at == 0 || queue.due.is_none() {
            queue.is_released &= at > 0;
            self.schedule(id.client.conn, if is_immediate { now } else { now + RETRY_DELAY });
        }
    }

    /// A server has answered a request while earlier ones of its client wait for a retry. `parse`
    /// gets a frontend and a request.
    #[cold]
    pub(crate) fn check_overtaking(
        &mut self,
        id: RequestId,
        (request, bytes): (PendingRequest, Vec<u8>),
        reply: &[u8],
        parse: impl Fn(u16, &[u8]) -> Parsed,
    ) -> Option<Overtaking> {
        let entries = &mut self.queues.get_mut(&id.client.conn)?.entries;
        let is_rejected =
            |entry: &Retry| entry.id.is_before(id) && matches!(entry.cause, Cause::Rejected(_));
        let later = parse(entries.iter().find(|entry| is_rejected(entry))?.front, &bytes);
        if later.script.is_none() && REFUSALS.iter().any(|refusal| reply.starts_with(refusal)) {
            return None;
        }
        let conflicts = |entry: &Retry| {
            let shares_key = || {
                let earlier = parse(entry.front, &entry.bytes);
                earlier.writes_all || earlier.keys.iter().any(|key| later.keys.contains(key))
            };
            let either_writes = entry.pending.writes || request.writes;
            is_rejected(entry) && either_writes && (later.writes_all || shares_key())
        };
        if !request.writes {
            return entries.iter().any(conflicts).then_some(Overtaking::Repeat);
        }
        let errors = entries.extract_if(.., |entry| conflicts(entry)).filter_map(|entry| {
            if let Cause::Rejected(error) = entry.cause { Some((entry.id, error)) } else { None }
        });
        Some(Overtaking::Fail(errors.collect()))
    }

    /// Returns the clients whose retries are due. [`Self::update_deadline`] must follow them.
    pub(crate) fn due_clients(&mut self, now: Instant) -> Option<Vec<ConnId>> {
        self.next.take_if(|next| *next <= now)?;
        let is_due = |(conn, queue): (&ConnId, &mut Queue)| {
            queue.due.take_if(|due| *due <= now).map(|_| *conn)
        };
        Some(self.queues.iter_mut().filter_map(is_due).collect())
    }

    pub(crate) fn update_deadline(&mut self) {
        self.next = self.queues.values().filter_map(|queue| queue.due).min();
    }

    /// Takes those requests of a due client that may be sent now, and those that have expired.
    pub(crate) fn take_due(&mut self, conn: ConnId, links: &Links, now: Instant) -> Option<Due> {
        let queue = self.queues.get_mut(&conn)?;
        queue.barriers.retain(|id, count| {
            links.get(*id).is_some_and(|link| link.answered_requests() < *count)
        });
        if !queue.barriers.is_empty() {
            self.schedule(conn, now + POLL);
            return None;
        }
        if queue.in_flight.is_some() {
            return None;
        }
        let expired = queue.entries.extract_if(.., |entry| entry.has_expired());
        let expired: Vec<RequestId> = expired.map(|entry| entry.id).collect();
        let ready = queue.entries.iter().take_while(|entry| !entry.is_unverified()).count();
        let is_released = std::mem::take(&mut queue.is_released) || !expired.is_empty();
        // Requests on different connections could overtake each other.
        let has_suspect = queue.entries.iter().any(|entry| entry.pending.is_suspect());
        let count = if is_released && !has_suspect { ready } else { ready.min(1) };
        queue.in_flight = queue.entries[..count].last().map(|entry| entry.id);
        let retries = queue.entries.drain(..count).collect();
        if queue.entries.is_empty() {
            self.forget(conn);
        }
        Some(Due { retries, expired })
    }
}
