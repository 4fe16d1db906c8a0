//! Enables lossless mode on a running shard, and checks that the shard is complete.

use crate::Server;
use crate::connection::{check_field, field};
use anyhow::{Context, Result, ensure};

/// Enables the mode on a primary. Its replicas learn it from the replication stream.
pub fn enable<'a>(primary: &Server, witnesses: impl IntoIterator<Item = &'a Server>) -> Result<()> {
    let addresses = witnesses.into_iter().map(|witness| witness.address().0.to_string());
    let addresses = addresses.collect::<Vec<_>>().join(" ");
    primary.connect()?.expect_ok(&[
        "CONFIG",
        "SET",
        "lossless-witnesses",
        &addresses,
        "lossless",
        "yes",
    ])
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
