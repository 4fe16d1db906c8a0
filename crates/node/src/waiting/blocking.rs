//! Clients that wait for elements: BLPOP, XREAD and their kin.
//!
//! A command that finds nothing to take is kept with the keys it waits for. When one of these keys
//! has been written to and holds what the command takes, the command is run anew, as if it had come
//! now: first come, first served, key by key in the order in which they were written to, right
//! after the command or the transaction that wrote them. In a cluster, the command's way to this
//! node is not looked at again: who may wait here is decided when the picture of the cluster
//! changes. Only one whose key is gone is routed anew, since the key may have moved.

use super::{Deadline, Held};
use crate::statistics::Statistics;
use front::{Awaited, Requests, Sessions};
use machine::{ConnId, Instant, Out};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use store::command::Want;
use store::events::{Classes, Event};
use store::value::View;

/// What a client gets that is sent away because we have become a replica.
pub(super) const DEMOTED: &[u8] =
    b"-UNBLOCKED force unblock from blocking operation, instance state changed \
      (master -> replica?)\r\n";

/// A key in a database.
pub(crate) type Name = (Box<[u8]>, u32);

/// The clients that wait for elements.
#[derive(Default)]
pub(crate) struct Blocking {
    waiters: BTreeMap<ConnId, Waiter>,
    /// Who waits for each key, first come first.
    queues: BTreeMap<Name, VecDeque<ConnId>>,
    deadlines: BTreeSet<(Instant, ConnId)>,
    /// For how many of those who wait for a key its removal is an answer.
    on_removal: BTreeMap<Name, usize>,
    /// Keys with waiters that have been written to.
    ready: VecDeque<Name>,
    /// The same, to be found by name.
    marked: BTreeSet<Name>,
    serving: bool,
    /// Of the request that is run anew.
    key_is_gone: bool,
    /// While a request that has waited before is run anew: until when it may.
    waited: Option<Deadline>,
}

/// One of them.
pub(crate) struct Waiter {
    pub(crate) requests: Requests,
    /// Its keys, and what it wants of each: several things if it names one several times.
    pub(crate) keys: BTreeMap<Name, Vec<Want>>,
    /// What it gets when its time is over.
    pub(crate) nothing: Vec<u8>,
    pub(crate) deadline: Deadline,
}

impl Waiter {
    fn answered_by_removal(&self) -> impl Iterator<Item = &Name> {
        let answered = |wants: &[Want]| wants.iter().any(|want| want.is_met(None));
        self.keys.iter().filter(move |(_, wants)| answered(wants)).map(|(key, _)| key)
    }
}

/// Who waits.
impl Blocking {
    /// A client begins to wait.
    pub(crate) fn add(&mut self, conn: ConnId, waiter: Waiter) {
        for key in waiter.keys.keys() {
            self.queues.entry(key.clone()).or_default().push_back(conn);
        }
        for key in waiter.answered_by_removal() {
            *self.on_removal.entry(key.clone()).or_default() += 1;
        }
        if let Some(at) = waiter.deadline {
            self.deadlines.insert((at, conn));
        }
        self.waiters.insert(conn, waiter);
    }

    fn remove(&mut self, conn: ConnId) -> Option<Waiter> {
        let waiter = self.waiters.remove(&conn)?;
        for key in waiter.keys.keys() {
            if let Some(queue) = self.queues.get_mut(key) {
                // As a rule it is the first, also when thousands are served at once.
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

    /// A client is gone.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.remove(conn);
    }

    /// How many clients wait, and how many of them for a time only.
    pub(crate) fn count(&self) -> (usize, usize) {
        (self.waiters.len(), self.deadlines.len())
    }

    /// For how many keys clients wait.
    pub(crate) fn keys(&self) -> usize {
        self.queues.len()
    }

    /// The keys whose removal is an answer for somebody.
    pub(crate) fn on_removal(&self) -> &BTreeMap<Name, usize> {
        &self.on_removal
    }

    /// When the next one's time is over.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// Those that wait, with their requests.
    pub(crate) fn waiters(&self) -> impl Iterator<Item = (ConnId, &Requests)> {
        self.waiters.iter().map(|(conn, waiter)| (*conn, &waiter.requests))
    }
}

/// Whose turn it is.
impl Blocking {
    /// The events that may bring something for somebody.
    pub(crate) fn wanted(&self) -> Classes {
        match self.queues.is_empty() {
            true => Classes::NONE,
            false => Classes::CHANGES.and(Classes::WHOLE),
        }
    }

    /// Something has happened to a key, or to all keys of a database.
    pub(crate) fn happened(&mut self, event: Event, db: u32, key: &[u8]) {
        if event.class != Classes::WHOLE {
            let name = (Box::from(key), db);
            if self.queues.contains_key(&name) {
                self.mark(name);
            }
            return;
        }
        let names = self.queues.keys().filter(|(_, of)| *of == db);
        names.cloned().collect::<Vec<_>>().into_iter().for_each(|name| self.mark(name));
    }

    /// Other data has taken the place of ours.
    pub(crate) fn mark_all(&mut self) {
        self.queues
            .keys()
            .cloned()
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|name| self.mark(name));
    }

    fn mark(&mut self, name: Name) {
        if self.marked.insert(name.clone()) {
            self.ready.push_back(name);
        }
    }

    /// Whether there may be something for somebody, and nobody is being served.
    #[inline]
    pub(crate) fn is_ready(&self) -> bool {
        !self.ready.is_empty() && !self.serving
    }

    /// Begins, or ends, to run requests anew.
    pub(crate) fn serve(&mut self, on: bool) {
        self.serving = on;
    }

    /// The next key that was written to, with those that wait for it.
    pub(crate) fn next_ready(&mut self) -> Option<(Name, VecDeque<ConnId>)> {
        let name = self.ready.pop_front()?;
        self.marked.remove(&name);
        let queue = self.queues.get(&name).cloned().unwrap_or_default();
        Some((name, queue))
    }

    /// Takes a client's request if it has an answer now that a key holds this.
    pub(crate) fn take_if_met(
        &mut self,
        conn: ConnId,
        name: &Name,
        value: Option<View<'_>>,
    ) -> Option<Held> {
        self.waiters.get(&conn)?.keys.get(name)?.iter().find(|want| want.is_met(value))?;
        self.key_is_gone = value.is_none();
        self.take(conn)
    }

    fn take(&mut self, conn: ConnId) -> Option<Held> {
        let Waiter { requests, deadline, .. } = self.remove(conn)?;
        Some(Held { conn, requests, waited: Some(deadline) })
    }

    /// Gives up all requests: their clients wait for something else from now on.
    pub(crate) fn take_all(&mut self) -> Vec<Held> {
        let waiting: Vec<ConnId> = self.waiters.keys().copied().collect();
        waiting.into_iter().filter_map(|conn| self.take(conn)).collect()
    }

    /// Whether a request is being run anew because there may be something for it. Where it is run
    /// has been decided.
    pub(crate) fn is_serving(&self) -> bool {
        self.serving && self.waited.is_some() && !self.key_is_gone
    }

    /// Until when the request at hand may wait, if it has waited before.
    pub(crate) fn waited(&self) -> Option<Deadline> {
        self.waited
    }

    /// The same; a request that is run anew waits no longer for that.
    pub(crate) fn take_waited(&mut self) -> Option<Deadline> {
        self.waited.take()
    }

    /// A request is run anew, or `None`: is over.
    pub(crate) fn run_anew(&mut self, waited: Option<Deadline>) {
        self.waited = waited;
    }
}

/// The sessions, and where ended requests are counted.
pub(crate) type Answering<'n> = (&'n mut Sessions, &'n mut Statistics);

/// Whose time is over.
impl Blocking {
    /// Ends a client's wait with this answer, or with that for the end of its time; whether it did
    /// wait.
    pub(crate) fn end(
        &mut self,
        conn: ConnId,
        answer: Option<&[u8]>,
        (sessions, statistics): Answering<'_>,
        out: &mut Out,
    ) -> bool {
        let Some(waiter) = self.remove(conn) else { return false };
        let answer = answer.unwrap_or(&waiter.nothing);
        // It was not counted when it began to wait.
        let (row, ..) = waiter.requests.get(0);
        statistics.processed += 1;
        statistics.ran(row.id, 0);
        if answer.first() == Some(&b'-') {
            statistics.failed(row.id, answer);
        }
        sessions.answer_late(conn, Awaited::Elements, answer, out);
        true
    }

    /// Answers those whose time is over.
    pub(crate) fn end_due(
        &mut self,
        now: Instant,
        (sessions, statistics): Answering<'_>,
        out: &mut Out,
    ) {
        while let Some(&(at, conn)) = self.deadlines.first()
            && at <= now
        {
            self.end(conn, None, (sessions, statistics), out);
        }
    }

    /// We are no primary any more: what these clients wait to change is not ours to change.
    pub(crate) fn end_all(&mut self, (sessions, statistics): Answering<'_>, out: &mut Out) {
        let waiting: Vec<ConnId> = self.waiters.keys().copied().collect();
        for conn in waiting {
            self.end(conn, Some(DEMOTED), (sessions, statistics), out);
            out.close_after_flush(conn);
        }
    }
}
