//! Replication with a broken link, the min-replicas limits, and a busy primary or replica.

use super::replication::level;
use super::sandbox::{Sandbox, until};
use super::view::linked;
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};
use testkit::{Program, Relay};

const PRIMARY: u16 = 6379;
const REPLICA: u16 = 6380;

/// The primary's counts of full and partial syncs.
fn syncs(sandbox: &Sandbox) -> Result<[String; 2]> {
    Ok([sandbox.field(PRIMARY, "sync_full")?, sandbox.field(PRIMARY, "sync_partial_ok")?])
}

pub(super) fn cuts(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.serve(PRIMARY, &["--repl-backlog-size", "1mb"])?;
    let wire = Relay::to(PRIMARY)?;
    sandbox.serve_replica(REPLICA, wire.port, &[])?;
    wire.cut();
    sandbox.query(PRIMARY, "set few 1")?;
    std::thread::sleep(Duration::from_secs(1));
    wire.restore();
    linked(sandbox, REPLICA)?;
    level(sandbox, &[PRIMARY, REPLICA])?;
    ensure!(syncs(sandbox)? == ["1", "1"], "after a short cut: {:?}", syncs(sandbox)?);

    wire.cut();
    sandbox.sh("redis-benchmark -p 6379 -q -n 50 -d 100000 -t set")?;
    wire.restore();
    linked(sandbox, REPLICA)?;
    level(sandbox, &[PRIMARY, REPLICA])?;
    ensure!(syncs(sandbox)? == ["2", "1"], "after a long cut: {:?}", syncs(sandbox)?);
    let told = sandbox.log(PRIMARY)?.contains("A repl-backlog-size of ");
    ensure!(
        told || sandbox.side == Program::Redis,
        "the log does not say what would have sufficed"
    );
    sandbox.fact("size", if told { "told" } else { "not told" });

    sandbox.query(PRIMARY, "shutdown save")?;
    sandbox.kill(PRIMARY);
    sandbox.serve(PRIMARY, &["--repl-backlog-size", "1mb"])?;
    linked(sandbox, REPLICA)?;
    ensure!(syncs(sandbox)? == ["0", "1"], "after a restart: {:?}", syncs(sandbox)?);

    sandbox.kill(PRIMARY);
    sandbox.sh("rm -f 6379/dump.rdb")?;
    sandbox.serve(PRIMARY, &["--repl-backlog-size", "1mb"])?;
    linked(sandbox, REPLICA)?;
    let back = sandbox.query(PRIMARY, "get few")?;
    ensure!(
        back == "1" || sandbox.side == Program::Redis,
        "the primary did not take its data back"
    );

    // Nothing is left that says it had replicas.
    sandbox.kill(PRIMARY);
    sandbox.sh("rm -f 6379/dump.rdb 6379/replicas-6379.conf")?;
    sandbox.serve(PRIMARY, &["--repl-backlog-size", "1mb"])?;
    if sandbox.side == Program::Holdfast {
        until("the primary has its data back", || Ok(sandbox.query(PRIMARY, "get few")? == "1"))?;
    }
    linked(sandbox, REPLICA)?;
    let kept = sandbox.query(REPLICA, "get few")?;
    ensure!(kept == "1" || sandbox.side == Program::Redis, "the replica has lost its data: {kept}");
    sandbox.fact("empty", kept);
    Ok(())
}

pub(super) fn gates(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.serve(PRIMARY, &["--min-slaves-to-write", "2", "--min-slaves-max-lag", "8"])?;
    let mut said = vec![sandbox.query(PRIMARY, "set key 1")?];
    for port in [REPLICA, 6381] {
        sandbox.serve_replica(port, PRIMARY, &["--slave-serve-stale-data", "no"])?;
    }
    until("two are good", || Ok(sandbox.field(PRIMARY, "min_slaves_good_slaves")? == "2"))?;
    said.push(sandbox.query(PRIMARY, "set key 1")?);
    let stopped = sandbox.pid(6381)?;
    let began = Instant::now();
    sandbox.sh(&format!("kill -STOP {stopped}"))?;
    sandbox.wait_for(PRIMARY, "set key 2", "NOREPLICAS")?;
    let took = began.elapsed();
    ensure!(took < Duration::from_millis(10_500), "refused after {took:?} only");
    said.push(sandbox.query(PRIMARY, "set key 2")?);
    said.push(sandbox.query(PRIMARY, "get key")?);
    sandbox.sh(&format!("kill -CONT {stopped}"))?;
    until("writes go on", || Ok(sandbox.query(PRIMARY, "set key 3")? == "OK"))?;
    level(sandbox, &[PRIMARY, REPLICA, 6381])?;
    said.push(sandbox.query(REPLICA, "set key 4")?);
    sandbox.kill(PRIMARY);
    sandbox.wait_for(REPLICA, "info replication", "master_link_status:down")?;
    said.push(sandbox.query(REPLICA, "get key")?);
    said.push(sandbox.query(REPLICA, "slaveof no one")?);
    said.push(sandbox.query(REPLICA, "get key")?);
    let none = "NOREPLICAS Not enough good replicas to write.";
    let down = "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.";
    let readonly = "READONLY You can't write against a read only replica.";
    ensure!(said == [none, "OK", none, "2", readonly, down, "OK", "3"], "{said:?}");
    sandbox.fact("said", said.join("; "));
    Ok(())
}

/// Keys that KEYS has to go over: seconds of work for a server that does it in one go.
const KEYS: u32 = 5_000_000;

pub(super) fn beats(sandbox: &mut Sandbox) -> Result<()> {
    let both = "--repl-timeout 5 --repl-ping-slave-period 1 --enable-debug-command yes";
    let both: Vec<&str> = both.split(' ').chain(["--save", ""]).collect();
    sandbox.serve(PRIMARY, &both)?;
    sandbox.query(PRIMARY, &format!("debug populate {KEYS}"))?;
    sandbox.serve_replica(REPLICA, PRIMARY, &both)?;
    for port in [REPLICA, PRIMARY] {
        for _ in 0..2 {
            sandbox.sh(&format!("redis-cli -p {port} keys '*' > /dev/null"))?;
        }
    }
    let quiet = Instant::now() + Duration::from_secs(6);
    while Instant::now() < quiet {
        let status = sandbox.field(REPLICA, "master_link_status")?;
        ensure!(status == "up" || sandbox.side == Program::Redis, "the link is {status}");
        std::thread::sleep(Duration::from_millis(200));
    }
    let [full, partial] = syncs(sandbox)?;
    let lost = full.parse::<u32>()? + partial.parse::<u32>()? - 1;
    ensure!(lost == 0 || sandbox.side == Program::Redis, "the link was lost {lost} times");
    sandbox.fact("links lost", lost.to_string());
    let slow = ["--repl-ping-slave-period", "10", "--repl-timeout", "5", "--save", ""];
    sandbox.serve(6381, &slow)?;
    let warned = sandbox.log(6381)?.contains("repl-timeout (5) is not larger than");
    ensure!(warned || sandbox.side == Program::Redis, "no warning about the timeout");
    sandbox.fact("warning", if warned { "given" } else { "none" });
    Ok(())
}
