//! In-place modification of a pack.

use super::entry::{Encoded, Entry, Needle, end_of};
use super::{EMPTY, EntryOffset, HEADER, OVERSIZED, Pack};
use std::ops::Range;

/// Bytes that can be changed in place and may move when their length changes.
pub trait Buffer {
    /// The bytes.
    fn bytes(&self) -> &[u8];

    /// Replaces `range`, which must be in bounds, with `with`.
    fn splice(&mut self, range: Range<usize>, with: &[u8]);
}

impl Buffer for Vec<u8> {
    fn bytes(&self) -> &[u8] {
        self
    }

    fn splice(&mut self, range: Range<usize>, with: &[u8]) {
        if range.start == self.len() {
            return self.extend_from_slice(with);
        }
        let (old, new) = (range.len(), with.len());
        if old == new {
            return self[range].copy_from_slice(with);
        }
        let (end, len) = (range.end, self.len());
        if new > old {
            self.resize(len + (new - old), 0);
        }
        self.copy_within(end..len, range.start + new);
        self.truncate(len - old + new);
        self[range.start..range.start + new].copy_from_slice(with);
    }
}

/// A mutable pack. The caller must keep it within 32,767 entries and the buffer's size limit.
pub struct PackMut<'b, B: Buffer> {
    buffer: &'b mut B,
}

impl<'b, B: Buffer> PackMut<'b, B> {
    /// Changes the sequence in `buffer`. An empty buffer becomes an empty sequence.
    #[inline]
    pub fn new(buffer: &'b mut B) -> Self {
        if buffer.bytes().len() < HEADER {
            let len = buffer.bytes().len();
            buffer.splice(0..len, &EMPTY);
        }
        PackMut { buffer }
    }

    /// The sequence for reading.
    #[inline]
    pub fn pack(&self) -> Pack<'_> {
        Pack::new(self.buffer.bytes())
    }

    /// Marks the pack as oversized for good, if `is_long`.
    #[inline]
    pub fn mark_if(&mut self, is_long: bool) -> &mut Self {
        if is_long && !self.pack().is_oversized() {
            self.buffer.splice(0..HEADER, &(self.pack().header() | OVERSIZED).to_le_bytes());
        }
        self
    }

    /// Adds an element at the end.
    #[inline]
    pub fn push_back(&mut self, text: &[u8]) {
        self.add(self.end(), &[text]);
    }

    /// Adds two elements at the end, such as a field and its value.
    #[inline]
    pub fn push_back_pair(&mut self, first: &[u8], second: &[u8]) {
        self.add(self.end(), &[first, second]);
    }

    /// Adds elements at the end, in order.
    pub fn push_back_all(&mut self, texts: &[&[u8]]) {
        self.add(self.end(), texts);
    }

    /// Adds an element in front.
    #[inline]
    pub fn push_front(&mut self, text: &[u8]) {
        self.add(HEADER, &[text]);
    }

    /// Adds elements in front one by one, so that the last of them comes to be the first.
    pub fn push_front_all(&mut self, texts: &[&[u8]]) {
        match texts {
            [text] => self.push_front(text),
            _ => self.add_each(HEADER, texts.iter().rev()),
        }
    }

    /// Adds an entry in front, or at the end.
    #[inline]
    pub fn push_entry(&mut self, entry: &Entry, front: bool) {
        let len = self.pack().len() + 1;
        let at = if front { HEADER } else { self.end() };
        self.splice(at..at, entry.bytes());
        self.set_len(len);
    }

    /// Adds an element before the one at `at`.
    pub fn insert(&mut self, at: EntryOffset, text: &[u8]) {
        self.add(at.0, &[text]);
    }

    /// Adds two elements before the one at `at`.
    pub fn insert_pair(&mut self, at: EntryOffset, first: &[u8], second: &[u8]) {
        self.add(at.0, &[first, second]);
    }

    /// Puts another element in place of the one at `at`.
    pub fn replace(&mut self, at: EntryOffset, text: &[u8]) {
        let Some(end) = end_of(self.buffer.bytes(), at.0) else { return };
        let mut encoded = Encoded::new();
        encoded.add(text);
        self.splice(at.0..end, encoded.bytes());
    }

    /// The same with an encoded entry.
    pub fn replace_entry(&mut self, at: EntryOffset, entry: &Entry) {
        let Some(end) = end_of(self.buffer.bytes(), at.0) else { return };
        self.splice(at.0..end, entry.bytes());
    }

    /// Removes up to `count` elements starting at `at`. Returns the number removed.
    pub fn remove(&mut self, at: EntryOffset, count: usize) -> usize {
        let bytes = self.buffer.bytes();
        let mut end = at.0;
        let mut removed = 0;
        while removed < count && end < bytes.len() {
            let Some(next) = end_of(bytes, end) else { break };
            end = next;
            removed += 1;
        }
        if removed > 0 {
            let len = self.pack().len().saturating_sub(removed);
            self.splice(at.0..end, &[]);
            self.set_len(len);
        }
        removed
    }

    /// Removes up to `most` matching elements from index `from` on, or before it if `backwards`.
    /// Returns the number removed.
    pub fn remove_matches(
        &mut self,
        needle: &Needle<'_>,
        from: usize,
        most: usize,
        backwards: bool,
    ) -> usize {
        let pack = self.pack();
        let mut spans = Vec::new();
        let mut at = pack.front();
        for index in 0..pack.len() {
            let Some(start) = at else { break };
            at = pack.next(start);
            let end = at.map_or(self.end(), |next| next.0);
            if (index < from) == backwards && needle.matches(pack.get(start)) {
                spans.push(start.0..end);
                if !backwards && spans.len() == most {
                    break;
                }
            }
        }
        let spans = &spans[spans.len().saturating_sub(most)..];
        let (Some(first), Some(last)) = (spans.first(), spans.last()) else { return 0 };
        let range = first.start..last.end;
        let bytes = self.buffer.bytes();
        let gaps = spans.windows(2).map(|pair| &bytes[pair[0].end..pair[1].start]);
        let kept = gaps.collect::<Vec<_>>().concat();
        let (removed, len) = (spans.len(), pack.len());
        self.splice(range, &kept);
        self.set_len(len - removed);
        removed
    }

    /// Adds the elements of another sequence at the end.
    pub fn append(&mut self, other: Pack<'_>) {
        let (len, end) = (self.pack().len() + other.len(), self.end());
        self.splice(end..end, other.entries());
        self.set_len(len);
    }

    /// Takes off the elements from an index on, as another sequence.
    pub fn split_off(&mut self, index: usize) -> Vec<u8> {
        let pack = self.pack();
        let Some(at) = pack.nth(index as i64) else { return EMPTY.to_vec() };
        let (len, end) = (pack.len(), self.end());
        let mut right = Vec::with_capacity(HEADER + end - at.0);
        right.extend_from_slice(&((len - index) as u16).to_le_bytes());
        right.extend_from_slice(&self.buffer.bytes()[at.0..]);
        self.splice(at.0..end, &[]);
        self.set_len(index);
        right
    }

    /// Removes all elements.
    pub fn clear(&mut self) {
        let len = self.buffer.bytes().len();
        self.buffer.splice(0..len, &EMPTY);
    }

    fn end(&self) -> usize {
        self.buffer.bytes().len()
    }

    #[inline]
    fn add(&mut self, at: usize, texts: &[&[u8]]) {
        self.add_each(at, texts.iter());
    }

    #[inline]
    fn add_each<'t>(&mut self, at: usize, texts: impl ExactSizeIterator<Item = &'t &'t [u8]>) {
        let mut encoded = Encoded::new();
        let len = self.pack().len() + texts.len();
        texts.for_each(|text| encoded.add(text));
        self.splice(at..at, encoded.bytes());
        self.set_len(len);
    }

    /// Clamps the range, since an offset from another pack may be out of bounds.
    #[inline]
    fn splice(&mut self, range: Range<usize>, with: &[u8]) {
        let len = self.buffer.bytes().len();
        self.buffer.splice(range.start.min(len)..range.end.min(len), with);
    }

    #[inline]
    fn set_len(&mut self, len: usize) {
        debug_assert!(len < usize::from(OVERSIZED), "a pack of {len} entries");
        let header = self.pack().header() & OVERSIZED | len as u16;
        self.buffer.splice(0..HEADER, &header.to_le_bytes());
    }
}
