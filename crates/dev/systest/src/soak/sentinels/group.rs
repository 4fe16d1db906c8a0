//! A primary with two replicas, and the Sentinels that monitor them.

use super::super::servers::server;
use anyhow::{Context, Result, ensure};
use testkit::connection::Address;
use testkit::sentinel::{self, NAME};
use testkit::{Program, Server, ServerOptions, eventually, lossless, replication};

/// Servers, and as many Sentinels.
const COUNT: usize = 3;
/// Re-enables replication PINGs, which the shared options disable, to keep idle links alive.
const PINGS: [&str; 2] = ["--repl-ping-replica-period", "10"];

/// See the module's documentation.
pub(super) struct Group {
    servers: Vec<Server>,
    sentinels: Vec<Server>,
    is_lossless: bool,
}

impl Group {
    /// Starts a group without data. In lossless mode, the Sentinels are the witnesses.
    pub(super) fn start(program: Program, is_lossless: bool) -> Result<Self> {
        let primary = server(program).args(&PINGS).try_start()?;
        let port = primary.port;
        let mut group = Group { servers: vec![primary], sentinels: Vec::new(), is_lossless };
        for _ in 1..COUNT {
            let replicaof = ["--replicaof", "127.0.0.1", &port.to_string()];
            group.servers.push(server(program).args(&PINGS).args(&replicaof).try_start()?);
        }
        // A Sentinel asks for a primary's replicas every ten seconds.
        eventually("the replicas are connected", || replication::primary(&group.servers))?;
        let config = format!(
            "sentinel monitor {NAME} 127.0.0.1 {port} 2\n\
             sentinel down-after-milliseconds {NAME} 3000\n\
             sentinel failover-timeout {NAME} 10000"
        );
        for _ in 0..COUNT {
            group.sentinels.push(ServerOptions::new(program).sentinel(&config).try_start()?);
        }
        if is_lossless {
            lossless::enable(&group.servers[0], &group.sentinels)?;
        }
        Ok(group)
    }

    /// The addresses of the Sentinels.
    pub(super) fn sentinels(&self) -> Vec<Address> {
        self.sentinels.iter().map(Server::address).collect()
    }

    /// The server at this port.
    pub(super) fn at(&mut self, port: u16) -> Result<&mut Server> {
        let server = self.servers.iter_mut().find(|server| server.port == port);
        server.context("the Sentinels name an unknown server")
    }

    /// Retries the manual failover until a Sentinel accepts it.
    pub(super) fn hand_over(&self) -> Result<()> {
        let command = format!("SENTINEL FAILOVER {NAME}");
        eventually("a manual failover begins", || self.sentinels[0].query(&command).map(drop))
    }

    /// Waits until all Sentinels name another primary than this one.
    pub(super) fn replaced(&self, old: u16) -> Result<()> {
        eventually("another server is the primary", || {
            for sentinel in &self.sentinels {
                let Address(named) = sentinel::primary_address(&mut sentinel.connect()?)?;
                ensure!(named.port() != old, "Sentinel {} names the old primary", sentinel.port);
            }
            Ok(())
        })
    }

    /// Waits until all servers and Sentinels agree on the primary, and returns its port.
    pub(super) fn settle(&self) -> Result<u16> {
        eventually("the group recovers", || {
            let primary = &self.servers[replication::primary(&self.servers)?];
            sentinel::check_agreement(&self.sentinels, primary, COUNT - 1)?;
            if self.is_lossless {
                lossless::check_complete(&self.servers)?;
            }
            Ok(primary.port)
        })
    }
}
