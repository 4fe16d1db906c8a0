//! `maxmemory` eviction.
//!
//! As in Redis, there is no LRU list: keys are sampled at random and the best candidates are kept
//! in a small pool. The evicted key is nearly always among the few percent that an exact ordering
//! would evict first.

use crate::access::AccessClock;
use crate::keyspace::{DbSlot, Keyspace};
use crate::table::{EntryRef, Hash};

/// How many candidates are kept.
const POOL: usize = 16;
/// Sampling rounds before the database weights are recomputed.
const DRAWS: u32 = 64;
/// Empty sampling rounds before falling back to a sequential scan.
const TRIES: u32 = 4;
/// Buckets searched in order at a time.
const SWEEP: u32 = 256;

/// Which keys are evicted first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EvictionOrder {
    /// Least recently used.
    Lru,
    /// Least frequently used.
    Lfu,
    /// Those that expire soonest.
    Ttl,
    /// Any.
    Random,
}

/// An eviction policy and its parameters.
#[derive(Clone, Copy, Debug)]
pub struct EvictionPolicy {
    /// Which keys are evicted first.
    pub order: EvictionOrder,
    /// Evict only keys with a TTL.
    pub volatile: bool,
    /// `maxmemory-samples`: keys sampled per eviction.
    pub samples: u32,
    /// The current access clock.
    pub stamp: AccessClock,
    /// `lfu-decay-time`.
    pub decay: u32,
}

impl EvictionPolicy {
    /// Returns the eviction score; higher scores are evicted first.
    fn score(&self, entry: EntryRef<'_>) -> u64 {
        match self.order {
            EvictionOrder::Lru => u64::from(self.stamp.idle(entry.access())),
            EvictionOrder::Lfu => 255 - u64::from(self.stamp.frequency(entry.access(), self.decay)),
            EvictionOrder::Ttl => u64::MAX - entry.expires().unwrap_or(u64::MAX),
            EvictionOrder::Random => 0,
        }
    }
}

/// What [`Keyspace::evict`] did.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Evicted {
    /// Keys removed.
    pub keys: u32,
    /// Bytes of their entries and values.
    pub bytes: usize,
    /// No evictable key remains.
    pub exhausted: bool,
}

/// Eviction candidates and sampling state.
#[derive(Default)]
pub(crate) struct EvictionPool {
    /// By score, the best last.
    candidates: Vec<Candidate>,
    /// The order and volatile flag that the scores were computed for.
    kind: Option<(EvictionOrder, bool)>,
    /// Evictable keys per database, valid for `draws` more rounds.
    weights: Vec<(u32, u64)>,
    total: u64,
    draws: u32,
    /// Cursor of the sequential scan.
    position: u64,
    /// Reusable key buffers.
    spare: Vec<Vec<u8>>,
}

/// An eviction candidate.
struct Candidate {
    score: u64,
    db_slot: DbSlot,
    hash: Hash,
    key: Vec<u8>,
}

impl EvictionPool {
    fn offer(&mut self, score: u64, place: DbSlot, hash: Hash, key: &[u8]) {
        if self.candidates.iter().any(|known| known.hash == hash && known.db_slot == place) {
            return;
        }
        if self.candidates.len() == POOL {
            let worst = self.candidates.remove(0);
            self.spare.push(worst.key);
        }
        let mut owned = self.spare.pop().unwrap_or_default();
        owned.clear();
        owned.extend_from_slice(key);
        let at = self.candidates.partition_point(|known| known.score < score);
        self.candidates.insert(at, Candidate { score, db_slot: place, hash, key: owned });
    }

    fn wants(&self, score: u64) -> bool {
        self.candidates.len() < POOL || self.candidates.first().is_some_and(|c| c.score < score)
    }

    fn recycle(&mut self, candidate: Candidate) {
        /// Larger key buffers are not reused.
        const LONGEST: usize = 1024;
        if self.spare.len() < POOL && candidate.key.capacity() <= LONGEST {
            self.spare.push(candidate.key);
        }
    }
}

impl Keyspace {
    /// Evicts keys until `bytes` are freed or `most` keys are removed. Calls `gone` for each key
    /// before choosing the next.
    ///
    /// If evictable keys are very sparse, a call may find none; the next call resumes the search.
    pub fn evict(
        &mut self,
        rule: &EvictionPolicy,
        bytes: usize,
        most: u32,
        mut gone: impl FnMut(DbSlot, &[u8]),
    ) -> Evicted {
        let mut pool = std::mem::take(&mut self.pool);
        let kind = Some((rule.order, rule.volatile));
        if pool.kind != kind {
            pool.candidates.clear();
            pool.kind = kind;
            pool.draws = 0;
        }
        let mut done = Evicted::default();
        while done.bytes < bytes && done.keys < most {
            let Some(victim) = self.victim(rule, &mut pool) else {
                self.weigh(rule, &mut pool);
                done.exhausted = pool.total == 0;
                break;
            };
            let Candidate { db_slot: place, hash, key, .. } = &victim;
            if let Some(mut edit) = self.edit_existing(*place, *hash, key) {
                done.bytes += edit.entry().map_or(0, EntryRef::footprint);
                edit.remove();
                done.keys += 1;
                gone(*place, key);
            }
            pool.recycle(victim);
        }
        self.pool = pool;
        done
    }

    /// Chooses the next key to evict.
    fn victim(&mut self, rule: &EvictionPolicy, pool: &mut EvictionPool) -> Option<Candidate> {
        for _ in 0..TRIES {
            self.sample_into_pool(rule, pool);
            while let Some(best) = pool.candidates.pop() {
                // It may be gone, or have been used since.
                let table = self.visible_table(best.db_slot);
                let entry = table.and_then(|table| table.get(best.hash, &best.key));
                let still = entry.is_some_and(|entry| {
                    (!rule.volatile || entry.expires().is_some()) && rule.score(entry) >= best.score
                });
                if still {
                    return Some(best);
                }
                pool.recycle(best);
            }
        }
        self.sweep(rule, pool);
        pool.candidates.pop()
    }

    /// Samples keys and offers them to the pool.
    fn sample_into_pool(&mut self, rule: &EvictionPolicy, pool: &mut EvictionPool) {
        let Some(db) = self.sample_database(rule, pool) else { return };
        let hasher = self.hasher();
        let mut left = if rule.order == EvictionOrder::Random { 1 } else { rule.samples };
        while left > 0 {
            // Keys in one slot may be related, so spread the samples over slots.
            let run = if self.is_slotted() { left.min(3) } else { left };
            left -= run;
            let seed = self.random.number();
            let Some((db_slot, table)) = self.random_table(db, rule.volatile) else { return };
            let mut offer = |entry: EntryRef<'_>| {
                let score = rule.score(entry);
                if pool.wants(score) {
                    pool.offer(score, db_slot, hasher.hash(entry.key()), entry.key());
                }
            };
            if rule.volatile {
                let mut random = crate::random::Random::new(seed);
                for _ in 0..run {
                    table.random_volatile(random.number()).map(&mut offer);
                }
            } else {
                table.sample(seed, run as usize, offer);
            }
        }
    }

    /// Picks a random database, weighted by its evictable keys.
    fn sample_database(&mut self, rule: &EvictionPolicy, pool: &mut EvictionPool) -> Option<u32> {
        if pool.draws == 0 {
            self.weigh(rule, pool);
        }
        pool.draws = pool.draws.saturating_sub(1);
        let mut point = self.random.below(pool.total);
        for (db, keys) in &pool.weights {
            if point < *keys {
                return Some(*db);
            }
            point -= keys;
        }
        None
    }

    fn weigh(&mut self, rule: &EvictionPolicy, pool: &mut EvictionPool) {
        pool.weights.clear();
        pool.draws = DRAWS;
        for db in 0..self.databases() {
            let keys = if rule.volatile { self.count_volatile(db) } else { self.count(db) };
            if keys > 0 {
                pool.weights.push((db, keys));
            }
        }
        pool.total = pool.weights.iter().map(|(_, keys)| keys).sum();
    }

    /// Scans buckets in order, for tables too sparse to sample.
    fn sweep(&mut self, rule: &EvictionPolicy, pool: &mut EvictionPool) {
        self.weigh(rule, pool);
        if rule.volatile {
            return self.sample_into_pool(rule, pool);
        }
        let hasher = self.hasher();
        let Some(db) = self.sample_database(rule, pool) else { return };
        let mut position = pool.position;
        let Some((db_slot, table)) = self.random_table(db, false) else { return };
        for _ in 0..SWEEP {
            position = table.scan(position, |entry| {
                let score = rule.score(entry);
                pool.offer(score, db_slot, hasher.hash(entry.key()), entry.key());
            });
            if !pool.candidates.is_empty() {
                break;
            }
        }
        pool.position = position;
    }
}
