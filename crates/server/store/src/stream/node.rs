//! Stream nodes: blocks of entries that usually share their field names.
//!
//! ```text
//! node:  field* entry*
//! entry: (bytes of the body * 2 + 1 if it has fields of its own), ms - base.ms, seq, body
//! body:  value*, or (field value)*
//! ```
//!
//! Numbers and elements use the `varint` encoding; within the base's millisecond, `seq` is relative
//! to the base's. This is smaller than Redis's listpacks, skips an entry in one step and keeps no
//! tombstones. Node boundaries still match Redis's, because trimming with `~` exposes them.

use super::varint::{self, Elements};
use super::{Id, NodeLimits};
use crate::pack::{Element, LISTPACK_OVERHEAD};
use crate::size_class::size_class;
use crate::tree::Chunk;
use smallvec::SmallVec;
use std::ops::Range;

/// A block of consecutive stream entries that share a list of master fields.
#[derive(Clone)]
pub struct Node {
    bytes: Vec<u8>,
    /// Of the first and the last entry that it ever had.
    base: Id,
    pub(super) newest: Id,
    /// Where the entries begin.
    start: usize,
    len: u32,
    /// The entry count (including deleted ones) and byte size that Redis's listpack would have.
    added: u32,
    weight: usize,
}

/// An entry, borrowed from its node.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    /// Its ID.
    pub id: Id,
    /// The node's fields, unless it has its own.
    fields: Option<Elements<'a>>,
    body: Elements<'a>,
}

impl<'a> Entry<'a> {
    /// Whether the entry has its node's master fields.
    pub fn has_master_fields(&self) -> bool {
        self.fields.is_some()
    }

    /// How many fields it has.
    #[inline]
    pub fn width(&self) -> usize {
        self.fields.map_or_else(|| self.body.count() / 2, Iterator::count)
    }

    /// Its values if it has the master fields, and otherwise its fields and values in turn.
    #[inline]
    pub fn body(&self) -> impl Iterator<Item = Element<'a>> + use<'a> {
        self.body
    }

    /// Each field with its value.
    #[inline]
    pub fn pairs(&self) -> impl Iterator<Item = [Element<'a>; 2]> + use<'a> {
        let Entry { mut fields, mut body, .. } = *self;
        std::iter::from_fn(move || {
            Some([fields.as_mut().unwrap_or(&mut body).next()?, body.next()?])
        })
    }
}

impl Node {
    /// Creates a node for entries from `base` on, with these master fields.
    pub fn new<'a>(base: Id, fields: impl ExactSizeIterator<Item = Element<'a>> + Clone) -> Self {
        let mut bytes = Vec::new();
        fields.clone().for_each(|field| varint::put_element(field, &mut bytes));
        let head = [1, 0, fields.len() as i64, 0].map(Element::Int);
        let weight = LISTPACK_OVERHEAD + fields.chain(head).map(Element::size).sum::<usize>();
        Node { start: bytes.len(), bytes, base, newest: base, len: 0, added: 0, weight }
    }

    /// Reserves room for entries of this many bytes.
    pub fn with_room(mut self, bytes: usize) -> Self {
        self.bytes.reserve_exact(bytes);
        self
    }

    /// Whether an entry of `bytes` bytes must start a new node.
    #[inline]
    pub(super) fn is_full(&self, bytes: usize, limits: NodeLimits) -> bool {
        (self.weight + bytes) as u64 >= limits.bytes || u64::from(self.added) >= limits.entries
    }

    /// Appends an entry; `words` alternates fields and values. To grow, the node may take `spare`
    /// bytes more than it needs.
    pub(super) fn push(&mut self, id: Id, words: &[&[u8]], spare: usize) {
        let usual = self.has_fields_of(words);
        let body = words[usize::from(usual)..].iter().step_by(1 + usize::from(usual));
        let body: SmallVec<_, 8> = body.map(|word| Element::of(word)).collect();
        self.push_body(id, &body, usual, spare);
    }

    /// Appends an entry. With `usual`, it has the master fields and `body` holds only values.
    pub fn push_body(&mut self, id: Id, body: &[Element<'_>], usual: bool, spare: usize) {
        let body = body.iter().copied();
        let len: usize = body.clone().map(varint::size_of_element).sum();
        let (ms, seq) = self.offset(id);
        let head = [len as u64 * 2 + u64::from(!usual), ms, if ms == 0 { seq } else { id.seq }];
        let more = head.into_iter().map(varint::size).sum::<usize>() + len;
        if self.spare() < more {
            let len = self.bytes.len();
            self.bytes.reserve_exact(size_class(len + more.max(spare.min(len / 2))) - len);
        }
        for number in head {
            varint::put(number, &mut self.bytes);
        }
        body.clone().for_each(|element| varint::put_element(element, &mut self.bytes));
        let (size, count) = (|n: u64| Element::Int(n as i64).size(), body.len() as u64);
        self.weight += size(0) + size(ms) + size(seq) + size(count + 3 + u64::from(!usual));
        self.weight += body.map(Element::size).sum::<usize>();
        self.weight += if usual { 0 } else { size(count / 2) };
        (self.len, self.added, self.newest) = (self.len + 1, self.added + 1, id);
    }

    fn has_fields_of(&self, words: &[&[u8]]) -> bool {
        let mut fields = self.fields();
        let same = |word: &&[u8]| fields.next().is_some_and(|field| field == **word);
        words.iter().step_by(2).all(same) && fields.next().is_none()
    }

    /// Returns an ID's delta from the base ID, as stored in RDB files.
    pub fn offset(&self, id: Id) -> (u64, u64) {
        (id.ms - self.base.ms, id.seq.wrapping_sub(self.base.seq))
    }

    /// Bytes that it has for more entries.
    pub(super) fn spare(&self) -> usize {
        self.bytes.capacity() - self.bytes.len()
    }

    /// Releases spare capacity.
    pub(super) fn seal(&mut self) {
        self.bytes.shrink_to_fit();
    }

    /// Returns the master fields.
    pub fn fields(&self) -> impl Iterator<Item = Element<'_>> {
        self.entries().fields
    }

    /// Its entries in order.
    #[inline]
    pub fn entries(&self) -> Entries<'_> {
        let (fields, rest) = self.bytes.split_at(self.start);
        Entries { base: self.base, fields: Elements(fields), rest }
    }
}

/// Goes over a node's entries.
pub struct Entries<'a> {
    base: Id,
    fields: Elements<'a>,
    rest: &'a [u8],
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    #[inline]
    fn next(&mut self) -> Option<Entry<'a>> {
        self.rest.first()?;
        let rest = &mut self.rest;
        let (head, ms, seq) = (varint::take(rest), varint::take(rest), varint::take(rest));
        let id = Id { ms: self.base.ms + ms, seq: if ms == 0 { self.base.seq + seq } else { seq } };
        let body = Elements(rest.split_off(..head as usize / 2)?);
        Some(Entry { id, fields: (head & 1 == 0).then_some(self.fields), body })
    }
}

impl Chunk for Node {
    type Mark = Id;

    fn len(&self) -> usize {
        self.len as usize
    }

    fn mark(&self) -> Id {
        self.base
    }

    fn footprint(&self) -> usize {
        self.bytes.capacity()
    }

    fn remove(&mut self, range: Range<usize>) {
        let mut entries = self.entries();
        let mut pass = |count| {
            entries.by_ref().take(count).for_each(drop);
            self.bytes.len() - entries.rest.len()
        };
        let bytes = pass(range.start)..pass(range.len());
        self.bytes.drain(bytes);
        self.len -= range.len() as u32;
        if self.spare() > self.bytes.len() {
            self.seal();
        }
    }

    /// Never merges, because clients can observe node boundaries.
    fn can_absorb(&self, _: &Self) -> bool {
        false
    }

    fn absorb(&mut self, _: &Self) {}
}
