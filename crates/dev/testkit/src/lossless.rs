//! Turns running servers into a deployment, and checks that its shards are complete.

use crate::connection::{check_field, field};
use crate::{Server, eventually};
use anyhow::{Context, Result, ensure};

/// The directives whose defaults differ in a deployment, and which [`enable`] keeps.
const KEPT: [&str; 4] =
    ["appendonly", "appendfsync", "lossless-auto-takeover", "min-replicas-to-write"];

/// Declares these shards' servers as the deployment `name`, with further witnesses that get no
/// data, and waits for the manager. Unlike `holdfast lossless enable`, it keeps the persistence.
/// The longest lease keeps the primaries in their roles while other tests use the CPUs.
pub fn enable(name: &str, shards: usize, servers: &[&Server], witnesses: &[&Server]) -> Result<()> {
    // Among equals, the manager chooses the first peers as witnesses.
    let all = [witnesses, servers].concat();
    let peers = Vec::from_iter(all.iter().map(|server| server.address().0.to_string())).join(" ");
    let (replicas, shards) = ((servers.len() / shards - 1).to_string(), shards.to_string());
    for (index, server) in all.iter().enumerate() {
        let mut connection = server.connect()?;
        for directive in KEPT {
            let reply = connection.show(&format!("CONFIG GET {directive}"))?;
            let value = reply.trim_end_matches(']').rsplit(' ').next().context("no value")?;
            connection.expect_ok(&["CONFIG", "SET", directive, value])?;
        }
        let directives = [
            ["CONFIG", "SET"],
            ["lossless-lease", "3000"],
            ["deployment-name", name],
            ["deployment-peers", &peers],
            ["deployment-shards", &shards],
            ["deployment-replicas", &replicas],
            ["deployment-witness-only", if index < witnesses.len() { "yes" } else { "no" }],
        ];
        connection.expect_ok(directives.as_flattened())?;
    }
    for server in all {
        eventually("the deployment has formed", || {
            let info = server.query("INFO deployment")?;
            check_field(&info, "deployment_ready", "1")?;
            check_field(&info, "deployment_state", "ok")
        })?;
        // A server without a configuration file remembers the declaration by itself.
        server.connect()?.show("CONFIG REWRITE")?;
    }
    Ok(())
}

/// Fails unless each replica is in sync, and each primary is serving, with all its connected
/// replicas in sync and all its witnesses intact.
pub fn check_complete<'a>(servers: impl IntoIterator<Item = &'a Server>) -> Result<()> {
    for server in servers {
        let info = server.query("INFO replication")?;
        check_info(&info).with_context(|| format!("port {}", server.port))?;
    }
    Ok(())
}

fn check_info(info: &str) -> Result<()> {
    check_field(info, "lossless_in_sync", "1")?;
    if field(info, "role") != Some("master") {
        return Ok(());
    }
    let replicas: usize = field(info, "connected_slaves").unwrap_or_default().parse()?;
    check_field(info, "lossless_copies", &(replicas + 1).to_string())?;
    check_field(info, "lossless_serving", "1")?;
    check_field(info, "lossless_witness_change", "0")?;
    for line in info.lines().filter(|line| line.starts_with("lossless_witness")) {
        ensure!(!line.contains("state=") || line.contains("state=ok"), "INFO has {line}");
    }
    Ok(())
}
