//! What readers of the classic Redis tutorials type, and what they must see.
//!
//! Each tutorial starts what it needs, types, and states facts. With `--compare` it runs on
//! Debian's programs too, and fails on any fact that differs, unless it declares the difference to
//! be deliberate. The ports are those of the tutorials.

mod ask;
mod broken;
mod checker;
mod clients;
mod create;
mod cuts;
mod example;
mod fields;
mod folders;
mod follow;
mod handover;
mod hosts;
mod losses;
mod members;
mod moves;
mod no_fork;
mod nutcracker;
mod one_address;
mod orphans;
mod place;
mod play;
mod pools;
mod prove;
mod segfault;
mod sentinels;
mod stage;
mod supervised;
mod throughput;
mod typed;
mod view;

use crate::options::Options;
use anyhow::{Context, Result, bail};
use stage::{Side, Stage};
use testkit::tree;

/// One tutorial.
pub(crate) struct Tutorial {
    pub(crate) name: &'static str,
    pub(crate) what: &'static str,
    /// Facts that may differ from Redis's: ours are better on purpose.
    better: &'static [&'static str],
    /// It starts Redis's server by itself and compares.
    compares: bool,
    run: fn(&mut Stage) -> Result<()>,
}

pub(crate) const ALL: &[Tutorial] = &[
    typed::INSTALL,
    typed::DAEMON,
    typed::WRONG,
    no_fork::TUTORIAL,
    throughput::TUTORIAL,
    typed::FILES,
    typed::REACH,
    hosts::CREATE,
    hosts::FAILS,
    hosts::AGAIN,
    hosts::DEMO,
    losses::TUTORIAL,
    folders::CREATE_CLUSTER,
    folders::CLUSTER_TEST,
    create::TUTORIAL,
    play::TUTORIAL,
    example::TUTORIAL,
    prove::TUTORIAL,
    segfault::TUTORIAL,
    fields::TUTORIAL,
    handover::TUTORIAL,
    moves::TUTORIAL,
    broken::TUTORIAL,
    ask::TUTORIAL,
    members::ADD,
    members::REPLICA,
    members::REMOVE,
    orphans::TUTORIAL,
    follow::WAYS,
    follow::INFO,
    cuts::CUTS,
    cuts::GATES,
    follow::TREE,
    cuts::BEATS,
    follow::BY_HAND,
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
    let ours = facts(tutorial, Side::Ours, options)?;
    if !options.compare || tutorial.compares {
        return Ok(());
    }
    compare(tutorial, &ours, &facts(tutorial, Side::Real, options)?)
}

/// Runs it on one side. After a failure its files are kept.
fn facts(
    tutorial: &Tutorial,
    side: Side,
    options: &Options,
) -> Result<Vec<(&'static str, String)>> {
    let mut stage = Stage::new(side, &options.ours, options.rounds as usize)?;
    let outcome = (tutorial.run)(&mut stage);
    let kept = tree::target_dir().join("systest").join(tutorial.name).join(side.name());
    if outcome.is_err() {
        stage.keep(&kept)?;
    }
    outcome.with_context(|| format!("on {} (its files are in {})", side.name(), kept.display()))?;
    Ok(std::mem::take(&mut stage.facts))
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
    fn only_differences_on_purpose_are_forgiven() {
        let facts = |hint: &str, slots: &str| vec![("hint", hint.into()), ("slots", slots.into())];
        let tutorial = Tutorial { better: &["hint"], ..create::TUTORIAL };
        assert!(compare(&tutorial, &facts("a", "1"), &facts("b", "1")).is_ok());
        assert!(compare(&tutorial, &facts("a", "1"), &facts("a", "2")).is_err());
    }
}
