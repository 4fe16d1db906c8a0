//! Enables lossless mode on a running shard, and checks that the shard is complete.

use anyhow::{Result, ensure};
use testkit::client::request;
use testkit::connection::{Address, Connection, field, text};

/// Enables the mode on a primary. Its replicas learn it from the replication stream.
pub(in super::super) fn enable(primary: &mut Connection, witnesses: &[Address]) -> Result<()> {
    let witnesses: Vec<String> = witnesses.iter().map(|address| address.0.to_string()).collect();
    let witnesses = witnesses.join(" ");
    let words = ["CONFIG", "SET", "lossless-witnesses", witnesses.as_str(), "lossless", "yes"];
    primary.write_bytes(&request(&words))?;
    let reply = text(&primary.reply()?);
    ensure!(reply == "OK", "enabling lossless mode: {reply}");
    Ok(())
}

/// Checks a server's INFO replication. A replica must be in sync. A primary must be serving, with
/// all its connected replicas in sync and all its witnesses intact.
pub(in super::super) fn check_complete(info: &str) -> Result<()> {
    expect(info, "lossless_in_sync", "1")?;
    if field(info, "role") != Some("master") {
        return Ok(());
    }
    let replicas: usize = field(info, "connected_slaves").unwrap_or_default().parse()?;
    expect(info, "lossless_copies", &(replicas + 1).to_string())?;
    expect(info, "lossless_serving", "1")?;
    expect(info, "lossless_witness_change", "0")?;
    for line in info.lines().filter(|line| line.starts_with("lossless_witness")) {
        ensure!(!line.contains("state=") || line.contains("state=ok"), "INFO has {line}");
    }
    Ok(())
}

/// Checks a field of INFO or CLUSTER INFO.
pub(super) fn expect(info: &str, name: &str, expected: &str) -> Result<()> {
    let value = field(info, name).unwrap_or("missing");
    ensure!(value == expected, "{name} is {value} instead of {expected}");
    Ok(())
}
