//! A self-managing deployment of three servers on this host, for benchmarks and load tests.

use crate::{Program, Server, ServerOptions, ports, try_wait_until};
use anyhow::{Context, Result};
use std::path::Path;

/// The name in tables, and the directives, of each topology.
pub const TOPOLOGIES: [(&str, &str); 2] = [("replica set", ""), ("cluster", "cluster-enabled yes")];
/// From a client port to its `proxy-port`.
const PROXY_OFFSET: u16 = 500;

/// A primary and two replicas, without persistence.
pub struct Deployment {
    /// In the order of their ports.
    pub servers: Vec<Server>,
}

impl Deployment {
    /// Starts the servers from this executable, and waits until all are in sync. They write no
    /// files unless `directives` ask for that, so that a measurement names its persistence.
    pub fn start(executable: &Path, directives: &str) -> Result<Self> {
        let first = ports::reserve_range(3);
        let peers = Vec::from_iter((first..first + 3).map(|port| format!("127.0.0.1:{port}")));
        let start = |port| {
            let text = format!(
                "deployment-name shop\ndeployment-peers {}\ndeployment-replicas 2\nsave \"\"\n\
                 appendonly no\nproxy-port {}\n{directives}",
                peers.join(" "),
                port + PROXY_OFFSET
            );
            let mut options = ServerOptions::new(Program::Holdfast).port(port).config(&text);
            options.executable = Some(executable.into());
            options.try_start()
        };
        let deployment = Self { servers: (first..first + 3).map(start).collect::<Result<_>>()? };
        deployment.settle()?;
        Ok(deployment)
    }

    /// Waits until all servers are in sync.
    pub fn settle(&self) -> Result<()> {
        self.servers.iter().try_for_each(|server| {
            try_wait_until("the deployment is ready", || {
                let info = server.query("INFO deployment")?;
                Ok(info.contains("deployment_ready:1") && info.contains("deployment_state:ok"))
            })
        })
    }

    /// The index of the primary.
    pub fn primary(&self) -> Result<usize> {
        self.servers.iter().position(|server| server.has_role("master")).context("no primary")
    }

    /// The `proxy-port` of the server with this index.
    pub fn proxy_port(&self, index: usize) -> u16 {
        self.servers[index].port + PROXY_OFFSET
    }
}
