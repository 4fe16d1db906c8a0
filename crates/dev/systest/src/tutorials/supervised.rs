//! A supervisor restarts every killed process, including a primary without persistence.

use super::sandbox::{Sandbox, until};
use super::sentinels::{CONFIG, complete};
use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::process::Command;
use testkit::{Program, tree};

/// Servers and their Sentinels.
const PORTS: [(u16, u16); 3] = [(6379, 26379), (6380, 26380), (6381, 26381)];
/// Where the supervisor's own log is.
const SUPERVISOR: u16 = 1;

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    prepare(sandbox)?;
    let mut command = Command::new("/usr/bin/python3");
    command.args(["-m", "supervisor.supervisord", "-n", "-c"]);
    command.arg(sandbox.path("supervisord.conf")).env("PYTHONPATH", sandbox.path("supervisor"));
    command.env("PATH", sandbox.search_path());
    sandbox.spawn(SUPERVISOR, command)?;
    let played = play(sandbox);
    // On SIGTERM the supervisor stops its children; on SIGKILL it would not.
    sandbox.signal(&[SUPERVISOR], Signal::TERM);
    until("all have ended", || Ok(PORTS.iter().all(|(port, _)| process(sandbox, *port).is_err())))?;
    played
}

/// Fetches the supervisor, and writes the settings of all: three times those of the example.
fn prepare(sandbox: &Sandbox) -> Result<()> {
    let fetch = "/usr/bin/python3 -m pip install -q --target supervisor supervisor==4.3.0";
    sandbox.sh_ok(fetch)?;
    let example = fs::read_to_string(tree::root().join("examples/sentinel/supervisord.conf"))?;
    let (head, programs) = example.split_once("[program:").context("no programs")?;
    let mut text = String::from(head);
    for (server, sentinel) in PORTS {
        let dir = sandbox.path(".").display().to_string();
        text += &format!("[program:{programs}")
            .replace("[program:", &format!("[program:{server}-"))
            .replace("holdfast server server.conf", &format!("redis-server {dir}/{server}.conf"))
            .replace(
                "holdfast sentinel sentinel.conf",
                &format!("redis-sentinel {dir}/{sentinel}.conf"),
            );
        let follow = if server == PORTS[0].0 { "" } else { "replicaof 127.0.0.1 6379\n" };
        let settings = format!("port {server}\nsave \"\"\nrepl-diskless-sync-delay 0\n{follow}");
        fs::write(sandbox.path(&format!("{server}.conf")), settings)?;
        let settings = CONFIG.replace("26379", &sentinel.to_string());
        fs::write(sandbox.path(&format!("{sentinel}.conf")), settings)?;
    }
    fs::write(sandbox.path("supervisord.conf"), text)?;
    Ok(())
}

fn process(sandbox: &Sandbox, port: u16) -> Result<Pid> {
    Pid::from_raw(sandbox.field(port, "process_id")?.parse()?).context("no process ID")
}

fn play(sandbox: &mut Sandbox) -> Result<()> {
    let first = complete(sandbox)?;
    sandbox.query(first, "set key value")?;
    until("the replicas have it", || Ok(sandbox.query(first, "wait 2 1000")? == "2"))?;
    for (server, sentinel) in PORTS {
        for port in [server, sentinel] {
            let old = process(sandbox, port)?;
            kill_process(old, Signal::KILL)?;
            until("it is back", || Ok(process(sandbox, port).is_ok_and(|new| new != old)))?;
            complete(sandbox)?;
        }
    }
    let kept = sandbox.query(complete(sandbox)?, "get key")?;
    // Redis replicas discard their data when the primary restarts empty.
    ensure!(sandbox.side == Program::Redis || kept == "value", "the key is gone: {kept}");
    sandbox.fact("kept", kept);
    Ok(())
}
