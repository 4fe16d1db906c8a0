//! Sorted sets: members ordered by score, then by bytes.
//!
//! A small set is a pack of members, each followed by its score as text, as in Redis. A large one
//! is a [`Zset`]: a member map and a counted tree of scores. Score and lex ranges are converted to
//! rank ranges first.

mod chunk;
mod edit;
mod large;
mod small;
#[cfg(test)]
mod tests;

pub use edit::{ZsetEditor, new};
pub use large::Zset;

use crate::map::BATCH;
use crate::pack::{Element, Pack};
use crate::thresholds::Thresholds;
use crate::value::{Kind, Large, Packing, View};
use std::ops::Range;

/// Size limits of the packed encoding.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Most members.
    pub entries: usize,
    /// Most bytes of a member.
    pub value: usize,
}

impl From<&Thresholds> for Limits {
    fn from(thresholds: &Thresholds) -> Self {
        let size = |setting: u64| usize::try_from(setting).unwrap_or(usize::MAX);
        Limits { entries: size(thresholds.zset_entries), value: size(thresholds.zset_value) }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Limits { entries: 128, value: 64 }
    }
}

/// One end of a range. Smaller members precede it; with `after`, so do equal ones.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Bound<T> {
    /// What members are compared with.
    pub at: T,
    /// Whether the bound lies behind those that are equal.
    pub after: bool,
}

/// A bound by the members' bytes.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Lex<'a> {
    /// Before all members.
    First,
    /// At a member, which need not be there.
    At(Bound<&'a [u8]>),
    /// After all members.
    Last,
}

impl Bound<f64> {
    /// Whether a score lies before the bound.
    fn follows(self, score: f64) -> bool {
        score < self.at || (self.after && score == self.at)
    }
}

impl Bound<&[u8]> {
    fn follows(self, member: &[u8]) -> bool {
        member < self.at || (self.after && member == self.at)
    }
}

/// Identifies a member without the cost of looking up its name; see [`ZsetRef::resolve`].
#[derive(Clone, Copy)]
pub enum MemberId<'a> {
    /// A member of a small set.
    Packed(Element<'a>),
    /// The hash of a member of a large set.
    Hashed(u64),
}

/// A read-only view of a sorted set.
#[derive(Clone, Copy)]
pub enum ZsetRef<'a> {
    /// Packed.
    Small(Pack<'a>),
    /// A member map and score tree.
    Large(&'a Zset),
}

impl<'a> ZsetRef<'a> {
    /// A value as a sorted set; `None` when it is of another type.
    pub fn of(view: View<'a>) -> Option<Self> {
        match view {
            View::Packed(Packing::Zset, bytes) => Some(ZsetRef::Small(Pack::new(bytes))),
            View::Large(Large::Zset(zset)) => Some(ZsetRef::Large(zset)),
            _ => {
                debug_assert!(view.kind() != Kind::Zset);
                None
            }
        }
    }

    /// How many members it has.
    pub fn len(self) -> usize {
        match self {
            ZsetRef::Small(pack) => pack.len() / 2,
            ZsetRef::Large(zset) => zset.len(),
        }
    }

    /// Whether it has none.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Bytes of memory it accounts for.
    pub fn footprint(self) -> usize {
        match self {
            ZsetRef::Small(pack) => pack.bytes().len(),
            ZsetRef::Large(zset) => zset.footprint(),
        }
    }

    /// The score of a member.
    pub fn score(self, member: &[u8]) -> Option<f64> {
        match self {
            ZsetRef::Small(pack) => small::find(pack, member).map(|(_, score)| score),
            ZsetRef::Large(zset) => zset.score(member),
        }
    }

    /// Returns a member's rank and score.
    pub fn rank(self, member: &[u8]) -> Option<(usize, f64)> {
        match self {
            ZsetRef::Small(pack) => small::rank(pack, member),
            ZsetRef::Large(zset) => zset.rank(member),
        }
    }

    /// How many members lie before a bound.
    pub fn count_before(self, bound: Bound<f64>) -> usize {
        match self {
            ZsetRef::Small(pack) => small::count(pack, |_, score| bound.follows(score)),
            ZsetRef::Large(zset) => zset.count_before(bound),
        }
    }

    /// How many members lie before a bound; all must have the same score.
    pub fn count_before_lex(self, bound: Lex<'_>) -> usize {
        let bound = match bound {
            Lex::First => return 0,
            Lex::Last => return self.len(),
            Lex::At(bound) => bound,
        };
        match self {
            ZsetRef::Small(pack) => {
                small::count(pack, |member, _| member.with(|text| bound.follows(text)))
            }
            ZsetRef::Large(zset) => zset.count_before_lex(bound),
        }
    }

    /// Members of a range of ranks, which lies inside, with their scores; from its end if
    /// `reverse`.
    pub fn range(self, ranks: Range<usize>, reverse: bool, mut each: impl FnMut(Element<'a>, f64)) {
        match self {
            ZsetRef::Small(pack) => small::range(pack, ranks, reverse, each),
            ZsetRef::Large(zset) => {
                zset.range(ranks, reverse, |member, score| each(Element::Bytes(member), score));
            }
        }
    }

    /// Visits the members in a range of scores in order, until `each` returns false.
    #[inline]
    pub fn visit_scores(self, scores: Range<f64>, mut each: impl FnMut(MemberId<'a>, f64) -> bool) {
        let mut visit = |member, score| score < scores.end && each(member, score);
        match self {
            ZsetRef::Small(pack) => {
                let mut pairs = small::pairs(pack).skip_while(|(_, score)| *score < scores.start);
                pairs.all(|(member, score)| visit(MemberId::Packed(member), score));
            }
            ZsetRef::Large(zset) => {
                zset.visit_from(scores.start, |hash, score| visit(MemberId::Hashed(hash), score));
            }
        }
    }

    /// Calls `each` for every item with the member that `id` identifies in this set.
    pub fn resolve<T>(
        self,
        items: &[T],
        id: impl Fn(&T) -> MemberId<'a>,
        mut each: impl FnMut(Element<'a>, &T),
    ) {
        for items in items.chunks(BATCH) {
            let mut hashes = [0; BATCH];
            for (item, slot) in items.iter().zip(&mut hashes) {
                match id(item) {
                    MemberId::Packed(member) => each(member, item),
                    MemberId::Hashed(hash) => *slot = hash,
                }
            }
            if let ZsetRef::Large(zset) = self {
                let members = zset.members_of(&hashes[..items.len()]);
                items.iter().zip(members).for_each(|(item, name)| each(Element::Bytes(name), item));
            }
        }
    }

    /// All members with their scores, in order.
    pub fn each(self, each: impl FnMut(Element<'a>, f64)) {
        self.range(0..self.len(), false, each);
    }
}
