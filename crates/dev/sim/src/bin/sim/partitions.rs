//! The network faults of one host or group of hosts.

use sim::{HostId, World};
use std::collections::BTreeSet;

/// Packets from the first host to the second get lost.
pub(crate) type Cut = (HostId, HostId);

/// The links that are currently cut. A link stays cut until the last fault that cuts it ends.
#[derive(Default)]
pub(crate) struct Partitions {
    cuts: BTreeSet<Cut>,
}

impl Partitions {
    /// Cuts exactly these links and heals all others.
    pub(crate) fn set(&mut self, wanted: BTreeSet<Cut>, world: &mut World) {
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
    pub(crate) fn are_connected(&self, a: HostId, b: HostId) -> bool {
        !self.cuts.contains(&(a, b)) && !self.cuts.contains(&(b, a))
    }
}

/// All pairs of hosts of which one is on this side, in both directions.
pub(crate) fn between(side: &[HostId], hosts: &[HostId]) -> Vec<Cut> {
    let others = || hosts.iter().filter(|host| !side.contains(host));
    let pairs = side.iter().flat_map(|a| others().map(|b| (*a, *b)));
    pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect()
}

/// The links to a host, or else those from it.
pub(crate) fn one_way(host: HostId, inward: bool, hosts: &[HostId]) -> Vec<Cut> {
    between(&[host], hosts).into_iter().filter(|(from, _)| (*from == host) != inward).collect()
}

/// Applies `fault` to each pair of a host in `side` and a host outside it.
pub(crate) fn separate(
    world: &mut World,
    side: &[HostId],
    hosts: &[HostId],
    fault: fn(&mut World, HostId, HostId),
) {
    for (from, to) in between(side, hosts).into_iter().filter(|(from, _)| side.contains(from)) {
        fault(world, from, to);
    }
}

/// Changes the latency of all links of a host.
pub(crate) fn change_latency(
    world: &mut World,
    host: HostId,
    hosts: &[HostId],
    change: fn(u64) -> u64,
) {
    for (from, to) in between(&[host], hosts) {
        let link = world.link(from, to);
        link.latency = change(link.latency);
    }
}
