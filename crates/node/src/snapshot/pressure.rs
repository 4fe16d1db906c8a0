//! What a snapshot keeps alive beside the data: counted, reported, and bounded.
//!
//! A write that meets an unwritten bucket pushes its old records out. When those pile up faster
//! than the encoder and the sink take them, connections that write are read more slowly: one
//! command, then a rest until the pile has shrunk. A sink that takes nothing for `repl-timeout`
//! meanwhile is given up, because then waiting does not help. Copies that changes make of large
//! collections slow nobody: they are never more than the collections themselves.

use super::Snapshot;
use front::{Awaited, Sessions};
use machine::{Action, ConnId, Instant, Level, Out, Span};
use store::keyspace::Keyspace;

/// Less than this slows no writer, unless it is more than an eighth of the memory.
const FLOOR: u64 = 64 << 20;
/// The part of the machine's memory that may be held: a twentieth.
const SHARE: u64 = 20;
/// Slowed connections go on when the pile has shrunk by this much.
const STEP: usize = 256 << 10;

/// How much the running snapshot holds, and who waits for it to shrink.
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
    /// Held when the slowed were last let go on, and when that was.
    mark: usize,
    since: Instant,
}

/// The circumstances in which a pile is weighed.
pub(crate) struct Weighing {
    /// The host's memory or the cgroup's limit, in bytes; 0 if unknown.
    pub(crate) total: u64,
    /// We are a replica.
    pub(crate) replica: bool,
    /// `repl-timeout`.
    pub(crate) patience: Span,
}

impl Pressure {
    pub(super) fn held(&self) -> usize {
        self.held
    }

    pub(super) fn figures(&self) -> [usize; 3] {
        [self.held, self.peak, self.last_saved]
    }

    /// The snapshot has been written to its file.
    pub(super) fn note_saved(&mut self) {
        self.last_saved = self.peak;
    }

    fn rest(&mut self) {
        *self = Pressure {
            last_saved: self.last_saved,
            slowed: std::mem::take(&mut self.slowed),
            ..Pressure::default()
        };
    }

    fn let_writers_go_on(&mut self, sessions: &mut Sessions, out: &mut Out) {
        for conn in std::mem::take(&mut self.slowed) {
            sessions.end_wait(conn, Awaited::Memory, out);
        }
    }
}

impl Snapshot {
    /// Whether who writes has to wait.
    #[inline]
    pub(crate) fn slows_writers(&self) -> bool {
        self.pressure.high
    }

    /// A connection has written while too much is held: it waits.
    #[cold]
    pub(crate) fn slow_down(&mut self, conn: ConnId, out: &mut Out) {
        if self.pressure.slowed.last() == Some(&conn) {
            // A transaction writes more than once.
            return;
        }
        // What it sends meanwhile stays with the system, which tells the sender to wait.
        out.act(Action::PauseReads { conn });
        self.pressure.slowed.push(conn);
    }

    /// A connection is gone; its number may be another's soon.
    pub(crate) fn forget_slowed(&mut self, conn: ConnId) {
        self.pressure.slowed.retain(|slowed| *slowed != conn);
    }

    /// At a turn's end: how much is held, and whether writers may go on. Whether the snapshot's
    /// file was given up.
    pub(crate) fn weigh(
        &mut self,
        keyspace: &mut Keyspace,
        circumstances: &Weighing,
        sessions: &mut Sessions,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        self.leaving.retire();
        let pressure = &mut self.pressure;
        let Some(export) = &self.export else {
            if pressure.peak > 0 || pressure.high {
                pressure.rest();
                pressure.let_writers_go_on(sessions, out);
            }
            return false;
        };
        let waiting = export.waiting(out);
        pressure.held = keyspace.held_for_snapshot() + waiting;
        pressure.peak = pressure.peak.max(pressure.held);
        // What was flushed or deleted does not grow, so slowing writers would not help with it.
        let held = keyspace.snapshot().held() + waiting;
        let total = circumstances.total;
        let floor = if total == 0 { FLOOR } else { FLOOR.min(total / 8) };
        let limit = floor.max(total / SHARE) as usize;
        if held <= limit {
            if std::mem::take(&mut pressure.high) {
                pressure.let_writers_go_on(sessions, out);
            }
            return false;
        }
        if !pressure.high || held + STEP <= pressure.mark {
            pressure.high = true;
            pressure.mark = held;
            pressure.since = now;
            pressure.let_writers_go_on(sessions, out);
            return false;
        }
        // The stream of our primary is never slowed: what waits in it could be lost with it.
        let hopeless = circumstances.replica && held > 2 * limit;
        (hopeless || now.since(pressure.since) > circumstances.patience)
            && self.give_up_on_sink(now, out)
    }

    /// Lets go of the slowest replica, or gives up the file; whether it was that.
    fn give_up_on_sink(&mut self, now: Instant, out: &mut Out) -> bool {
        self.pressure.since = now;
        let Some(export) = &mut self.export else { return false };
        let Some(conn) = export.slowest_replica(out) else {
            export.abandon(out);
            return true;
        };
        out.log(
            Level::Warning,
            format_args!(
                "Replica takes its snapshot more slowly than writes pile up beside it: \
                 disconnecting it"
            ),
        );
        out.close(conn);
        false
    }
}
