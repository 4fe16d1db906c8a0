//! Overlapping network partitions: a link stays cut until the last fault that cuts it ends.

use sim::{HostId, World};
use std::collections::BTreeSet;

/// Packets from the first host to the second get lost.
pub(super) type Cut = (HostId, HostId);

/// The links that are currently cut.
#[derive(Default)]
pub(super) struct Partitions {
    cuts: BTreeSet<Cut>,
}

impl Partitions {
    /// Cuts exactly these links and heals all others.
    pub(super) fn set(&mut self, wanted: BTreeSet<Cut>, world: &mut World) {
        for (from, to) in self.cuts.difference(&wanted) {
            // Healing is for both directions.
            world.heal(*from, *to);
            if wanted.contains(&(*to, *from)) {
                world.cut_one_way(*to, *from);
            }
        }
        for (from, to) in wanted.difference(&self.cuts) {
            world.cut_one_way(*from, *to);
        }
        self.cuts = wanted;
    }

    /// Whether packets pass in both directions.
    pub(super) fn are_connected(&self, a: HostId, b: HostId) -> bool {
        !self.cuts.contains(&(a, b)) && !self.cuts.contains(&(b, a))
    }
}

/// All pairs of hosts of which one is on this side, in both directions.
pub(super) fn between(side: &[HostId], hosts: &[HostId]) -> Vec<Cut> {
    let others = || hosts.iter().filter(|host| !side.contains(host));
    let pairs = side.iter().flat_map(|a| others().map(|b| (*a, *b)));
    pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect()
}
