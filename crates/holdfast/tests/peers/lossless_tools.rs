//! The tools refuse lossless mode where a Redis or Valkey server could be promoted.

use crate::support::admin::Nodes;
use crate::support::dashboard::local;
use crate::support::lossless_tools::{lossless, primary, replica};
use testkit::{Program, ServerOptions};

#[test]
fn a_replica_of_another_vendor_may_stay_only_if_it_cannot_be_promoted() {
    let primary = primary();
    let [_first, _second, valkey] = [Program::Holdfast, Program::Holdfast, Program::Valkey]
        .map(|program| replica(program, &primary));
    let named = format!("could be promoted: {} (Valkey ", local(valkey.port));
    lossless("enable", primary.port, (1, &named));
    assert_eq!(primary.client().info("lossless"), "off");
    assert_eq!(valkey.client().line("CONFIG SET replica-priority 0"), "+OK");
    lossless("enable", primary.port, (0, "Lossless mode is on."));
    assert_eq!(primary.client().info("lossless_copies"), "3");
    assert_eq!(valkey.client().line("CONFIG SET replica-priority 1"), "+OK");
    lossless("status", primary.port, (1, "can lose writes in a failover"));
}

#[test]
fn a_node_of_another_vendor_does_not_join_a_lossless_cluster() {
    let nodes = Nodes::start(Program::Holdfast, 3);
    let redis = ServerOptions::new(Program::Redis).cluster_node(2000).start();
    let (own, redis) = ([0, 1, 2].map(|node| nodes.at(node)).join(" "), local(redis.port));
    let refusal = format!("Node {redis} has no lossless mode");
    nodes.expect(1, &format!("create --yes --lossless {own} {redis}"), &refusal);
    nodes.expect(0, &format!("create --yes --lossless {own}"), "All 16384 slots covered");
    for role in ["", "--slave"] {
        nodes.expect(1, &format!("add-node {redis} {} {role}", nodes.at(0)), &refusal);
    }
}
