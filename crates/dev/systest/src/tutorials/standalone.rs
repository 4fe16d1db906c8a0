//! The standalone tutorials: installing, daemonizing, startup errors, six servers from copies of
//! one configuration file, and remote access.

use super::sandbox::{PORTS, Sandbox, until};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};
use testkit::Program;

pub(super) fn install(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.settings()?;
    let version = sandbox.sh_ok("redis-server --version")?;
    if sandbox.side == Program::Holdfast {
        ensure!(version.starts_with("Redis server v=7.2"), "{version}");
        let names = "redis-server redis-sentinel redis-cli redis-benchmark redis-check-rdb \
                     redis-check-aof redis-trib.rb redis-trib create-cluster nutcracker";
        for name in names.split_whitespace() {
            sandbox.sh_ok(&format!("test -x prefix/bin/{name}"))?;
        }
        let (code, said) = sandbox.sh(
            "ln -s prefix prefix-current && ls prefix-current/share && cp prefix/bin/holdfast \
             copied && mkdir copy && mv copied copy/redis-server && copy/redis-server --version",
        )?;
        ensure!(code == 0 && said.contains("Redis server v=7.2"), "{said}");
    }
    sandbox.fact("begins", version.get(..14).unwrap_or_default());
    Ok(())
}

pub(super) fn daemon(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.settings()?;
    let (_, changed) = sandbox.sh(
        "sed -i 's#daemonize no#daemonize yes#g' redis.conf; grep -c '^daemonize yes' redis.conf",
    )?;
    ensure!(changed.trim() == "1", "sed changed {changed} lines");
    for end in ["redis-cli shutdown", "kill -TERM $(cat redis_6379.pid)"] {
        let began = Instant::now();
        let (code, said) = sandbox.sh("redis-server redis.conf")?;
        ensure!(code == 0 && began.elapsed() < Duration::from_secs(1), "rc {code}: {said}");
        until("it answers", || Ok(sandbox.sh("redis-cli ping")?.1.trim() == "PONG"))?;
        let pid = fs::read_to_string(sandbox.path("redis_6379.pid")).context("no pidfile")?;
        let proc = Path::new("/proc").join(pid.trim());
        ensure!(fs::read_to_string(proc.join("comm"))?.trim() == "redis-server", "its name");
        let (_, processes) = sandbox.sh("ps -ef | grep redis")?;
        ensure!(processes.contains("redis-server 127.0.0.1:6379"), "{processes}");
        sandbox.sh_ok(end)?;
        until("it is gone", || Ok(!proc.exists()))?;
        ensure!(!sandbox.path("redis_6379.pid").exists(), "the pidfile is still there");
    }
    sandbox.fact("title", "redis-server 127.0.0.1:6379");
    Ok(())
}

/// What is typed or written, and what was meant.
const WRONG_LINES: &[(&str, &str)] = &[
    ("redis-server -f redis.conf", "redis.conf"),
    ("redis-server -slaveof 127.0.0.1 6379", "--slaveof"),
    ("port 6379 //默认", "port 6379"),
    ("repl-backlog-size lmb", "repl-backlog-size 1mb"),
    ("min-slave-to-write 2", "min-slaves-to-write"),
    ("slave-server-stale-data yes", "slave-serve-stale-data"),
    ("cluster-conf-file x", "cluster-config-file"),
    ("replica-migration-barrier 1", "cluster-migration-barrier"),
];

pub(super) fn wrong(sandbox: &mut Sandbox) -> Result<()> {
    let mut blocks = String::new();
    let mut hints = 0;
    for (line, meant) in WRONG_LINES {
        let typed = if line.starts_with("redis-server") {
            String::from(*line)
        } else {
            fs::write(sandbox.path("wrong.conf"), format!("{line}\n"))?;
            String::from("redis-server wrong.conf")
        };
        let (code, said) = sandbox.sh(&typed)?;
        ensure!(code == 1, "{line}: rc {code}: {said}");
        ensure!(said.contains("*** FATAL CONFIG FILE ERROR (Redis 7."), "{line}: {said}");
        for shown in said.trim().lines().skip(1) {
            if shown == format!("did you mean '{meant}'?") {
                hints += 1;
            } else {
                blocks.push_str(shown);
                blocks.push('\n');
            }
        }
    }
    let all = hints == WRONG_LINES.len();
    ensure!(all || sandbox.side == Program::Redis, "{hints} of {} hints", WRONG_LINES.len());
    sandbox.fact("blocks", blocks);
    sandbox.fact("hints", hints.to_string());
    Ok(())
}

/// What the tutorials have their readers write, for the first server.
const SETTINGS: &str = "port 7000\nbind 127.0.0.1\ndaemonize yes\nappendonly yes\n";

pub(super) fn files(sandbox: &mut Sandbox) -> Result<()> {
    fs::write(sandbox.path("7000.conf"), SETTINGS)?;
    for port in PORTS {
        if port > PORTS.start {
            sandbox.sh(&format!("sed s/7000/{port}/ 7000.conf > {port}.conf"))?;
        }
        start(sandbox, port)?;
        sandbox.sh(&format!("redis-cli -p {port} set key {port}"))?;
    }
    stop(sandbox)?;
    let mut own = 0;
    // Whoever starts first finds the others' files, too.
    for port in PORTS.rev() {
        start(sandbox, port)?;
        own += usize::from(sandbox.query(port, "get key")? == port.to_string());
    }
    stop(sandbox)?;
    ensure!(own == PORTS.len() || sandbox.side == Program::Redis, "{own} have their own data");
    sandbox.fact("data of their own", if own == PORTS.len() { "all" } else { "mixed" });
    Ok(())
}

fn start(sandbox: &Sandbox, port: u16) -> Result<()> {
    sandbox.sh_ok(&format!("redis-server {port}.conf"))?;
    until("it answers", || Ok(sandbox.query(port, "ping")? == "PONG"))
}

/// Ends all six, and waits until they have.
fn stop(sandbox: &Sandbox) -> Result<()> {
    for port in PORTS {
        let pid = sandbox.field(port, "process_id")?;
        sandbox.sh(&format!("redis-cli -p {port} shutdown"))?;
        until("it is gone", || Ok(!Path::new("/proc").join(&pid).exists()))?;
    }
    Ok(())
}

pub(super) fn reach(sandbox: &mut Sandbox) -> Result<()> {
    let (_, own) = sandbox.sh("hostname -I")?;
    let own = own.split_whitespace().next().context("this host has no address but its own")?;
    let port = 6383;
    let arguments = ["--bind", "0.0.0.0", "--save", ""];
    sandbox.serve(port, &arguments)?;
    let ping = format!("redis-cli -h {own} -p {port}");
    let (code, said) = sandbox.sh(&format!("{ping} ping"))?;
    ensure!(code == 0 && said.contains("DENIED Redis is running in protected mode"), "{said}");
    let (code, _) = sandbox.sh(&format!("{ping} -e ping"))?;
    ensure!(code == 1, "rc {code} with -e");
    sandbox.sh(&format!("redis-cli -p {port} config set requirepass secret masterauth secret"))?;
    let (_, said) = sandbox.sh(&format!("{ping} -a secret ping"))?;
    ensure!(said.contains("PONG"), "with a password: {said}");
    let set = "config set requirepass '' protected-mode no";
    sandbox.sh(&format!("redis-cli -p {port} -a secret {set}"))?;
    let (_, said) = sandbox.sh(&format!("{ping} ping"))?;
    ensure!(said.trim() == "PONG", "without protected mode: {said}");
    sandbox.kill(port);
    let (code, said) = sandbox.sh(&format!("redis-cli -p {port} shutdown"))?;
    let why = format!("Could not connect to Redis at 127.0.0.1:{port}: Connection refused");
    ensure!(code == 1 && said.trim() == why, "rc {code}: {said}");
    sandbox.fact("reach", "DENIED, PONG with a password, PONG unprotected");
    Ok(())
}
