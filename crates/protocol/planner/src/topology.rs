//! The cluster topology as each node reports it, and where the reports differ.

use crate::{Address, Node, Slots};
use std::collections::{BTreeMap, BTreeSet};

/// One node's reply to CLUSTER NODES.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// The node's own line.
    pub node: Node,
    /// Its slot ownership map as canonical text, for comparison with other nodes.
    pub view: String,
    /// The node IDs that it knows.
    pub known: BTreeSet<String>,
    /// The address and bus port of each node that it has no link to.
    pub unlinked: Vec<(Address, u16)>,
    /// The lines about the other nodes.
    pub others: Vec<Node>,
}

impl Member {
    /// Parses a CLUSTER NODES reply. `asked` is the host to use if the node does not know its own.
    pub fn read(lines: &str, asked: &str) -> Result<Member, String> {
        let nodes = lines
            .lines()
            .map(|line| Node::read(line, asked).ok_or(format!("not a node line: {line}")))
            .collect::<Result<Vec<Node>, String>>()?;
        let mut owners: Vec<String> = nodes
            .iter()
            .filter(|node| !node.slots.is_empty())
            .map(|node| format!("{}:{}", node.id, node.slots.plain()))
            .collect();
        owners.sort();
        let known = nodes.iter().map(|node| node.id.clone()).collect();
        let (mine, others): (Vec<Node>, Vec<Node>) = nodes.into_iter().partition(|n| n.myself);
        let node = mine.into_iter().next().ok_or("no line is about the node itself")?;
        let unlinked = others
            .iter()
            .filter(|other| !other.linked || other.is("handshake"))
            .map(|other| (other.address(), other.bus_port))
            .collect();
        Ok(Member { node, view: owners.join("|"), known, unlinked, others })
    }

    /// Leaves out nodes that are known to be down. In a handshake only the address identifies one.
    #[must_use]
    pub fn without(mut self, down: &[Node]) -> Member {
        let is_down = |node: &mut Node| {
            down.iter().any(|other| other.id == node.id || other.address() == node.address())
        };
        for node in self.others.extract_if(.., is_down) {
            self.known.remove(&node.id);
            self.unlinked.retain(|(address, _)| *address != node.address());
        }
        self
    }
}

/// The views of all reachable nodes, and the nodes that did not answer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Topology {
    /// The nodes that answered, starting with the seed node.
    pub members: Vec<Member>,
    /// The nodes that the seed knows and that did not answer.
    pub unreachable_nodes: Vec<Node>,
}

impl Topology {
    /// All nodes that answered.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.members.iter().map(|member| &member.node)
    }

    /// The primaries that answered.
    pub fn primaries(&self) -> impl Iterator<Item = &Node> {
        self.nodes().filter(|node| node.is_primary())
    }

    /// Looks up a node by its full ID.
    pub fn find(&self, id: &str) -> Option<&Node> {
        self.nodes().find(|node| node.id.eq_ignore_ascii_case(id))
    }

    /// Looks up a node by a prefix of its ID.
    pub fn find_prefix(&self, begin: &str) -> Option<&Node> {
        let begin = begin.to_ascii_lowercase();
        self.nodes().find(|node| !begin.is_empty() && node.id.starts_with(&begin))
    }

    /// The number of replicas of a node.
    pub fn replicas(&self, id: &str) -> usize {
        self.nodes().filter(|node| node.primary.as_deref() == Some(id)).count()
    }

    /// The primary with the fewest replicas, other than `except`. Primaries with slots are
    /// preferred, since the others have no data to protect.
    pub fn fewest_replicas(&self, except: &str) -> Option<&Node> {
        let free = self.primaries().filter(|node| node.id != except);
        free.min_by_key(|node| (node.slots.is_empty(), self.replicas(&node.id)))
    }

    /// Whether all nodes agree on slot ownership.
    pub fn agrees(&self) -> bool {
        self.members.windows(2).all(|pair| pair[0].view == pair[1].view)
    }

    /// Node addresses grouped by their view of slot ownership, the largest group first.
    pub fn agreeing_groups(&self) -> Vec<Vec<String>> {
        let mut groups: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for member in &self.members {
            groups.entry(&member.view).or_default().push(member.node.to_string());
        }
        let mut groups: Vec<Vec<String>> = groups.into_values().collect();
        groups.sort_by_key(|group| std::cmp::Reverse(group.len()));
        groups
    }

    /// Whether every node knows every other and is connected to it.
    pub fn joined(&self) -> bool {
        let ids: BTreeSet<String> = self.nodes().map(|node| node.id.clone()).collect();
        self.members.iter().all(|member| member.known == ids && member.unlinked.is_empty())
    }

    /// The slots that some node claims for itself.
    pub fn covered(&self) -> Slots {
        self.nodes().flat_map(|node| node.slots.iter()).collect()
    }

    /// The slots that are open on a primary. Valkey 8 and Holdfast replicas also list their
    /// primary's open slots, but cannot close them.
    pub fn open(&self) -> BTreeSet<u16> {
        self.primaries()
            .flat_map(|node| node.migrating.keys().chain(node.importing.keys()))
            .copied()
            .collect()
    }

    /// Config epochs shared by several primaries with slots, whose claims then cannot be ordered.
    pub fn shared_epochs(&self) -> Vec<(u64, Vec<String>)> {
        let mut epochs: BTreeMap<u64, Vec<String>> = BTreeMap::new();
        for node in self.primaries().filter(|node| !node.slots.is_empty()) {
            epochs.entry(node.epoch).or_default().push(node.to_string());
        }
        epochs.into_iter().filter(|(_, nodes)| nodes.len() > 1).collect()
    }

    /// For each address and bus port that some nodes have no link to, the addresses of those nodes.
    pub fn unreachable(&self) -> BTreeMap<(Address, u16), Vec<String>> {
        let mut missed: BTreeMap<(Address, u16), Vec<String>> = BTreeMap::new();
        for member in &self.members {
            let from = member.node.to_string();
            for target in &member.unlinked {
                missed.entry(target.clone()).or_default().push(from.clone());
            }
            for other in self.nodes().filter(|other| !member.known.contains(&other.id)) {
                // A node in handshake is listed under a temporary ID.
                let bus = (other.address(), other.bus_port);
                let from_all = missed.entry(bus).or_default();
                if !from_all.contains(&from) {
                    from_all.push(from.clone());
                }
            }
        }
        missed
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A cluster of primaries `a`, `b`, ... with these slots, whose views are all alike.
    pub(crate) fn cluster(slots: &[&str]) -> Topology {
        let name = |i: usize| char::from(b'a' + i as u8).to_string().repeat(40);
        let line = |i: usize, me: usize| {
            let flags = if i == me { "myself,master" } else { "master" };
            let (port, epoch) = (7000 + i, i + 1);
            format!("{} h:{port}@1{port} {flags} - 0 0 {epoch} connected {}", name(i), slots[i])
        };
        let view = |me: usize| (0..slots.len()).map(|i| line(i, me) + "\n").collect::<String>();
        let members = (0..slots.len()).map(|me| Member::read(&view(me), "h").unwrap()).collect();
        Topology { members, unreachable_nodes: Vec::new() }
    }

    #[test]
    fn a_healthy_cluster_has_no_problem() {
        let topology = cluster(&["0-5460", "5461-10922", "10923-16383"]);
        assert!(topology.agrees() && topology.joined() && topology.open().is_empty());
        assert_eq!(topology.covered(), Slots::all());
        assert!(topology.shared_epochs().is_empty() && topology.unreachable().is_empty());
        assert_eq!(topology.find_prefix("BB").map(|node| node.port), Some(7001));
        assert!(topology.find("bb").is_none() && topology.find_prefix("").is_none());
    }

    #[test]
    fn differences_between_views_are_found() {
        let mut topology = cluster(&["0-5460", "5461-10922", "10923-16383"]);
        topology.members[2].view.push('x');
        topology.members[2].known.pop_first();
        topology.members[1].node.epoch = 1;
        topology.members[0].node.migrating.insert(7, String::from("b"));
        assert!(!topology.agrees() && !topology.joined());
        assert_eq!(topology.agreeing_groups(), [vec!["h:7000", "h:7001"], vec!["h:7002"]]);
        assert_eq!(topology.shared_epochs(), [(1, vec!["h:7000".into(), "h:7001".into()])]);
        assert_eq!(topology.open().into_iter().collect::<Vec<_>>(), [7]);
        let missed: Vec<_> = topology.unreachable().into_iter().collect();
        assert_eq!(missed, [((("h".into(), 7000), 17000), vec![String::from("h:7002")])]);
    }

    #[test]
    fn the_primary_with_the_fewest_replicas_has_slots() {
        let mut topology = cluster(&["0-5460", "5461-10922", "10923-16383", "", "", ""]);
        let id = |i: usize| char::from(b'a' + i as u8).to_string().repeat(40);
        topology.members[4].node.primary = Some(id(0));
        topology.members[5].node.primary = Some(id(1));
        assert_eq!(topology.fewest_replicas("").map(|node| node.port), Some(7002));
        assert_eq!(topology.fewest_replicas(&id(2)).map(|node| node.port), Some(7000));
    }
}
