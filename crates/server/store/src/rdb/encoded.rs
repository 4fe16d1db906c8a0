//! An output buffer that references long values instead of copying them.

use crate::value::Page;
use std::sync::Arc;

/// Bytes to be written, in order.
#[derive(Default, Debug)]
pub struct Encoded {
    /// All but the last.
    done: Vec<Piece>,
    /// The last, still growing.
    tail: Vec<u8>,
    done_len: usize,
}

/// A contiguous piece of output.
#[derive(Debug)]
pub enum Piece {
    /// Bytes produced by the encoder.
    Own(Vec<u8>),
    /// Part of a value, shared with its key.
    Shared(Page),
}

/// A position in [`Encoded`], valid until bytes are removed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    done: usize,
    /// Bytes of the run that was the last.
    tail: usize,
}

impl Piece {
    /// Its bytes.
    pub fn as_slice(&self) -> &[u8] {
        match self {
            Piece::Own(bytes) => bytes,
            Piece::Shared(page) => page.as_slice(),
        }
    }

    /// Converts to a shared page, copying owned bytes.
    pub fn into_page(self) -> Page {
        match self {
            Piece::Own(bytes) => Page { start: 0, len: bytes.len(), bytes: Arc::from(bytes) },
            Piece::Shared(page) => page,
        }
    }
}

impl Encoded {
    /// Length in bytes.
    pub fn len(&self) -> usize {
        self.done_len + self.tail.len()
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The runs of bytes in order.
    pub fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        let tail = (!self.tail.is_empty()).then_some(self.tail.as_slice());
        self.done.iter().map(Piece::as_slice).chain(tail)
    }

    /// Copies all pieces into one vector.
    pub fn to_vec(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.len());
        self.pieces().for_each(|piece| out.extend_from_slice(piece));
        out
    }

    /// Returns the current position.
    pub(crate) fn mark(&self) -> Mark {
        Mark { done: self.done.len(), tail: self.tail.len() }
    }

    /// Iterates over the pieces written since `mark`.
    pub(crate) fn since(&self, mark: Mark) -> impl Iterator<Item = &[u8]> {
        let mut skip = mark.tail;
        let done = self.done[mark.done..].iter().map(Piece::as_slice);
        done.chain([self.tail.as_slice()]).map(move |piece| &piece[std::mem::take(&mut skip)..])
    }

    /// The bytes after the last shared run.
    pub(crate) fn tail(&mut self) -> &mut Vec<u8> {
        &mut self.tail
    }

    /// Adds a run without copying it.
    pub(crate) fn share(&mut self, page: Page) {
        self.end_tail();
        self.done_len += page.len;
        self.done.push(Piece::Shared(page));
    }

    fn end_tail(&mut self) {
        if !self.tail.is_empty() {
            self.done_len += self.tail.len();
            self.done.push(Piece::Own(std::mem::take(&mut self.tail)));
        }
    }
}

impl IntoIterator for Encoded {
    type Item = Piece;
    type IntoIter = std::vec::IntoIter<Piece>;

    fn into_iter(mut self) -> Self::IntoIter {
        self.end_tail();
        self.done.into_iter()
    }
}
