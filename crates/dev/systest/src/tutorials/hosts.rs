//! Creates a six-node cluster on two hosts, and resets it. The second host is another local
//! address.

use super::sandbox::{Sandbox, confirm_creation, until};
use super::two_hosts::{PORTS, host};
use super::view::nodes;
use crate::lan::Host;
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};
use testkit::Program;

const A: &str = "127.0.0.1";
const B: &str = "127.0.0.2";
fn address(port: u16) -> &'static str {
    match host(port) {
        Host::A => A,
        _ => B,
    }
}

fn six(sandbox: &mut Sandbox) -> Result<()> {
    PORTS.into_iter().try_for_each(|port| serve(sandbox, port, &[]))
}

fn serve(sandbox: &mut Sandbox, port: u16, more: &[&str]) -> Result<()> {
    let common = ["--bind", "0.0.0.0", "--protected-mode", "no", "--cluster-enabled", "yes"];
    let own = ["--cluster-announce-ip", address(port), "--cluster-node-timeout", "5000"];
    sandbox.serve(port, &[&common[..], &own, more].concat())
}

fn line() -> String {
    let nodes: Vec<String> = PORTS.map(|port| format!("{}:{port}", address(port))).collect();
    format!("create --replicas 1 {}", nodes.join(" "))
}

/// Makes the cluster, answering what is asked.
fn make(sandbox: &Sandbox) -> Result<String> {
    let mut shell = sandbox.shell()?;
    shell.enter(&sandbox.trib(&line()))?;
    let plan = confirm_creation(&mut shell)?;
    for port in PORTS {
        until("every node knows all", || {
            let info = sandbox.query(port, "cluster info")?;
            let fields = ["state:ok", "slots_ok:16384", "known_nodes:6", "size:3"]
                .map(|f| format!("cluster_{f}"));
            Ok(fields.iter().all(|field| info.contains(field)))
        })?;
    }
    Ok(plan)
}

fn views(sandbox: &Sandbox) -> Result<Vec<String>> {
    // Ping times keep changing.
    let view = |port| {
        let lines = sandbox.query(port, "cluster nodes")?;
        Ok(lines.lines().map(|line| line.split(' ').take(4).collect::<String>() + "\n").collect())
    };
    PORTS.map(view).collect()
}

pub(super) fn create(sandbox: &mut Sandbox) -> Result<()> {
    six(sandbox)?;
    let before = views(sandbox)?;
    let mut shell = sandbox.shell()?;
    shell.enter(&sandbox.trib(&line()))?;
    shell.expect(">>> Performing hash slots allocation on 6 nodes...")?;
    shell.expect("Can I set the above configuration? (type 'yes' to accept): ")?;
    shell.enter("no")?;
    shell.enter("echo rc-is-$?.")?;
    shell.expect("rc-is-$?.")?;
    shell.expect("rc-is-")?;
    let code = shell.expect(".")?;
    ensure!(code == "1." || sandbox.side == Program::Redis, "'no' ends with success");
    sandbox.fact("no", code);
    ensure!(views(sandbox)? == before, "'no' has changed something");
    let plan = make(sandbox)?;
    let warning = plan.contains("127.0.0.1 holds 2 of the 3 masters");
    ensure!(warning || sandbox.side == Program::Redis, "no warning about the majority: {plan}");
    sandbox.fact("warning", warning.to_string());

    until("replicas are known", || {
        Ok(sandbox.query(6379, "cluster nodes")?.matches("slave ").count() == 3)
    })?;
    let nodes = nodes(sandbox, 6379)?;
    let mut primaries = Vec::new();
    for node in &nodes {
        if node.primary == "-" {
            primaries.push(format!("{} {}", node.address, node.slots.join(" ")));
            continue;
        }
        let primary = nodes.iter().find(|other| other.id == node.primary);
        let (own, its) = (&node.address, &primary.context("its primary is unknown")?.address);
        ensure!(own.split(':').next() != its.split(':').next(), "{own} is beside {its}");
    }
    primaries.sort();
    let primaries = primaries.join(", ");
    let wanted = "127.0.0.1:6379 0-5460, 127.0.0.1:6380 10923-16383, 127.0.0.2:6382 5461-10922";
    ensure!(primaries == wanted, "{primaries}");
    sandbox.fact("primaries", primaries);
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
    for port in PORTS {
        let nodes = nodes(sandbox, port)?;
        ensure!(nodes.len() == 1, "{port} was not reset: {nodes:?}");
    }
    sandbox.kill(6384);
    sandbox.sh("rm -rf 6384/nodes.conf*")?;
    serve(sandbox, 6384, &[])?;
    make(sandbox).map(drop)
}

pub(super) fn again(sandbox: &mut Sandbox) -> Result<()> {
    six(sandbox)?;
    make(sandbox)?;
    sandbox.sh("redis-cli -c set key 1")?;
    let mut said = Vec::new();
    for port in PORTS {
        if sandbox.query(port, "role")?.starts_with("slave") && said.is_empty() {
            said.push(sandbox.query(port, "flushdb")?);
        }
    }
    ensure!(said == ["READONLY You can't write against a read only replica."], "{said:?}");
    sandbox.fact("flushdb", said.join(""));
    for port in PORTS {
        sandbox.query(port, "flushall")?;
        ensure!(sandbox.query(port, "cluster reset hard")? == "OK", "{port} is not reset");
    }
    make(sandbox)?;
    for port in PORTS {
        sandbox.kill(port);
    }
    sandbox.sh("rm -rf */*.aof */*.rdb */appendonlydir */nodes.conf")?;
    six(sandbox)?;
    make(sandbox)?;
    ensure!(sandbox.sh("redis-cli -c get key")?.1.trim().is_empty(), "there is data left");
    sandbox.fact("made", "three times");
    Ok(())
}
