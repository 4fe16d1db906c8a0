//! The availability of a two-host cluster while hosts and nodes fail and return.

use super::sandbox::{Sandbox, until};
use super::two_hosts::{EACH, NODE_TIMEOUT, PORTS, TwoHosts, at};
use crate::lan::Host;
use anyhow::{Context, Result, ensure};
use std::time::Instant;
use testkit::Program;

/// Keys that are there from the beginning.
const KEYS: usize = 300;
/// Keys that are written after everybody saved.
const LATE: usize = 100;
const DOWN: &str = "CLUSTERDOWN The cluster is down";

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    let mut hosts = TwoHosts::new(sandbox)?;
    fill(&hosts, "key", KEYS)?;
    lose_b(&mut hosts).context("host B is lost")?;
    lose_a(&mut hosts).context("host A is lost")?;
    lose_pair(&mut hosts).context("a primary and its replica are lost")?;
    lose_single(&mut hosts).context("a primary without replica is lost")?;
    cut_short(&mut hosts).context("the hosts are cut off each other for a moment")
}

/// Sets keys from anywhere, and waits until replicas have them.
fn fill(hosts: &TwoHosts<'_>, name: &str, count: usize) -> Result<()> {
    let cli = format!("{} -c", hosts.cli(6379));
    let set = format!("seq 1 {count} | sed 's/.*/set {name}:& &/' | {cli}");
    let (_, said) = hosts.sandbox.sh(&set)?;
    let done = said.lines().filter(|line| *line == "OK").count();
    ensure!(done == count, "{done} of {count} keys are set: {said}");
    hosts.replicated()
}

/// How many of the keys can be read by way of a node.
fn readable(hosts: &TwoHosts<'_>, port: u16, name: &str, count: usize) -> Result<usize> {
    let cli = format!("{} -c", hosts.cli(port));
    let (_, said) = hosts.sandbox.sh(&format!("seq 1 {count} | sed 's/^/get {name}:/' | {cli}"))?;
    let values: Vec<&str> = said.lines().filter(|line| !line.starts_with("->")).collect();
    Ok((1..=count).filter(|n| values.contains(&n.to_string().as_str())).count())
}

/// Waits until all keys are read there: clients may be sent to a dead one for a moment.
fn keys_are_there(hosts: &TwoHosts<'_>, port: u16) -> Result<()> {
    until(&format!("all keys are read at {port}"), || {
        Ok(readable(hosts, port, "key", KEYS)? == KEYS)
    })
}

/// Simulates a power failure of a host.
fn power_off(hosts: &mut TwoHosts<'_>, host: Host) -> Result<()> {
    hosts.lan.unplug(host)?;
    at(host).for_each(|port| hosts.sandbox.kill(port));
    Ok(())
}

fn power_on(hosts: &mut TwoHosts<'_>, host: Host) -> Result<()> {
    hosts.lan.plug(host)?;
    at(host).try_for_each(|port| hosts.start(port))?;
    hosts.whole()
}

/// Waits until these say that the cluster is down, and answer so.
fn down(hosts: &TwoHosts<'_>, ports: &[u16]) -> Result<()> {
    for port in ports {
        until(&format!("{port} says that it is down"), || Ok(!hosts.is_ok(*port)?))?;
        for key in EACH {
            let said = hosts.query(*port, &format!("get {key}"))?;
            ensure!(said == DOWN, "{port}, get {key}: {said}");
        }
    }
    Ok(())
}

/// B has one of three primaries: its replica on A takes over.
fn lose_b(hosts: &mut TwoHosts<'_>) -> Result<()> {
    ensure!(hosts.owner(6379, "c")?.port == 6382, "6382 has not the middle slots");
    power_off(hosts, Host::B)?;
    until("6381 takes over", || Ok(hosts.query(6381, "role")?.starts_with("master")))?;
    for port in at(Host::A) {
        until("A goes on", || hosts.is_ok(port))?;
        keys_are_there(hosts, port)?;
    }
    power_on(hosts, Host::B)?;
    let role = hosts.query(6382, "role")?;
    ensure!(role.starts_with("slave"), "6382 comes back as {role}");
    keys_are_there(hosts, 6384)?;
    hosts.sandbox.fact("B is lost", "6381 takes over");
    // As it was before.
    let said = hosts.query(6382, "cluster failover")?;
    ensure!(said == "OK", "{said}");
    until("6382 is the primary again", || Ok(hosts.owner(6379, "c")?.port == 6382))?;
    hosts.whole()
}

/// Host A has two of three primaries, so no election can succeed without it.
fn lose_a(hosts: &mut TwoHosts<'_>) -> Result<()> {
    hosts.save()?;
    fill(hosts, "late", LATE)?;
    power_off(hosts, Host::A)?;
    let b: Vec<u16> = at(Host::B).collect();
    down(hosts, &b)?;
    // Long enough for any election.
    let end = Instant::now() + 2 * NODE_TIMEOUT;
    while Instant::now() < end {
        for port in &b {
            let role = hosts.query(*port, "role")?;
            let before = if *port == 6382 { "master" } else { "slave" };
            ensure!(role.starts_with(before), "{port} has become {role}");
            ensure!(!hosts.is_ok(*port)?, "{port} serves without a majority");
        }
    }
    hosts.sandbox.fact("A is lost", format!("{DOWN}, nobody takes over"));
    power_on(hosts, Host::A)?;
    for port in [6379, 6384] {
        keys_are_there(hosts, port)?;
    }
    let late = readable(hosts, 6379, "late", LATE)?;
    ensure!(late == LATE || hosts.sandbox.side == Program::Redis, "{late} of {LATE} are left");
    hosts.sandbox.fact("written after the last save", late.to_string());
    Ok(())
}

/// All but these two.
fn others(pair: [u16; 2]) -> Vec<u16> {
    PORTS.filter(|port| !pair.contains(port)).collect()
}

fn lose_pair(hosts: &mut TwoHosts<'_>) -> Result<()> {
    hosts.save()?;
    let (primary, replica) = hosts.pair("foo")?;
    hosts.sandbox.kill(replica);
    hosts.sandbox.kill(primary);
    let left = others([primary, replica]);
    down(hosts, &left)?;
    let coverage = |hosts: &TwoHosts<'_>, value: &str| {
        let line = format!("config set cluster-require-full-coverage {value}");
        left.iter().try_for_each(|port| hosts.query(*port, &line).map(drop))
    };
    coverage(hosts, "no")?;
    // Its slots are still its own: nobody else may serve them.
    let own = format!("MOVED 12182 {}", hosts.address(primary));
    for port in &left {
        until("the other slots are served", || hosts.is_ok(*port))?;
        let said = hosts.query(*port, "get foo")?;
        ensure!(said == own, "{port}, get foo: {said}");
    }
    for key in ["hello", "c"] {
        let owner = hosts.owner(left[0], key)?.port;
        let said = hosts.query(owner, &format!("set {key} 1"))?;
        ensure!(said == "OK", "{key}: {said}");
    }
    hosts.sandbox.fact("a pair is lost", format!("{DOWN}; MOVED to the dead"));
    coverage(hosts, "yes")?;
    if hosts.sandbox.side == Program::Holdfast {
        // Redis re-evaluates the cluster state only on the next event.
        down(hosts, &left)?;
    }
    come_back(hosts, [primary, replica])
}

fn come_back(hosts: &mut TwoHosts<'_>, pair: [u16; 2]) -> Result<()> {
    pair.into_iter().try_for_each(|port| hosts.start(port))?;
    hosts.whole()?;
    keys_are_there(hosts, 6379)
}

fn lose_single(hosts: &mut TwoHosts<'_>) -> Result<()> {
    hosts.save()?;
    let (primary, replica) = hosts.pair("c")?;
    hosts.sandbox.kill(replica);
    let left = others([primary, replica]);
    for port in &left {
        until("the replica's end is known", || {
            Ok(hosts.nodes(*port)?.iter().any(|node| node.port == replica && node.is("fail")))
        })?;
        ensure!(hosts.is_ok(*port)?, "{port} is down for a replica's end");
    }
    hosts.sandbox.kill(primary);
    down(hosts, &left)?;
    hosts.sandbox.fact("one without replica is lost", DOWN);
    come_back(hosts, [primary, replica])
}

/// Roles and epochs as all see them.
fn order(hosts: &TwoHosts<'_>) -> Result<Vec<(u16, u16, u64, String)>> {
    let mut order = Vec::new();
    for port in PORTS {
        for node in hosts.nodes(port)? {
            let role = if node.is("master") { "master" } else { "slave" };
            order.push((port, node.port, node.epoch, role.to_string()));
        }
    }
    order.sort();
    Ok(order)
}

fn cut_short(hosts: &mut TwoHosts<'_>) -> Result<()> {
    let before = order(hosts)?;
    hosts.cut(NODE_TIMEOUT / 2)?;
    // Long enough for any failure detection to have taken effect.
    let end = Instant::now() + NODE_TIMEOUT;
    while Instant::now() < end {
        let now = order(hosts)?;
        ensure!(now == before, "{before:?} has become {now:?}");
    }
    hosts.whole()?;
    for key in EACH {
        let said = hosts.query(hosts.owner(6379, key)?.port, &format!("set {key} 1"))?;
        ensure!(said == "OK", "{key}: {said}");
    }
    hosts.sandbox.fact("cut for half of node-timeout", "as before");
    Ok(())
}
