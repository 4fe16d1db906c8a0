//! The Sentinel tutorial with three Sentinels.

use super::sandbox::{Sandbox, until};
use anyhow::{Result, ensure};
use std::fs;
use testkit::try_until;

const PRIMARY: u16 = 6379;
/// The primary and its replicas.
pub(super) const SERVERS: [u16; 3] = [PRIMARY, 6380, 6381];
pub(super) const SENTINELS: [u16; 3] = [26379, 26380, 26381];
/// The file of the first Sentinel.
pub(super) const CONFIG: &str = "port 26379
sentinel monitor mymaster 127.0.0.1 6379 2
sentinel down-after-milliseconds mymaster 3000
sentinel failover-timeout mymaster 10000
";
/// What a failover says, in this order.
const EVENTS: [&str; 8] = [
    "+sdown master mymaster 127.0.0.1 6379",
    "+odown master mymaster 127.0.0.1 6379 #quorum",
    "+try-failover master",
    "+elected-leader master",
    "+selected-slave slave",
    "+promoted-slave slave",
    "+failover-end master",
    "+switch-master mymaster 127.0.0.1 6379 127.0.0.1 63",
];

pub(super) fn three(sandbox: &mut Sandbox) -> Result<()> {
    group(sandbox)?;
    sandbox.fact("quorum", sandbox.query(26379, "sentinel ckquorum mymaster")?);
    sandbox.fact("get", sandbox.query(26379, "get a")?);
    sandbox.kill(PRIMARY);
    until("all name another primary", || Ok(primary(sandbox)? != PRIMARY))?;
    until("one has led it", || {
        let logs = SENTINELS.map(|port| sandbox.log(port).unwrap_or_default());
        Ok(logs.iter().any(|log| is_told(log)))
    })?;
    sandbox.serve(PRIMARY, &[])?;
    until("the old one is a replica", || Ok(sandbox.field(PRIMARY, "role")? == "slave"))?;
    copied(sandbox)
}

/// Starts a primary with two replicas, and three Sentinels that know all of them.
pub(super) fn group(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.serve(PRIMARY, &[])?;
    for port in &SERVERS[1..] {
        sandbox.serve(*port, &["--slaveof", "127.0.0.1", "6379"])?;
    }
    until("both follow", || Ok(sandbox.field(PRIMARY, "connected_slaves")? == "2"))?;
    for port in SENTINELS {
        let text = CONFIG.replace("26379", &port.to_string());
        fs::write(sandbox.path(&format!("sentinel-{port}.conf")), text)?;
        watch(sandbox, port)?;
    }
    complete(sandbox).map(drop)
}

/// Waits until the Sentinels agree on the primary, and returns its port.
pub(super) fn primary(sandbox: &Sandbox) -> Result<u16> {
    try_until("the Sentinels agree", || {
        let [one, two, three] = SENTINELS.map(|port| {
            let reply = sandbox.query(port, "sentinel get-master-addr-by-name mymaster").ok()?;
            reply.lines().nth(1)?.parse().ok()
        });
        Ok(one.filter(|_| one == two && one == three))
    })
}

/// Like [`primary`], once the primary has both replicas and each Sentinel knows all processes.
pub(super) fn complete(sandbox: &Sandbox) -> Result<u16> {
    try_until("the group is complete", || {
        let primary = primary(sandbox)?;
        let line =
            format!("name=mymaster,status=ok,address=127.0.0.1:{primary},slaves=2,sentinels=3");
        let knows_all = |port| sandbox.field(port, "master0").is_ok_and(|field| field == line);
        let has_replicas = sandbox.field(primary, "connected_slaves")? == "2";
        Ok((has_replicas && SENTINELS.into_iter().all(knows_all)).then_some(primary))
    })
}

fn watch(sandbox: &mut Sandbox, port: u16) -> Result<()> {
    let mut command = sandbox.program(sandbox.side, "redis-sentinel");
    command.arg(sandbox.path(&format!("sentinel-{port}.conf")));
    sandbox.spawn(port, command)?.wait_until_loaded(port)
}

/// Whether a log has all events of a failover, in their order.
fn is_told(log: &str) -> bool {
    let mut rest = log;
    EVENTS.iter().all(|event| {
        let found = rest.split_once(event);
        rest = found.map_or("", |(_, rest)| rest);
        found.is_some()
    })
}

/// A file that is copied after its first start has the id of the first one.
fn copied(sandbox: &mut Sandbox) -> Result<()> {
    sandbox.sh("sed s/26379/26382/ sentinel-26379.conf > sentinel-26382.conf")?;
    watch(sandbox, 26382)?;
    let ids = [26379, 26382].map(|port| sandbox.query(port, "sentinel myid").unwrap_or_default());
    ensure!(ids[0] == ids[1], "{ids:?}");
    let told = until("somebody says so", || {
        Ok(sandbox.log(26382)?.contains("sentinel myid")
            || sandbox.log(26379)?.contains("sentinel myid"))
    });
    sandbox.fact("copied", if told.is_ok() { "told" } else { "not told" });
    Ok(())
}
