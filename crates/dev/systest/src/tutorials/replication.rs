//! The ways to configure a replica, the replication fields of INFO, and the link of a busy server.

use super::sandbox::{Sandbox, until};
use super::view::linked;
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};
use testkit::Program;

const PRIMARY: u16 = 6379;
const REPLICA: u16 = 6380;
/// Keys that KEYS has to go over: seconds of work for a server that does it in one go.
const KEYS: u32 = 5_000_000;

pub(super) fn ways(sandbox: &mut Sandbox) -> Result<()> {
    let slaveof = "slaveof 127.0.0.1 6379";
    sandbox.serve(PRIMARY, &[])?;
    sandbox.expect(PRIMARY, "set key one", "OK")?;
    sandbox.serve(REPLICA, &[])?;
    sandbox.expect(REPLICA, slaveof, "OK")?;
    sandbox.serve_replica(6381, PRIMARY, &[])?;
    std::fs::write(sandbox.path("slave.conf"), slaveof)?;
    sandbox.serve_with(sandbox.side, 6382, Some("../slave.conf"), &[])?;
    for port in [REPLICA, 6381, 6382] {
        linked(sandbox, port)?;
        sandbox.expect(port, "get key", "one")?;
    }
    sandbox.expect(REPLICA, slaveof, "OK Already connected to specified master")?;
    sandbox.expect(REPLICA, "slaveof no one", "OK")?;
    sandbox.expect(REPLICA, "get key", "one")?;
    ensure!(sandbox.field(REPLICA, "role")? == "master", "the replica is not promoted");
    sandbox.serve(6384, &["--cluster-enabled", "yes"])?;
    sandbox.expect(6384, slaveof, "ERR REPLICAOF not allowed in cluster mode.")
}

pub(super) fn info(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.serve(PRIMARY, &[])?;
    sandbox.serve_replica(6380, PRIMARY, &[])?;
    until("it is online", || Ok(sandbox.field(PRIMARY, "slave0")?.contains("state=online")))?;
    let end = Instant::now() + Duration::from_secs(3);
    while Instant::now() < end {
        let line = sandbox.field(PRIMARY, "slave0")?;
        let at = "ip=127.0.0.1,port=6380,state=online,offset=";
        let lag = line.rsplit("lag=").next().unwrap_or_default();
        ensure!(line.starts_with(at) && ["0", "1"].contains(&lag), "{line}");
        std::thread::sleep(Duration::from_millis(200));
    }
    let names = |text: &str| -> String {
        let names: Vec<_> = text.lines().filter_map(|line| line.split(':').next()).collect();
        names.join(" ")
    };
    let primary = names(&sandbox.query(PRIMARY, "info replication")?);
    let replica = names(&sandbox.query(6380, "info replication")?);
    for name in ["connected_slaves", "slave0", "repl_backlog_active", "repl_backlog_histlen"] {
        ensure!(primary.contains(name), "{name}: {primary}");
    }
    for name in ["master_host", "master_port", "master_link_status"] {
        ensure!(replica.contains(name), "{name}: {replica}");
    }
    ensure!(!replica.contains("master_link_down_since_seconds"), "{replica}");
    sandbox.fact("primary", primary);
    sandbox.fact("replica", replica);
    sandbox.query(PRIMARY, "config set min-slaves-to-write 1")?;
    sandbox.fact("good", sandbox.field(PRIMARY, "min_slaves_good_slaves")?);
    sandbox.kill(PRIMARY);
    until("the link is down", || Ok(sandbox.field(6380, "master_link_status")? == "down"))?;
    let since = sandbox.field(6380, "master_link_down_since_seconds")?;
    ensure!(since.parse::<u64>().is_ok(), "{since}");
    Ok(())
}

pub(super) fn busy(sandbox: &mut Sandbox) -> Result<()> {
    let both = "--repl-timeout 5 --repl-ping-slave-period 1 --enable-debug-command yes";
    let both: Vec<&str> = both.split(' ').chain(["--save", ""]).collect();
    sandbox.serve(PRIMARY, &both)?;
    sandbox.query(PRIMARY, &format!("debug populate {KEYS}"))?;
    sandbox.serve_replica(REPLICA, PRIMARY, &both)?;
    for port in [REPLICA, REPLICA, PRIMARY, PRIMARY] {
        sandbox.sh(&format!("redis-cli -p {port} keys '*' > /dev/null"))?;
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
    Ok(())
}
