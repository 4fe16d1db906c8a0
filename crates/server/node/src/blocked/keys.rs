//! Clients blocked on keys: BLPOP, XREAD and similar commands.
//!
//! A command that finds nothing is stored with its keys. When one of them is written and can
//! satisfy it, the command is executed again, right after the writing command or transaction. Keys
//! are served in the order of their writes, and clients first come, first served.
//!
//! In a cluster the retry is not routed again, because blocked clients are checked whenever the
//! topology changes. The exception is a deleted key, which may have been migrated.

use crate::delayed_request::Deadline;
use crate::delayed_request::DelayedRequest;
use crate::statistics::Statistics;
use machine::{ConnId, Instant, Out};
use session::{Awaited, Requests, Sessions};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use store::command::WakeCondition;
use store::events::{Event, EventClasses};
use store::value::View;

/// The error for blocked clients when this node becomes a replica.
pub(super) const DEMOTED: &[u8] =
    b"-UNBLOCKED force unblock from blocking operation, instance state changed \
      (master -> replica?)\r\n";

/// A key in a database.
pub(crate) type DbKey = (Box<[u8]>, u32);

/// The clients blocked on keys.
#[derive(Default)]
pub(crate) struct BlockedClients {
    waiters: BTreeMap<ConnId, BlockedClient>,
    /// The clients blocked on each key, oldest first.
    queues: BTreeMap<DbKey, VecDeque<ConnId>>,
    deadlines: BTreeSet<(Instant, ConnId)>,
    /// For each key, the number of clients that its deletion unblocks.
    on_removal: BTreeMap<DbKey, usize>,
    /// The clients whose condition can be met without a write.
    timed: BTreeSet<ConnId>,
    /// Keys with waiters that have been written to.
    ready: VecDeque<DbKey>,
    /// Ready keys that a yielded script holds.
    held: Vec<DbKey>,
    /// The keys in `ready` and `held`, for lookup.
    marked: BTreeSet<DbKey>,
    serving: bool,
    /// The key of the request being retried no longer exists.
    key_is_gone: bool,
    /// The original deadline of the request being retried.
    waited: Option<Deadline>,
}

/// A blocked client.
pub(crate) struct BlockedClient {
    pub(crate) requests: Requests,
    /// Its keys and the conditions for each; several if it names a key more than once.
    pub(crate) keys: BTreeMap<DbKey, Vec<WakeCondition>>,
    /// The reply on timeout.
    pub(crate) timeout_reply: Vec<u8>,
    pub(crate) deadline: Deadline,
}

impl BlockedClient {
    fn answered_by_removal(&self) -> impl Iterator<Item = &DbKey> {
        let answered = |wants: &[WakeCondition]| wants.iter().any(|want| want.is_met(None, 0));
        self.keys.iter().filter(move |(_, wants)| answered(wants)).map(|(key, _)| key)
    }
}

/// Registration.
impl BlockedClients {
    /// Blocks a client.
    pub(crate) fn add(&mut self, conn: ConnId, waiter: BlockedClient) {
        for key in waiter.keys.keys() {
            self.queues.entry(key.clone()).or_default().push_back(conn);
        }
        for key in waiter.answered_by_removal() {
            *self.on_removal.entry(key.clone()).or_default() += 1;
        }
        if let Some(at) = waiter.deadline {
            self.deadlines.insert((at, conn));
        }
        if waiter.keys.values().flatten().any(WakeCondition::depends_on_time) {
            self.timed.insert(conn);
        }
        self.waiters.insert(conn, waiter);
    }

    fn remove(&mut self, conn: ConnId) -> Option<BlockedClient> {
        let waiter = self.waiters.remove(&conn)?;
        self.timed.remove(&conn);
        for key in waiter.keys.keys() {
            if let Some(queue) = self.queues.get_mut(key) {
                // It is usually the first, even when thousands are served at once.
                if let Some(at) = queue.iter().position(|other| *other == conn) {
                    queue.remove(at);
                }
                if queue.is_empty() {
                    self.queues.remove(key);
                }
            }
        }
        for key in waiter.answered_by_removal() {
            match self.on_removal.get_mut(key) {
                Some(count @ 2..) => *count -= 1,
                _ => drop(self.on_removal.remove(key)),
            }
        }
        if let Some(at) = waiter.deadline {
            self.deadlines.remove(&(at, conn));
        }
        Some(waiter)
    }

    /// Removes a closed connection.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.remove(conn);
    }

    /// Returns the number of blocked clients, and how many of them have a timeout.
    pub(crate) fn count(&self) -> (usize, usize) {
        (self.waiters.len(), self.deadlines.len())
    }

    /// Returns the number of keys with blocked clients.
    pub(crate) fn keys(&self) -> usize {
        self.queues.len()
    }

    /// Returns the keys whose deletion unblocks a client.
    pub(crate) fn on_removal(&self) -> &BTreeMap<DbKey, usize> {
        &self.on_removal
    }

    /// Returns the earliest timeout.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// Iterates over the blocked clients and their requests.
    pub(crate) fn waiters(&self) -> impl Iterator<Item = (ConnId, &Requests)> {
        self.waiters.iter().map(|(conn, waiter)| (*conn, &waiter.requests))
    }
}

/// Serving ready keys.
impl BlockedClients {
    /// Returns the classes of key events that can unblock a client.
    pub(crate) fn wanted(&self) -> EventClasses {
        if self.queues.is_empty() {
            EventClasses::NONE
        } else {
            EventClasses::CHANGES.and(EventClasses::DATABASE)
        }
    }

    /// Marks a key, or all keys of a database, as ready after a key event.
    pub(crate) fn on_key_event(&mut self, event: Event, db: u32, key: &[u8]) {
        if event.class != EventClasses::DATABASE {
            let name = (Box::from(key), db);
            if self.queues.contains_key(&name) {
                self.mark(name);
            }
            return;
        }
        let names = self.queues.keys().filter(|(_, of)| *of == db);
        names.cloned().collect::<Vec<_>>().into_iter().for_each(|name| self.mark(name));
    }

    /// Marks all keys as ready after the dataset has been replaced.
    pub(crate) fn mark_all(&mut self) {
        self.queues
            .keys()
            .cloned()
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|name| self.mark(name));
    }

    /// Marks the keys as ready whose pending entries may have become idle for XREADGROUP CLAIM.
    pub(crate) fn mark_timed(&mut self) {
        let waiters = self.timed.iter().filter_map(|conn| self.waiters.get(conn));
        let names: BTreeSet<&DbKey> = waiters.flat_map(|waiter| waiter.keys.keys()).collect();
        names.into_iter().cloned().collect::<Vec<_>>().into_iter().for_each(|name| self.mark(name));
    }

    fn mark(&mut self, name: DbKey) {
        if self.marked.insert(name.clone()) {
            self.ready.push_back(name);
        }
    }

    /// Whether there are ready keys and they are not already being served.
    #[inline]
    pub(crate) fn is_ready(&self) -> bool {
        !self.ready.is_empty() && !self.serving
    }

    /// Begins or ends serving ready keys.
    pub(crate) fn serve(&mut self, on: bool) {
        self.serving = on;
    }

    /// Takes the next ready key and the clients blocked on it.
    pub(crate) fn next_ready(&mut self) -> Option<(DbKey, VecDeque<ConnId>)> {
        let name = self.ready.pop_front()?;
        self.marked.remove(&name);
        let queue = self.queues.get(&name).cloned().unwrap_or_default();
        Some((name, queue))
    }

    /// Keeps a key from [`BlockedClients::next_ready`] until the script that holds it has ended.
    pub(crate) fn hold_key(&mut self, name: DbKey) {
        self.marked.insert(name.clone());
        self.held.push(name);
    }

    /// Makes those keys ready again.
    pub(crate) fn release_held_keys(&mut self) {
        self.ready.extend(self.held.drain(..));
    }

    /// Takes a client's request if the key's current value satisfies it, and the client can still
    /// receive the reply.
    pub(crate) fn take_if_met(
        &mut self,
        conn: ConnId,
        name: &DbKey,
        value: Option<View<'_>>,
        now: u64,
        is_gone: impl FnOnce() -> bool,
    ) -> Option<DelayedRequest> {
        self.waiters.get(&conn)?.keys.get(name)?.iter().find(|want| want.is_met(value, now))?;
        if is_gone() {
            return None;
        }
        self.key_is_gone = value.is_none();
        self.take(conn)
    }

    pub(crate) fn take(&mut self, conn: ConnId) -> Option<DelayedRequest> {
        let BlockedClient { requests, deadline, .. } = self.remove(conn)?;
        Some(DelayedRequest { conn, requests, waited: Some(deadline) })
    }

    /// Takes all requests, so that their clients can wait for something else.
    pub(crate) fn take_all(&mut self) -> Vec<DelayedRequest> {
        let waiting: Vec<ConnId> = self.waiters.keys().copied().collect();
        waiting.into_iter().filter_map(|conn| self.take(conn)).collect()
    }

    /// Whether a request is being retried for a ready key and needs no cluster routing.
    pub(crate) fn is_serving(&self) -> bool {
        self.serving && self.waited.is_some() && !self.key_is_gone
    }

    /// Returns the original deadline of the current request, if it was blocked before.
    pub(crate) fn waited(&self) -> Option<Deadline> {
        self.waited
    }

    /// Takes that deadline, so that a retry does not extend the timeout.
    pub(crate) fn take_waited(&mut self) -> Option<Deadline> {
        self.waited.take()
    }

    /// Sets the original deadline before a retry, or clears it with `None` afterwards.
    pub(crate) fn set_retry_deadline(&mut self, waited: Option<Deadline>) {
        self.waited = waited;
    }
}

/// The sessions and statistics needed to reply to a blocked client.
pub(crate) type ReplyContext<'n> = (&'n mut Sessions, &'n mut Statistics);

/// Timeouts and forced unblocking.
impl BlockedClients {
    /// Unblocks a client with `answer`, or with its timeout reply. Returns whether it was blocked.
    pub(crate) fn unblock(
        &mut self,
        conn: ConnId,
        answer: Option<&[u8]>,
        (sessions, statistics): ReplyContext<'_>,
        out: &mut Out,
    ) -> bool {
        let Some(waiter) = self.remove(conn) else { return false };
        let answer = answer.unwrap_or(&waiter.timeout_reply);
        // The command was not counted when it blocked.
        let (spec, ..) = waiter.requests.get(0);
        statistics.processed += 1;
        statistics.record_call(spec.id, 0);
        if answer.first() == Some(&b'-') {
            statistics.failed(spec.id, answer);
        }
        sessions.reply_deferred(conn, Awaited::Elements, answer, out);
        true
    }

    /// Unblocks the clients that have timed out.
    pub(crate) fn unblock_timed_out(
        &mut self,
        now: Instant,
        (sessions, statistics): ReplyContext<'_>,
        out: &mut Out,
    ) {
        while let Some(&(at, conn)) = self.deadlines.first()
            && at <= now
        {
            self.unblock(conn, None, (sessions, statistics), out);
        }
    }

    /// Unblocks and disconnects all clients because this node is no longer a primary.
    pub(crate) fn unblock_all(&mut self, (sessions, statistics): ReplyContext<'_>, out: &mut Out) {
        let waiting: Vec<ConnId> = self.waiters.keys().copied().collect();
        for conn in waiting {
            self.unblock(conn, Some(DEMOTED), (sessions, statistics), out);
            out.close_after_flush(conn);
        }
    }
}
