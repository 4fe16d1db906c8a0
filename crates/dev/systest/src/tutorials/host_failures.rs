//! The availability of a two-host cluster while hosts and nodes fail and return.
//!
//! A host fails silently, as in a power cut: its processes are stopped, and killed only later.

use super::hosts::{self, HOST_A, HOST_B, PORTS};
use super::sandbox::{Sandbox, until};
use super::view::{flagged, nodes, only_replica, owner, whole};
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use std::time::{Duration, Instant};
use testkit::Program;

const NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// A key of each shard.
const EACH: [&str; 3] = ["hello", "c", "foo"];
/// Keys that are there from the beginning.
const KEYS: usize = 300;
/// Keys that are written after all nodes have saved.
const LATE: usize = 100;

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    hosts::six(sandbox)?;
    hosts::make(sandbox)?;
    fill(sandbox, "key", KEYS)?;
    lose_b(sandbox).context("host B is lost")?;
    lose_a(sandbox).context("host A is lost")?;
    lose_pair(sandbox).context("a primary and its replica are lost")?;
    lose_single(sandbox).context("a primary without replica is lost")?;
    pause_b(sandbox).context("host B is silent for a moment")
}

/// Sets keys in all shards, and waits until the replicas have them.
fn fill(sandbox: &Sandbox, name: &str, count: usize) -> Result<()> {
    let said =
        sandbox.sh_ok(&format!("seq {count} | sed 's/.*/set {name}:& &/' | redis-cli -c"))?;
    let done = said.lines().filter(|line| *line == "OK").count();
    ensure!(done == count, "{done} of {count} keys are set: {said}");
    for key in EACH {
        sandbox.wait_for(owner(sandbox, 6379, key)?, "wait 1 1000", "1")?;
    }
    Ok(())
}

/// How many of the keys can be read by way of a node.
fn readable(sandbox: &Sandbox, port: u16, name: &str, count: usize) -> Result<usize> {
    let (_, said) =
        sandbox.sh(&format!("seq -f 'get {name}:%.0f' {count} | redis-cli -c -p {port}"))?;
    Ok((1..=count).filter(|n| said.lines().any(|line| line == n.to_string())).count())
}

/// Waits until all keys are read at these nodes: clients may be sent to a dead one for a moment.
fn wait_for_keys(sandbox: &Sandbox, ports: &[u16]) -> Result<()> {
    ports.iter().try_for_each(|port| {
        until("all keys are read", || Ok(readable(sandbox, *port, "key", KEYS)? == KEYS))
    })
}

fn save(sandbox: &Sandbox) -> Result<()> {
    PORTS.into_iter().try_for_each(|port| sandbox.expect(port, "save", "OK"))
}

/// Kills those of the nodes that still exist, starts all of them, and waits for the recovery.
fn restart(sandbox: &mut Sandbox, ports: &[u16]) -> Result<()> {
    for port in ports {
        sandbox.kill(*port);
    }
    ports.iter().try_for_each(|port| hosts::serve(sandbox, *port, &[]))?;
    whole(sandbox, PORTS)?;
    wait_for_keys(sandbox, &[6379, 6384])
}

/// Waits until these nodes report that the cluster is down, and reject commands.
fn wait_until_down(sandbox: &Sandbox, ports: &[u16]) -> Result<()> {
    for port in ports {
        sandbox.wait_for(*port, "cluster info", "cluster_state:fail")?;
        for key in EACH {
            sandbox.expect(*port, &format!("get {key}"), "CLUSTERDOWN The cluster is down")?;
        }
    }
    Ok(())
}

fn write_to_owners(sandbox: &Sandbox, at: u16, keys: &[&str]) -> Result<()> {
    let set = |key: &&str| sandbox.expect(owner(sandbox, at, key)?, &format!("set {key} 1"), "OK");
    keys.iter().try_for_each(set)
}

/// B has one of three primaries: its replica on A takes over.
fn lose_b(sandbox: &mut Sandbox) -> Result<()> {
    ensure!(owner(sandbox, 6379, "c")? == 6382, "6382 has not the middle slots");
    sandbox.signal(&HOST_B, Signal::STOP);
    sandbox.wait_for(6381, "role", "master")?;
    // A client that is sent to a stopped process would hang.
    sandbox.signal(&HOST_B, Signal::KILL);
    wait_for_keys(sandbox, &HOST_A)?;
    restart(sandbox, &HOST_B)?;
    ensure!(sandbox.field(6382, "role")? == "slave", "6382 comes back as a primary");
    // Restores the roles.
    sandbox.expect(6382, "cluster failover", "OK")?;
    until("6382 is the primary again", || Ok(owner(sandbox, 6379, "c")? == 6382))?;
    whole(sandbox, PORTS)
}

/// Host A has two of three primaries, so no election can succeed without it.
fn lose_a(sandbox: &mut Sandbox) -> Result<()> {
    save(sandbox)?;
    fill(sandbox, "late", LATE)?;
    sandbox.signal(&HOST_A, Signal::STOP);
    wait_until_down(sandbox, &HOST_B)?;
    // Long enough for any election.
    let end = Instant::now() + 2 * NODE_TIMEOUT;
    while Instant::now() < end {
        for (port, role) in HOST_B.into_iter().zip(["master", "slave", "slave"]) {
            ensure!(sandbox.field(port, "role")? == role, "{port} is no longer a {role}");
            let info = sandbox.query(port, "cluster info")?;
            ensure!(!info.contains("cluster_state:ok"), "{port} serves without a majority");
        }
    }
    restart(sandbox, &HOST_A)?;
    let late = readable(sandbox, 6379, "late", LATE)?;
    ensure!(late == LATE || sandbox.side == Program::Redis, "{late} of {LATE} are left");
    sandbox.fact("written after the last save", late.to_string());
    Ok(())
}

/// Saves, and returns the primary of a key, its replica, and the other nodes.
fn shard_of(sandbox: &Sandbox, key: &str) -> Result<(u16, u16, Vec<u16>)> {
    save(sandbox)?;
    let primary = owner(sandbox, 6379, key)?;
    let replica = only_replica(sandbox, primary)?;
    Ok((primary, replica, PORTS.filter(|port| ![primary, replica].contains(port)).collect()))
}

fn lose_pair(sandbox: &mut Sandbox) -> Result<()> {
    let (primary, replica, others) = shard_of(sandbox, "foo")?;
    sandbox.kill(replica);
    sandbox.kill(primary);
    wait_until_down(sandbox, &others)?;
    let coverage = |value: &str| {
        let line = format!("config set cluster-require-full-coverage {value}");
        others.iter().try_for_each(|port| sandbox.expect(*port, &line, "OK"))
    };
    coverage("no")?;
    // The slots still belong to the dead primary: no other node may serve them.
    let moved = format!("MOVED 12182 {}:{primary}", hosts::address(primary));
    for port in &others {
        sandbox.wait_for(*port, "cluster info", "cluster_state:ok")?;
        sandbox.expect(*port, "get foo", &moved)?;
    }
    write_to_owners(sandbox, others[0], &["hello", "c"])?;
    coverage("yes")?;
    if sandbox.side == Program::Holdfast {
        // Redis re-evaluates the cluster state only on the next event.
        wait_until_down(sandbox, &others)?;
    }
    restart(sandbox, &[primary, replica])
}

fn lose_single(sandbox: &mut Sandbox) -> Result<()> {
    let (primary, replica, others) = shard_of(sandbox, "c")?;
    sandbox.kill(replica);
    flagged(sandbox, &others, replica, "slave,fail")?;
    for port in &others {
        let info = sandbox.query(*port, "cluster info")?;
        ensure!(info.contains("cluster_state:ok"), "{port} is down for the loss of a replica");
    }
    sandbox.kill(primary);
    wait_until_down(sandbox, &others)?;
    restart(sandbox, &[primary, replica])
}

/// Half of the node timeout must change no role and no epoch.
fn pause_b(sandbox: &Sandbox) -> Result<()> {
    let roles = || {
        let mut all = Vec::new();
        for port in PORTS {
            let nodes = nodes(sandbox, port)?.into_iter();
            all.extend(nodes.map(|node| (port, node.port, node.epoch, node.is("master"))));
        }
        all.sort();
        anyhow::Ok(all)
    };
    let before = roles()?;
    sandbox.signal(&HOST_B, Signal::STOP);
    std::thread::sleep(NODE_TIMEOUT / 2);
    sandbox.signal(&HOST_B, Signal::CONT);
    // Long enough for any failure detection to have taken effect.
    let end = Instant::now() + NODE_TIMEOUT;
    while Instant::now() < end {
        let now = roles()?;
        ensure!(now == before, "{before:?} has become {now:?}");
    }
    whole(sandbox, PORTS)?;
    write_to_owners(sandbox, 6379, &EACH)
}
