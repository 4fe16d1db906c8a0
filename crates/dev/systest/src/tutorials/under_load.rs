//! A reshard and a crash, while the tutorial's example program and its consistency check write.
//! Both programs are Holdfast's on either side.

use super::sandbox::{PORTS, Sandbox, until};
use super::view::{flagged, node, only_replica, whole};
use anyhow::{Result, ensure};
use testkit::{ConsistencyCheck, Program, Pty, holdfast_command};

const CRASH: u16 = 7002;

pub(super) fn reshard(sandbox: &mut Sandbox) -> Result<()> {
    // On a busy machine, only error replies must count as errors, and not late ones.
    let (mut example, check) = start(sandbox, "10000", &["--no-sleep"])?;
    let mut shell = sandbox.shell()?;
    shell.enter(&sandbox.trib("reshard 127.0.0.1:7000"))?;
    for (question, answer) in [
        ("How many slots do you want to move (from 1 to 16384)? ", "1000"),
        ("What is the receiving node ID? ", &sandbox.query(7000, "cluster myid")?),
        ("Source node #1: ", "all"),
        ("Do you want to proceed with the proposed reshard plan (yes/no)? ", "yes"),
    ] {
        shell.expect(question)?;
        shell.enter(answer)?;
    }
    shell.enter("echo rc=$?.")?;
    shell.expect("rc=0.")?;
    for (port, slots) in [(7000, 6461), (7001, 4961), (7002, 4962)] {
        until("the slots have moved", || Ok(node(sandbox, 7000, port)?.size() == slots))?;
    }
    let agreement = "[OK] All nodes agree about slots configuration.";
    until("the nodes agree", || {
        Ok(sandbox.trib_succeeds("check 127.0.0.1:7000", agreement).is_ok())
    })?;
    example.interrupt()?;
    let shown = example.rest()?;
    let error = shown.lines().find(|line| line.contains("error"));
    ensure!(error.is_none(), "the example program saw {error:?}");
    let report = check.stop()?;
    ensure!(report.is_success && report.errors + report.unacknowledged == 0, "{report:?}");
    Ok(())
}

/// No write may be lost, and Holdfast's outage must be under a second.
pub(super) fn crash(sandbox: &mut Sandbox) -> Result<()> {
    let (mut example, check) = start(sandbox, "250", &[])?;
    let heir = only_replica(sandbox, CRASH)?;
    let (code, said) = sandbox.sh(&format!("redis-cli -p {CRASH} debug segfault"))?;
    ensure!(said.trim() == "Error: Server closed the connection", "rc {code}: {said}");
    sandbox.fact("exit code", code.to_string());
    // The example program continues with the next number after the failover.
    let before = example.expect("error ")?;
    let failed: u64 = before.lines().filter_map(|line| line.parse().ok()).next_back().unwrap_or(3);
    example.expect(&format!("\r\n{}\r\n", failed + 20))?;
    example.interrupt()?;
    ensure!(example.finish().is_err(), "the example program ends by itself");
    flagged(sandbox, &[7000], CRASH, "master,fail")?;
    until("the replica takes over", || Ok(node(sandbox, 7000, heir)?.slots == ["10923-16383"]))?;
    wait_for_increments(sandbox, heir)?;
    let report = check.stop()?;
    println!("  {} errors, away for {} s", report.errors, report.gap);
    ensure!(report.is_success && report.errors > 0, "{report:?}");
    ensure!(report.gap < 1.0 || sandbox.side == Program::Redis, "{report:?}");
    sandbox.fact("away", if report.gap < 1.0 { "less than a second" } else { "longer" });

    let last: u64 = sandbox.query(7000, "-c get __last__")?.parse()?;
    let (_, said) = sandbox.sh(&format!("seq -f 'get foo%.0f' {last} | redis-cli -c -p 7000"))?;
    let found = said.lines().filter(|line| !line.starts_with("->"));
    ensure!(found.eq((1..=last).map(|n| n.to_string())), "not all keys are readable: {said}");
    let log = sandbox.log(CRASH)?;
    ensure!(log.contains("=== REDIS BUG REPORT START: Cut & paste starting from here"), "{log}");
    sandbox.kill(CRASH);
    sandbox.serve_node(CRASH, &[])?;
    whole(sandbox, PORTS)?;
    ensure!(only_replica(sandbox, heir)? == CRASH, "the old primary is not the replica");
    Ok(())
}

/// Creates the cluster, and starts the example program and a check with this reply timeout.
fn start(
    sandbox: &mut Sandbox,
    timeout_ms: &str,
    example_options: &[&str],
) -> Result<(Pty, ConsistencyCheck)> {
    sandbox.cluster()?;
    let arguments = ["check", "127.0.0.1", "7000", "--timeout-ms", timeout_ms];
    let check = ConsistencyCheck::start(&mut holdfast_command(&arguments))?;
    wait_for_increments(sandbox, CRASH)?;
    let arguments = [&["example", "127.0.0.1:7000", "127.0.0.1:7001"], example_options].concat();
    let mut example = Pty::spawn(holdfast_command(&arguments))?;
    example.expect("1\r\n2\r\n3\r\n")?;
    Ok((example, check))
}

/// Waits until the check has incremented each counter of a primary about ten more times.
fn wait_for_increments(sandbox: &Sandbox, port: u16) -> Result<()> {
    let calls = || -> Result<u64> {
        let statistics = sandbox.field(port, "cmdstat_incr")?;
        Ok(statistics.split(['=', ',']).nth(1).unwrap_or("0").parse()?)
    };
    let before = calls()?;
    until("the check writes", || Ok(calls()? > before + 3000))
}
