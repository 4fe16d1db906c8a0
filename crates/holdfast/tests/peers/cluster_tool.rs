//! Holdfast's `redis-cli --cluster` compared with Debian's.

use crate::support::admin::Nodes;
use std::process::Command;
use testkit::{Outcome, Program, holdfast_command};

#[test]
fn output_matches_redis_cli() {
    let nodes = Nodes::cluster(Program::Holdfast, 3);
    nodes.fill(50);
    let (seed, port, a, b) = (nodes.at(0), nodes.port, nodes.id(0), nodes.id(1));
    let reshard = format!("--cluster reshard {seed} --cluster-from {a} --cluster-to");
    for line in [
        format!("--cluster info {seed}"),
        format!("-c --cluster info localhost {port}"),
        format!("--cluster check 127.0.0.1 {port} --cluster-search-multiple-owners"),
        format!("--cluster check 127.0.0.1 {port} 1"),
        String::from("--cluster check 127.0.0.1"),
        String::from("--cluster check"),
        String::from("--cluster info 127.0.0.1:1"),
        format!("--cluster call {seed} dbsize --cluster-only-masters"),
        format!("--cluster call {seed} dbsize --cluster-only-replicas"),
        format!("--cluster call {seed}"),
        format!("--cluster rebalance {seed} --cluster-threshold 0"),
        format!("--cluster rebalance {seed} --cluster-threshold 1.5x --verbose"),
        format!("--cluster rebalance {seed} --cluster-weight {a}=2 {b}=0.5 --cluster-simulate"),
        format!("--verbose --cluster rebalance {seed} --cluster-simulate --cluster-weight {a}=0"),
        format!("--cluster rebalance {seed} --cluster-weight zz=1"),
        format!("{reshard} {b} --cluster-slots 3"),
        format!("{reshard} {b} --cluster-slots 3x --cluster-pipeline 100000"),
        format!("{reshard} {a} --cluster-slots 3"),
        format!("{reshard} x --cluster-slots 3"),
        format!("--cluster set-timeout {seed} 50"),
        format!("--cluster add-node 127.0.0.1:1 {seed}"),
        format!("--cluster add-node {seed}"),
        format!("--cluster del-node {seed} {a}"),
        format!("--cluster del-node {seed} x"),
        format!("--cluster import {seed}"),
        format!("--cluster import {seed} --cluster-from x"),
        format!("--cluster import {seed} --cluster-from {seed}"),
        format!("--cluster create {seed}"),
        format!("--cluster create x {seed}"),
        format!("--cluster create {seed} {seed} {seed} --cluster-replicas"),
        format!("--user x --pass y --cluster info {seed}"),
        format!("--no-auth-warning -u redis://x:y@h --cluster info {seed}"),
    ] {
        let [ours, theirs] =
            [holdfast_command(&["cli"]), Command::new("redis-cli")].map(|mut command| {
                command.args(line.split(' ')).env("TERM", "dumb").env_remove("REDISCLI_AUTH");
                Outcome::with_input(&mut command, "no\n")
            });
        assert_eq!(ours, theirs, "ours and Redis's, {line}");
    }
}
