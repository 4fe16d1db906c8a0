//! A cluster gets a fourth shard and gives it up again.

use crate::harness::{PASSWORD, Setup, Tool, Topology, is_lossless};

fn scale_out_and_in(tool: Tool) {
    let mut cluster = Setup::start(Topology::Cluster);
    if is_lossless() {
        return scale_by_declaration(cluster, tool);
    }
    let entry = cluster.entry_point();
    let primary = cluster.add_node(tool, None);
    let replica = cluster.add_node(tool, Some(primary));
    // A quarter of a full share: every slot that moves costs each node a write to disk.
    let weight = format!("--cluster-weight {}=0.25", cluster.node_id(primary));
    tool.run(&format!("rebalance {entry} --cluster-use-empty-masters {weight}"));
    let moved = cluster.settle().into_iter().find(|shard| shard.primary == primary);
    let moved = moved.expect("the new shard").slots.len();
    assert!((1200..1400).contains(&moved), "{moved} slots");
    cluster.verify();

    tool.run(&format!("rebalance {entry} --cluster-weight {}=0", cluster.node_id(primary)));
    for node in [replica, primary] {
        cluster.settle();
        tool.run(&format!("del-node {entry} {}", cluster.node_id(node)));
        cluster.servers[node].stop();
    }
    cluster.verify();
    assert_eq!(cluster.settle().len(), 3);
    tool.run(&format!("check {entry}"));
}

/// In a deployment, the manager moves the slots, and the tool only checks the result.
fn scale_by_declaration(mut cluster: Setup, tool: Tool) {
    (0..2).for_each(|_| cluster.add_member());
    for shards in [4, 3] {
        cluster.scale(shards);
        cluster.verify();
        assert_eq!(cluster.settle().iter().filter(|shard| !shard.slots.is_empty()).count(), shards);
    }
    tool.run(&format!("check {}", cluster.entry_point()));
}

#[test]
fn with_holdfast_cluster() {
    scale_out_and_in(Tool::Holdfast);
}

#[test]
fn with_redis_cli() {
    scale_out_and_in(Tool::RedisCli);
}

#[test]
fn a_shard_with_a_broken_replica_gives_slots_away() {
    let cluster = Setup::start(Topology::Cluster);
    let shards = cluster.settle();
    let replica = &cluster.servers[shards[0].replicas[0]];
    replica.run("CONFIG SET masterauth wrong");
    replica.run("CLIENT KILL TYPE master");
    let [from, to] = [0, 1].map(|shard| cluster.node_id(shards[shard].primary));
    let slots = format!("--cluster-from {from} --cluster-to {to} --cluster-slots 10");
    Tool::native().run(&format!("reshard {} {slots} --cluster-yes", cluster.entry_point()));
    replica.run(&format!("CONFIG SET masterauth {PASSWORD}"));
    let target = cluster.settle().into_iter().find(|shard| shard.primary == shards[1].primary);
    assert_eq!(target.expect("the target").slots.len(), shards[1].slots.len() + 10);
    cluster.verify();
}
