//! JSON output of the cluster topology.

use crate::{Node, Slots, Topology};
use serde::Serialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The result of a subcommand that checks a cluster.
#[derive(Serialize)]
pub struct TopologyJson<'t> {
    ok: bool,
    agreed: bool,
    covered: usize,
    open_slots: BTreeSet<u16>,
    unreachable: Vec<String>,
    problems: &'t [String],
    nodes: Vec<NodeJson<'t>>,
}

#[derive(Serialize)]
struct NodeJson<'n> {
    name: &'n str,
    host: &'n str,
    port: u16,
    replicate: Option<&'n str>,
    slots: &'n Slots,
    slots_count: usize,
    flags: String,
    current_epoch: u64,
    migrating: Vec<OpenSlotJson<'n>>,
    importing: Vec<OpenSlotJson<'n>>,
}

#[derive(Serialize)]
struct OpenSlotJson<'n> {
    slot: u16,
    node: &'n str,
}

/// A node as redis-cli writes it to nodes.json.
#[derive(Serialize)]
struct BackupNodeJson<'n> {
    name: &'n str,
    host: &'n str,
    port: u16,
    replicate: Option<&'n str>,
    /// A range of one slot has one number.
    slots: Vec<Vec<u16>>,
    slots_count: usize,
    flags: String,
    current_epoch: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster_errors: Option<usize>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    migrating: &'n BTreeMap<u16, String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    importing: &'n BTreeMap<u16, String>,
}

/// The nodes.json of a backup, in redis-cli's layout: scripts read it line by line.
pub fn backup(topology: &Topology, problems: usize) -> String {
    let one = |node: &Node| {
        let Ok(Value::Object(fields)) = serde_json::to_value(backup_node(node, problems)) else {
            unreachable!("a struct is an object")
        };
        let lines: Vec<String> =
            fields.iter().map(|(name, value)| format!("    \"{name}\": {value}")).collect();
        format!("  {{\n{}\n  }}", lines.join(",\n"))
    };
    let nodes: Vec<String> = topology.nodes().map(one).collect();
    format!("[\n{}\n]\n", nodes.join(",\n"))
}

fn backup_node(node: &Node, problems: usize) -> BackupNodeJson<'_> {
    let run =
        |&(first, last): &(u16, u16)| if first == last { vec![first] } else { vec![first, last] };
    BackupNodeJson {
        name: &node.id,
        host: &node.host,
        port: node.port,
        replicate: node.primary.as_deref(),
        slots: node.slots.runs().iter().map(run).collect(),
        slots_count: node.slots.len(),
        flags: node.flags.join(","),
        current_epoch: node.epoch,
        cluster_errors: (problems > 0).then_some(problems),
        migrating: &node.migrating,
        importing: &node.importing,
    }
}

/// The topology and its problems as JSON.
pub fn topology<'t>(topology: &'t Topology, problems: &'t [String]) -> TopologyJson<'t> {
    TopologyJson {
        ok: problems.is_empty(),
        agreed: topology.agrees(),
        covered: topology.covered().len(),
        open_slots: topology.open(),
        unreachable: topology.unreachable_nodes.iter().map(Node::to_string).collect(),
        problems,
        nodes: topology.nodes().map(node).collect(),
    }
}

fn node(node: &Node) -> NodeJson<'_> {
    NodeJson {
        name: &node.id,
        host: &node.host,
        port: node.port,
        replicate: node.primary.as_deref(),
        slots: &node.slots,
        slots_count: node.slots.len(),
        flags: node.flags.join(","),
        current_epoch: node.epoch,
        migrating: open_slots(&node.migrating),
        importing: open_slots(&node.importing),
    }
}

fn open_slots(slots: &BTreeMap<u16, String>) -> Vec<OpenSlotJson<'_>> {
    slots.iter().map(|(slot, node)| OpenSlotJson { slot: *slot, node }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::cluster;
    use serde_json::json;

    #[test]
    fn the_topology_json_reports_problems() {
        let (cluster, problems) = (cluster(&["0-5", "7"]), [String::from("bad")]);
        let shown = serde_json::to_string(&topology(&cluster, &problems)).unwrap();
        assert!(shown.starts_with("{\"ok\":false,\"agreed\":true,\"covered\":7,"), "{shown}");
        assert!(shown.contains("\"slots\":[[0,5]],\"slots_count\":6"), "{shown}");
    }

    #[test]
    fn a_backup_has_a_line_for_each_fact() {
        let mut cluster = cluster(&["0-5 9", "7"]);
        cluster.members[1].node.importing.insert(3, String::from("b"));
        let text = backup(&cluster, 2);
        let whole: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(
            (&whole[0]["replicate"], &whole[1]["importing"]["3"]),
            (&Value::Null, &json!("b"))
        );
        assert!(text.starts_with("[\n  {\n    \"name\": \"aaaa"), "{text}");
        assert!(text.contains("\n    \"slots\": [[0,5],[9]],\n    \"slots_count\": 7,"), "{text}");
        assert!(text.contains("\n    \"cluster_errors\": 2\n  },\n  {\n"), "{text}");
        assert!(!backup(&cluster, 0).contains("cluster_errors"));
    }
}
