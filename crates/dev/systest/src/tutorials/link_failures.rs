//! Replication with the min-replicas limits, and with a busy primary or replica.

use super::replication::level;
use super::sandbox::{Sandbox, until};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};
use testkit::Program;

const PRIMARY: u16 = 6379;
const REPLICA: u16 = 6380;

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
    let full = sandbox.field(PRIMARY, "sync_full")?;
    let partial = sandbox.field(PRIMARY, "sync_partial_ok")?;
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
