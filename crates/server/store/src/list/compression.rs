//! `list-compress-depth`: chunks away from both ends of a list are compressed with LZF.
//!
//! A read decompresses a temporary copy. A write decompresses the chunk in place, and compresses it
//! again if it is still in the interior.

use super::{List, ListChunk, Side};
use crate::rdb::lzf::{Compressor, decompress};
use crate::tree::{Change, Chunk};
use std::ops::{Range, RangeInclusive};

/// Smaller chunks gain nothing, and larger ones would stall the event loop.
const SIZES: RangeInclusive<usize> = 48..=1 << 20;
/// The fewest bytes that compression must save.
const MIN_SAVING: usize = 8;

/// A compressed pack or plain element.
#[derive(Clone, Debug)]
pub struct CompressedChunk {
    pub(super) bytes: Box<[u8]>,
    /// The number of elements, and of bytes after decompression.
    pub(super) count: u32,
    len: u32,
    is_plain: bool,
}

impl CompressedChunk {
    /// `None` if the chunk is compressed already, or would not become smaller.
    fn of(chunk: &ListChunk) -> Option<Self> {
        let (input, is_plain): (&[u8], _) = match chunk {
            ListChunk::Pack(bytes) => (bytes, false),
            ListChunk::Plain(text) => (text, true),
            ListChunk::Compressed(_) => return None,
        };
        let mut bytes = Vec::new();
        let is_smaller = SIZES.contains(&input.len())
            && Compressor::new().compress(input, input.len() - MIN_SAVING, &mut bytes);
        let (count, len) = (chunk.len() as u32, input.len() as u32);
        is_smaller.then(|| CompressedChunk { bytes: bytes[..].into(), count, len, is_plain })
    }

    #[cold]
    pub(super) fn decompress(&self) -> ListChunk {
        let mut bytes = vec![0; self.len as usize];
        decompress(&self.bytes, &mut bytes).expect("the compressor's output is valid");
        if self.is_plain { ListChunk::Plain(bytes.into()) } else { ListChunk::Pack(bytes.into()) }
    }
}

impl List {
    /// Compresses the chunk that a new one at this end has moved into the interior.
    pub(crate) fn compress_behind(&mut self, side: Side, depth: usize) {
        let Range { start, end } = self.interior(depth);
        if start < end {
            let rank = if side == Side::Left { start } else { end - 1 };
            self.compress(rank..rank + 1, depth);
        }
    }

    /// Edits the chunk that holds `rank`, and compresses what becomes of it.
    pub(super) fn edit_at<R>(
        &mut self,
        rank: usize,
        depth: usize,
        change: impl FnOnce(&mut ListChunk, usize) -> (R, Change<ListChunk>),
    ) -> Option<R> {
        let mut ranks = 0..0;
        let result = self.tree.edit_at(rank, |chunk, index| {
            ranks = rank - index..rank - index + chunk.len() + 1;
            change(chunk.decompressed(), index)
        });
        self.compress(ranks, depth);
        result
    }

    /// Compresses the chunks of the interior that hold any of these ranks.
    fn compress(&mut self, ranks: Range<usize>, depth: usize) {
        let interior = self.interior(depth);
        let mut rank = ranks.start.max(interior.start);
        while rank < ranks.end.min(interior.end)
            && let Some((chunk, index)) = self.tree.find_rank(rank)
        {
            let next = rank - index + chunk.len();
            if let Some(compressed) = CompressedChunk::of(chunk).map(ListChunk::Compressed) {
                self.tree.edit_at(rank, |chunk, _| (*chunk = compressed, Change::Kept));
            }
            rank = next;
        }
    }

    /// The ranks of all but `depth` chunks at each end; none if `depth` is 0.
    fn interior(&self, depth: usize) -> Range<usize> {
        if depth == 0 || depth > self.len() / 2 {
            return 0..0;
        }
        let mut from_end = self.parts_from(self.len());
        let tail: usize = std::iter::from_fn(|| from_end.back()).take(depth).map(Chunk::len).sum();
        self.parts().take(depth).map(Chunk::len).sum()..self.len() - tail
    }
}
