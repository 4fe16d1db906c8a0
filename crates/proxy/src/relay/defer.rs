//! Clients whose next request cannot be taken in yet, since no server is known for it.

use super::behind::{ABSENT, Behind, PATIENCE, PAUSE};
use super::link::Owner;
use super::{Relay, Visit};
use machine::{ConnId, Instant, Now, Out};
use std::collections::VecDeque;

/// Who tries again, and when: the earliest first.
#[derive(Default)]
pub(super) struct Deferred(VecDeque<(Instant, Owner)>);

impl Deferred {
    pub(super) fn next(&self) -> Option<Instant> {
        self.0.front().map(|(at, _)| *at)
    }
}

impl Relay {
    /// Has a client offer its request again in a moment. True: it has tried for long enough, and
    /// the request is refused.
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

    /// The same for the request that a client holds, which a server did not take.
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

    /// Lets those try again whose moment is over.
    pub(super) fn resume_deferred(&mut self, now: Now, out: &mut Out) {
        while let Some((_, owner)) = self.deferred.0.pop_front_if(|(at, _)| *at <= now.mono) {
            if self.client_mut(owner.conn).is_some_and(|client| client.line.birth == owner.birth) {
                self.resume(owner.conn, now, out);
            }
        }
    }
}
