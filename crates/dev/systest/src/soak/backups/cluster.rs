//! A deployment of six servers with two or three shards, and the events that happen to it.

use super::workload;
use crate::soak::rng::Rng;
use anyhow::Result;
use std::thread;
use std::time::Duration;
use testkit::connection::{Connection, check_field};
use testkit::deployment::check_settled;
use testkit::{Deployment, eventually};

const SERVERS: u16 = 6;

pub(super) struct ReshardedCluster {
    deployment: Deployment,
    shards: usize,
}

impl ReshardedCluster {
    pub(super) fn start(name: &str, shards: usize, more: &str) -> Result<Self> {
        let directives = format!(
            "cluster-enabled yes\ndeployment-name {name}\ndeployment-shards {shards}\n\
             deployment-replicas 1\nrepl-diskless-sync-delay 0\n{more}"
        );
        let deployment = Deployment::declare_without_password(SERVERS, &directives).try_start()?;
        let cluster = Self { deployment, shards };
        cluster.settle().map(|()| cluster)
    }

    pub(super) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.deployment.first)
    }

    pub(super) fn proxies(&self) -> Vec<u16> {
        (0..SERVERS.into()).map(|index| self.deployment.proxy(index)).collect()
    }

    pub(super) fn counts(&self) -> Result<Vec<usize>> {
        workload::counts(&mut Connection::open(self.deployment.proxy(0))?)
    }

    fn settle(&self) -> Result<()> {
        let shards = self.shards.to_string();
        eventually("the cluster is as declared", || {
            self.deployment.servers.iter().try_for_each(|server| {
                check_settled(&server.query("INFO deployment")?)?;
                check_field(&server.query("CLUSTER INFO")?, "cluster_size", &shards)
            })
        })
    }

    /// Kills a primary, and starts it again.
    pub(super) fn restart(&mut self, rng: &mut Rng) -> Result<()> {
        let primaries = self.deployment.with_role("primary");
        let primary = &mut self.deployment.servers[primaries[rng.below(primaries.len())]];
        primary.process.kill();
        thread::sleep(Duration::from_millis(rng.below(2000) as u64));
        primary.try_restart()?;
        self.settle()
    }

    /// Adds or removes a shard.
    pub(super) fn reshard(&mut self) -> Result<()> {
        self.shards = 5 - self.shards;
        for server in &self.deployment.servers {
            let mut connection = server.connect()?;
            connection.query(&format!("CONFIG SET deployment-shards {}", self.shards))?;
            connection.query("CONFIG REWRITE")?;
        }
        self.settle()
    }
}
