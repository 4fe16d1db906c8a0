//! Read access to both list encodings. Elements are passed to callbacks, because those of a
//! compressed chunk exist only while it is read.

use super::chunk::Content;
use super::{List, Side};
use crate::pack::{Element, Pack};
use crate::tree::Chunk;
use crate::value::{Large, Packing, View};
use std::ops::Range;
use std::sync::Arc;

/// A borrowed list element.
#[derive(Clone, Copy, Debug)]
pub enum Item<'a> {
    /// In a packed sequence.
    Packed(Element<'a>),
    /// In a shared allocation of its own.
    Plain(&'a Arc<[u8]>),
}

impl<'a> Item<'a> {
    /// Returns the element's value.
    #[inline]
    pub fn element(self) -> Element<'a> {
        match self {
            Item::Packed(element) => element,
            Item::Plain(text) => Element::Bytes(text),
        }
    }
}

/// A read-only view of a list.
#[derive(Clone, Copy, Debug)]
pub enum ListRef<'a> {
    /// Packed inside its entry.
    Packed(Pack<'a>),
    /// A tree of chunks.
    Large(&'a List),
}

impl<'a> ListRef<'a> {
    /// A value, if it is a list.
    #[inline]
    pub fn of(view: View<'a>) -> Option<Self> {
        match view {
            View::Packed(Packing::List, bytes) => Some(ListRef::Packed(Pack::new(bytes))),
            View::Large(Large::List(list)) => Some(ListRef::Large(list)),
            _ => None,
        }
    }

    /// How many elements it has.
    #[inline]
    pub fn len(self) -> usize {
        match self {
            ListRef::Packed(pack) => pack.len(),
            ListRef::Large(list) => list.len(),
        }
    }

    /// Whether it has none.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The rank that an index stands for, counted from the end if negative.
    pub fn rank(self, index: i64) -> Option<usize> {
        let len = self.len() as i64;
        let rank = if index < 0 { index.saturating_add(len) } else { index };
        (0..len).contains(&rank).then_some(rank as usize)
    }

    /// Passes `read` the element at an end, if there is one.
    #[inline]
    pub fn with_end<R>(self, side: Side, read: impl FnOnce(Item<'_>) -> R) -> Option<R> {
        let read = |content: Content<'_>| content.end(side).map(read);
        match (self, side) {
            (ListRef::Packed(pack), _) => read(Content::Pack(pack)),
            (ListRef::Large(list), Side::Left) => list.tree.first()?.read(read),
            (ListRef::Large(list), Side::Right) => list.tree.last()?.read(read),
        }
    }

    /// Passes `read` the element of a rank, if there is one.
    #[inline]
    pub fn with<R>(self, rank: usize, read: impl FnOnce(Item<'_>) -> R) -> Option<R> {
        match self {
            ListRef::Packed(pack) => Content::Pack(pack).get(rank).map(read),
            ListRef::Large(list) => {
                let (chunk, index) = list.tree.find_rank(rank)?;
                chunk.read(|content| content.get(index).map(read))
            }
        }
    }

    /// Visits the elements of these ranks, starting from one side of the range.
    #[inline]
    pub fn each(self, ranks: Range<usize>, from: Side, mut visit: impl FnMut(Item<'_>)) {
        self.find(ranks, from, |item| {
            visit(item);
            false
        });
    }

    /// Like [`ListRef::each`], but stops at the first element that `matches`, and returns its rank.
    #[inline]
    pub fn find(
        self,
        ranks: Range<usize>,
        from: Side,
        mut matches: impl FnMut(Item<'_>) -> bool,
    ) -> Option<usize> {
        let ranks = ranks.start..ranks.end.min(self.len());
        let last = ranks.clone().last()?;
        let list = match self {
            ListRef::Packed(pack) => return Content::Pack(pack).find(ranks, from, &mut matches),
            ListRef::Large(list) => list,
        };
        let first = if from == Side::Left { ranks.start } else { last };
        let (mut walk, index) = list.tree.walk(first);
        let (mut start, mut chunk) = (first - index, walk.next()?);
        if from == Side::Right {
            walk.back();
        }
        loop {
            let end = start + chunk.len();
            let within = ranks.start.saturating_sub(start)..ranks.end.min(end) - start;
            if let Some(index) = chunk.read(|content| content.find(within, from, &mut matches)) {
                return Some(start + index);
            }
            (chunk, start) = match from {
                Side::Left if end < ranks.end => (walk.next()?, end),
                Side::Right if start > ranks.start => {
                    walk.back().map(|chunk| (chunk, start - chunk.len()))?
                }
                _ => return None,
            };
        }
    }
}

impl<'a> Content<'a> {
    #[inline]
    fn end(self, side: Side) -> Option<Item<'a>> {
        let pack = match self {
            Content::Pack(pack) => pack,
            Content::Plain(text) => return Some(Item::Plain(text)),
        };
        let at = if side == Side::Left { pack.front() } else { pack.back() };
        at.map(|at| Item::Packed(pack.get(at)))
    }

    #[inline]
    fn get(self, index: usize) -> Option<Item<'a>> {
        match self {
            Content::Pack(pack) => pack.nth(index as i64).map(|at| Item::Packed(pack.get(at))),
            Content::Plain(text) => Some(Item::Plain(text)),
        }
    }

    /// `indexes` must not be empty.
    #[inline]
    fn find(
        self,
        indexes: Range<usize>,
        from: Side,
        matches: &mut impl FnMut(Item<'_>) -> bool,
    ) -> Option<usize> {
        let pack = match self {
            Content::Pack(pack) => pack,
            Content::Plain(text) => return matches(Item::Plain(text)).then_some(0),
        };
        let (count, last) = (indexes.len(), indexes.end - 1);
        let matches = |element| matches(Item::Packed(element));
        if from == Side::Left {
            let elements = pack.iter_from(pack.nth(indexes.start as i64)?);
            elements.take(count).position(matches).map(|steps| indexes.start + steps)
        } else {
            let elements = pack.iter_through(pack.nth(last as i64)?).rev();
            elements.take(count).position(matches).map(|steps| last - steps)
        }
    }
}
