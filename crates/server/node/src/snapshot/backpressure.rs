//! Measures and bounds the extra memory that a snapshot retains.
//!
//! A write to a bucket that is not saved yet copies out its old records. When these accumulate
//! faster than the encoder and sink drain them, writing clients are throttled: one command, then a
//! pause until the retained memory has shrunk. A sink that makes no progress for `repl-timeout` is
//! aborted, because waiting cannot help. Copies of large collections do not throttle writers, since
//! they never exceed the collections themselves.

use super::Snapshot;
use machine::{Action, ConnId, Instant, Level, Out, Span};
use session::{Awaited, Sessions};
use store::keyspace::Keyspace;

/// The limit in bytes if the host's memory is unknown.
const DEFAULT_LIMIT: u64 = 64 << 20;
/// A snapshot may retain 1/20 of the host's memory.
const MEMORY_DIVISOR: u64 = 20;
/// Throttled clients resume when the retained memory has shrunk by this many bytes.
const STEP: usize = 256 << 10;

/// The memory retained by the running snapshot, and the clients throttled because of it.
#[derive(Default)]
pub(super) struct Pressure {
    /// Bytes held now.
    held: usize,
    /// The most that the running snapshot has held.
    peak: usize,
    /// The most that the last snapshot to a file held: `rdb_last_cow_size`.
    last_saved: usize,
    /// Writers are being slowed.
    high: bool,
    slowed: Vec<ConnId>,
    /// The retained bytes when throttled clients were last resumed, and the time of that.
    mark: usize,
    since: Instant,
}

/// The inputs that determine the limit on retained memory.
pub(crate) struct PressureLimits {
    /// The host's memory or the cgroup's limit, in bytes; 0 if unknown.
    pub(crate) total: u64,
    /// This node is a replica.
    pub(crate) replica: bool,
    /// `repl-timeout`.
    pub(crate) timeout: Span,
}

impl Pressure {
    pub(super) fn held(&self) -> usize {
        self.held
    }

    pub(super) fn held_bytes(&self) -> [usize; 3] {
        [self.held, self.peak, self.last_saved]
    }

    /// Records the peak of a snapshot that was saved to a file.
    pub(super) fn note_saved(&mut self) {
        self.last_saved = self.peak;
    }

    fn reset(&mut self) {
        *self = Pressure {
            last_saved: self.last_saved,
            slowed: std::mem::take(&mut self.slowed),
            ..Pressure::default()
        };
    }

    fn resume_writers(&mut self, sessions: &mut Sessions, out: &mut Out) {
        for conn in std::mem::take(&mut self.slowed) {
            sessions.end_wait(conn, Awaited::Memory, out);
        }
    }
}

impl Snapshot {
    /// Whether writing clients are being throttled.
    #[inline]
    pub(crate) fn slows_writers(&self) -> bool {
        self.pressure.high
    }

    /// Pauses a client that wrote while too much memory is retained.
    #[cold]
    pub(crate) fn slow_down(&mut self, conn: ConnId, out: &mut Out) {
        if self.pressure.slowed.last() == Some(&conn) {
            // A transaction writes more than once.
            return;
        }
        // Further input stays in the kernel, where TCP flow control slows the sender.
        out.act(Action::PauseReads { conn });
        self.pressure.slowed.push(conn);
    }

    /// Removes a closed connection, whose ID may soon be reused.
    pub(crate) fn forget_slowed(&mut self, conn: ConnId) {
        self.pressure.slowed.retain(|slowed| *slowed != conn);
    }

    /// Measures the retained memory and throttles or resumes writers, at the end of an event-loop
    /// iteration. Returns true if the snapshot file was aborted.
    pub(crate) fn update_backpressure(
        &mut self,
        keyspace: &mut Keyspace,
        circumstances: &PressureLimits,
        sessions: &mut Sessions,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        self.leaving.retire();
        let pressure = &mut self.pressure;
        let Some(export) = &self.export else {
            if pressure.peak > 0 || pressure.high {
                pressure.reset();
                pressure.resume_writers(sessions, out);
            }
            return false;
        };
        let waiting = export.waiting(out);
        pressure.held = keyspace.held_for_snapshot() + waiting;
        pressure.peak = pressure.peak.max(pressure.held);
        // What was flushed or deleted does not grow, so slowing writers would not help with it.
        let held = keyspace.snapshot().held() + waiting;
        let total = circumstances.total;
        let limit = if total == 0 { DEFAULT_LIMIT } else { total / MEMORY_DIVISOR } as usize;
        if held <= limit {
            if std::mem::take(&mut pressure.high) {
                pressure.resume_writers(sessions, out);
            }
            return false;
        }
        if !pressure.high || held + STEP <= pressure.mark {
            pressure.high = true;
            pressure.mark = held;
            pressure.since = now;
            pressure.resume_writers(sessions, out);
            return false;
        }
        // An asynchronous replica does not stop reading: unread writes could be lost with the
        // primary.
        let hopeless = circumstances.replica && held > 2 * limit;
        (hopeless || now.since(pressure.since) > circumstances.timeout)
            && self.abort_slow_sink(now, out)
    }

    /// Disconnects the slowest replica or aborts the file. Returns true in the latter case.
    fn abort_slow_sink(&mut self, now: Instant, out: &mut Out) -> bool {
        self.pressure.since = now;
        let Some(export) = &mut self.export else { return false };
        let Some(conn) = export.slowest_replica(out) else {
            export.abandon(out);
            return true;
        };
        out.log(
            Level::Warning,
            format_args!(
                "Disconnecting the slowest replica: its full resync is too slow for the write \
                 load, and the snapshot has exceeded its memory limit"
            ),
        );
        out.close(conn);
        false
    }
}
