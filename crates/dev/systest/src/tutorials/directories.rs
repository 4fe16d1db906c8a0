//! Creates clusters with create-cluster, and manually from a five-line configuration file.

use super::sandbox::{PORTS, Sandbox, until};
use super::view::nodes;
use anyhow::{Context, Result, ensure};
use std::collections::BTreeMap;
use std::fs;
use testkit::Program;

fn good(sandbox: &Sandbox, line: &str) -> Result<String> {
    sandbox.sh_ok(&format!("cd here && {line}"))
}

/// Ids with their first slots, as a node sees them.
fn owners(sandbox: &Sandbox, port: u16) -> Result<BTreeMap<String, Option<String>>> {
    let nodes = nodes(sandbox, port)?.into_iter();
    Ok(nodes.map(|node| (node.id, node.slots.into_iter().next())).collect())
}

/// Runs create-cluster on ports whose bus ports are outside the ephemeral range. On the default
/// ports, 30001 to 30006, it must start or report the port conflict.
pub(super) fn create_cluster(sandbox: &mut Sandbox) -> Result<()> {
    fs::create_dir(sandbox.path("here"))?;
    fs::write(sandbox.path("here/config.sh"), "PORT=21000\n")?;
    let played = play(sandbox, 21_001);
    // Stops the servers whatever the result.
    sandbox.sh("cd here && create-cluster stop")?;
    played?;
    fs::write(sandbox.path("here/config.sh"), "PORT=21100\nNODES=3\nREPLICAS=0\n")?;
    let said = started(sandbox)?;
    ensure!(said == "Starting 21101\nStarting 21102\nStarting 21103\n", "{said}");
    fs::remove_file(sandbox.path("here/config.sh"))?;
    let said = started(sandbox)?;
    ensure!(said.starts_with(&starting(30_001)), "{said}");
    let rest = said.replace(&starting(30_001), "");
    ensure!(rest.is_empty() || rest.contains("Address already in use"), "{rest}");
    Ok(())
}

/// What is said at the start; then nothing is left.
fn started(sandbox: &Sandbox) -> Result<String> {
    let (_, said) = sandbox.sh("cd here && create-cluster start")?;
    sandbox.sh("cd here && create-cluster stop && create-cluster clean")?;
    Ok(said)
}

/// The expected output for starting six nodes.
fn starting(first: u16) -> String {
    (first..first + 6).map(|port| format!("Starting {port}\n")).collect()
}

fn play(sandbox: &mut Sandbox, first: u16) -> Result<()> {
    let last = first + 5;
    let said = good(sandbox, "create-cluster start")?;
    ensure!(said == starting(first), "{said}");
    for port in first..=last {
        for name in [format!("nodes-{port}.conf"), format!("{port}.log")] {
            let file = sandbox.path("here").join(&name);
            until(&format!("{name} is there"), || Ok(file.exists()))?;
        }
    }
    let mut shell = sandbox.shell()?;
    shell.enter("cd here; create-cluster create")?;
    shell.expect("Can I set the above configuration? (type 'yes' to accept): ")?;
    shell.enter("yes")?;
    shell.expect("[OK] All 16384 slots covered.")?;
    shell.enter("exit")?;
    shell.finish()?;
    let said = good(sandbox, "create-cluster call ping")?;
    ensure!(said == "PONG\n".repeat(6), "{said}");
    let before = owners(sandbox, first)?;
    let watched = good(sandbox, "timeout 2 create-cluster watch; true")?;
    ensure!(watched.contains("myself,master"), "{watched}");
    let tail = good(sandbox, "timeout 1 create-cluster tail 1; true")?;
    ensure!(!tail.is_empty(), "its log is empty");
    good(sandbox, "create-cluster stop")?;
    let (_, running) = sandbox.sh(&format!("ps -ef | grep '[: ]{first}'"))?;
    ensure!(!running.contains("redis-server"), "{running}");
    good(sandbox, "create-cluster start")?;
    sandbox.wait_for(first, "cluster info", "cluster_state:ok")?;
    ensure!(owners(sandbox, first)? == before, "ids or slots have changed");
    good(sandbox, "create-cluster stop")?;
    good(sandbox, "create-cluster clean")?;
    let left = fs::read_dir(sandbox.path("here"))?.count();
    ensure!(left == 1, "{left} files are left, not the settings alone");
    let usage = good(sandbox, "create-cluster")?;
    for verb in "start create stop watch tail clean call".split(' ') {
        ensure!(usage.lines().any(|line| line.starts_with(verb)), "no {verb}: {usage}");
    }
    Ok(())
}

pub(super) fn cluster_test(sandbox: &mut Sandbox) -> Result<()> {
    for port in PORTS {
        fs::create_dir(sandbox.path(&port.to_string()))?;
        // The tutorial's fifth line turns the append-only file on, which is another tutorial's.
        let text = format!(
            "port {port}\ncluster-enabled yes\ncluster-config-file nodes.conf\n\
             cluster-node-timeout 5000\n"
        );
        fs::write(sandbox.path(&port.to_string()).join("redis.conf"), text)?;
        sandbox.serve_with(sandbox.side, port, Some("./redis.conf"), &[])?;
    }
    let new = "No cluster configuration found, I'm ";
    let old = "Node configuration loaded, I'm ";
    let id = |text: &str, begin: &str| -> Result<String> {
        let at = text.find(begin).with_context(|| format!("no {begin:?} in {text}"))?;
        Ok(text[at + begin.len()..].chars().take(40).collect())
    };
    for port in PORTS {
        until("it says who it is", || Ok(sandbox.log(port)?.contains(new)))?;
        let id = id(&sandbox.log(port)?, new)?;
        ensure!(id.chars().all(|c| c.is_ascii_hexdigit()) && id.len() == 40, "{id}");
        ensure!(sandbox.query(port, "cluster myid")? == id, "it says another id");
    }
    let before = sandbox.query(7003, "cluster myid")?;
    sandbox.query(7003, "shutdown nosave")?;
    sandbox.kill(7003);
    sandbox.serve_with(sandbox.side, 7003, Some("./redis.conf"), &[])?;
    until("it says who it is", || Ok(sandbox.log(7003)?.contains(old)))?;
    ensure!(id(&sandbox.log(7003)?, old)? == before, "it has another id after a restart");
    if sandbox.side == Program::Holdfast {
        ensure!(sandbox.query(7003, "cluster myid")? == before, "it says another id");
    }
    sandbox.fact("ids", "forty digits, kept");
    Ok(())
}
