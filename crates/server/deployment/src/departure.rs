//! Whether a cluster can do without a node that has been asked to stop.
//!
//! Each stopping node first reports that it is stopping, and then reads the reports of the others.
//! So of two nodes that stop together, at least one does not count on the other.
//!
//! A stopping primary counts on the replicas whose reports it reads. Its polls therefore say that
//! it is stopping, and those replicas refuse an order to leave that was already under way.

use crate::order::ORDER_LIFETIME;
use crate::report::Report;
use crate::rule::Rule;
use lossless::{ShardId, WitnessRef};
use machine::Span;

/// The option of DEPLOYMENT REPORT that carries a [`Reliance`].
const STOPPING: &str = "STOPPING";
/// For how long after such a poll an order may arrive from a manager that did not know of the stop.
/// The manager may have an older report of the primary than of the order's recipient.
const RELIANCE_TIME: Span = Span::millis(3 * ORDER_LIFETIME.as_millis());

/// The statement of a stopping primary that it counts on the replicas of its shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reliance {
    shard: ShardId,
    term: u64,
}

impl Reliance {
    /// The statement of the server with this report, if that is a stopping primary of a cluster.
    pub fn of(report: &Report) -> Option<Self> {
        let shard = report.lossless.shard.filter(|_| {
            report.activity.lifecycle.is_stopping() && !report.cluster.slots.is_empty()
        })?;
        Some(Reliance { shard, term: report.lossless.term })
    }

    /// Parses the arguments of DEPLOYMENT REPORT.
    pub fn parse(words: &[&[u8]]) -> Option<Self> {
        let [option, shard, term] = words else { return None };
        let shard = ShardId::parse(str::from_utf8(shard).ok()?)?;
        let term = wire::number::parse_u64(term)?;
        (*option == STOPPING.as_bytes()).then_some(Reliance { shard, term })
    }

    pub(crate) fn words(self) -> [String; 3] {
        [STOPPING.into(), self.shard.to_string(), self.term.to_string()]
    }

    /// Whether the statement is about the server with this report, and the primary has not been
    /// replaced yet.
    pub fn concerns(self, own: &Report) -> bool {
        own.lossless.shard == Some(self.shard) && own.lossless.term <= self.term
    }

    /// Whether the server that has received the statement `age` ago has to stay in its shard.
    pub fn binds(self, own: &Report, age: Span) -> bool {
        self.concerns(own) && age < RELIANCE_TIME && Rule::KeepSuccessor.applies()
    }
}

/// Why a node has to stay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    /// Too few in-sync copies of its shard would remain to keep its data and to accept writes.
    Copy,
    /// At least half of a shard's witnesses are stopping or gone.
    Witness,
}

impl Need {
    /// Examines the reports of the other servers. No node is needed when all of them stop.
    pub fn of<'r>(own: &'r Report, others: impl Iterator<Item = &'r Report>) -> Option<Need> {
        let is_other = |peer: &&Report| own.shares_deployment(peer) && peer.run != own.run;
        let members = Vec::from_iter(others.filter(is_other));
        let staying =
            Vec::from_iter(members.iter().filter(|peer| !peer.activity.lifecycle.is_stopping()));
        if staying.is_empty() || !Rule::StayWhileNeeded.applies() {
            return None;
        }
        let primaries =
            members.iter().copied().chain([own]).filter(|node| !node.cluster.slots.is_empty());
        // A primary that has just gone may have no successor yet.
        let primary = primaries.clone().find(|node| node.lossless.shard == own.lossless.shard);
        let is_copy = |node: &Report| {
            let is_listed = primary.unwrap_or(own).lossless.copies.contains(&node.node)
                && node.lossless.is_in_sync;
            node.lossless.shard == own.lossless.shard
                && (is_listed || !node.cluster.slots.is_empty())
        };
        let lacks_witness = |primary: &Report| {
            let stays = |named: &&WitnessRef| {
                staying.iter().any(|peer| peer.as_witness.witness == Some(named.id))
            };
            let is_named = primary
                .lossless
                .witnesses
                .iter()
                .any(|named| own.as_witness.witness == Some(named.id));
            is_named
                && 2 * primary.lossless.witnesses.iter().filter(stays).count()
                    <= primary.lossless.witnesses.len()
                || own.activity.lifecycle.is_retained() && primary.lossless.is_changing_witnesses
        };
        let staying_copies = staying.iter().filter(|peer| is_copy(peer)).count();
        if is_copy(own) && staying_copies < primary.unwrap_or(own).copies_to_stay() {
            Some(Need::Copy)
        } else {
            primaries.clone().any(lacks_witness).then_some(Need::Witness)
        }
    }
}
