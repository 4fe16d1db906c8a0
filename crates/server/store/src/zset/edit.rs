//! Modification of a key's sorted set in either encoding.

use super::{Limits, Zset, ZsetRef, large, small};
use crate::pack::{self, Buffer, Element, PackMut};
use crate::table::{Edit, Hasher};
use crate::value::{Large, NewEntryValue, Packing};
use std::ops::Range;

/// Edits a key's sorted set. The first member creates the key and removing the last deletes it. A
/// key of another type is left unchanged.
pub struct ZsetEditor<'t, 'k> {
    edit: Edit<'t, 'k>,
    limits: Limits,
    hasher: Hasher,
}

/// Exposes an entry's inline pack as a buffer.
struct InEntry<'e, 't, 'k>(&'e mut Edit<'t, 'k>);

impl Buffer for InEntry<'_, '_, '_> {
    fn bytes(&self) -> &[u8] {
        self.0.packed()
    }

    fn splice(&mut self, range: Range<usize>, with: &[u8]) {
        self.0.splice(range, with);
    }
}

impl<'t, 'k> ZsetEditor<'t, 'k> {
    /// Wraps the edit of a key.
    pub fn new(edit: Edit<'t, 'k>, limits: Limits, hasher: Hasher) -> Self {
        ZsetEditor { edit, limits, hasher }
    }

    /// What the key holds now, if that is a sorted set.
    pub fn sorted(&self) -> Option<ZsetRef<'_>> {
        ZsetRef::of(self.edit.entry()?.view())
    }

    /// Whether this change has added the key.
    #[inline]
    pub fn has_added(&self) -> bool {
        self.edit.has_added()
    }

    /// How many members it has.
    pub fn len(&self) -> usize {
        self.sorted().map_or(0, ZsetRef::len)
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether the key holds a value of another type.
    pub fn is_wrong_type(&self) -> bool {
        self.edit.entry().is_some() && self.sorted().is_none()
    }

    /// The score of a member.
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        self.sorted()?.score(member)
    }

    /// Stores a member's score in place of any old one.
    pub fn put(&mut self, member: &[u8], score: f64) {
        if self.edit.entry().is_none() {
            self.edit.put(NewEntryValue::Packed(Packing::Zset, &pack::EMPTY), None);
        }
        if let Some(ZsetRef::Small(pack)) = self.sorted() {
            let found = small::find(pack, member);
            // A new score may have a longer text.
            let size = pack.bytes().len() + small::size(member, score);
            let members = pack.len() / 2 + usize::from(found.is_none());
            let is_long = found.is_none() && member.len() > self.limits.value;
            let is_few = found.is_some() || members <= self.limits.entries;
            if is_few && pack::can_hold(is_long || pack.is_oversized(), members, size) {
                let mut buffer = InEntry(&mut self.edit);
                let mut pack = PackMut::new(&mut buffer);
                pack.mark_if(is_long);
                return match found {
                    Some((at, _)) => small::set_score(&mut pack, at, member, score),
                    None => small::insert(&mut pack, member, score),
                };
            }
            let zset = Zset::collect(small::to_vec(pack), self.hasher);
            self.edit.put_keeping_expiry(NewEntryValue::Large(Large::Zset(Box::new(zset))));
        }
        self.change_large(|zset| zset.put(member, score));
    }

    /// Creates a missing key from many distinct members. Otherwise returns false and does nothing.
    pub(crate) fn create<'a>(
        &mut self,
        elements: impl ExactSizeIterator<Item = (&'a [u8], f64)>,
    ) -> bool {
        if elements.len() < pack::BUILD_FROM || self.edit.entry().is_some() {
            return false;
        }
        let elements: Vec<_> = elements.collect();
        // Whether a zero keeps its sign depends on the encoding at the time when it is added.
        let is_possible =
            !elements.iter().any(|(_, score)| *score == 0.0 && score.is_sign_negative())
                && pack::are_distinct(elements.iter().map(|(member, _)| *member));
        if is_possible {
            new(elements, self.limits, self.hasher, |value| self.edit.put(value, None));
        }
        is_possible
    }

    /// Removes a member and returns whether it existed.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        let removed = match self.sorted() {
            None => false,
            Some(ZsetRef::Large(zset)) if zset.score(member).is_none() => false,
            Some(ZsetRef::Large(_)) => self.change_large(|zset| zset.remove(member)),
            Some(ZsetRef::Small(pack)) => match small::find(pack, member) {
                None => false,
                Some((at, _)) => {
                    PackMut::new(&mut InEntry(&mut self.edit)).remove(at, 2);
                    true
                }
            },
        };
        if removed {
            self.end();
        }
        removed
    }

    /// Pops `count` members from the low end, or the high end if `last`. At least `count` must
    /// exist.
    pub fn pop(&mut self, last: bool, count: usize, mut each: impl FnMut(Element<'_>, f64)) {
        /// Larger counts use range removal.
        const FEW: usize = 8;
        let len = self.len();
        if count == 0 {
            // A no-op must not trigger WATCH.
            return;
        }
        if count < len && count <= FEW && matches!(self.sorted(), Some(ZsetRef::Large(_))) {
            self.change_large(|zset| {
                for _ in 0..count {
                    zset.pop(last, |member, score| each(Element::Bytes(member), score));
                }
                true
            });
            return;
        }
        let ranks = if last { len - count..len } else { 0..count };
        if let Some(sorted) = self.sorted() {
            sorted.range(ranks.clone(), last, each);
        }
        self.remove_range(ranks);
    }

    /// Removes the members of a range of ranks, which lies inside.
    pub fn remove_range(&mut self, ranks: Range<usize>) {
        if ranks.is_empty() {
            return;
        }
        if ranks.len() == self.len() {
            self.edit.remove();
            return;
        }
        match self.sorted() {
            None => {}
            Some(ZsetRef::Large(_)) => {
                self.change_large(|zset| {
                    zset.remove_range(ranks);
                    true
                });
            }
            Some(ZsetRef::Small(_)) => {
                small::remove_range(&mut PackMut::new(&mut InEntry(&mut self.edit)), ranks);
            }
        }
        self.end();
    }

    /// Deletes the key if the set is empty.
    fn end(&mut self) {
        if self.is_empty() && !self.is_wrong_type() {
            self.edit.remove();
        }
    }

    fn change_large(&mut self, change: impl FnOnce(&mut Zset) -> bool) -> bool {
        let changed = self.edit.change_large(|large| match large {
            Large::Zset(zset) => change(zset),
            _ => false,
        });
        changed == Some(true)
    }
}

/// Builds a sorted set from distinct members and passes it to `store`.
pub fn new<M: AsRef<[u8]>>(
    mut elements: Vec<(M, f64)>,
    limits: Limits,
    hasher: Hasher,
    store: impl FnOnce(NewEntryValue<'_>),
) {
    let (count, lengths) =
        (elements.len(), elements.iter().map(|element| element.0.as_ref().len()));
    let is_long = count <= limits.entries && lengths.clone().any(|len| len > limits.value);
    if count <= limits.entries && pack::can_hold(is_long, count, lengths.sum()) {
        elements.sort_unstable_by(|a, b| large::compare((a.1, a.0.as_ref()), (b.1, b.0.as_ref())));
        let mut bytes =
            small::pack(elements.iter().map(|(member, score)| (member.as_ref(), *score)));
        if pack::can_hold(is_long, count, bytes.len()) {
            PackMut::new(&mut bytes).mark_if(is_long);
            return store(NewEntryValue::Packed(Packing::Zset, &bytes));
        }
    }
    store(NewEntryValue::Large(Large::Zset(Box::new(Zset::collect(elements, hasher)))));
}
