//! The rolling upgrade and rollback of docs/operate/upgrade.md, from the last release to this tree.
//!
//! `holdfast check` writes throughout. No acknowledged write may be lost, and afterwards every
//! server must have the data that the release had.

mod dataset;
mod deployment;
mod release;

use crate::options::Options;
use anyhow::{Context, Result, ensure};
use dataset::Content;
use deployment::{Deployment, Kind};
use rustix::process::Signal;
use std::path::Path;
use testkit::Process;

pub(crate) fn run(options: &Options) -> Result<()> {
    let old = match &options.release {
        Some(path) => path.canonicalize().with_context(|| path.display().to_string())?,
        None => release::build()?,
    };
    println!("deployment  direction    keys    writes  lost  errors  full resyncs  longest outage");
    for kind in [Kind::Cluster, Kind::Sentinel] {
        if !kind.name().contains(&options.only) {
            continue;
        }
        let mut deployment = Deployment::start(kind, &old)?;
        dataset::populate(&deployment)?;
        let before = dataset::read(&deployment)?;
        for (direction, executable) in [("upgrade", &options.ours), ("rollback", &old)] {
            let row = roll(&mut deployment, executable, &before);
            let row = row.with_context(|| format!("{} {direction}", kind.name()))?;
            println!("{:<10}  {direction:<9}  {row}", kind.name());
        }
    }
    Ok(())
}

/// Replaces every process under load, checks the outcome, and returns the results of a table row.
fn roll(deployment: &mut Deployment, executable: &Path, before: &Content) -> Result<String> {
    let check = Process::capture(&mut deployment.check_command());
    deployment.wait_for_writes()?;
    for sentinel in 0..deployment.sentinels.len() {
        deployment.replace_sentinel(sentinel, executable)?;
    }
    let shards = deployment.wait_until_healthy()?;
    let mut full_resyncs = 0;
    for replica in shards.iter().flat_map(|shard| &shard.replicas) {
        full_resyncs += deployment.replace_server(*replica, executable)?;
    }
    for shard in &shards {
        deployment.fail_over(shard)?;
        full_resyncs += deployment.replace_server(shard.primary, executable)?;
    }
    deployment.check_executables(executable)?;

    check.signal(Signal::TERM);
    let output = check.try_output()?;
    ensure!(output.status.success(), "holdfast check: {output:?}");
    let report: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let metric = |name: &str| report[name].as_f64().with_context(|| format!("no {name}"));
    let (writes, lost) = (metric("writes")?, metric("lost")?);
    ensure!(lost == 0.0, "acknowledged writes were lost: {report}");
    dataset::compare(before, &dataset::read(deployment)?)?;
    let errors = metric("read_errors")? + metric("write_errors")?;
    let (keys, outage) = (before.len(), metric("longest_unavailability_s")?);
    Ok(format!(
        "{keys:>6}  {writes:>8}  {lost:>4}  {errors:>6}  {full_resyncs:>12}  {outage:>12} s"
    ))
}
