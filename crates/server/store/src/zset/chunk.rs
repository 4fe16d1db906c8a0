//! Chunks of a large sorted set's tree: scores, and the hashes of their members.

use crate::tree::{self, Chunk};
use std::ops::Range;

/// Chunk capacity, chosen so that a chunk exactly fills an allocator size class.
const FULL: usize = 62;
/// Adjacent chunks with at most this many elements in total are merged.
const JOINED: usize = FULL * 3 / 4;

/// Scores in order. They lie apart from the hashes so that a search reads half as much.
#[derive(Clone, Debug)]
pub(super) struct Scores {
    /// Where the elements begin: those before a change may move as well as those behind it.
    first: u32,
    len: u32,
    scores: [f64; FULL],
    hashes: [u64; FULL],
}

impl Chunk for Scores {
    type Mark = (f64, u64);

    fn len(&self) -> usize {
        self.len as usize
    }

    fn mark(&self) -> (f64, u64) {
        (self.scores()[0], self.hashes()[0])
    }

    fn footprint(&self) -> usize {
        0
    }

    fn remove(&mut self, range: Range<usize>) {
        if range.start < self.len() - range.end {
            self.shift(0..range.start, range.len() as isize);
            self.first += range.len() as u32;
        } else {
            self.shift(range.end..self.len(), -(range.len() as isize));
        }
        self.len -= range.len() as u32;
    }

    fn can_absorb(&self, right: &Self) -> bool {
        self.len() + right.len() <= JOINED
    }

    fn absorb(&mut self, right: &Self) {
        self.shift(0..self.len(), -(self.first as isize));
        self.first = 0;
        let to = self.len()..self.len() + right.len();
        self.scores[to.clone()].copy_from_slice(right.scores());
        self.hashes[to].copy_from_slice(right.hashes());
        self.len += right.len;
    }
}

impl Scores {
    /// At most [`FULL`] scores with their members' hashes, in order.
    pub(super) fn of(elements: &[(f64, u64)]) -> Self {
        let mut chunk = Scores { first: 0, len: 0, scores: [0.0; FULL], hashes: [0; FULL] };
        for (at, (score, hash)) in elements.iter().take(FULL).enumerate() {
            (chunk.scores[at], chunk.hashes[at]) = (*score, *hash);
            chunk.len += 1;
        }
        chunk
    }

    /// Chunks of all elements, which are in order.
    pub(super) fn chunks(elements: &[(f64, u64)]) -> impl Iterator<Item = Self> {
        elements.chunks(FULL).map(Self::of)
    }

    /// Where the elements are.
    fn element_range(&self) -> Range<usize> {
        self.first as usize..(self.first + self.len) as usize
    }

    /// Moves some elements by so many places.
    fn shift(&mut self, range: Range<usize>, by: isize) {
        let first = self.first as usize;
        let range = first + range.start..first + range.end;
        let to = range.start.wrapping_add_signed(by);
        self.scores.copy_within(range.clone(), to);
        self.hashes.copy_within(range, to);
    }

    pub(super) fn scores(&self) -> &[f64] {
        &self.scores[self.element_range()]
    }

    pub(super) fn hashes(&self) -> &[u64] {
        &self.hashes[self.element_range()]
    }

    /// Counts the leading scores for which `before` holds.
    pub(super) fn count(&self, before: impl Fn(f64) -> bool) -> usize {
        // All of them are compared: without a branch, they are read and compared many at a time.
        self.scores().iter().map(|score| usize::from(before(*score))).sum()
    }

    /// The elements with this score.
    pub(super) fn equal(&self, score: f64) -> Range<usize> {
        self.count(|other| other < score)..self.count(|other| other <= score)
    }

    /// Where the element with this score and hash is.
    pub(super) fn find(&self, score: f64, hash: u64) -> Option<usize> {
        let equal = self.equal(score);
        let at = self.hashes()[equal.clone()].iter().position(|other| *other == hash)?;
        Some(equal.start + at)
    }

    /// Adds an element at a place.
    pub(super) fn insert(&mut self, at: usize, score: f64, hash: u64) -> tree::Change<Self> {
        if self.len() < FULL {
            let last = self.element_range().end == FULL;
            if self.first > 0 && (last || at < self.len() / 2) {
                self.shift(0..at, -1);
                self.first -= 1;
            } else {
                self.shift(at..self.len(), 1);
            }
            let db_slot = self.first as usize + at;
            (self.scores[db_slot], self.hashes[db_slot]) = (score, hash);
            self.len += 1;
            return tree::Change::Kept;
        }
        let new = Scores::of(&[(score, hash)]);
        match at {
            // At an end the rest stays full: scores often come in order.
            FULL => tree::Change::Split(new),
            0 => tree::Change::Split(std::mem::replace(self, new)),
            _ => {
                let mut right = self.clone();
                right.remove(0..FULL / 2);
                self.remove(FULL / 2..FULL);
                if at <= FULL / 2 {
                    self.insert(at, score, hash);
                } else {
                    right.insert(at - FULL / 2, score, hash);
                }
                tree::Change::Split(right)
            }
        }
    }

    /// Takes an element out.
    pub(super) fn take(&mut self, at: usize) {
        self.remove(at..at + 1);
    }
}
