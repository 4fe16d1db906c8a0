//! Resumable encoding position within a snapshot batch.

use super::encoded::Encoded;
use super::encoder::PIECE;
use crate::snapshot::{Record, RecordPosition, Records};

/// A position in a batch, possibly inside a value.
#[derive(Default)]
pub(crate) struct Cursor {
    /// The next record.
    position: RecordPosition,
    /// How far that record's value has been written, if it has been begun.
    within: Option<u64>,
}

impl Cursor {
    /// Calls `put` per record until about [`PIECE`] bytes are written; returns whether the batch is
    /// complete. `put` gets the position to resume a value at, and returns one if the value is
    /// still incomplete.
    pub(crate) fn advance(
        &mut self,
        portion: &Records,
        out: &mut Encoded,
        mut put: impl FnMut(&Record<'_>, Option<u64>, &mut Encoded) -> Option<u64>,
    ) -> bool {
        let end = out.len() + PIECE;
        let mut records = portion.iter_from(self.position);
        loop {
            self.position = records.record_position();
            if out.len() >= end {
                return false;
            }
            let Some(record) = records.next() else { break };
            self.within = put(&record, self.within, out);
            if self.within.is_some() {
                return false;
            }
        }
        self.position = RecordPosition::default();
        true
    }
}
