//! Lossless mode, which `RUNBOOK_LOSSLESS=yes` enables in every deployment.

use super::connection::PASSWORD;
use super::deployment::{Deployment, Shard, Topology};
use super::{Security, run_tool, wait_for};
use anyhow::{Result, ensure};
use std::process::Command;
use testkit::holdfast;

pub(crate) fn is_lossless() -> bool {
    match std::env::var("RUNBOOK_LOSSLESS").as_deref() {
        Err(_) | Ok("no") => false,
        Ok("yes") => true,
        Ok(other) => panic!("RUNBOOK_LOSSLESS is 'yes' or 'no', not '{other}'"),
    }
}

/// The directives with which a server authenticates to Sentinels, whose password is their own.
pub(super) fn sentinel_credentials() -> String {
    let user = if Security::selected() == Security::Password { "\"\"" } else { "witness" };
    format!("lossless-witness-user {user}\nlossless-witness-password {PASSWORD}")
}

/// Fails unless every shard with slots serves, and has all its running replicas in sync.
pub(super) fn check(deployment: &Deployment, shards: &[Shard]) -> Result<()> {
    for shard in shards.iter().filter(|shard| !shard.slots.is_empty()) {
        let primary = &deployment.servers[shard.primary];
        primary.check("lossless_serving", "1")?;
        primary.check("lossless_copies", &(1 + shard.replicas.len()).to_string())?;
        for replica in &shard.replicas {
            deployment.servers[*replica].check("lossless_in_sync", "1")?;
        }
    }
    Ok(())
}

impl Deployment {
    /// Runs `holdfast lossless enable` with these options.
    pub(crate) fn enable_lossless(&self, options: &[&str]) {
        let seed = match self.topology {
            Topology::Sentinel => self.sentinels[0].address(),
            _ => self.entry_point(),
        };
        run_tool(Command::new(holdfast()).args(["lossless", "enable", &seed]).args(options));
    }

    /// Sends LOSSLESS TAKEOVER to the primaries of these shards, once their witnesses are up.
    pub(crate) fn take_over(&self, shards: &[Shard]) {
        for shard in shards {
            wait_for("the takeover", || {
                let reply = self.servers[shard.primary].text("LOSSLESS TAKEOVER")?;
                ensure!(reply == "+OK", "{reply}");
                Ok(())
            });
        }
    }

    /// The lossless directives of the running servers, for a tool that does not copy them.
    pub(super) fn lossless_directives(&self) -> String {
        let (_, node) = self.running().next().expect("a running node");
        let reply = node.run("CONFIG GET lossless-witnesses");
        let witnesses = reply.trim_start_matches("[lossless-witnesses ").trim_end_matches(']');
        format!("lossless yes\nlossless-witnesses \"{witnesses}\"")
    }
}
