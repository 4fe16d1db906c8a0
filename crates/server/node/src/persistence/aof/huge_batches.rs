//! How long a healthy disk may take for huge writes, so that a client's load is not taken for a
//! stalled disk.

use machine::Span;

/// A smaller batch takes little of the time after which a disk counts as slow.
const HUGE_BYTES: u64 = 16 << 20;
/// That is 50 MiB per second.
const TIME_PER_MEBIBYTE: Span = Span::millis(20);

/// The huge batches of an AOF that are not on disk yet.
#[derive(Default)]
pub(super) struct HugeBatches {
    /// The size of the file at the last observation.
    file_size: u64,
    last: u64,
    bytes: u64,
}

impl HugeBatches {
    /// The batches up to `submitted` end at this size of the file, and those up to `done` need the
    /// disk no more.
    pub(super) fn observe(&mut self, file_size: u64, submitted: u64, done: u64) {
        let added = file_size.saturating_sub(std::mem::replace(&mut self.file_size, file_size));
        if added >= HUGE_BYTES {
            self.last = submitted;
            self.bytes += added;
        }
        if done >= self.last {
            self.bytes = 0;
        }
    }

    /// The part of a wait for the disk that these batches explain.
    pub(super) fn expected_time(&self) -> Span {
        Span(TIME_PER_MEBIBYTE.0 * (self.bytes >> 20))
    }

    /// Begins with a file of this size.
    pub(super) fn new(file_size: u64) -> Self {
        HugeBatches { file_size, ..Self::default() }
    }
}
