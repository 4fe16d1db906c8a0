//! Modification of a key's list in either encoding.

use crate::list::{ChunkLimit, List, ListRef, NewElement, Side};
use crate::pack::{Needle, Pack, PackMut};
use crate::table::Edit;
use crate::value::{Large, NewEntryValue, Packing, View};
use std::ops::Range;
use std::sync::Arc;

/// Edits a key that holds a list or does not exist yet.
pub(super) struct ListEditor<'e, 't, 'k> {
    edit: &'e mut Edit<'t, 'k>,
    limit: ChunkLimit,
}

impl<'e, 't, 'k> ListEditor<'e, 't, 'k> {
    pub(super) fn new(edit: &'e mut Edit<'t, 'k>, limit: ChunkLimit) -> Self {
        ListEditor { edit, limit }
    }

    /// Pushes elements one by one. `bodies` holds the same elements as shared allocations, or is
    /// empty.
    #[inline]
    pub(super) fn push(&mut self, side: Side, texts: &[&[u8]], bodies: &[Arc<[u8]>]) {
        let limit = self.limit;
        if !self.stays_packed(texts) {
            let each = texts.iter().enumerate();
            let each = each.map(|(index, bytes)| NewElement { bytes, shared: bodies.get(index) });
            return self.large(|list| each.for_each(|text| list.push(side, text, limit)));
        }
        if self.edit.entry().is_some() {
            return push_packed(&mut PackMut::new(self.edit), side, texts);
        }
        let mut bytes = Vec::new();
        push_packed(&mut PackMut::new(&mut bytes), side, texts);
        self.edit.put(NewEntryValue::Packed(Packing::List, &bytes), None);
    }

    /// Adds an element before that of a rank; at the end if there is none.
    pub(super) fn insert(&mut self, rank: usize, text: NewElement<'_>) {
        let limit = self.limit;
        if !self.stays_packed(&[text.bytes]) {
            return self.large(|list| list.insert(rank, text, limit));
        }
        let mut pack = PackMut::new(self.edit);
        match pack.pack().nth(rank as i64) {
            Some(at) => pack.insert(at, text.bytes),
            None => pack.push_back(text.bytes),
        }
    }

    /// Replaces the element at index `rank`, which must exist.
    pub(super) fn set(&mut self, rank: usize, text: NewElement<'_>) {
        let limit = self.limit;
        if self.stays_packed(&[text.bytes]) {
            let mut pack = PackMut::new(self.edit);
            if let Some(at) = pack.pack().nth(rank as i64) {
                pack.replace(at, text.bytes);
            }
            return;
        }
        self.large(|list| {
            list.set(rank, text, limit);
        });
        self.finish();
    }

    /// Removes elements by rank; [`ListEditor::finish`] must follow.
    pub(super) fn remove(&mut self, range: Range<usize>) {
        if range.is_empty() {
            return;
        }
        if self.is_packed() {
            let mut pack = PackMut::new(self.edit);
            if let Some(at) = pack.pack().nth(range.start as i64) {
                pack.remove(at, range.len());
            }
            return;
        }
        self.large(|list| list.remove(range));
    }

    /// Removes the element at an end; [`ListEditor::finish`] must follow.
    #[inline]
    pub(super) fn pop(&mut self, side: Side) {
        if !self.is_packed() {
            return self.large(|list| list.pop(side));
        }
        let mut pack = PackMut::new(self.edit);
        let at = match side {
            Side::Left => pack.pack().front(),
            Side::Right => pack.pack().back(),
        };
        if let Some(at) = at {
            pack.remove(at, 1);
        }
    }

    /// Removes up to `most` elements equal to `text`, starting from `side`. Returns the number
    /// removed.
    pub(super) fn remove_matches(mut self, text: &[u8], most: usize, side: Side) -> usize {
        let large = match self.edit.entry().map(|entry| entry.view()) {
            Some(View::Large(Large::List(list))) => Some(list.find(text, side)),
            _ => None,
        };
        let removed = if let Some(found) = large {
            // A no-op must not trigger WATCH.
            let Some(rank) = found else { return 0 };
            let (mut removed, limit) = (0, self.limit);
            self.large(|list| removed = list.remove_matches((text, most), (side, rank), limit));
            removed
        } else {
            let mut pack = PackMut::new(self.edit);
            let (from, backwards) = match side {
                Side::Left => (0, false),
                Side::Right => (pack.pack().len(), true),
            };
            pack.remove_matches(&Needle::new(text), from, most, backwards)
        };
        if removed > 0 {
            self.finish();
        }
        removed
    }

    /// Ends a removal: deletes the key if the list is empty, or packs it if small enough.
    #[inline]
    pub(super) fn finish(&mut self) {
        let limit = self.limit;
        let bytes = match self.edit.entry().map(|entry| entry.view()) {
            None => return,
            Some(view) if ListRef::of(view).is_some_and(ListRef::is_empty) => {
                self.edit.remove();
                return;
            }
            Some(View::Large(Large::List(list))) => list.packs_again(limit).map(<[u8]>::to_vec),
            Some(_) => None,
        };
        if let Some(bytes) = bytes {
            self.edit.put_keeping_expiry(NewEntryValue::Packed(Packing::List, &bytes));
        }
    }

    fn is_packed(&self) -> bool {
        matches!(self.edit.entry().map(|entry| entry.view()), Some(View::Packed(..)))
    }

    /// Whether the list is packed, or nothing, and stays so with these elements added.
    #[inline]
    fn stays_packed(&self, texts: &[&[u8]]) -> bool {
        match self.edit.entry().map(|entry| entry.view()) {
            None => self.limit.stays_packed(Pack::new(&[]), texts),
            Some(View::Packed(_, bytes)) => self.limit.stays_packed(Pack::new(bytes), texts),
            Some(_) => false,
        }
    }

    /// Edits the large encoding, converting first if needed.
    fn large(&mut self, change: impl FnOnce(&mut List)) {
        let mut list = match self.edit.entry().map(|entry| entry.view()) {
            None => List::default(),
            Some(View::Packed(_, bytes)) => List::of(Pack::new(bytes)),
            Some(_) => {
                self.edit.change_large(|large| {
                    if let Large::List(list) = large {
                        change(list);
                    }
                });
                return;
            }
        };
        change(&mut list);
        self.edit.put_keeping_expiry(NewEntryValue::Large(Large::List(list)));
    }
}

fn push_packed<B: crate::pack::Buffer>(pack: &mut PackMut<'_, B>, side: Side, texts: &[&[u8]]) {
    match side {
        Side::Left => pack.push_front_all(texts),
        Side::Right => pack.push_back_all(texts),
    }
}
