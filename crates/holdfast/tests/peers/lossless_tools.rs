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
    let named = format!("have no lossless mode: {} (Valkey ", local(valkey.port));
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
    let nodes = Nodes::start(Program::Holdfast, 5);
    let redis = ServerOptions::new(Program::Redis).cluster_node(2000).start();
    let own = Vec::from_iter((0..5).map(|node| nodes.at(node))).join(" ");
    let create = format!("create --yes --replicas 1 {own} {}", local(redis.port));
    let refusal = format!("Node {} has no lossless mode", local(redis.port));
    nodes.expect(1, &format!("{create} --lossless"), &refusal);
    nodes.expect(0, &create, "All 16384 slots covered");
    lossless(
        "enable",
        nodes.port,
        (1, &format!("no lossless mode: {} (Redis ", local(redis.port))),
    );
}
