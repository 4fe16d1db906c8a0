//! JSON output of the cluster topology.

use crate::{Node, Topology};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The nodes.json of a backup, in redis-cli's layout: scripts read it line by line.
pub fn backup(topology: &Topology, problems: usize) -> String {
    let run = |(first, last): &(u16, u16)| {
        if first == last { json!([first]) } else { json!([first, last]) }
    };
    let one = |node: &Node| {
        let open = |slots: &BTreeMap<u16, String>| -> Value {
            slots.iter().map(|(slot, id)| (slot.to_string(), json!(id))).collect()
        };
        let mut fields = vec![
            ("name", json!(node.id)),
            ("host", json!(node.host)),
            ("port", json!(node.port)),
            ("replicate", json!(node.primary)),
            ("slots", node.slots.runs().iter().map(run).collect()),
            ("slots_count", json!(node.slots.len())),
            ("flags", json!(node.flags.join(","))),
            ("current_epoch", json!(node.epoch)),
        ];
        fields.extend((problems > 0).then(|| ("cluster_errors", json!(problems))));
        for (name, slots) in [("migrating", &node.migrating), ("importing", &node.importing)] {
            fields.extend((!slots.is_empty()).then(|| (name, open(slots))));
        }
        let lines: Vec<String> =
            fields.iter().map(|(name, value)| format!("    \"{name}\": {value}")).collect();
        format!("  {{\n{}\n  }}", lines.join(",\n"))
    };
    let nodes: Vec<String> = topology.nodes().map(one).collect();
    format!("[\n{}\n]\n", nodes.join(",\n"))
}

/// One node as JSON.
pub fn node(node: &Node) -> Value {
    let open = |slots: &BTreeMap<u16, String>| -> Value {
        slots.iter().map(|(slot, id)| json!({ "slot": slot, "node": id })).collect()
    };
    json!({
        "name": node.id,
        "host": node.host,
        "port": node.port,
        "replicate": node.primary,
        "slots": node.slots.runs(),
        "slots_count": node.slots.len(),
        "flags": node.flags.join(","),
        "current_epoch": node.epoch,
        "migrating": open(&node.migrating),
        "importing": open(&node.importing),
    })
}

/// The topology and its problems as JSON.
pub fn topology(picture: &Topology, problems: &[String]) -> Value {
    let silent: Vec<String> = picture.unreachable_nodes.iter().map(Node::to_string).collect();
    json!({
        "ok": problems.is_empty(),
        "agreed": picture.agrees(),
        "covered": picture.covered().len(),
        "open_slots": picture.open(),
        "unreachable": silent,
        "problems": problems,
        "nodes": picture.nodes().map(node).collect::<Value>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::tests::cluster;

    #[test]
    fn the_topology_json_reports_problems() {
        let shown = topology(&cluster(&["0-5", "7"]), &[String::from("bad")]).to_string();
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
