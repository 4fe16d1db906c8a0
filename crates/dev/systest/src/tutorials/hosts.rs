//! Creates a six-node cluster on two hosts, and resets it. The second host is another local
//! address.

use super::sandbox::{Sandbox, confirm_creation};
use super::view::{nodes, primaries, whole};
use anyhow::{Context, Result, ensure};
use std::ops::Range;
use std::time::{Duration, Instant};
use testkit::Program;

pub(super) const PORTS: Range<u16> = 6379..6385;
/// The nodes of each host. Host A gets two of the three primaries.
pub(super) const HOST_A: [u16; 3] = [6379, 6380, 6381];
pub(super) const HOST_B: [u16; 3] = [6382, 6383, 6384];

pub(super) fn address(port: u16) -> &'static str {
    if HOST_A.contains(&port) { "127.0.0.1" } else { "127.0.0.2" }
}

pub(super) fn six(sandbox: &mut Sandbox) -> Result<()> {
    PORTS.into_iter().try_for_each(|port| serve(sandbox, port, &[]))
}

pub(super) fn serve(sandbox: &mut Sandbox, port: u16, more: &[&str]) -> Result<()> {
    let bind = ["--bind", "127.0.0.1", "127.0.0.2", "--protected-mode", "no"];
    sandbox.serve_node(port, &[&bind[..], &["--cluster-announce-ip", address(port)], more].concat())
}

fn line() -> String {
    let nodes: Vec<String> = PORTS.map(|port| format!("{}:{port}", address(port))).collect();
    format!("create --replicas 1 {}", nodes.join(" "))
}

/// Makes the cluster, answering what is asked.
pub(super) fn make(sandbox: &Sandbox) -> Result<String> {
    let mut shell = sandbox.shell()?;
    shell.enter(&sandbox.trib(&line()))?;
    let plan = confirm_creation(&mut shell)?;
    whole(sandbox, PORTS)?;
    Ok(plan)
}

pub(super) fn create(sandbox: &mut Sandbox) -> Result<()> {
    six(sandbox)?;
    let plan = make(sandbox)?;
    let warning = plan.contains("127.0.0.1 holds 2 of the 3 masters");
    ensure!(warning || sandbox.side == Program::Redis, "no warning about the majority: {plan}");
    sandbox.fact("warning", warning.to_string());

    let nodes = nodes(sandbox, 6379)?;
    for node in nodes.iter().filter(|node| node.is("slave")) {
        let primary = nodes.iter().find(|other| other.id == node.primary).context("no primary")?;
        ensure!(address(node.port) != address(primary.port), "{node:?} is on its primary's host");
    }
    let found = primaries(sandbox, 6379)?;
    let expected = "127.0.0.1:6379 0-5460, 127.0.0.1:6380 10923-16383, 127.0.0.2:6382 5461-10922";
    ensure!(found == expected, "{found}");
    Ok(())
}

/// Fails if a node has slots or knows another node.
fn check_unused(sandbox: &Sandbox) -> Result<()> {
    for port in PORTS {
        let nodes = nodes(sandbox, port)?;
        ensure!(nodes.len() == 1 && nodes[0].slots.is_empty(), "{port} shows {nodes:?}");
    }
    Ok(())
}

/// One node announces a bus port on which it does not listen.
pub(super) fn closed_bus_port(sandbox: &mut Sandbox) -> Result<()> {
    for port in PORTS.filter(|port| *port != 6384) {
        serve(sandbox, port, &[])?;
    }
    serve(sandbox, 6384, &["--cluster-announce-bus-port", "6399"])?;
    let began = Instant::now();
    sandbox.trib_fails(&format!("{} --yes", line()), "The port 6399 of node 127.0.0.2")?;
    ensure!(began.elapsed() < Duration::from_secs(30), "only after {:?}", began.elapsed());
    check_unused(sandbox).context("a node was not reset")?;
    sandbox.kill(6384);
    sandbox.sh("rm -rf 6384/nodes.conf*")?;
    serve(sandbox, 6384, &[])?;
    make(sandbox).map(drop)
}

pub(super) fn again(sandbox: &mut Sandbox) -> Result<()> {
    six(sandbox)?;
    make(sandbox)?;
    sandbox.sh("redis-cli -c set key 1")?;
    sandbox.expect(6381, "flushdb", "READONLY You can't write against a read only replica.")?;
    for port in PORTS {
        sandbox.query(port, "flushall")?;
        sandbox.expect(port, "cluster reset hard", "OK")?;
    }
    make(sandbox)?;
    for port in PORTS {
        sandbox.kill(port);
    }
    sandbox.sh("rm -rf */*.aof */*.rdb */appendonlydir */nodes.conf")?;
    six(sandbox)?;
    make(sandbox)?;
    sandbox.expect(6379, "-c get key", "")
}
