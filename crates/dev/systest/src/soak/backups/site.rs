//! A lossless cluster of six servers on loopback, with two or three shards.

use super::workload;
use crate::soak::rng::Rng;
use anyhow::{Result, ensure};
use std::thread;
use std::time::Duration;
use testkit::connection::Connection;
use testkit::{Program, Server, ServerOptions, eventually, ports};

const SERVERS: u16 = 6;
/// From a client port to its `proxy-port`.
const PROXY: u16 = 500;

pub(super) struct Site {
    servers: Vec<Server>,
    shards: usize,
}

impl Site {
    pub(super) fn start(shards: usize, more: &str) -> Result<Self> {
        let first = ports::reserve_range(10);
        let peers: Vec<String> = (0..SERVERS).map(|n| format!("127.0.0.1:{}", first + n)).collect();
        let start = |port: u16| {
            let text = format!(
                "cluster-enabled yes\ndeployment-name site-{first}\ndeployment-peers {}\n\
                 deployment-shards {shards}\ndeployment-replicas 1\nproxy-port {}\n\
                 repl-diskless-sync-delay 0\n{more}",
                peers.join(" "),
                port + PROXY
            );
            ServerOptions::new(Program::Holdfast).port(port).config(&text).try_start()
        };
        let site =
            Site { servers: (first..first + SERVERS).map(start).collect::<Result<_>>()?, shards };
        site.settle().map(|()| site)
    }

    pub(super) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.servers[0].port)
    }

    pub(super) fn proxies(&self) -> Vec<u16> {
        self.servers.iter().map(|server| server.port + PROXY).collect()
    }

    pub(super) fn counts(&self) -> Result<Vec<usize>> {
        workload::counts(&mut Connection::open(self.proxies()[0])?)
    }

    fn settle(&self) -> Result<()> {
        let size = format!("cluster_size:{}", self.shards);
        eventually("the cluster is as declared", || {
            self.servers.iter().try_for_each(|server| {
                let mut connection = server.connect()?;
                let info =
                    connection.query("INFO deployment")? + &connection.query("CLUSTER INFO")?;
                let lines = ["deployment_ready:1", "deployment_state:ok", &size];
                ensure!(lines.iter().all(|line| info.contains(line)), "{info}");
                Ok(())
            })
        })
    }

    /// Kills a primary, and starts it again.
    pub(super) fn restart(&mut self, rng: &mut Rng) -> Result<()> {
        let is_primary = |server: &&mut Server| {
            server
                .query("INFO deployment")
                .is_ok_and(|info| info.contains("deployment_role:primary"))
        };
        let mut primaries: Vec<_> = self.servers.iter_mut().filter(is_primary).collect();
        let index = rng.below(primaries.len());
        primaries[index].process.kill();
        thread::sleep(Duration::from_millis(rng.below(2000) as u64));
        primaries[index].try_restart()?;
        self.settle()
    }

    /// Adds or removes a shard.
    pub(super) fn reshard(&mut self) -> Result<()> {
        self.shards = 5 - self.shards;
        for server in &self.servers {
            let mut connection = server.connect()?;
            connection.query(&format!("CONFIG SET deployment-shards {}", self.shards))?;
            connection.query("CONFIG REWRITE")?;
        }
        self.settle()
    }
}
