//! What a tutorial types to have a primary watched over by three Sentinels, and what
//! other layouts than its own survive.

use super::Tutorial;
use super::stage::{Stage, until};
use crate::soak::layouts;
use anyhow::{Result, ensure};
use std::fs;

pub(crate) const THREE: Tutorial = Tutorial {
    name: "three-sentinels",
    what: "three Sentinels",
    better: &["copied"],
    compares: false,
    run: three,
};
pub(crate) const LAYOUTS: Tutorial = Tutorial {
    name: "sentinel-layouts",
    what: "four layouts under every fault",
    better: &[],
    compares: true,
    run: |stage| layouts::survive(&stage.ours, ""),
};
pub(crate) const ISOLATED: Tutorial = Tutorial {
    name: "partitioned-primary",
    what: "a primary cut off with its client",
    better: &[],
    compares: true,
    run: |stage| layouts::isolated::run(&stage.ours),
};
pub(crate) const ADDRESS: Tutorial = Tutorial {
    name: "virtual-ip",
    what: "an address that moves",
    better: &[],
    compares: true,
    run: |stage| layouts::address::run(&stage.ours),
};

const PRIMARY: u16 = 6379;
/// The primary and its replicas.
pub(super) const SERVERS: [u16; 3] = [PRIMARY, 6380, 6381];
pub(super) const SENTINELS: [u16; 3] = [26379, 26380, 26381];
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

fn three(stage: &mut Stage) -> Result<()> {
    group(stage)?;
    stage.fact("quorum", stage.say(26379, "sentinel ckquorum mymaster")?);
    stage.fact("get", stage.say(26379, "get a")?);
    stage.end(PRIMARY);
    let place = |port| stage.say(port, "sentinel get-master-addr-by-name mymaster");
    until("all name another primary", || {
        let new = place(26379)?;
        Ok(!new.ends_with("\n6379") && place(26380)? == new && place(26381)? == new)
    })?;
    until("one has led it", || {
        let logs = SENTINELS.map(|port| stage.log(port).unwrap_or_default());
        Ok(logs.iter().any(|log| is_told(log)))
    })?;
    stage.serve(stage.side, PRIMARY, &[])?;
    until("the old one is a replica", || Ok(stage.field(PRIMARY, "role")? == "slave"))?;
    copied(stage)
}

/// Starts a primary with two replicas, and three Sentinels that know all of them.
pub(super) fn group(stage: &mut Stage) -> Result<()> {
    stage.serve(stage.side, PRIMARY, &[])?;
    for port in &SERVERS[1..] {
        stage.serve(stage.side, *port, &["--slaveof", "127.0.0.1", "6379"])?;
    }
    until("both follow", || Ok(stage.field(PRIMARY, "connected_slaves")? == "2"))?;
    let text = "port 26379\nsentinel monitor mymaster 127.0.0.1 6379 2\n\
                sentinel down-after-milliseconds mymaster 3000\n\
                sentinel failover-timeout mymaster 10000\n";
    fs::write(stage.path("sentinel-26379.conf"), text)?;
    for port in &SENTINELS[1..] {
        stage.sh(&format!("sed s/26379/{port}/ sentinel-26379.conf > sentinel-{port}.conf"))?;
    }
    for port in SENTINELS {
        watch(stage, port)?;
    }
    let known = |stage: &Stage, port| -> Result<bool> {
        let said = stage.say(port, "sentinel master mymaster")?;
        Ok(said.contains("num-slaves\n2") && said.contains("num-other-sentinels\n2"))
    };
    for port in SENTINELS {
        until("it knows all others", || known(stage, port))?;
    }
    Ok(())
}

fn watch(stage: &mut Stage, port: u16) -> Result<()> {
    let mut command = stage.program(stage.side, "redis-sentinel");
    command.arg(stage.path(&format!("sentinel-{port}.conf")));
    stage.launch(port, command)?;
    until("it answers", || Ok(stage.say(port, "ping")? == "PONG"))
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
fn copied(stage: &mut Stage) -> Result<()> {
    stage.sh("sed s/26379/26382/ sentinel-26379.conf > sentinel-26382.conf")?;
    watch(stage, 26382)?;
    let ids = [26379, 26382].map(|port| stage.say(port, "sentinel myid").unwrap_or_default());
    ensure!(ids[0] == ids[1], "{ids:?}");
    let told = until("somebody says so", || {
        Ok(stage.log(26382)?.contains("sentinel myid")
            || stage.log(26379)?.contains("sentinel myid"))
    });
    stage.fact("copied", if told.is_ok() { "told" } else { "not told" });
    Ok(())
}
