//! While the disk is behind, clients that write wait, so the AOF buffer stays bounded.

use super::{Aof, AofWriter};
use crate::backpressure::Backpressure;
use machine::{Instant, Out, Span};
use session::{Awaited, Session, Sessions};

/// In bytes.
const MAX_BUFFERED: u64 = 8 << 20;

pub(super) struct Pressure {
    writers: Backpressure,
    /// `aof_delayed_fsync`.
    pub(super) delayed_syncs: u64,
    /// A slot migration waits for an fsync.
    pub(super) is_fsync_requested: bool,
}

impl Default for Pressure {
    fn default() -> Self {
        let warning = "The disk is too slow for the AOF, delaying clients that write";
        Pressure {
            writers: Backpressure::new(Awaited::Disk, MAX_BUFFERED, warning),
            delayed_syncs: 0,
            is_fsync_requested: false,
        }
    }
}

impl Aof {
    /// `aof_buffer_length`.
    pub(crate) fn buffered(&self) -> usize {
        self.writer.as_ref().map_or(0, AofWriter::buffered)
    }

    /// How long replies have been waiting for the disk without progress, and without cause.
    pub(crate) fn wait(&self, now: Instant) -> Span {
        self.writer.as_ref().map_or(Span(0), |writer| writer.unexplained_wait(now))
    }

    /// Whether writers have to wait for the disk.
    #[inline]
    pub(crate) fn is_backed_up(&self) -> bool {
        self.pressure.writers.is_on()
    }

    /// Delays the next request of a client that wrote while the disk is behind.
    #[cold]
    pub(crate) fn delay(&mut self, session: &mut Session, out: &mut Out) {
        self.pressure.writers.apply(session, out);
    }

    /// Starts or ends the backpressure, at the end of an event-loop iteration.
    pub(crate) fn update_pressure(&mut self, sessions: &mut Sessions, out: &mut Out) {
        self.pressure.writers.update(self.buffered() as u64, sessions, out);
    }
}
