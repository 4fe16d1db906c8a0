//! `--cluster`: the CPU overhead of cluster mode, compared with standalone Holdfast.
//!
//! The cluster node owns all slots, so that every request is routed and none is redirected.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::measure::{self, Metrics};
use super::options::{Case, Options};
use super::peers;
use super::report;
use testkit::connection::Connection;
use testkit::measured;
use testkit::measured::CommandLine;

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
    let missed = print(cases, &metrics);
    if options.gate && missed > 0 {
        bail!("{missed} of {} targets missed", cases.len());
    }
    Ok(())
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
    let deadline = Instant::now() + Duration::from_secs(10);
    while !client.query("CLUSTER INFO")?.contains("cluster_state:ok") {
        if Instant::now() > deadline {
            bail!("the single-node cluster did not reach cluster_state:ok within 10 s");
        }
        sleep(Duration::from_millis(10));
    }
    Ok(())
}

/// Prints a line per case, and returns the number of missed targets.
fn print(cases: &[Case], metrics: &[Metrics]) -> usize {
    let head = ["case", "CPU µs alone", "in a cluster", "ratio", "target"];
    let mut rows = vec![head.map(str::to_string).to_vec()];
    let mut missed = 0;
    for (index, case) in cases.iter().enumerate() {
        let [alone, clustered] = [0, 1].map(|n: usize| metrics[n].median(index).cpu);
        let ratio = clustered / alone;
        missed += usize::from(ratio > TARGET);
        let numbers = [alone, clustered].map(|cpu| format!("{cpu:.3}"));
        let mut row = vec![case.name()];
        row.extend(numbers);
        row.extend([format!("{ratio:.2}"), format!("{TARGET:.2}")]);
        rows.push(row);
    }
    report::table(&rows);
    missed
}
