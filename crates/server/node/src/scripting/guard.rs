//! The state of a script that runs under `script-time-limit`, and can therefore be undone.
//!
//! Nothing that such a script does is visible before it ends: other clients wait for its keys, and
//! its messages are deferred. See docs/internals/long-requests.md.

use super::HeldKeys;
use machine::Span;
use session::Topic;
use std::fmt;
use std::num::NonZeroU32;

/// A script that has allocated less than this is never stopped for memory. It may be the one that
/// drains a queue on a full server.
const ORDINARY_GROWTH: u64 = 16 << 20;

/// Why the server stops a script and undoes its writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StopCause {
    /// It has run for `script-time-limit`, which is this many milliseconds.
    Time(u64),
    /// It has run for the `command-ms` of its user.
    UserTime(NonZeroU32),
    /// It was about to exhaust the memory of the server's cgroup or host.
    Memory,
    /// It has run too long where it cannot yield.
    Stuck,
    /// A client has sent this command.
    Kill(&'static str),
}

/// The error reply.
impl fmt::Display for StopCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StopCause::Time(limit) => write!(
                f,
                "ERR Script stopped after {limit} ms, and its writes were undone. Split its work \
                 into several calls, or raise script-time-limit"
            ),
            StopCause::UserTime(limit) => write!(
                f,
                "ERR Script stopped after the {limit} ms that user-limits allows this user, and \
                 its writes were undone. Split its work into several calls"
            ),
            StopCause::Memory => f.write_str(
                "OOM Script stopped before it exhausted the server's memory, and its writes were \
                 undone. Split its work into several calls",
            ),
            StopCause::Stuck => f.write_str(
                "ERR Script stopped in a callback or a pattern match that ran too long, and its \
                 writes were undone. Use a plain loop or a simpler pattern",
            ),
            StopCause::Kill(command) => {
                write!(f, "ERR Script killed by user with {command}, and its writes were undone")
            }
        }
    }
}

/// A message that the script has caused.
pub(crate) struct DeferredMessage {
    /// The topic of PUBLISH or SPUBLISH, or `None` for a keyspace notification.
    pub(crate) published: Option<Topic>,
    pub(crate) channel: Vec<u8>,
    pub(crate) text: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Phase {
    /// No script is guarded.
    #[default]
    Off,
    Running,
    Yielded,
}

/// One value serves all scripts, so that its buffers are reused.
#[derive(Default)]
pub(crate) struct ScriptGuard {
    phase: Phase,
    held: HeldKeys,
    messages: Vec<DeferredMessage>,
    /// `used_memory` when the script began.
    memory_at_start: u64,
    /// The `command-ms` of its user.
    user_limit_ms: Option<NonZeroU32>,
    stop_cause: Option<StopCause>,
    /// `stopped_scripts`.
    stopped: u64,
}

impl ScriptGuard {
    pub(crate) fn begin(&mut self, used_memory: u64, user_limit_ms: Option<NonZeroU32>) {
        self.phase = Phase::Running;
        self.user_limit_ms = user_limit_ms;
        self.memory_at_start = used_memory;
    }

    /// Stops a script that has run for as long as its user may.
    pub(crate) fn check_user_limit(&mut self, elapsed: Span) {
        let is_over = |limit: &NonZeroU32| elapsed >= Span::millis(limit.get().into());
        if let Some(limit) = self.user_limit_ms.filter(is_over) {
            self.stop(StopCause::UserTime(limit));
        }
    }

    /// Ends the guard, and returns the messages to deliver. A stopped script has none.
    pub(crate) fn end(&mut self) -> Vec<DeferredMessage> {
        self.phase = Phase::Off;
        if self.stop_cause.take().is_some() {
            self.stopped += 1;
            self.messages.clear();
        }
        std::mem::take(&mut self.messages)
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.phase != Phase::Off
    }

    /// Whether the current command is the script's.
    #[inline]
    pub(crate) fn is_running(&self) -> bool {
        self.phase == Phase::Running
    }

    pub(crate) fn suspend(&mut self) {
        self.phase = Phase::Yielded;
        self.held.index();
    }

    pub(crate) fn resume(&mut self) {
        self.phase = Phase::Running;
    }

    /// Whether the script has yielded, and leaves some keys to other clients.
    #[inline]
    pub(crate) fn admits_others(&self) -> bool {
        self.phase == Phase::Yielded && !self.held.has_all()
    }

    pub(crate) fn held(&self) -> &HeldKeys {
        &self.held
    }

    pub(crate) fn held_mut(&mut self) -> &mut HeldKeys {
        &mut self.held
    }

    pub(crate) fn defer(&mut self, published: Option<Topic>, channel: &[u8], text: &[u8]) {
        self.messages.push(DeferredMessage {
            published,
            channel: channel.into(),
            text: text.into(),
        });
    }

    /// Decides to stop the script. The first cause counts.
    pub(crate) fn stop(&mut self, cause: StopCause) {
        self.stop_cause.get_or_insert(cause);
    }

    #[inline]
    pub(crate) fn stop_cause(&self) -> Option<StopCause> {
        self.stop_cause
    }

    /// Stops the script if it has grown, and the server would need more than `ceiling` bytes.
    pub(crate) fn check_memory(&mut self, needed: u64, ceiling: u64) {
        if needed > ceiling && needed > self.memory_at_start + ORDINARY_GROWTH {
            self.stop(StopCause::Memory);
        }
    }

    /// How many scripts have been stopped and undone.
    pub(crate) fn stopped(&self) -> u64 {
        self.stopped
    }

    /// Resets that count, for CONFIG RESETSTAT.
    pub(crate) fn reset_stopped(&mut self) {
        self.stopped = 0;
    }
}
