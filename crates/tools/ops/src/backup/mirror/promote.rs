//! `holdfast mirror switch` and `holdfast mirror promote`.

use super::checkpoints::{self, Status};
use crate::backup::primaries::{Primaries, Primary, SURVEY_WAIT, Seed};
use crate::backup::{Error, Result};
use crate::discard::Proof;
use crate::doctor::{Role, units};
use crate::transfer::target::Target;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// How long the source rejects writes before a switch is abandoned.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(30);
const PROMOTION_TIME: Duration = Duration::from_secs(10);

/// Sets `standby` on all servers, and fails unless every primary has it then.
fn set_standby(seed: &Seed, value: &str) -> Result<()> {
    let deployment = seed.survey(SURVEY_WAIT)?;
    let servers = deployment.shards.iter().flat_map(|shard| shard.servers());
    for node in servers.map(|index| &deployment.nodes[index]) {
        let query = |words| seed.access.servers.query(&node.address, words);
        let (name, set) = (node.name(), ["CONFIG", "SET", "standby", value]);
        match query(&set) {
            Err(error) if node.role == Role::Primary && !node.is_down() => {
                return Err(Error::Server(error.to_string()));
            }
            Err(error) => println!("{error}. Set 'standby {value}' on it before it returns."),
            Ok(_) if query(&["CONFIG", "REWRITE"]).is_err() => {
                println!("{name} cannot save 'standby {value}'. Change its configuration too.");
            }
            Ok(_) => {}
        }
    }
    Ok(())
}

fn open(seed: &Seed) -> Result<(Primaries, Target)> {
    let primaries = seed.primaries()?;
    let target = primaries.open("mirror", &seed.access.servers, false)?;
    Ok((primaries, target))
}

/// The time that the target has reached, unless its data is incomplete.
fn reached(target: &mut Target, keys: &[String]) -> Result<Option<u64>> {
    let found = checkpoints::read(target, keys)?;
    let is_complete = found.iter().all(|it| it.is_some_and(|it| it.generation > 0));
    Ok(Status::read(target)?.filter(|_| is_complete).map(|it| it.time()))
}

pub(super) fn promote(seed: &Seed, force: bool) -> Result<()> {
    let (primaries, mut target) = open(seed)?;
    let keys = checkpoints::keys(primaries.is_cluster);
    if reached(&mut target, &keys)?.is_none() && !force {
        return Err(Error::refused(match primaries.all.iter().any(Primary::is_standby) {
            true => "the target does not have a complete copy. To promote it anyway, add --force",
            false => "this deployment is not a standby",
        }));
    }
    // This also disconnects the mirror.
    set_standby(seed, "no")?;
    let time = reached(&mut target, &keys)?;
    let status = checkpoints::status_key();
    let deleted = keys
        .iter()
        .chain([&status])
        .try_for_each(|key| target.delete(key.as_bytes(), &Proof::scratch()));
    deleted.and_then(|()| target.flush()).map_err(Error::Server)?;
    match time.map(units::exact_date) {
        Some(time) => {
            println!("The target accepts writes. It has those of the source up to {time}.")
        }
        None => println!("The target accepts writes. Its data is incomplete."),
    }
    Ok(())
}

/// Waits briefly for a promotion to end, which deletes the mirror's keys.
pub(super) fn is_promoted(seed: &Seed) -> bool {
    let has_status = || Status::read(&mut open(seed)?.1).map(|it| it.is_some());
    client::wait_until(PROMOTION_TIME, || matches!(has_status(), Ok(false)))
}

pub(super) fn switch(source: &Seed, target: &Seed, force: bool) -> Result<()> {
    let (primaries, mut connections) = open(target)?;
    if reached(&mut connections, &checkpoints::keys(primaries.is_cluster))?.is_none() {
        return Err(Error::refused(
            "the target does not have a complete copy. Is the mirror running?",
        ));
    }
    let is_holdfast = |it: &Primary| it.reading.info.product().0 == "Holdfast";
    let can_reject = source.primaries()?.all.iter().all(is_holdfast);
    if !can_reject && !force {
        return Err(Error::refused(
            "this source cannot reject writes. Stop its applications, and add --force",
        ));
    }
    let set_source = |value| if can_reject { set_standby(source, value) } else { Ok(()) };
    // Exiting from here on could leave both sites without writes.
    let is_interrupted = Arc::new(AtomicBool::new(false));
    for signal in [SIGHUP, SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&is_interrupted)).map_err(Error::refused)?;
    }
    let wait = |()| catch_up(source, target, can_reject, &is_interrupted);
    if let Err(error) = set_source("yes").and_then(wait) {
        set_source("no")?;
        return Err(Error::refused(format_args!("{error}\nThe source accepts writes again.")));
    }
    promote(target, false).map_err(|error| {
        Error::Refused(format!("{error}\nThe source rejects writes. Run holdfast mirror promote."))
    })?;
    println!("No write was lost. To mirror in the other direction, add --replace and a new --dir.");
    Ok(())
}

/// Waits until the target has the replication streams up to their present offsets.
fn catch_up(
    source: &Seed,
    target: &Seed,
    must_reject: bool,
    is_interrupted: &AtomicBool,
) -> Result<()> {
    let primaries = source.primaries()?;
    if must_reject && !primaries.all.iter().all(Primary::is_standby) {
        return Err(Error::refused("a primary of the source does not reject writes"));
    }
    let (_, mut connections) = open(target)?;
    let mut has_all = || {
        let status = Status::read(&mut connections).ok().flatten();
        primaries.all.iter().map(|it| &it.reading.info).all(|info| {
            let reached = info.field("master_replid").and_then(|id| status.as_ref()?.offset(id));
            reached.is_some() && reached >= info.number("master_repl_offset")
        })
    };
    match client::wait_until(SWITCH_TIMEOUT, || is_interrupted.load(Relaxed) || has_all()) {
        _ if is_interrupted.load(Relaxed) => Err(Error::refused("the switch was interrupted")),
        true => Ok(()),
        false => {
            Err(Error::refused("the target has not caught up in 30 s. Is the mirror running?"))
        }
    }
}
