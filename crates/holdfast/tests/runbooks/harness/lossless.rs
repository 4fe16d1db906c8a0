//! Lossless mode: with `RUNBOOK_LOSSLESS=yes`, the servers of every topology form a deployment.

use super::connection::connect;
use super::setup::{Setup, Shard, Topology};
use super::{run_tool, wait_for};
use anyhow::{Result, ensure};
use std::process::Command;
use testkit::deployment::check_settled;
use testkit::holdfast;

pub(crate) fn is_lossless() -> bool {
    match std::env::var("RUNBOOK_LOSSLESS").as_deref() {
        Err(_) | Ok("no") => false,
        Ok("yes") => true,
        Ok(other) => panic!("RUNBOOK_LOSSLESS is 'yes' or 'no', not '{other}'"),
    }
}

/// Fails unless every shard with slots serves, and has all its running replicas in sync.
pub(super) fn check(setup: &Setup, shards: &[Shard]) -> Result<()> {
    for shard in shards.iter().filter(|shard| !shard.slots.is_empty()) {
        let primary = &setup.servers[shard.primary];
        primary.check("lossless_serving", "1")?;
        primary.check("lossless_copies", &(1 + shard.replicas.len()).to_string())?;
        for replica in &shard.replicas {
            setup.servers[*replica].check("lossless_in_sync", "1")?;
        }
    }
    Ok(())
}

impl Setup {
    /// Runs `holdfast lossless enable`.
    pub(crate) fn enable_lossless(&self) {
        let seed = match self.topology {
            Topology::Sentinel => self.sentinels[0].address(),
            _ => self.entry_point(),
        };
        run_tool(Command::new(holdfast()).args(["lossless", "enable", &seed]));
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

    /// Starts an empty server, and declares the running servers as the peers on each of them.
    pub(crate) fn add_member(&mut self) {
        let is_cluster = self.topology == Topology::Cluster;
        let name = self.running().next().expect("a server").1.info("deployment_name");
        let name = name.expect("a name");
        self.add_server(if is_cluster { "cluster-enabled yes" } else { "" });
        let peers = Vec::from_iter(self.running().map(|(_, node)| node.address())).join(" ");
        let (shards, replicas) = if is_cluster { ("3", "1") } else { ("1", "2") };
        let directives = [
            ["CONFIG", "SET"],
            ["deployment-name", &name],
            ["deployment-peers", &peers],
            ["deployment-shards", shards],
            ["deployment-replicas", replicas],
        ];
        for (_, node) in self.running() {
            let mut connection = connect(node.port).expect("a connection");
            connection.expect_ok(directives.as_flattened()).expect("the declaration");
            node.run("CONFIG REWRITE");
        }
    }

    /// Waits until the manager has nothing left to do.
    pub(crate) fn wait_for_manager(&self) {
        wait_for("the manager", || {
            self.running().try_for_each(|(_, node)| check_settled(&node.text("INFO")?))
        });
    }

    /// Runs `holdfast scale`.
    pub(crate) fn scale(&self, shards: usize) {
        let shards = &shards.to_string();
        run_tool(Command::new(holdfast()).args(["scale", &self.entry_point(), "--shards", shards]));
    }
}
