//! `holdfast mirror switch` and `holdfast mirror promote`.

use super::checkpoints::{self, Checkpoint, Status};
use crate::primaries::{Primaries, Primary, SURVEY_WAIT, Seed};
use crate::{Error, Result, memory};
use client::Connector;
use client::info::Info;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use survey::{Deployment, Kind, Node, Role, name, units};
use transfer::target::Target;

/// How long the source rejects writes before a switch is abandoned.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const PROMOTION_TIME: Duration = Duration::from_secs(10);

/// The option that `switch` and `promote` share.
#[derive(Clone, Copy, clap::Args)]
#[command(about = None, long_about = None)]
pub(super) struct Eviction {
    /// Promote a target that would evict keys, because its maxmemory is too low
    #[arg(long)]
    ignore_maxmemory: bool,
}

impl Eviction {
    /// A standby evicts nothing, and a full cache may be slightly above its limit.
    pub(super) fn check(self, target: &Primaries) -> Result<()> {
        for primary in target.all.iter().filter(|primary| primary.is_standby()) {
            let info = &primary.reading.info;
            let used = memory::in_use(info);
            let exceeded = eviction_limit(info).filter(|limit| used > limit + limit / 16);
            if let Some(limit) = exceeded.filter(|_| !self.ignore_maxmemory) {
                return Err(Error::refused(format_args!(
                    "{} would evict keys: it has {} of data, and a maxmemory of {}. Raise that \
                     on the target's servers, or add --ignore-maxmemory",
                    name(&primary.address),
                    units::size(used),
                    units::size(limit)
                )));
            }
        }
        Ok(())
    }
}

/// The `maxmemory` above which a server evicts keys.
fn eviction_limit(info: &Info) -> Option<u64> {
    memory::limit(info).filter(|_| info.field("maxmemory_policy") != Some("noeviction"))
}

pub(super) fn promote(seed: &Seed, force: bool, eviction: Eviction) -> Result<()> {
    let mut target = TargetSite::open(seed)?;
    eviction.check(&target.primaries)?;
    if target.complete_copy()?.is_none() && !force {
        if target.primaries.all.iter().any(Primary::is_standby) {
            return Err(Error::refused(
                "the target does not have a complete copy. To promote it anyway, add --force",
            ));
        }
        return Err(Error::refused("this deployment is not a standby"));
    }
    let status = target.promote().map_err(|error| {
        Error::Refused(format!("{error}\nThe promotion is incomplete. Run the command again."))
    })?;
    if status.is_none() && !force {
        return Err(Error::refused(
            "the mirror began a new copy meanwhile, so the target's data is incomplete. To repeat \
             the copy, set 'standby yes' on its servers, and start the mirror with --replace \
             and a new --dir",
        ));
    }
    Ok(())
}

/// Waits briefly for a promotion to end, which deletes the mirror's keys.
pub(super) fn is_promoted(seed: &Seed) -> bool {
    let status = || Status::read(&mut TargetSite::open(seed)?.connections);
    client::wait_until(PROMOTION_TIME, || matches!(status(), Ok(None)))
}

pub(super) fn switch(source: &Seed, target: &Seed, force: bool, eviction: Eviction) -> Result<()> {
    let mut target = TargetSite::open(target)?;
    let primaries = source.primaries()?;
    target.check_mirrors(&primaries)?;
    eviction.check(&target.primaries)?;
    let is_holdfast = |primary: &Primary| primary.reading.info.product().0 == "Holdfast";
    let can_reject = primaries.all.iter().all(is_holdfast);
    if !can_reject && !force {
        return Err(Error::refused(
            "this source cannot reject writes. Stop its applications, and add --force",
        ));
    }
    // Exiting from here on could leave both sites without writes.
    let is_interrupted = Arc::new(AtomicBool::new(false));
    for signal in [SIGHUP, SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&is_interrupted)).map_err(Error::refused)?;
    }
    let stopped = if can_reject {
        stop_writes(source, &primaries, &mut target, &is_interrupted)
            .map_err(|error| resume_writes(source, &error))?
    } else {
        target.wait_for(&primaries, &is_interrupted)?;
        primaries
    };
    let state = if can_reject { "rejects" } else { "still accepts" };
    let unfinished = |error: Error| {
        Error::Refused(format!("{error}\nThe source {state} writes. Run holdfast mirror promote."))
    };
    let status = target.promote().map_err(unfinished)?;
    if !status.is_some_and(|status| has_writes_of(&status, &stopped)) {
        return Err(Error::refused(format_args!(
            "the target lacks writes, because it has changed during the switch. The source has \
             all of them, and {state} writes. Keep the applications away from the target"
        )));
    }
    if can_reject {
        println!(
            "No write was lost. To mirror in the other direction, add --replace and a new --dir."
        );
    } else {
        println!(
            "The source still accepts writes. The target lacks any that the source has accepted \
             since this command began."
        );
    }
    Ok(())
}

/// Makes the source a standby, and returns its primaries once the target has all of their writes.
fn stop_writes(
    source: &Seed,
    primaries: &Primaries,
    target: &mut TargetSite<'_>,
    is_interrupted: &AtomicBool,
) -> Result<Primaries> {
    let rejecting_primaries = || {
        let primaries = source.primaries()?;
        if !primaries.all.iter().all(Primary::is_standby) {
            return Err(Error::refused("a primary of the source does not reject writes"));
        }
        Ok(primaries)
    };
    set_standby(&primaries.deployment, &source.access.servers, "yes")?;
    let stopped = rejecting_primaries()?;
    target.wait_for(&stopped, is_interrupted)?;
    // A server that was down, or that restarts without the directive, may have taken over.
    rejecting_primaries()?;
    Ok(stopped)
}

/// Abandons a switch, and returns its error with the state of the source.
fn resume_writes(source: &Seed, error: &Error) -> Error {
    let resume = || {
        set_standby(&source.survey(SURVEY_WAIT)?, &source.access.servers, "no")?;
        if source.primaries()?.all.iter().any(Primary::is_standby) {
            return Err(Error::refused("a primary is still a standby"));
        }
        Ok(())
    };
    Error::Refused(match resume() {
        Ok(()) => format!("{error}\nThe source accepts writes again."),
        Err(second) => format!(
            "{error}\nThe source may still reject writes: {second}\nRun the command again, or set \
             'standby no' on all servers of the source."
        ),
    })
}

/// Sets `standby` on all servers, and fails unless every running primary has it then.
pub(super) fn set_standby(
    deployment: &Deployment,
    connector: &Connector,
    value: &str,
) -> Result<()> {
    let is_declared = deployment.is_declared();
    // The spares of a deployment are in no shard yet.
    let servers: Vec<usize> = if is_declared {
        (0..deployment.nodes.len()).collect()
    } else {
        deployment.shards.iter().flat_map(|shard| shard.servers()).collect()
    };
    let mut changed = Vec::new();
    for node in servers.into_iter().map(|index| &deployment.nodes[index]) {
        match set_standby_on(node, connector, value) {
            Ok(()) => changed.push(node.name()),
            Err(error) if node.role == Role::Primary && !node.is_down() => return Err(error),
            Err(error) => println!("{error}. Set 'standby {value}' on it before it returns."),
        }
    }
    // A replica set lists only the members that answer.
    if is_declared && deployment.kind != Kind::Cluster {
        let changed = changed.join(", ");
        println!("'standby {value}' is set on {changed}. Set it on any server that is down.");
    }
    Ok(())
}

fn set_standby_on(node: &Node, connector: &Connector, value: &str) -> Result<()> {
    let name = node.name();
    if let Some(error) = &node.error {
        return Err(Error::Server(format!("{name}: {error}")));
    }
    let failed = |error: client::Error| Error::Server(error.to_string());
    let mut connection = connector.connect(node.endpoint()).map_err(failed)?;
    connection.configure(&["CONFIG", "SET", "standby", value]).map_err(failed)?;
    if connection.query(&["CONFIG", "REWRITE"]).is_err() {
        println!("{name} cannot save 'standby {value}'. Change its configuration too.");
    }
    Ok(())
}

/// Whether a target has the replication streams up to the offsets at which these were read.
pub(super) fn has_writes_of(status: &Status, source: &Primaries) -> bool {
    source.all.iter().all(|primary| {
        let info = &primary.reading.info;
        let reached = info.field("master_replid").and_then(|id| status.offset(id));
        reached.zip(info.number("master_repl_offset")).is_some_and(|(own, needed)| own >= needed)
    })
}

/// The primaries of the target. All steps use the same connections, so that a failover is an error.
pub(super) struct TargetSite<'s> {
    connector: &'s Connector,
    primaries: Primaries,
    connections: Target,
    /// The names of the checkpoints.
    keys: Vec<String>,
}

impl<'s> TargetSite<'s> {
    pub(super) fn open(seed: &'s Seed) -> Result<Self> {
        let (connector, primaries) = (&seed.access.servers, seed.primaries()?);
        let connections = primaries.open("mirror", connector, false)?;
        let keys = checkpoints::keys(primaries.is_cluster);
        Ok(TargetSite { connector, primaries, connections, keys })
    }

    /// The status, if all slots have their data from one copy.
    pub(super) fn complete_copy(&mut self) -> Result<Option<Status>> {
        let found = checkpoints::read(&mut self.connections, &self.keys)?;
        let copy =
            |checkpoint: &Option<Checkpoint>| checkpoint.map(|own| (own.log, own.generation));
        let first = copy(&found[0]);
        let is_complete = first.is_some_and(|(_, generation)| generation > 0)
            && found.iter().all(|checkpoint| copy(checkpoint) == first);
        Ok(Status::read(&mut self.connections)?.filter(|status| is_complete || status.is_promoted))
    }

    /// Refuses a switch that would stop the source's writes in vain.
    fn check_mirrors(&mut self, source: &Primaries) -> Result<()> {
        // A switch that failed now would let both sites accept writes.
        if !self.primaries.all.iter().all(Primary::is_standby) {
            return Err(Error::refused(
                "the target is not a standby. If a switch was interrupted, complete it with \
                 holdfast mirror promote",
            ));
        }
        let status = self.complete_copy()?.ok_or_else(|| {
            Error::refused("the target does not have a complete copy. Is the mirror running?")
        })?;
        let mut ids = source.all.iter().flat_map(|primary| {
            ["master_replid", "master_replid2"].map(|name| primary.reading.info.field(name))
        });
        if !ids.any(|id| id.is_some_and(|id| status.offset(id).is_some())) {
            return Err(Error::refused(
                "the target is not a copy of this source. Check both addresses and the \
                 mirror's log",
            ));
        }
        Ok(())
    }

    /// Waits until the target has the writes of these primaries.
    pub(super) fn wait_for(
        &mut self,
        source: &Primaries,
        is_interrupted: &AtomicBool,
    ) -> Result<()> {
        let deadline = Instant::now() + SWITCH_TIMEOUT;
        while Instant::now() < deadline {
            if is_interrupted.load(Relaxed) {
                return Err(Error::refused("the switch was interrupted"));
            }
            let status = Status::read(&mut self.connections)?;
            if status.is_some_and(|status| has_writes_of(&status, source)) {
                return Ok(());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err(Error::refused("the target has not caught up in 30 s. Is the mirror running?"))
    }

    /// Sends a command to the primaries that evict keys. A user may lack the permission for it, and
    /// can still promote the target, so errors are ignored.
    fn send_to_caches(&self, command: &[&str]) {
        let primaries =
            self.primaries.deployment.nodes.iter().filter(|node| node.role == Role::Primary);
        for node in primaries {
            let is_cache =
                node.reading().is_some_and(|reading| eviction_limit(&reading.info).is_some());
            if is_cache && let Ok(mut connection) = self.connector.connect(node.endpoint()) {
                let _ = connection.query(command);
            }
        }
    }

    /// Promotes the target, and prints how far it has come.
    fn promote(&mut self) -> Result<Option<Status>> {
        let status = self.accept_writes()?;
        match status.as_ref().map(|status| units::exact_date(status.time)) {
            Some(time) => {
                println!("The target accepts writes. It has those of the source up to {time}.");
            }
            None => println!("The target accepts writes. Its data is incomplete."),
        }
        Ok(status)
    }

    /// Lets the target accept writes, and returns its final status if its data is complete. An
    /// interrupted promotion can be repeated, because the status is deleted last.
    pub(super) fn accept_writes(&mut self) -> Result<Option<Status>> {
        // A promoted target could evict the checkpoints, but evicts nothing during a pause.
        let pause = PROMOTION_TIME.as_millis().to_string();
        self.send_to_caches(&["CLIENT", "PAUSE", &pause, "WRITE"]);
        // This also disconnects the mirror.
        let changed = set_standby(&self.primaries.deployment, self.connector, "no");
        let status = changed.and_then(|()| self.complete_copy());
        self.send_to_caches(&["CLIENT", "UNPAUSE"]);
        let mut status = status?;
        if let Some(status) = &mut status {
            status.is_promoted = true;
            status.write(&mut self.connections)?;
        }
        // Every primary has checkpoints, so this shows that each accepts writes.
        checkpoints::delete(&mut self.connections, &self.keys)?;
        checkpoints::delete(&mut self.connections, &[checkpoints::status_key()])?;
        Ok(status)
    }
}
