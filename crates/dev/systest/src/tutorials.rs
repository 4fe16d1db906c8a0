//! Runs the commands of the classic Redis tutorials and checks their output.
//!
//! Each tutorial starts its servers on the original ports, runs commands, and records facts. With
//! `--compare` it also runs on Debian's programs, and fails on any difference that it does not
//! declare as deliberate.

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
mod interrupted_migration;
mod link_failures;
mod manual_failover;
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
mod standalone;
mod supervised;
mod throughput;
mod two_hosts;
mod view;

use crate::options::Options;
use anyhow::{Context, Result, bail};
use sandbox::Sandbox;
use testkit::{Program, tree};

/// One tutorial.
pub(crate) struct Tutorial {
    pub(crate) name: &'static str,
    pub(crate) what: &'static str,
    /// Facts that may differ from Redis's: ours are better on purpose.
    better: &'static [&'static str],
    /// It starts Redis's server by itself and compares.
    compares: bool,
    run: fn(&mut Sandbox) -> Result<()>,
}

pub(crate) const ALL: &[Tutorial] = &[
    standalone::INSTALL,
    standalone::DAEMON,
    standalone::WRONG,
    no_fork::TUTORIAL,
    throughput::TUTORIAL,
    standalone::FILES,
    standalone::REACH,
    hosts::CREATE,
    hosts::FAILS,
    hosts::AGAIN,
    hosts::DEMO,
    host_failures::TUTORIAL,
    directories::CREATE_CLUSTER,
    directories::CLUSTER_TEST,
    create::TUTORIAL,
    first_session::TUTORIAL,
    example::TUTORIAL,
    consistency::TUTORIAL,
    segfault::TUTORIAL,
    fields::TUTORIAL,
    manual_failover::TUTORIAL,
    resharding::TUTORIAL,
    interrupted_migration::TUTORIAL,
    ask::TUTORIAL,
    membership::ADD,
    membership::REPLICA,
    membership::REMOVE,
    replica_migration::TUTORIAL,
    replication::WAYS,
    replication::INFO,
    link_failures::CUTS,
    link_failures::GATES,
    replication::TREE,
    link_failures::BEATS,
    replication::BY_HAND,
    sentinels::THREE,
    sentinels::LAYOUTS,
    sentinels::ISOLATED,
    sentinels::ADDRESS,
    clients::TUTORIAL,
    supervised::TUTORIAL,
    nutcracker::TUTORIAL,
    pools::TUTORIAL,
    one_address::TUTORIAL,
];

/// Runs a tutorial on Holdfast and, with `--compare`, on Redis.
pub(crate) fn run(tutorial: &Tutorial, options: &Options) -> Result<()> {
    let ours = facts(tutorial, Program::Holdfast, options)?;
    if !options.compare || tutorial.compares {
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
    if !unwanted.is_empty() {
        bail!("differs from Redis in: {}", unwanted.join(", "));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_deliberate_differences_are_accepted() {
        let facts = |hint: &str, slots: &str| vec![("hint", hint.into()), ("slots", slots.into())];
        let tutorial = Tutorial { better: &["hint"], ..create::TUTORIAL };
        assert!(compare(&tutorial, &facts("a", "1"), &facts("b", "1")).is_ok());
        assert!(compare(&tutorial, &facts("a", "1"), &facts("a", "2")).is_err());
    }
}
