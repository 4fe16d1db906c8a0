//! Moves a table's entries for [defragmentation](crate::defrag).

use super::Table;
use super::segment::home;
use crate::defrag::DefragCounts;
use crate::value::View;

impl Table {
    /// Moves the entries in the bucket at `position`, a hash prefix, and passes `defer` the keys of
    /// its large collections. Returns the position of the next bucket, 0 at the end.
    pub(crate) fn defrag(
        &mut self,
        position: u64,
        counts: &mut DefragCounts,
        mut defer: impl FnMut(&[u8]),
    ) -> u64 {
        let segment = self.segment(position);
        // SAFETY: the segment is in the directory, and `&mut self` excludes references into it.
        let bucket = unsafe { segment.bucket_mut(home(position, segment.depth(), self.bits)) };
        for lane in bucket.occupied() {
            let Some(old) = bucket.entry(lane) else { continue };
            // SAFETY: likewise for the entry. Both places that have its address are updated.
            let entry = unsafe { old.relocate(counts) };
            bucket.moved(lane, entry);
            if entry.has_ttl() {
                self.volatile[entry.index() as usize] = entry;
            }
            if let View::Large(_) = entry.view() {
                defer(entry.key());
            }
        }
        self.next_position(position, segment)
    }
}
