//! Forms a cluster from running nodes, with the commands that every vendor has.

use crate::connection::check_field;
use crate::{Server, eventually};
use anyhow::{Context, Result};
use wire::slot::SLOTS;

/// Divides the slots evenly among the first `primaries` nodes, and joins all nodes. Returns once
/// every node reports `cluster_state:ok`.
pub fn form(nodes: &[&Server], primaries: usize) -> Result<()> {
    let first_slot = |shard: usize| (shard * SLOTS + primaries / 2) / primaries;
    for (shard, primary) in nodes[..primaries].iter().enumerate() {
        let (first, last) = (first_slot(shard), first_slot(shard + 1) - 1);
        primary.query(&format!("CLUSTER ADDSLOTSRANGE {first} {last}"))?;
        primary.query(&format!("CLUSTER SET-CONFIG-EPOCH {}", shard + 1))?;
    }
    for node in &nodes[1..] {
        let (ip, port, bus_port) = (node.address().0.ip(), node.port, bus_port(node)?);
        nodes[0].query(&format!("CLUSTER MEET {ip} {port} {bus_port}"))?;
    }
    for node in nodes {
        eventually("the cluster is up", || {
            check_field(&node.query("CLUSTER INFO")?, "cluster_state", "ok")
        })?;
    }
    Ok(())
}

/// Makes a node a replica, as soon as it knows the primary. It does not wait for the sync.
pub fn replicate(replica: &Server, primary: &Server) -> Result<()> {
    let command = format!("CLUSTER REPLICATE {}", primary.query("CLUSTER MYID")?);
    eventually("the replica knows its primary", || replica.query(&command).map(drop))
}

/// The cluster bus port of a node that knows no other.
fn bus_port(node: &Server) -> Result<String> {
    let own_line = node.query("CLUSTER NODES")?;
    let (_, rest) = own_line.split_once('@').context("CLUSTER NODES has no bus port")?;
    Ok(rest.chars().take_while(char::is_ascii_digit).collect())
}
