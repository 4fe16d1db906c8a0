//! `rebalance --primaries`: the manual failovers that spread the primaries over zones and hosts.
//!
//! A chain of failovers, each of which moves a primary to the host that the next one relieves,
//! takes one primary from its first host to its last. The plan applies such chains while one
//! improves the spread, which ends at an optimum because the costs are convex.

use crate::{Node, Topology};
use std::collections::{BTreeMap, VecDeque};

/// A zone, which may be empty, and a host in it.
type Location<'t> = (&'t str, &'t str);

/// One manual failover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Failover<'t> {
    /// The present primary.
    pub from: &'t Node,
    /// Its replica.
    pub to: &'t Node,
}

struct Shard<'t> {
    /// The present primary first, and then the replicas that may replace it.
    nodes: Vec<(&'t Node, Location<'t>)>,
    /// The index of the planned primary.
    chosen: usize,
}

impl<'t> Shard<'t> {
    fn location(&self) -> Location<'t> {
        self.nodes[self.chosen].1
    }
}

/// Plans the failovers. `zones` has the availability zone of each node that may be a primary, by
/// node ID.
pub fn plan<'t>(topology: &'t Topology, zones: &'t BTreeMap<String, String>) -> Vec<Failover<'t>> {
    let locate = |node: &'t Node| Some((node, (zones.get(&node.id)?.as_str(), node.host.as_str())));
    let shard = |primary: &'t Node| {
        let may_replace =
            |node: &&Node| node.primary.as_ref() == Some(&primary.id) && !node.is("nofailover");
        let replicas = topology.nodes().filter(may_replace).filter_map(locate);
        Some(Shard { nodes: [locate(primary)?].into_iter().chain(replicas).collect(), chosen: 0 })
    };
    let serving = topology.primaries().filter(|node| !node.slots.is_empty());
    let mut shards: Vec<Shard<'t>> = serving.filter_map(shard).collect();
    while let Some(chain) = improvement(&shards) {
        for (shard, node) in chain {
            shards[shard].chosen = node;
        }
    }
    let changed = shards.iter().filter(|shard| shard.chosen != 0);
    changed
        .map(|shard| Failover { from: shard.nodes[0].0, to: shard.nodes[shard.chosen].0 })
        .collect()
}

/// A shard, and the index of its new primary.
type Change = (usize, usize);

/// The shortest chain that evens out the zones, or else the hosts.
fn improvement(shards: &[Shard<'_>]) -> Option<Vec<Change>> {
    let (mut zones, mut hosts) =
        (BTreeMap::<&str, i64>::new(), BTreeMap::<Location<'_>, i64>::new());
    for location in shards.iter().map(Shard::location) {
        *zones.entry(location.0).or_default() += 1;
        *hosts.entry(location).or_default() += 1;
    }
    // Moving a primary helps where the counts differ by at least two.
    let gain = |from: Location<'_>, to: Location<'_>| {
        let zone = zones[from.0] - zones.get(to.0).unwrap_or(&0) - 1;
        (if from.0 == to.0 { 0 } else { zone }, hosts[&from] - hosts.get(&to).unwrap_or(&0) - 1)
    };
    let useful = hosts.keys().flat_map(|from| {
        chains(shards, *from).into_iter().filter(move |(to, _)| gain(*from, *to) > (0, 0))
    });
    useful.map(|(_, chain)| chain).min_by_key(Vec::len)
}

/// For each host that a primary of `start` can be moved to, the shortest chain.
fn chains<'t>(shards: &[Shard<'t>], start: Location<'t>) -> BTreeMap<Location<'t>, Vec<Change>> {
    let (mut found, mut queue) = (BTreeMap::from([(start, Vec::new())]), VecDeque::from([start]));
    while let Some(from) = queue.pop_front() {
        for (index, shard) in
            shards.iter().enumerate().filter(|(_, shard)| shard.location() == from)
        {
            for (node, (_, to)) in shard.nodes.iter().enumerate() {
                if !found.contains_key(to) {
                    found.insert(*to, [&found[&from][..], &[(index, node)]].concat());
                    queue.push_back(*to);
                }
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Member;

    /// Each shard is written as the hosts of its primary and its replicas. Upper and lower case are
    /// two zones. Returns the hosts of the planned primaries.
    fn spread(shards: &[&str]) -> String {
        let (mut topology, mut zones) = (Topology::default(), BTreeMap::new());
        for (shard, hosts) in shards.iter().enumerate() {
            for (index, host) in hosts.chars().enumerate() {
                let (role, slots) = match index {
                    0 => ("master -".into(), shard.to_string()),
                    _ => (format!("slave {shard}.0"), String::new()),
                };
                let line =
                    format!("{shard}.{index} {host}:1 myself,{role} 0 0 1 connected {slots}");
                topology.members.push(Member::read(&line, "").unwrap());
                zones.insert(format!("{shard}.{index}"), host.is_uppercase().to_string());
            }
        }
        let failovers = plan(&topology, &zones);
        let host = |primary: &Node| {
            failovers
                .iter()
                .find(|failover| failover.from == primary)
                .map_or(primary, |failover| failover.to)
                .host
                .clone()
        };
        topology.primaries().map(host).collect()
    }

    #[test]
    fn an_even_spread_is_left_alone() {
        assert_eq!(spread(&["ab", "bc", "ca"]), "abc");
        assert_eq!(spread(&["ab", "ab", "ba"]), "aab");
        assert_eq!(spread(&["a", "a", "aa"]), "aaa");
    }

    #[test]
    fn a_primary_returns_to_the_host_that_has_none() {
        assert_eq!(spread(&["ba", "bc", "ca"]), "abc");
    }

    #[test]
    fn a_chain_of_failovers_reaches_a_host_that_one_cannot() {
        assert_eq!(spread(&["ab", "a", "bc"]), "bac");
    }

    #[test]
    fn zones_count_before_hosts() {
        assert_eq!(spread(&["a", "b", "cA", "A"]), "abAA");
    }
}
