//! Generations: how a shard continues after it has lost most of its witnesses.
//!
//! Without a majority, nothing can prove that the old primary has stopped. So the operator starts a
//! generation, in which the chosen copy founds a new shard that *supersedes* the old one. Every
//! witness that learns of the new shard retires the old one, whose servers then stop for good.

use crate::id::{ShardId, Term};
use crate::record::{MAX_FORMER, Member, Record, WitnessRef};
use std::fmt;

/// How many superseded shards a record names.
const MAX_SUPERSEDED: usize = 8;

/// Identifies one recovery. A deployment that has had none is in generation 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Generation {
    /// Higher than that of every generation which the operator could see.
    pub number: u64,
    /// Random, so that two recoveries that know nothing of each other differ. A self-managing
    /// deployment takes it as its ID.
    pub nonce: u64,
}

impl Generation {
    /// Parses `NUMBER.NONCE`.
    pub fn parse(text: &str) -> Option<Self> {
        let Term { number, nonce } = Term::parse(text)?;
        Some(Generation { number, nonce })
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:016x}", self.number, self.nonce)
    }
}

/// The origin of a shard that a recovery has founded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lineage {
    /// The recovery.
    pub generation: Generation,
    /// The shards whose place it has taken, the latest first.
    pub superseded: Vec<ShardId>,
}

impl Lineage {
    /// Parses `GENERATION/SHARD/...`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('/');
        let generation = Generation::parse(parts.next()?)?;
        let superseded = parts.take(MAX_SUPERSEDED).map(ShardId::parse).collect::<Option<_>>()?;
        Some(Lineage { generation, superseded })
    }
}

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.generation)?;
        self.superseded.iter().try_for_each(|shard| write!(f, "/{shard}"))
    }
}

impl Record {
    /// The generation in which the shard was founded.
    pub fn generation(&self) -> Generation {
        self.lineage.as_ref().map(|lineage| lineage.generation).unwrap_or_default()
    }

    /// The shards whose place this one has taken.
    pub fn superseded(&self) -> &[ShardId] {
        self.lineage.as_ref().map_or(&[], |lineage| &lineage.superseded)
    }

    /// Whether this shard has taken the place of `other`'s.
    pub fn supersedes(&self, other: &Record) -> bool {
        self.superseded().contains(&other.shard)
    }

    /// The first record of the shard that supersedes this one. `keeper` is its only copy, and
    /// `witness` is that server's own.
    pub fn successor(
        &self,
        generation: Generation,
        shard: ShardId,
        keeper: Member,
        witness: WitnessRef,
    ) -> Record {
        // The old members stay named: a cluster replica is elected only for a named primary, and a
        // server that returns without its files finds the shard by its name.
        let mut former: Vec<String> = Vec::new();
        let members = self.members.iter().map(|member| member.identity.name());
        for name in members.chain(self.former.iter().cloned()) {
            if former.len() < MAX_FORMER && !former.contains(&name) {
                former.push(name);
            }
        }
        let superseded = [&[self.shard], self.superseded()].concat();
        let superseded = superseded.into_iter().take(MAX_SUPERSEDED).collect();
        Record {
            shard,
            term: self.term,
            version: 1,
            is_enabled: true,
            members: vec![keeper],
            witness_sets: vec![vec![witness]],
            former,
            reserve: None,
            is_solo: false,
            lineage: Some(Lineage { generation, superseded }),
            unverified: None,
        }
    }
}
