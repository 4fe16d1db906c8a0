//! Defers clients whose next request has no known server yet.

use super::behind::{ABSENT, Behind, PATIENCE, PAUSE};
use super::link::Owner;
use super::{Relay, Visit};
use machine::{ConnId, Instant, Now, Out};
use std::collections::VecDeque;

/// The deferred clients and their retry times, earliest first.
#[derive(Default)]
pub(super) struct Deferred(VecDeque<(Instant, Owner)>);

impl Deferred {
    pub(super) fn next(&self) -> Option<Instant> {
        self.0.front().map(|(at, _)| *at)
    }
}

impl Relay {
    /// Schedules the client's request to be dispatched again shortly. Returns true if it has timed
    /// out and was answered with an error instead.
    #[cold]
    pub(super) fn defer(&mut self, visit: &mut Visit<'_>) -> bool {
        if !visit.is_answered() {
            return false;
        }
        let now = visit.now.mono;
        if visit.client.line.tries_since(now) + PATIENCE <= now {
            visit.say(ABSENT);
            return true;
        }
        visit.client.waits = true;
        if let Behind::Cluster(cluster) = &mut self.behind[usize::from(visit.client.front)] {
            cluster.doubt(now);
        }
        let owner = Owner { conn: visit.session.conn, birth: visit.client.line.birth };
        self.deferred.0.push_back((now + PAUSE, owner));
        false
    }

    /// Defers the client's held request, which a server did not accept.
    #[cold]
    pub(super) fn defer_held(&mut self, conn: ConnId, now: Now, out: &mut Out) {
        let mut refused = false;
        self.visit(conn, now, out, |relay, visit| {
            refused = relay.defer(visit);
            visit.client.held.take_if(|_| refused);
        });
        if refused {
            self.resume(conn, now, out);
        }
    }

    /// Resumes the deferred clients that are due.
    pub(super) fn resume_deferred(&mut self, now: Now, out: &mut Out) {
        while let Some((_, owner)) = self.deferred.0.pop_front_if(|(at, _)| *at <= now.mono) {
            if self.client_mut(owner.conn).is_some_and(|client| client.line.birth == owner.birth) {
                self.resume(owner.conn, now, out);
            }
        }
    }
}
