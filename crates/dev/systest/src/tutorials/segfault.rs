//! A primary is made to crash while the consistency check runs.

use super::checker::Check;
use super::sandbox::{Sandbox, covered, until};
use super::view::{linked, node, only_replica, replicas};
use anyhow::{Result, ensure};
use std::process::Command;
use testkit::{Program, Pty};

const CRASH: u16 = 7002;
/// A cluster of ours at other ports than the tutorials': those are asked for often.
const ELSEWHERE: u16 = 21_001;

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    refused(sandbox)?;
    if sandbox.side == Program::Holdfast {
        clusters_of_ours(sandbox)?;
    }
    sandbox.cluster_with(&["--enable-debug-command", "local"])?;
    let heir = only_replica(sandbox, CRASH)?;
    linked(sandbox, heir)?;
    let check = Check::start(sandbox)?;
    let (_, masters) = sandbox.sh("redis-cli -p 7000 cluster nodes | grep master")?;
    ensure!(masters.lines().count() == 3, "{masters}");
    let (code, said) = sandbox.sh(&format!("redis-cli -p {CRASH} debug segfault"))?;
    ensure!(said.trim() == "Error: Server closed the connection", "rc {code}: {said}");
    sandbox.fact("said", format!("rc {code}: {}", said.trim()));
    until("the replica takes over", || {
        Ok(node(sandbox, 7000, heir)?.size() > 0 && node(sandbox, 7000, CRASH)?.is("fail"))
    })?;
    let slots = node(sandbox, 7000, heir)?.slots;
    ensure!(slots == ["10923-16383"], "{slots:?}");
    sandbox.fact("takes over", slots.join(" "));
    until("everybody serves again", || {
        let ok = |port| Ok(sandbox.query(port, "cluster info")?.contains("cluster_state:ok"));
        [7000, 7001, heir]
            .into_iter()
            .map(ok)
            .try_fold(true, |all, one: Result<bool>| Ok(all && one?))
    })?;
    // Until then no counter has been written at the new primary.
    prove(sandbox, check)?;
    report(sandbox)?;
    sandbox.kill(CRASH);
    sandbox.serve_node(CRASH, &["--enable-debug-command", "local"])?;
    linked(sandbox, CRASH)?;
    until("it follows the new primary", || Ok(replicas(sandbox, heir)? == [CRASH]))?;
    sandbox.fact("comes back", "as a replica");
    covered()
}

/// DEBUG SEGFAULT is rejected unless it is enabled.
fn refused(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.serve(6379, &[])?;
    let said = sandbox.query(6379, "debug segfault")?;
    let begin = "ERR DEBUG command not allowed. If the enable-debug-command option is set to \
                 \"local\"";
    ensure!(said.starts_with(begin), "{said}");
    ensure!(sandbox.query(6379, "ping")? == "PONG", "it has crashed all the same");
    sandbox.fact("refused", said);
    sandbox.kill(6379);
    Ok(())
}

/// What the tutorial types works in the clusters that we make.
fn clusters_of_ours(sandbox: &Sandbox) -> Result<()> {
    let ask = format!("redis-cli -p {ELSEWHERE} config get enable-debug-command");
    let local = |how: &str| -> Result<()> {
        let (_, said) = sandbox.sh(&ask)?;
        ensure!(said.lines().last() == Some("local"), "{how}: {said}");
        Ok(())
    };
    let settings = format!("PORT={}\nNODES=3\nREPLICAS=0\n", ELSEWHERE - 1);
    std::fs::create_dir(sandbox.path("made"))?;
    std::fs::write(sandbox.path("made/config.sh"), settings)?;
    sandbox.sh("cd made && create-cluster start")?;
    let said = local("create-cluster");
    sandbox.sh("cd made && create-cluster stop && create-cluster clean")?;
    said?;
    let mut command = Command::new(&sandbox.ours);
    command.args(["up", "--port", &ELSEWHERE.to_string(), "--dir"]).arg(sandbox.path("up"));
    let mut up = Pty::spawn(command)?;
    up.expect("redis-cli -c")?;
    let said = local("up");
    up.interrupt()?;
    up.rest()?;
    ensure!(up.finish()? == 0, "up ends with an error");
    said
}

/// The check must report no lost writes, and an outage of under a second.
fn prove(sandbox: &mut Sandbox, mut check: Check) -> Result<()> {
    // It goes on in all slots.
    let mut last = None;
    check.until(|seen| {
        let before = last.replace(*seen);
        before.is_some_and(|old| old.errors() == seen.errors() && old.writes < seen.writes)
    })?;
    let (seen, longest, code) = check.end()?;
    ensure!(seen.lost == 0 && code == 0, "rc {code}: {seen:?}");
    ensure!(seen.errors() > 0, "the check saw no errors: {seen:?}");
    println!("  {} errors, away for {longest} s", seen.errors());
    ensure!(longest < 1.0 || sandbox.side == Program::Redis, "away for {longest} s: {seen:?}");
    sandbox.fact("away", if longest < 1.0 { "less than a second" } else { "longer" });
    Ok(())
}

/// The log says what has happened.
fn report(sandbox: &mut Sandbox) -> Result<()> {
    let log = sandbox.log(CRASH)?;
    let lines =
        ["=== REDIS BUG REPORT START: Cut & paste starting from here ===", "crashed by signal: 11"];
    for line in lines {
        ensure!(log.contains(line), "no {line:?} in the log: {log}");
    }
    sandbox.fact("report", "signal 11");
    Ok(())
}
