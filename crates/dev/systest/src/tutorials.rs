//! Runs the commands of the classic Redis tutorials and checks their output.
//!
//! Each tutorial starts its servers on the original ports, runs commands, and records facts. With
//! `--compare` it also runs on Debian's programs, and fails on any difference that it does not
//! declare as deliberate.
//!
//! A step that a test in `crates/holdfast/tests` already performs has no tutorial.

mod clients;
mod consistency;
mod create;
mod fields;
mod host_failures;
mod hosts;
mod membership;
mod nutcracker;
mod one_address;
mod pools;
mod redirections;
mod replica_migration;
mod replication;
mod sandbox;
mod sentinels;
mod supervised;
mod throughput;
mod under_load;
mod view;

use crate::options::Options;
use crate::soak::layouts;
use anyhow::{Context, Result, ensure};
use sandbox::Sandbox;
use testkit::{Program, tree};

/// One tutorial.
pub(crate) struct Tutorial {
    pub(crate) name: &'static str,
    pub(crate) what: &'static str,
    /// Facts that may differ from Redis's: ours are better on purpose.
    better: &'static [&'static str],
    /// Whether `--compare` repeats it on Redis. Some tutorials compare by themselves.
    repeats_on_redis: bool,
    run: Run,
}

type Run = fn(&mut Sandbox) -> Result<()>;

const fn tutorial(name: &'static str, run: Run, what: &'static str) -> Tutorial {
    Tutorial { name, what, better: &[], repeats_on_redis: true, run }
}

impl Tutorial {
    const fn better(self, better: &'static [&'static str]) -> Self {
        Tutorial { better, ..self }
    }

    const fn not_on_redis(self) -> Self {
        Tutorial { repeats_on_redis: false, ..self }
    }
}

pub(crate) const ALL: &[Tutorial] = &[
    tutorial("benchmark", throughput::run, "redis-benchmark -c 50 -n 100000 -d 256").not_on_redis(),
    tutorial("create-on-two-hosts", hosts::create, "create on two hosts").better(&["warning"]),
    // Redis's tool waits for ever.
    tutorial("create-errors", hosts::closed_bus_port, "create names a closed cluster bus port")
        .not_on_redis(),
    tutorial("recreate-cluster", hosts::again, "reset and recreate a cluster"),
    tutorial("host-failures", host_failures::run, "availability when hosts and nodes fail")
        .better(&["written after the last save"]),
    // Redis's is a script of its source, which Debian does not install.
    tutorial("create-cluster-script", create::script, "the create-cluster script").not_on_redis(),
    tutorial("redis-trib-create", create::run, "redis-trib.rb create on one host")
        .better(&["hint"]),
    tutorial("cli-redirections", redirections::run, "redis-cli -c follows MOVED and ASK"),
    tutorial("check-detects-changes", consistency::run, "holdfast check detects a changed counter"),
    tutorial("crash-under-check", under_load::crash, "DEBUG SEGFAULT under load").better(&["away"]),
    tutorial("cluster-nodes-fields", fields::run, "the fields of cluster nodes"),
    tutorial("reshard-under-load", under_load::reshard, "an interactive reshard under load"),
    tutorial("add-replica", membership::replica, "add-node --slave"),
    tutorial("replica-migration", replica_migration::run, "replicas migrate"),
    tutorial("replicaof", replication::ways, "three ways to configure a replica"),
    tutorial("replication-info", replication::info, "the replication fields of INFO"),
    tutorial("replication-heartbeats", replication::busy, "a busy server keeps its link")
        .better(&["links lost"]),
    tutorial("three-sentinels", sentinels::three, "three Sentinels").better(&["copied"]),
    tutorial(
        "partitioned-primary",
        |_| layouts::isolated::run(),
        "a primary partitioned with its client",
    )
    .not_on_redis(),
    tutorial("client-libraries", clients::run, "clients by name")
        .better(&["by Sentinels", "in a cluster"]),
    tutorial("supervised-restarts", supervised::run, "a supervisor, and every process killed")
        .better(&["kept"]),
    tutorial("nutcracker-scripts", nutcracker::run, "nutcracker -t, -d, its stats, init scripts"),
    tutorial(
        "twemproxy-pool",
        pools::run,
        "statistics and server ejection, compared with nutcracker",
    )
    .not_on_redis(),
    tutorial("proxy-during-reshard", one_address::run, "a plain redis-cli while slots move"),
];

/// Runs a tutorial on Holdfast and, with `--compare`, on Redis.
pub(crate) fn run(tutorial: &Tutorial, options: &Options) -> Result<()> {
    let ours = facts(tutorial, Program::Holdfast, options)?;
    if !options.compare || !tutorial.repeats_on_redis {
        return Ok(());
    }
    compare(tutorial, &ours, &facts(tutorial, Program::Redis, options)?)
}

/// Runs it on one side. After a failure its files are kept.
fn facts(
    tutorial: &Tutorial,
    side: Program,
    options: &Options,
) -> Result<Vec<(&'static str, String)>> {
    let mut sandbox = Sandbox::new(side, options.rounds as usize)?;
    let outcome = (tutorial.run)(&mut sandbox);
    let kept = tree::target_dir().join("systest").join(tutorial.name).join(side.name());
    if outcome.is_err() {
        sandbox.keep(&kept)?;
    }
    outcome.with_context(|| format!("on {} (its files are in {})", side.name(), kept.display()))?;
    Ok(std::mem::take(&mut sandbox.facts))
}

/// Prints where the two differ; a difference that is not on purpose is an error.
fn compare(
    tutorial: &Tutorial,
    ours: &[(&'static str, String)],
    theirs: &[(&'static str, String)],
) -> Result<()> {
    let mut unwanted = Vec::new();
    for (name, value) in ours {
        let other = theirs.iter().find(|(other, _)| other == name).map(|(_, value)| value);
        if other == Some(value) {
            continue;
        }
        let star = tutorial.better.contains(name);
        let mark = if star { "☆" } else { "!" };
        println!("{mark} {}, {name}: ours {value:?}, Redis's {other:?}", tutorial.name);
        if !star {
            unwanted.push(*name);
        }
    }
    ensure!(unwanted.is_empty(), "differs from Redis in: {}", unwanted.join(", "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_deliberate_differences_are_accepted() {
        let facts = |hint: &str, slots: &str| vec![("hint", hint.into()), ("slots", slots.into())];
        let tutorial = tutorial("create", create::run, "").better(&["hint"]);
        assert!(compare(&tutorial, &facts("a", "1"), &facts("b", "1")).is_ok());
        assert!(compare(&tutorial, &facts("a", "1"), &facts("a", "2")).is_err());
    }
}
