//! The client that writes a new key every few milliseconds throughout a procedure.

use super::connection::connect_as;
use super::{Setup, Topology, sentinel, wait_for};
use anyhow::ensure;
use std::time::Duration;
use testkit::{RunningWriters, Writers};

/// Enough writes to reach every shard.
const WRITES: usize = 50;

/// Starts a client that finds the primary as client libraries do, and stays with it until a
/// command fails. `seeds` are the ports of the Sentinels, of cluster nodes, or of the primary.
pub(super) fn start(topology: Topology, seeds: Vec<u16>) -> RunningWriters {
    let connect = move |attempt: usize| {
        let seed = seeds[attempt % seeds.len()];
        match topology {
            Topology::Sentinel => connect_as("app", sentinel::named_primary(seed)?),
            Topology::Standalone | Topology::Cluster => connect_as("app", seed),
        }
    };
    Writers::new(connect)
        .follow_redirects(|address| connect_as("app", address.0.port()))
        .pause(Duration::from_millis(5))
        .spawn()
}

impl Setup {
    /// Waits until every shard has acknowledged further writes.
    pub(crate) fn wait_for_writes(&self) {
        let goal = self.writer.count() + WRITES;
        wait_for("acknowledged writes", || {
            ensure!(self.writer.count() >= goal, "{}", self.writer.failures().last);
            Ok(())
        });
    }
}
