//! `--cluster`: the CPU overhead of cluster mode, compared with standalone Holdfast.
//!
//! The cluster node owns all slots, so that every request is routed and none is redirected.

use anyhow::Result;

use super::measure::{self};
use super::options::{Case, Options};
use super::peers;
use super::report;
use testkit::connection::Connection;
use testkit::measured::CommandLine;
use testkit::{measured, try_wait_until};

/// The maximum CPU time per command in cluster mode, as a multiple of standalone mode.
const TARGET: f64 = 1.15;

/// Measures both, prints them, and with `--gate` fails when the target is missed.
pub(crate) fn run(options: &Options, cases: &[Case]) -> Result<()> {
    let alone = peers::ours(options)?;
    let clustered = alone.with("--cluster-enabled yes --cluster-port {bus}");
    let clustered = CommandLine { name: "in a cluster".into(), ..clustered };
    let mut servers = measured::start_all(&[alone, clustered])?;
    own_all_slots(servers[1].port)?;
    let metrics = measure::rounds(&options.shape, cases, &mut servers)?;
    let names = ["CPU µs alone", "in a cluster"];
    report::compare_cpu(options, cases, &metrics, names, |[alone, node]| node / alone, |_| TARGET)
}

/// The cluster bus port of a node that knows no other.
pub(crate) fn bus_port(node: &mut Connection) -> Result<String> {
    let nodes = node.query("CLUSTER NODES")?;
    Ok(nodes.split('@').skip(1).flat_map(str::chars).take_while(char::is_ascii_digit).collect())
}

/// Makes a node a cluster of its own.
pub(crate) fn own_all_slots(port: u16) -> Result<()> {
    let mut client = Connection::open(port)?;
    client.query("CLUSTER ADDSLOTSRANGE 0 16383")?;
    try_wait_until("the single-node cluster is up", || {
        Ok(client.query("CLUSTER INFO")?.contains("cluster_state:ok"))
    })
}
