//! A byte buffer that grows and shrinks cheaply at both ends.
//!
//! A leading gap avoids moving the data on a push or pop at the front, so the chunks of a queue
//! stay in place.

use crate::pack::Buffer;
use crate::size_class::size_class;
use std::ops::{Deref, Range};

/// Default chunk capacity in bytes.
const USUAL: usize = 8192;

/// A byte buffer with spare capacity at both ends.
#[derive(Debug, Default)]
pub struct GapBuffer {
    /// The gap, then the bytes.
    room: Vec<u8>,
    /// Length of the gap; never beyond the vector's.
    gap: usize,
}

impl GapBuffer {
    /// Returns the total capacity in bytes.
    pub(super) fn capacity(&self) -> usize {
        self.room.capacity()
    }

    /// Releases capacity if far more than `spare` bytes are unused.
    #[inline]
    pub(super) fn shrink(&mut self, spare: usize) {
        if self.capacity() - self.len() > 2 * spare + self.len() / 8 + 64 {
            self.rearrange(size_class(self.len() + spare), 0);
        }
    }

    /// Releases all unused capacity.
    pub(super) fn shrink_to_fit(&mut self) {
        if size_class(self.len()) < self.capacity() {
            self.rearrange(size_class(self.len()), 0);
        }
    }

    /// Reserves `more` bytes at the front or back. If it has to grow, it takes up to `spare` more.
    #[inline]
    pub(super) fn reserve(&mut self, more: usize, front: bool, spare: usize) {
        let room = if front { self.gap } else { self.capacity() - self.room.len() };
        if room < more {
            self.gain_room(more, front, spare);
        }
    }

    /// At most doubles, and has no spare room beyond the default capacity, since such a chunk
    /// rarely grows much. Moves spare capacity to the growing end, keeping a quarter for the other.
    fn gain_room(&mut self, more: usize, front: bool, spare: usize) {
        let need = self.len() + more;
        let capacity = match self.capacity() {
            enough if enough >= need => enough,
            _ => size_class((need + spare).min(need.next_power_of_two()).min(USUAL).max(need)),
        };
        let free = capacity - self.len();
        let gap = if front {
            (free - free / 4).max(more)
        } else {
            (free / 4).min(free - more).min(self.gap)
        };
        self.rearrange(capacity, gap);
    }

    /// Changes capacity and gap, which leave room for the bytes.
    fn rearrange(&mut self, capacity: usize, gap: usize) {
        let len = self.len();
        if capacity != self.capacity() {
            let mut room = Vec::with_capacity(capacity);
            room.resize(gap, 0);
            room.extend_from_slice(self);
            self.room = room;
        } else if gap < self.gap {
            self.room.copy_within(self.gap.., gap);
            self.room.truncate(gap + len);
        } else {
            self.room.resize(gap + len, 0);
            self.room.copy_within(self.gap..self.gap + len, gap);
        }
        self.gap = gap;
    }
}

impl Deref for GapBuffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.room.get(self.gap..).unwrap_or_default()
    }
}

impl Clone for GapBuffer {
    /// Clones without spare capacity.
    fn clone(&self) -> Self {
        GapBuffer::from(self.to_vec())
    }
}

impl From<Vec<u8>> for GapBuffer {
    fn from(room: Vec<u8>) -> Self {
        GapBuffer { room, gap: 0 }
    }
}

impl Buffer for GapBuffer {
    #[inline]
    fn bytes(&self) -> &[u8] {
        self
    }

    /// Moves the bytes before the range or those after it, whichever are fewer.
    #[inline]
    fn splice(&mut self, range: Range<usize>, with: &[u8]) {
        let (old, new, after) = (range.len(), with.len(), self.len() - range.end);
        let front = range.start < after;
        if new > old {
            self.reserve(new - old, front, self.len() / 16);
        }
        let start = self.gap + range.start;
        if old == new {
            self.room[start..start + new].copy_from_slice(with);
        } else if front {
            let gap = self.gap + old - new;
            self.room.copy_within(self.gap..start, gap);
            self.gap = gap;
            self.room[gap + range.start..][..new].copy_from_slice(with);
        } else if after == 0 {
            self.room.truncate(start);
            self.room.extend_from_slice(with);
        } else {
            let len = self.room.len();
            self.room.resize(len.max(len - old + new), 0);
            self.room.copy_within(start + old..len, start + new);
            self.room.truncate(len - old + new);
            self.room[start..start + new].copy_from_slice(with);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_gap_buffer_behaves_like_a_vector(
            steps in prop::collection::vec((0..=16usize, 0..40usize, 0..30usize), 1..300),
        ) {
            let (mut strip, mut model) = (GapBuffer::default(), Vec::new());
            for (index, (db_slot, removed, added)) in steps.into_iter().enumerate() {
                let start = model.len() * db_slot / 16;
                let range = start..model.len().min(start + removed);
                let with = vec![index as u8; added];
                strip.splice(range.clone(), &with);
                model.splice(range, with);
                strip.shrink(0);
                prop_assert!(*strip == *model && *strip.clone() == *model);
                prop_assert!(strip.capacity() <= model.len() * 9 / 8 + 64);
            }
        }
    }

    /// How often so many changes move the bytes at the other end than the one they are made at;
    /// `change` says whether that is the front.
    fn moves(
        strip: &mut GapBuffer,
        changes: usize,
        change: impl Fn(&mut GapBuffer, usize) -> bool,
    ) -> usize {
        let mut moved = 0;
        for index in 0..changes {
            let before = strip.as_ptr_range();
            let front = change(strip, index);
            let after = strip.as_ptr_range();
            moved += usize::from(if front {
                before.end != after.end
            } else {
                before.start != after.start
            });
        }
        moved
    }

    #[test]
    fn pushes_and_pops_at_an_end_move_few_bytes() {
        let mut strip = GapBuffer::from(b"ab".to_vec());
        let moved = moves(&mut strip, 1600, |strip, _| {
            strip.reserve(5, true, USUAL);
            strip.splice(0..0, b"12345");
            true
        });
        assert!(moved < 40, "{moved} moves of a growing one");
        assert!(strip.len() == 8002 && strip.capacity() == 8192);
        let moved = moves(&mut strip, 1600, |strip, index| {
            let front = index % 2 == 0;
            if front {
                strip.splice(0..5, b"")
            } else {
                strip.splice(strip.len()..strip.len(), b"67890")
            }
            front
        });
        assert!(moved < 40, "{moved} moves of a queue");
        assert!(strip.len() == 8002 && strip.capacity() == 8192);
    }
}
