//! Read access and iteration for both list encodings.

use super::chunk::ListChunk;
use super::{List, Side};
use crate::pack::{self, Element, Pack};
use crate::tree::Walk;
use crate::value::{Large, Packing, View};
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

    /// The element at an end.
    #[inline]
    pub fn end(self, side: Side) -> Option<Item<'a>> {
        match self {
            ListRef::Packed(pack) => end_of(pack, side),
            ListRef::Large(list) => list.end(side),
        }
    }

    /// The element of a rank.
    #[inline]
    pub fn get(self, rank: usize) -> Option<Item<'a>> {
        match self {
            ListRef::Packed(pack) => pack.nth(rank as i64).map(|at| Item::Packed(pack.get(at))),
            ListRef::Large(list) => list.get(rank),
        }
    }

    /// The elements from a rank on.
    pub fn items(self, rank: usize) -> Items<'a> {
        match self {
            ListRef::Packed(pack) => {
                let run = pack.nth(rank as i64).map(|at| pack.iter_from(at));
                Items { run: run.map(Run::Pack), walk: None, back: false }
            }
            ListRef::Large(list) => list.items(rank),
        }
    }

    /// The elements from a rank down to the first one.
    pub fn items_back(self, rank: usize) -> Items<'a> {
        match self {
            ListRef::Packed(pack) => {
                let run = pack.nth(rank as i64).map(|at| pack.iter_through(at));
                Items { run: run.map(Run::Pack), walk: None, back: true }
            }
            ListRef::Large(list) => list.items_back(rank),
        }
    }
}

/// The element at an end of a pack.
fn end_of(pack: Pack<'_>, side: Side) -> Option<Item<'_>> {
    let at = match side {
        Side::Left => pack.front(),
        Side::Right => pack.back(),
    };
    at.map(|at| Item::Packed(pack.get(at)))
}

impl List {
    /// The element at an end.
    #[inline]
    pub fn end(&self, side: Side) -> Option<Item<'_>> {
        let part = match side {
            Side::Left => self.tree.first(),
            Side::Right => self.tree.last(),
        };
        match part? {
            ListChunk::Plain(text) => Some(Item::Plain(text)),
            ListChunk::Pack(bytes) => end_of(Pack::new(bytes), side),
        }
    }

    /// The element of a rank.
    pub fn get(&self, rank: usize) -> Option<Item<'_>> {
        let (part, index) = self.tree.find_rank(rank)?;
        match part {
            ListChunk::Plain(text) => Some(Item::Plain(text)),
            ListChunk::Pack(bytes) => {
                let pack = Pack::new(bytes);
                pack.nth(index as i64).map(|at| Item::Packed(pack.get(at)))
            }
        }
    }

    /// The elements from a rank on.
    pub fn items(&self, rank: usize) -> Items<'_> {
        let (mut walk, index) = self.tree.walk(rank);
        let run = walk
            .next()
            .map(|part| Run::of(part, |pack| pack.nth(index as i64).map(|at| pack.iter_from(at))));
        Items { run, walk: Some(walk), back: false }
    }

    /// The elements from a rank down to the first one.
    pub fn items_back(&self, rank: usize) -> Items<'_> {
        let (walk, index) = self.tree.walk(rank);
        let run = walk.clone().next().map(|part| {
            Run::of(part, |pack| pack.nth(index as i64).map(|at| pack.iter_through(at)))
        });
        Items { run, walk: Some(walk), back: true }
    }
}

/// Elements in order, or backwards.
pub struct Items<'a> {
    run: Option<Run<'a>>,
    /// The chunks after `run`.
    walk: Option<Walk<'a, ListChunk>>,
    back: bool,
}

/// What is left of a chunk.
enum Run<'a> {
    Pack(pack::Iter<'a>),
    Plain(Option<&'a Arc<[u8]>>),
}

impl<'a> Run<'a> {
    /// Starts reading a chunk; `of_pack` selects the range of a packed one.
    fn of(part: &'a ListChunk, of_pack: impl Fn(Pack<'a>) -> Option<pack::Iter<'a>>) -> Self {
        match part {
            ListChunk::Plain(text) => Run::Plain(Some(text)),
            ListChunk::Pack(bytes) => {
                Run::Pack(of_pack(Pack::new(bytes)).unwrap_or(pack::iter_entries(&[])))
            }
        }
    }

    #[inline]
    fn next(&mut self, back: bool) -> Option<Item<'a>> {
        match self {
            Run::Pack(iter) if back => iter.next_back().map(Item::Packed),
            Run::Pack(iter) => iter.next().map(Item::Packed),
            Run::Plain(text) => text.take().map(Item::Plain),
        }
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = Item<'a>;

    #[inline]
    fn next(&mut self) -> Option<Item<'a>> {
        loop {
            if let Some(item) = self.run.as_mut()?.next(self.back) {
                return Some(item);
            }
            let walk = self.walk.as_mut()?;
            let part = if self.back { walk.back() } else { walk.next() };
            self.run = part.map(|part| Run::of(part, |pack| Some(pack.iter())));
        }
    }
}
