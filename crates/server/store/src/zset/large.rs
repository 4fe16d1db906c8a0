//! Large sorted sets: a member map and a score tree.

use super::Bound;
use super::chunk::Scores;
use crate::defrag::{Cursor, DefragCounts};
use crate::map::{BATCH, Item, Map};
use crate::table::{Hash, Hasher};
use crate::tree::{Change, Chunk, Tree};
use std::cmp::Ordering;
use std::fmt;
use std::ops::Range;

/// Members prefetched ahead of consecutive pops.
const AHEAD: usize = BATCH;

/// A map from members to scores, and a tree of scores and member hashes.
///
/// The tree identifies members by hash, so hashes must be unique. On a collision all members are
/// rehashed with a new secret.
///
/// Cloning is O(1); clones share nodes copy-on-write.
#[derive(Clone)]
pub struct Zset {
    members: Map,
    scores: Tree<Scores>,
    hasher: Hasher,
}

impl fmt::Debug for Zset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut map = f.debug_map();
        self.range(0..self.len(), false, |member, score| {
            map.entry(&member.escape_ascii().to_string(), &score);
        });
        map.finish()
    }
}

impl Zset {
    /// An empty one. The hasher may be the one of the keyspace.
    pub fn new(hasher: Hasher) -> Self {
        Zset { members: Map::default(), scores: Tree::default(), hasher }
    }

    /// How many members it has.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Bytes of memory it accounts for, shared or not.
    pub fn footprint(&self) -> usize {
        size_of::<Self>() + self.members.footprint() + self.scores.footprint()
    }

    /// Drops the set, calling `pause` periodically. Returns the bytes freed, excluding shared
    /// nodes.
    pub fn free(self, pause: &mut dyn FnMut()) -> usize {
        size_of::<Self>() + self.members.free(pause) + self.scores.free(pause)
    }

    /// Bytes that were copied since the last call because a clone shared them.
    pub fn take_copied(&mut self) -> usize {
        self.members.take_copied() + self.scores.take_copied()
    }

    /// Moves one node for defragmentation. Returns where to continue.
    pub(crate) fn defrag(&mut self, from: Cursor, counts: &mut DefragCounts) -> Option<Cursor> {
        let next = match from.part {
            0 => self.members.defrag(from.at, counts),
            _ => self.scores.defrag(from.at, counts),
        };
        from.after(next, 2)
    }

    /// The score of a member.
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        self.members.get(self.hasher.hash(member), member).map(score_of)
    }

    /// Prefetches for a member lookup.
    pub(crate) fn prefetch(&self, member: &[u8]) {
        self.members.prefetch(self.hasher.hash(member));
    }

    /// Returns a member's rank and score.
    pub fn rank(&self, member: &[u8]) -> Option<(usize, f64)> {
        let hash = self.hasher.hash(member);
        let score = self.members.get(hash, member).map(score_of)?;
        let order = Order { members: &self.members, hasher: &self.hasher };
        let (ahead, chunk) =
            self.scores.descend(|mark| !order.is_after(*mark, (score, hash.0, member)))?;
        Some((ahead + chunk.find(score, hash.0)?, score))
    }

    /// How many members lie before a bound.
    pub fn count_before(&self, bound: Bound<f64>) -> usize {
        let found = self.scores.descend(|mark| bound.follows(mark.0));
        found.map_or(0, |(ahead, chunk)| ahead + chunk.count(|score| bound.follows(score)))
    }

    /// How many members lie before a bound; all must have the same score.
    pub fn count_before_lex(&self, bound: Bound<&[u8]>) -> usize {
        let before = |hash: u64| bound.follows(self.member(hash));
        let found = self.scores.descend(|mark| before(mark.1));
        found.map_or(0, |(ahead, chunk)| {
            ahead + chunk.hashes().partition_point(|hash| before(*hash))
        })
    }

    /// Members of a range of ranks, which lies inside, with their scores; from its end if
    /// `reverse`.
    pub fn range<'z>(
        &'z self,
        ranks: Range<usize>,
        reverse: bool,
        mut each: impl FnMut(&'z [u8], f64),
    ) {
        let mut left = ranks.len();
        if left == 0 {
            return;
        }
        let (mut walk, at) = self.scores.walk(if reverse { ranks.end - 1 } else { ranks.start });
        let mut next = if reverse { walk.clone().next() } else { walk.next() };
        let mut begin = Some(at);
        while let Some(chunk) = next.filter(|_| left > 0) {
            let part = match (begin.take(), reverse) {
                (Some(at), false) => at..chunk.len(),
                (Some(at), true) => 0..(at + 1).min(chunk.len()),
                (None, _) => 0..chunk.len(),
            };
            let many = part.len().min(left);
            left -= many;
            if reverse {
                self.part(chunk, part.end - many..part.end, true, &mut each);
                next = walk.back();
            } else {
                self.part(chunk, part.start..part.start + many, false, &mut each);
                next = walk.next();
            }
        }
    }

    /// Visits the member hashes and scores from the score `min` on, until `each` returns false.
    #[inline]
    pub(super) fn visit_from(&self, min: f64, mut each: impl FnMut(u64, f64) -> bool) {
        let rank = self.count_before(Bound { at: min, after: false });
        if rank == self.len() {
            return;
        }
        let (walk, mut skip) = self.scores.walk(rank);
        for chunk in walk {
            let mut pairs = chunk.hashes()[skip..].iter().zip(&chunk.scores()[skip..]);
            if !pairs.all(|(hash, score)| each(*hash, *score)) {
                return;
            }
            skip = 0;
        }
    }

    /// Returns the members with these hashes, of which there are at most [`BATCH`].
    pub(super) fn members_of(&self, hashes: &[u64]) -> [&[u8]; BATCH] {
        self.members.keys_of(hashes, &self.hasher)
    }

    /// A part of a chunk, for [`Zset::range`].
    fn part<'z>(
        &'z self,
        chunk: &Scores,
        part: Range<usize>,
        reverse: bool,
        each: &mut impl FnMut(&'z [u8], f64),
    ) {
        let (scores, hashes) = (&chunk.scores()[part.clone()], &chunk.hashes()[part]);
        let mut some = |scores: &[f64], hashes: &[u64]| {
            let members = self.members.keys_of(hashes, &self.hasher);
            let elements = members.iter().zip(scores);
            if reverse {
                elements.rev().for_each(|(member, score)| each(member, *score));
            } else {
                elements.for_each(|(member, score)| each(member, *score));
            }
        };
        let parts = scores.chunks(BATCH).zip(hashes.chunks(BATCH));
        if reverse {
            parts.rev().for_each(|(scores, hashes)| some(scores, hashes));
        } else {
            parts.for_each(|(scores, hashes)| some(scores, hashes));
        }
    }

    /// Members whose hashes share the longest prefix with `position`, with their scores; returns
    /// the position of the next ones, 0 at the end. See [`Map::scan`].
    pub fn scan<'z>(&'z self, position: u64, mut each: impl FnMut(&'z [u8], f64)) -> u64 {
        self.members.scan(position, |item| each(item.key, score_of(item)))
    }

    /// Sets a member's score and returns whether the member is new.
    pub fn put(&mut self, member: &[u8], score: f64) -> bool {
        let mut hash = self.hasher.hash(member);
        let old = self.members.get(hash, member).map(score_of);
        match old {
            Some(old) => self.take_score(old, hash, member),
            None => {
                while self.members.by_hash(hash, &self.hasher).is_some() {
                    self.rehash();
                    hash = self.hasher.hash(member);
                }
            }
        }
        self.members.put(self.hasher, (hash, member), &score.to_bits().to_le_bytes(), None);
        self.add_score(score, hash, member);
        old.is_none()
    }

    /// Removes a member; whether it was there.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        let hash = self.hasher.hash(member);
        let Some(score) = self.members.get(hash, member).map(score_of) else { return false };
        self.take_score(score, hash, member);
        self.members.remove(self.hasher, hash, member)
    }

    /// Removes the members of a range of ranks, which lies inside.
    pub fn remove_range(&mut self, ranks: Range<usize>) {
        let (walk, mut skip) = self.scores.walk(ranks.start);
        let mut hashes = Vec::with_capacity(ranks.len());
        for chunk in walk {
            let left = ranks.len() - hashes.len();
            hashes.extend(chunk.hashes().iter().skip(skip).take(left));
            skip = 0;
            if hashes.len() == ranks.len() {
                break;
            }
        }
        let mut names = Vec::new();
        for hashes in hashes.chunks(BATCH) {
            names.clear();
            let mut lens = [0; BATCH];
            let members = self.members.keys_of(hashes, &self.hasher);
            for (len, member) in lens.iter_mut().zip(members) {
                names.extend_from_slice(member);
                *len = member.len();
            }
            let mut rest = &names[..];
            for (hash, len) in hashes.iter().zip(lens) {
                let (member, others) = rest.split_at(len);
                self.members.remove(self.hasher, Hash(*hash), member);
                rest = others;
            }
        }
        self.scores.remove(ranks);
    }

    /// Removes the first or last member, passing it to `show` first.
    pub fn pop(&mut self, last: bool, show: impl FnOnce(&[u8], f64)) {
        let members = &self.members;
        let take = |chunk: &mut Scores| {
            let at = if last { chunk.len() - 1 } else { 0 };
            let taken = (chunk.scores()[at], chunk.hashes()[at]);
            chunk.take(at);
            // More pops from this end are likely; prefetch for them.
            if chunk.len().is_multiple_of(AHEAD) {
                let some = AHEAD.min(chunk.len());
                let from = if last { chunk.len() - some } else { 0 };
                members.prefetch_all(&chunk.hashes()[from..from + some]);
            }
            (taken, Change::Kept)
        };
        let taken = if last { self.scores.edit_last(take) } else { self.scores.edit_first(take) };
        if let Some((score, hash)) = taken {
            let show = |member: &[u8]| show(member, score);
            self.members.take_known_hash(self.hasher, Hash(hash), show);
        }
    }

    /// Builds a sorted set from members in any order. For duplicates the last score wins.
    pub fn collect<M: AsRef<[u8]>>(
        elements: impl IntoIterator<Item = (M, f64)>,
        hasher: Hasher,
    ) -> Self {
        let elements: Vec<(M, [u8; 8])> =
            elements.into_iter().map(|(member, score)| (member, score.to_le_bytes())).collect();
        let item = |index: usize| {
            let (key, value) = &elements[index];
            Item { key: key.as_ref(), value, shared: None, expires: None }
        };
        let entry = |index| (score_of(item(index)), hasher.hash(item(index).key), index);
        let mut order: Vec<(f64, Hash, usize)> = (0..elements.len()).map(entry).collect();
        let Some(members) = Map::build(order.iter().map(|(_, hash, index)| (*hash, item(*index))))
        else {
            let mut zset = Zset::new(hasher);
            for item in (0..elements.len()).map(item) {
                zset.put(item.key, score_of(item));
            }
            return zset;
        };
        order.sort_unstable_by(|a, b| compare((a.0, item(a.2).key), (b.0, item(b.2).key)));
        let order: Vec<(f64, u64)> =
            order.iter().map(|(score, hash, _)| (*score, hash.0)).collect();
        Zset { members, scores: Scores::chunks(&order).collect(), hasher }
    }

    /// Hashes all members under another secret, since two had the same hash.
    #[cold]
    pub(super) fn rehash(&mut self) {
        let [low, high] = [&b"low"[..], b"high"].map(|half| self.hasher.hash(half).0.to_le_bytes());
        let mut secret = [0; 16];
        secret[..8].copy_from_slice(&low);
        secret[8..].copy_from_slice(&high);
        let mut elements = Vec::with_capacity(self.len());
        self.members.each(|item| elements.push((item.key, score_of(item))));
        *self = Self::collect(elements, Hasher::new(secret));
    }

    /// The member with this hash.
    fn member(&self, hash: u64) -> &[u8] {
        Order { members: &self.members, hasher: &self.hasher }.member(hash)
    }

    fn add_score(&mut self, score: f64, hash: Hash, member: &[u8]) {
        let order = Order { members: &self.members, hasher: &self.hasher };
        let new = (score, hash.0, member);
        let done = self.scores.edit_where(
            |mark| !order.is_after(*mark, new),
            |chunk| {
                let equal = chunk.equal(score);
                let hashes = &chunk.hashes()[equal.clone()];
                let among = hashes.partition_point(|hash| !order.is_after((score, *hash), new));
                ((), chunk.insert(equal.start + among, score, hash.0))
            },
        );
        if done.is_none() {
            self.scores.push_back(Scores::of(&[(score, hash.0)]));
        }
    }

    fn take_score(&mut self, score: f64, hash: Hash, member: &[u8]) {
        let order = Order { members: &self.members, hasher: &self.hasher };
        let old = (score, hash.0, member);
        self.scores.edit_where(
            |mark| !order.is_after(*mark, old),
            |chunk| {
                if let Some(at) = chunk.find(score, hash.0) {
                    chunk.take(at);
                }
                ((), Change::Kept)
            },
        );
    }
}

/// Breaks ties between equal scores by member.
#[derive(Clone, Copy)]
struct Order<'z> {
    members: &'z Map,
    hasher: &'z Hasher,
}

impl<'z> Order<'z> {
    fn member(self, hash: u64) -> &'z [u8] {
        // Every hash in the tree is in the map.
        self.members.by_known_hash(Hash(hash), self.hasher).map_or(&[], |item| item.key)
    }

    /// Whether an element belongs behind another, whose member is known.
    fn is_after(self, one: (f64, u64), other: (f64, u64, &[u8])) -> bool {
        one.0 > other.0 || (one.0 == other.0 && one.1 != other.1 && self.member(one.1) > other.2)
    }
}

/// The order of elements. No score is NaN.
pub(super) fn compare(one: (f64, &[u8]), other: (f64, &[u8])) -> Ordering {
    one.0.partial_cmp(&other.0).unwrap_or(Ordering::Equal).then_with(|| one.1.cmp(other.1))
}

fn score_of(item: Item<'_>) -> f64 {
    item.value.first_chunk().map_or(0.0, |bits| f64::from_bits(u64::from_le_bytes(*bits)))
}
