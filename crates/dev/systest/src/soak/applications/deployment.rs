//! The standalone server or cluster that an application uses. Its first primary is killed.

use super::super::mixed::cluster::{Cluster, Settings};
use super::super::servers::server;
use anyhow::Result;
use testkit::{Program, Server};

/// Enables AOF on a standalone server: most applications need their data after a kill.
const KEPT: [&str; 2] = ["--appendonly", "yes"];

/// See the module's documentation.
pub(super) enum Deployment {
    Single(Box<Server>),
    /// Three primaries, followed by their replicas.
    Cluster(Cluster),
}

impl Deployment {
    /// Starts servers without data.
    pub(super) fn start(program: Program, in_cluster: bool) -> Result<Self> {
        if in_cluster {
            let nodes = [program; 3];
            return Cluster::start(Settings::DEFAULT, &nodes, &nodes, None).map(Self::Cluster);
        }
        Ok(Deployment::Single(server(program).args(&KEPT).try_start()?.into()))
    }

    /// What programs are told that it is.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Deployment::Single(_) => "single",
            Deployment::Cluster(..) => "cluster",
        }
    }

    /// The port of the server that will die.
    pub(super) fn port(&self) -> u16 {
        match self {
            Deployment::Single(server) => server.port,
            Deployment::Cluster(cluster) => cluster.port(0),
        }
    }

    /// The first primary dies.
    pub(super) fn kill(&mut self) {
        match self {
            Deployment::Single(server) => server.process.kill(),
            Deployment::Cluster(cluster) => cluster.nodes[0].server.process.kill(),
        }
    }

    /// Restarts the killed server and waits for recovery. A cluster node restarts only after the
    /// failover, since a Redis node would otherwise return as an empty primary.
    pub(super) fn restart(&mut self) -> Result<()> {
        match self {
            Deployment::Single(server) => server.try_restart(),
            Deployment::Cluster(cluster) => {
                cluster.promoted(3)?;
                cluster.restart(0)?;
                cluster.settle()
            }
        }
    }
}
