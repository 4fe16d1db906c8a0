//! Makes clients wait while a queue that they fill is too long, so that it stays bounded.

use front::{Awaited, Session, Sessions};
use machine::{Action, ConnId, Out};

/// The clients that wait for one queue.
pub(crate) struct Backpressure {
    awaited: Awaited,
    /// Clients wait from this length of the queue on, until half of it is left.
    limit: u64,
    is_on: bool,
    waiting: Vec<ConnId>,
}

impl Backpressure {
    pub(crate) fn new(awaited: Awaited, limit: u64) -> Self {
        Backpressure { awaited, limit, is_on: false, waiting: Vec::new() }
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on
    }

    /// A client has added to the queue. If that is too long, its next request waits.
    #[inline]
    pub(crate) fn apply(&mut self, session: &mut Session, out: &mut Out) {
        if self.is_on && !session.waiting.is_for(self.awaited) {
            session.waiting.begin(self.awaited);
            out.act(Action::PauseReads { conn: session.conn });
            self.waiting.push(session.conn);
        }
    }

    /// Takes the length of the queue, once in each event-loop iteration.
    pub(crate) fn update(&mut self, length: u64, sessions: &mut Sessions, out: &mut Out) {
        self.is_on = length > if self.is_on { self.limit / 2 } else { self.limit };
        if !self.is_on {
            self.waiting.drain(..).for_each(|conn| sessions.end_wait(conn, self.awaited, out));
        }
    }
}
