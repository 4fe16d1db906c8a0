//! Runs the commands of the classic Redis tutorials and checks their output.
//!
//! Each tutorial starts its servers on the original ports, runs commands, and records facts. With
//! `--compare` it also runs on Debian's programs, and fails on any difference that it does not
//! declare as deliberate.
//!
//! A step that a test in `crates/holdfast/tests` already performs has no tutorial.

mod ask;
mod checker;
mod clients;
mod consistency;
mod create;
mod directories;
mod example;
mod fields;
mod first_session;
mod host_failures;
mod hosts;
mod link_failures;
mod membership;
mod no_fork;
mod nutcracker;
mod one_address;
mod pools;
mod replica_migration;
mod replication;
mod resharding;
mod sandbox;
mod segfault;
mod sentinels;
mod supervised;
mod throughput;
mod two_hosts;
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
    tutorial(
        "save-without-fork",
        no_fork::run,
        "BGSAVE, BGREWRITEAOF and a replica without a fork",
    ),
    tutorial("benchmark", throughput::run, "redis-benchmark -c 50 -n 100000 -d 256").not_on_redis(),
    tutorial("create-on-two-hosts", hosts::create, "create on two hosts")
        .better(&["no", "warning"]),
    // Redis's tool waits for ever.
    tutorial("create-errors", hosts::closed_bus_port, "create names a closed cluster bus port")
        .not_on_redis(),
    tutorial("recreate-cluster", hosts::again, "reset and recreate a cluster"),
    tutorial("host-failures", host_failures::run, "availability when hosts and nodes fail")
        .better(&["written after the last save"]),
    // Redis's is a script of its source, which Debian does not install.
    tutorial(
        "create-cluster-script",
        directories::create_cluster,
        "create-cluster start, create, stop, clean",
    )
    .not_on_redis(),
    tutorial(
        "directory-per-node",
        directories::cluster_test,
        "cluster-test, a directory for each server",
    ),
    tutorial("redis-trib-create", create::run, "redis-trib.rb create on one host")
        .better(&["hint"]),
    tutorial("cli-redirections", first_session::run, "redis-cli -c -p 7000, set and get"),
    // Redis's is a program in Ruby that is not installed.
    tutorial("example-through-crash", example::run, "the example program, through a crash")
        .not_on_redis(),
    tutorial(
        "check-detects-changes",
        consistency::run,
        "holdfast check detects a modified counter",
    ),
    tutorial("crash-under-check", segfault::run, "debug segfault under check").better(&["away"]),
    tutorial("cluster-nodes-fields", fields::run, "the fields of cluster nodes"),
    tutorial("reshard-under-load", resharding::reshard, "reshard under load").better(&["answers"]),
    tutorial("manual-migration", ask::run, "redis-cli -c follows ASK"),
    tutorial("add-replica", membership::replica, "add-node --slave"),
    tutorial("replica-migration", replica_migration::run, "replicas migrate"),
    tutorial("replicaof", replication::ways, "three ways to configure a replica"),
    tutorial("replication-info", replication::info, "the replication fields of INFO"),
    tutorial(
        "min-replicas",
        link_failures::gates,
        "commands rejected because of the replication state",
    ),
    tutorial(
        "replication-heartbeats",
        link_failures::beats,
        "a busy primary or replica keeps the link",
    )
    .better(&["links lost", "warning"]),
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
        "key distribution and server ejection, compared with nutcracker",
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
    let mut sandbox = Sandbox::new(side, &options.ours, options.rounds as usize)?;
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
