//! Lets the clients take turns, so that one client's pipeline does not delay the others.
//!
//! A client's requests run until its [time slice](Out::time_slice) ends. The rest of its input
//! waits for the next event-loop iteration, or until the client has read most of its replies.
//! See docs/internals/long-requests.md.

use machine::{Action, ConnId, Instant, Out, Span};
use session::{Awaited, Session, Sessions};
use std::collections::{BTreeMap, VecDeque};

/// With more unread replies than this, a client gets no turn while it goes on reading them.
const MAX_UNREAD_BYTES: usize = 8 << 20;
/// A client that has read nothing for this long gets its turns again. Many libraries read only when
/// they have written their whole pipeline, and `maxmemory-clients` bounds their replies.
const READ_TIMEOUT: Span = Span::millis(250);

/// The most clients that get a further turn in one iteration. Other clients wait for those.
const MAX_RESUMED: usize = 32;

/// The clients that wait for their next turn.
#[derive(Default)]
pub(crate) struct Turns {
    /// The stopwatch at which the running client's time slice ends.
    slice_end: u64,
    waiting: VecDeque<ConnId>,
    /// The clients that had too many unread replies at their last turn.
    readers: BTreeMap<ConnId, ReadProgress>,
}

struct ReadProgress {
    sent_bytes: u64,
    at: Instant,
}

impl Turns {
    /// A client's requests begin to run, at this reading of the stopwatch.
    #[inline]
    pub(crate) fn begin(&mut self, ticks: u64, out: &Out) {
        self.slice_end = ticks.saturating_add(out.time_slice());
    }

    #[inline]
    pub(crate) fn is_over(&self, ticks: u64) -> bool {
        ticks >= self.slice_end
    }

    /// Makes a client wait for its next turn. The end of its input has to wait too, because the
    /// requests before it still have to run.
    #[cold]
    pub(crate) fn end(&mut self, session: &mut Session, out: &mut Out) {
        if !session.waiting.is_on() {
            session.waiting.begin(Awaited::Turn);
            out.act(Action::PauseReads { conn: session.conn });
            self.waiting.push_back(session.conn);
        }
    }

    /// Resumes the clients whose turn has come, at the end of an event-loop iteration.
    #[inline]
    pub(crate) fn advance(&mut self, sessions: &mut Sessions, now: Instant, out: &mut Out) {
        if !self.waiting.is_empty() {
            self.resume_due(sessions, now, out);
        }
    }

    fn resume_due(&mut self, sessions: &mut Sessions, now: Instant, out: &mut Out) {
        let mut resumed = 0;
        for _ in 0..self.waiting.len() {
            if resumed == MAX_RESUMED {
                return out.more_work(1);
            }
            let Some(conn) = self.waiting.pop_front() else { return };
            let is_paced = sessions.get(conn).is_some_and(gets_only_replies);
            if is_paced && self.is_catching_up(conn, now, out) {
                out.notify_when_drained(conn);
                self.waiting.push_back(conn);
            } else {
                resumed += 1;
                sessions.end_wait(conn, Awaited::Turn, out);
            }
        }
    }

    /// Whether a client has too many unread replies, and is reading them.
    fn is_catching_up(&mut self, conn: ConnId, now: Instant, out: &Out) -> bool {
        if out.queued(conn) <= MAX_UNREAD_BYTES {
            self.readers.remove(&conn);
            return false;
        }
        let sent_bytes = out.sent(conn);
        let progress = self.readers.entry(conn).or_insert(ReadProgress { sent_bytes, at: now });
        if progress.sent_bytes != sent_bytes {
            *progress = ReadProgress { sent_bytes, at: now };
        }
        now.since(progress.at) < READ_TIMEOUT
    }

    /// Removes a closed connection.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.waiting.retain(|waiting| *waiting != conn);
        self.readers.remove(&conn);
    }
}

/// The output of the other clients grows without any request of theirs.
fn gets_only_replies(session: &Session) -> bool {
    !session.modes.replica && !session.modes.monitor && session.push.subscribed.is_none()
}
