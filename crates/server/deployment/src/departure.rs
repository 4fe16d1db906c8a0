//! Whether a cluster can do without a node that has been asked to stop.
//!
//! Each stopping node first reports that it is stopping, and then reads the reports of the others.
//! So of two nodes that stop together, at least one does not count on the other.

use crate::report::Report;
use crate::rule::Rule;
use lossless::WitnessRef;

/// Why a node has to stay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    /// All in-sync copies of its shard are stopping or gone.
    Copy,
    /// The same holds for at least half of a shard's witnesses.
    Witness,
}

impl Need {
    /// Examines the reports of the other servers. No node is needed when all of them stop.
    pub fn of<'r>(own: &'r Report, others: impl Iterator<Item = &'r Report>) -> Option<Need> {
        let is_other = |peer: &&Report| own.shares_deployment(peer) && peer.run != own.run;
        let members = Vec::from_iter(others.filter(is_other));
        let staying = Vec::from_iter(members.iter().filter(|peer| !peer.is_stopping));
        if staying.is_empty() || !Rule::StayWhileNeeded.applies() {
            return None;
        }
        let primaries = members.iter().copied().chain([own]).filter(|node| !node.slots.is_empty());
        // A primary that has just gone may have no successor yet.
        let primary = primaries.clone().find(|node| node.shard == own.shard);
        let is_copy = |node: &Report| {
            let is_listed = primary.unwrap_or(own).copies.contains(&node.node) && node.is_in_sync;
            node.shard == own.shard && (is_listed || !node.slots.is_empty())
        };
        let lacks_witness = |primary: &Report| {
            let stays =
                |named: &&WitnessRef| staying.iter().any(|peer| peer.witness == Some(named.id));
            let is_named = primary.witnesses.iter().any(|named| own.witness == Some(named.id));
            is_named
                && 2 * primary.witnesses.iter().filter(stays).count() <= primary.witnesses.len()
                || own.is_retained && primary.is_changing_witnesses
        };
        if is_copy(own) && !staying.iter().any(|peer| is_copy(peer)) {
            Some(Need::Copy)
        } else {
            primaries.clone().any(lacks_witness).then_some(Need::Witness)
        }
    }
}
