//! Makes clients wait while a queue that they fill is too long, so that it stays bounded.

use machine::{Action, ConnId, Level, Out};
use session::{Awaited, Session, Sessions};

/// The clients that wait for one queue.
pub(crate) struct Backpressure {
    awaited: Awaited,
    /// Clients wait from this length of the queue on, until half of it is left.
    limit: u64,
    is_on: bool,
    /// What the log says when clients begin to wait.
    warning: &'static str,
    /// How often the queue has exceeded the limit.
    episodes: u64,
    waiting: Vec<ConnId>,
}

impl Backpressure {
    pub(crate) fn new(awaited: Awaited, limit: u64, warning: &'static str) -> Self {
        Backpressure { awaited, limit, is_on: false, warning, episodes: 0, waiting: Vec::new() }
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
        let was_on = self.is_on;
        self.is_on = length > if was_on { self.limit / 2 } else { self.limit };
        if self.is_on && !was_on {
            self.log_episode(length, out);
        }
        if !self.is_on {
            self.waiting.drain(..).for_each(|conn| sessions.end_wait(conn, self.awaited, out));
        }
    }

    /// Under sustained load the limit is exceeded many times a second, so ever fewer are logged.
    #[cold]
    fn log_episode(&mut self, length: u64, out: &mut Out) {
        self.episodes += 1;
        if self.episodes.is_power_of_two() {
            let Backpressure { warning, episodes, .. } = self;
            out.log(
                Level::Warning,
                format_args!("{warning} ({length} bytes queued; occurrence {episodes})"),
            );
        }
    }
}
