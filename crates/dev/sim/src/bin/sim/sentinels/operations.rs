//! What an operator does on purpose to the data of a healthy group: FLUSHALL, and a restore from a
//! backup by the documented procedure. Sentinels and replicas must not undo either.

use super::deployment::Deployment;
use super::invariants::{KEPT, write_marker_on};
use crate::deployment::Outcome;
use crate::invariants::Tags;
use crate::lossless::Lossless;
use crate::server::{PORT, ip};
use machine::Span;
use sim::local_client::show;

/// Written just before the operation, which must remove it for good.
const DOOMED: &str = "doomed";
/// How long a request that is under way takes to be answered.
const DRAINING: Span = Span::secs(1);
/// How long replicas take to resync with a restored primary.
const RESYNC: Span = Span::secs(20);

/// Has the primary save its data, and returns the file.
pub(super) fn back_up(site: &mut Deployment) -> Outcome<Vec<u8>> {
    let primary = site.last_written_server().ok_or("no client has written")?;
    site.request(primary, "SAVE")?;
    let file = site.world.file(site.programs[primary].host, "dump.rdb");
    Ok(file.ok_or("SAVE has left no file")?.into())
}

/// Stops the clients and writes the key that the operation is to remove; returns the primary.
pub(super) fn prepare(site: &mut Deployment) -> Outcome<usize> {
    site.journal.borrow_mut().writes_paused = true;
    let primary = site.last_written_server().ok_or("no client has written")?;
    site.request(primary, &format!("SET {DOOMED} 1"))?;
    site.run(DRAINING)?;
    Ok(primary)
}

/// Runs FLUSHALL. With `away`, that replica is disconnected meanwhile for longer than the backlog
/// lasts, so it has to accept an empty snapshot.
pub(super) fn flush(site: &mut Deployment, primary: usize, away: Option<usize>) -> Outcome<()> {
    let hosts = away.map(|replica| (site.programs[primary].host, site.programs[replica].host));
    if let Some((a, b)) = hosts {
        site.world.reset(a, b);
        site.world.cut(a, b);
        let filler = format!("SET {DOOMED} {}", "x".repeat(100_000));
        (0..3).for_each(|_| site.send(primary, &filler));
    }
    site.if_lossless(|lossless, now| lossless.begin_replacing(Tags::MAX, now));
    let reply = site.request(primary, "FLUSHALL");
    if let Some((a, b)) = hosts {
        site.world.heal(a, b);
        site.run(DRAINING)?;
        wait_for_replicas(site, primary)?;
    }
    reply?;
    site.if_lossless(Lossless::end_replacing);
    write_marker_on(site, primary)
}

/// Stops the Sentinels, replaces the primary's files, and starts the Sentinels when the replicas
/// have resynced.
pub(super) fn restore(site: &mut Deployment, primary: usize, backup: &[u8]) -> Outcome<()> {
    if site.is_lossless() {
        return restore_lossless(site, primary, backup);
    }
    site.sentinels().for_each(|sentinel| site.kill(sentinel));
    replace_data(site, primary, backup)?;
    site.run(DRAINING)?;
    wait_for_replicas(site, primary)?;
    site.sentinels().for_each(|sentinel| site.restart(sentinel));
    Ok(())
}

/// The witnesses elect the primary, so the Sentinels keep running. No replica must be promoted.
fn restore_lossless(site: &mut Deployment, primary: usize, backup: &[u8]) -> Outcome<()> {
    let set_priority = |site: &mut Deployment, priority: u32| {
        let words = format!("CONFIG SET replica-priority {priority}");
        let mut replicas = (0..site.shape.servers).filter(|server| *server != primary);
        replicas.try_for_each(|replica| site.request(replica, &words).map(|_| ()))
    };
    set_priority(site, 0)?;
    replace_data(site, primary, backup)?;
    site.if_lossless(|lossless, now| lossless.confirm_restore(primary, now));
    site.until(RESYNC, |site| {
        site.lossless.iter().all(|lossless| lossless.check_steady().is_ok())
    })?;
    set_priority(site, 100)
}

fn replace_data(site: &mut Deployment, primary: usize, backup: &[u8]) -> Outcome<()> {
    site.shut_down(primary, "NOSAVE")?;
    site.lose_data(primary);
    site.world.write_file(site.programs[primary].host, "dump.rdb", backup);
    site.restart_as(primary, None);
    Ok(())
}

fn wait_for_replicas(site: &mut Deployment, primary: usize) -> Outcome<()> {
    let are_linked = |site: &Deployment| {
        let mut replicas = (0..site.shape.servers).filter(|number| *number != primary);
        replicas.all(|number| site.programs[number].field("master_link_status") == Some("up"))
    };
    if site.until(RESYNC, are_linked)? {
        Ok(())
    } else {
        Err(format!("replicas do not resync with server {primary}"))
    }
}

/// Checks, once the group has settled, that the operation holds and caused no failover.
pub(super) fn verify(site: &mut Deployment, primary: usize) -> Outcome<()> {
    if site.last_written_server() != Some(primary) {
        return Err(format!("server {primary} was replaced after an operation on its data"));
    }
    for server in 0..site.shape.servers {
        let found = [DOOMED, KEPT].map(|key| site.request(server, &format!("EXISTS {key}")));
        let found = found.into_iter().map(|reply| Ok(show(&reply?)));
        let found = found.collect::<Outcome<Vec<String>>>()?;
        if found != ["0", "1"] {
            return Err(format!("server {server} has {found:?} of the keys {DOOMED} and {KEPT}"));
        }
    }
    Ok(())
}

/// A replica that missed the recovery of its primary and refuses it, and that primary, if both
/// report it. This is the one state that waits for an operator.
pub(super) fn reported_refusal(site: &Deployment) -> Option<(usize, usize)> {
    let field = |server: usize, name| site.programs[server].field(name);
    let primary = (0..site.shape.servers).find(|server| {
        let is_refused = field(*server, "refusing_replicas_hint").is_some();
        is_refused && matches!(field(*server, "startup_recovery"), Some("done" | "failed"))
    })?;
    let host = ip(primary).to_string();
    let replica = (0..site.shape.servers).find(|server| {
        let refuses = field(*server, "master_refused_hint").is_some();
        refuses && field(*server, "master_host") == Some(&host)
    })?;
    Some((replica, primary))
}

/// Follows the hint. The replica discards its data.
pub(super) fn end_refusal(
    site: &mut Deployment,
    (replica, primary): (usize, usize),
) -> Outcome<()> {
    site.world.note(&format!("an operator ends the refusal of server {replica}"));
    site.request(replica, &format!("REPLICAOF {} {PORT}", ip(primary)))?;
    site.run(DRAINING)
}
