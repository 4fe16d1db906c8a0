//! Replicas of the servers that a benchmark measures.

use anyhow::{Context, Result};
use testkit::connection::field;
use testkit::measured::CommandLine;
use testkit::{Server, try_wait_until};

/// The command line of a primary or replica whose link survives any lag.
pub(crate) fn configured(program: &CommandLine) -> CommandLine {
    program.with("--repl-diskless-sync-delay 0 --client-output-buffer-limit replica 0 0 0")
}

/// Waits until a replica has applied everything that its primary has written so far.
pub(crate) fn wait_for(primary: &Server, replica: &Server) -> Result<()> {
    let offset = |info: &str| -> Result<u64> {
        Ok(field(info, "master_repl_offset").context("INFO has no offset")?.parse()?)
    };
    let written = offset(&primary.connect()?.query("INFO replication")?)?;
    let mut connection = replica.connect()?;
    try_wait_until("the replica catches up", || {
        let info = connection.query("INFO replication")?;
        let is_up = field(&info, "master_link_status") == Some("up");
        Ok(is_up && offset(&info)? >= written)
    })
}
