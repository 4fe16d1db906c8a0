//! `--cluster`: the CPU overhead of cluster mode, compared with standalone Holdfast.
//!
//! The cluster node owns all slots, so that every request is routed and none is redirected.

use anyhow::Result;

use super::measure::{self};
use super::options::{Case, Options};
use super::peers;
use super::report;
use testkit::measured::CommandLine;
use testkit::{cluster, measured};

/// The maximum CPU time per command in cluster mode, as a multiple of standalone mode.
const TARGET: f64 = 1.15;

/// Measures both, prints them, and with `--gate` fails when the target is missed.
pub(crate) fn run(options: &Options, cases: &[Case]) -> Result<()> {
    let alone = peers::ours(options)?;
    let clustered = alone.with("--cluster-enabled yes --cluster-port {bus}");
    let clustered = CommandLine { name: "in a cluster".into(), ..clustered };
    let mut servers = measured::start_all(&[alone, clustered])?;
    cluster::form(&[&servers[1]], 1)?;
    let metrics = measure::rounds(&options.shape, cases, &mut servers)?;
    let names = ["CPU µs alone", "in a cluster"];
    report::compare_cpu(options, cases, &metrics, names, |[alone, node]| node / alone, |_| TARGET)
}
