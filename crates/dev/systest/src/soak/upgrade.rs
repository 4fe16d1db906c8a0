//! The rolling upgrade and rollback of docs/operate/upgrade.md, from the previous release.
//!
//! `holdfast check` writes throughout. No acknowledged write may be lost, and afterwards every
//! server must have the data that the release had. In lossless mode, a primary is also suspended
//! after every step.

mod dataset;
mod release;
mod setup;

use super::compare::{Content, check_equal};
use crate::options::Options;
use anyhow::{Context, Result, ensure};
use setup::{Kind, UpgradeSetup};
use std::path::Path;
use std::process::Command;
use testkit::{CheckReport, ConsistencyCheck};

pub(crate) fn run(options: &Options) -> Result<()> {
    if let Some(path) = &options.release {
        return run_from(
            &path.canonicalize().with_context(|| path.display().to_string())?,
            options,
        );
    }
    run_from(&release::build(release::PREVIOUS)?, options)
}

fn run_from(old: &Path, options: &Options) -> Result<()> {
    println!("From {}", old.display());
    println!(
        "{:<18}  direction    keys    writes  lost  errors  full resyncs  longest outage",
        "deployment"
    );
    let has =
        |name| Command::new(old).args([name, "--help"]).output().map(|run| run.status.success());
    let mut rows = vec![(Kind::Cluster, false), (Kind::Sentinel, false)];
    if has("lossless")? {
        rows.extend([(Kind::Cluster, true), (Kind::Sentinel, true)]);
    }
    if has("scale")? {
        rows.extend([(Kind::ReplicaSet, false), (Kind::SelfManaging, false)]);
    }
    for (kind, enables_lossless) in rows {
        let name = format!("{}{}", kind.name(), if enables_lossless { ", lossless" } else { "" });
        if !name.contains(&options.only) {
            continue;
        }
        let mut setup = UpgradeSetup::start(kind, old)?;
        dataset::populate(&setup)?;
        if enables_lossless {
            setup.enable_lossless(old)?;
            // The upgrade step for lossless mode without a deployment.
            setup.enable_lossless(&options.ours)?;
        }
        let before = dataset::read(&setup)?;
        for (direction, executable) in [("upgrade", &*options.ours), ("rollback", old)] {
            let row = roll(&mut setup, executable, &before);
            let row = row.with_context(|| format!("{name} {direction}"))?;
            println!("{name:<18}  {direction:<9}  {row}");
        }
    }
    Ok(())
}

/// Replaces every process under load, checks the outcome, and returns the results of a table row.
fn roll(setup: &mut UpgradeSetup, executable: &Path, before: &Content) -> Result<String> {
    let check = ConsistencyCheck::start(&mut setup.check_command())?;
    setup.wait_for_writes()?;
    for sentinel in 0..setup.sentinels.len() {
        setup.replace_sentinel(sentinel, executable)?;
        setup.suspend_primary_of(0)?;
    }
    let shards = setup.wait_until_healthy()?;
    let mut full_resyncs = 0;
    let replicas = shards.iter().flat_map(|shard| shard.replicas.iter().copied());
    for server in replicas.chain(shards.iter().map(|shard| shard.primary)) {
        setup.fail_over(server)?;
        full_resyncs += setup.replace_server(server, executable)?;
        setup.suspend_primary_of(server)?;
    }
    setup.check_executables(executable)?;

    let report = check.stop()?;
    ensure!(report.is_success && report.lost == 0, "holdfast check: {report:?}");
    check_equal(before, &dataset::read(setup)?)?;
    let CheckReport { writes, lost, errors, gap: outage, .. } = report;
    let keys = before.len();
    Ok(format!(
        "{keys:>6}  {writes:>8}  {lost:>4}  {errors:>6}  {full_resyncs:>12}  {outage:>12} s"
    ))
}
