//! A replica moves to a primary that has lost its last one.

use super::sandbox::{Sandbox, until};
use super::view::{flagged, linked, nodes, only_replica, replicas};
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};

/// Longer than an orphan waits, which is five seconds.
const LONG: Duration = Duration::from_secs(9);

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.cluster()?;
    let mut alive: Vec<u16> = (7000..7006).collect();
    add(sandbox, &mut alive, 7006, 7000)?;
    let first = orphan(sandbox, &mut alive, 7001)?;
    set(sandbox, &alive, "cluster-migration-barrier 2")?;
    stays(sandbox, 7001).context("with a barrier of 2")?;
    set(sandbox, &alive, "cluster-allow-replica-migration no")?;
    set(sandbox, &alive, "cluster-migration-barrier 1")?;
    stays(sandbox, 7001).context("when it is not allowed")?;
    set(sandbox, &alive, "cluster-allow-replica-migration yes")?;
    until("a replica of 7000 follows 7001", || Ok(counts(sandbox)? == [1, 1, 1]))?;

    // The one that was lost comes back to where it was, and 7000 gets three.
    sandbox.serve_node(first, &[])?;
    alive.push(first);
    add(sandbox, &mut alive, 7007, 7000)?;
    add(sandbox, &mut alive, 7008, 7000)?;
    until("they are known", || Ok(counts(sandbox)? == [3, 2, 1]))?;
    let before = replicas(sandbox, 7000)?;
    orphan(sandbox, &mut alive, 7002)?;
    until("a replica of 7000 follows 7002", || Ok(counts(sandbox)? == [2, 2, 1]))?;
    until("7002 knows, too", || {
        Ok(replicas(sandbox, 7002)?.iter().any(|port| before.contains(port)))
    })?;
    for port in alive {
        if nodes(sandbox, port)?.iter().any(|node| node.is("myself") && node.is("slave")) {
            linked(sandbox, port)?;
        }
    }
    Ok(())
}

/// A new replica of a primary.
fn add(sandbox: &mut Sandbox, alive: &mut Vec<u16>, port: u16, of: u16) -> Result<()> {
    sandbox.serve_node(port, &[])?;
    let id = sandbox.query(of, "cluster myid")?;
    let line = format!("add-node --slave --master-id {id} 127.0.0.1:{port} 127.0.0.1:7000");
    sandbox.trib_succeeds(&line, "[OK] New node added correctly.")?;
    alive.push(port);
    until("it is known", || Ok(replicas(sandbox, of)?.contains(&port)))?;
    linked(sandbox, port)
}

/// Ends the only replica of a primary, and waits until everybody knows; which one it was.
fn orphan(sandbox: &mut Sandbox, alive: &mut Vec<u16>, port: u16) -> Result<u16> {
    let own = only_replica(sandbox, port)?;
    sandbox.kill(own);
    alive.retain(|port| *port != own);
    flagged(sandbox, alive, own, "slave,fail")?;
    Ok(own)
}

fn set(sandbox: &Sandbox, ports: &[u16], what: &str) -> Result<()> {
    ports.iter().try_for_each(|port| sandbox.expect(*port, &format!("config set {what}"), "OK"))
}

/// How many living replicas the three primaries have, as 7000 sees it.
fn counts(sandbox: &Sandbox) -> Result<[usize; 3]> {
    let nodes = nodes(sandbox, 7000)?;
    let id = |port| nodes.iter().find(|node| node.port == port).map(|node| node.id.clone());
    Ok([7000, 7001, 7002].map(|port| {
        let of = id(port).unwrap_or_default();
        nodes.iter().filter(|node| node.primary == of && !node.is("fail")).count()
    }))
}

/// Watches for longer than a replica would take to move.
fn stays(sandbox: &Sandbox, orphan: u16) -> Result<()> {
    let end = Instant::now() + LONG;
    while Instant::now() < end {
        let counts = counts(sandbox)?;
        ensure!(counts == [2, 0, 1], "{orphan} has a replica: {counts:?}");
    }
    Ok(())
}
