//! The running processes of any topology, and the checks that end every procedure.

use super::connection::{connect, field};
use super::dataset::{self, SLOTS};
use super::node::Node;
use super::{cluster, is_lossless, lossless, sentinel, wait_for, writer};
use anyhow::{Context, Result, ensure};
use testkit::RunningWriters;
use testkit::client::show;
use testkit::connection::Connection;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Topology {
    /// A primary and two replicas.
    Standalone,
    /// The same with three Sentinels.
    Sentinel,
    /// Three primaries with one replica each.
    Cluster,
}

/// A primary and its running replicas, as indexes into [`Setup::servers`].
pub(crate) struct Shard {
    pub(crate) primary: usize,
    pub(crate) replicas: Vec<usize>,
    pub(crate) slots: Vec<u16>,
}

/// Populated servers, their Sentinels, and a client that writes to them.
pub(crate) struct Setup {
    pub(crate) topology: Topology,
    pub(crate) writer: RunningWriters,
    pub(crate) servers: Vec<Node>,
    pub(crate) sentinels: Vec<Node>,
    /// Whether the initial keys should still exist.
    pub(crate) has_dataset: bool,
}

impl Setup {
    /// A populated one with default settings.
    pub(crate) fn start(topology: Topology) -> Self {
        Setup::with(topology, "127.0.0.1", "", "")
    }

    /// One whose primary is known as `host`, with further directives for servers and Sentinels.
    pub(crate) fn with(topology: Topology, host: &str, server: &str, sentinel: &str) -> Self {
        let servers = match topology {
            Topology::Cluster => cluster::create(server),
            _ => {
                let primary = Node::server(server);
                let replica = format!("{server}\nreplicaof {host} {}", primary.port);
                vec![primary, Node::server(&replica), Node::server(&replica)]
            }
        };
        let sentinels = match topology {
            Topology::Sentinel => sentinel::start(&servers[0], host, sentinel),
            _ => Vec::new(),
        };
        let ports = |nodes: &[Node]| Vec::from_iter(nodes.iter().map(|node| node.port));
        let seeds = match topology {
            // The primary of a deployment can change, and the writer then tries the next server.
            Topology::Standalone if !is_lossless() => ports(&servers[..1]),
            Topology::Sentinel => ports(&sentinels),
            _ => ports(&servers),
        };
        let writer = writer::start(topology, seeds);
        let setup = Setup { topology, writer, servers, sentinels, has_dataset: true };
        if is_lossless() && topology != Topology::Cluster {
            wait_for("the replicas to connect", || setup.agreed_shards());
            setup.enable_lossless();
        }
        for shard in setup.settle() {
            let mut connection = setup.connect(shard.primary);
            dataset::populate(&mut connection, &shard.slots);
        }
        setup.wait_for_writes();
        setup
    }

    pub(crate) fn connect(&self, server: usize) -> Connection {
        connect(self.servers[server].port).expect("a connection")
    }

    /// The running servers, with their indexes.
    pub(crate) fn running(&self) -> impl Iterator<Item = (usize, &Node)> {
        self.servers.iter().enumerate().filter(|(_, node)| node.is_running())
    }

    /// Waits until every running process is in service and all agree on the roles.
    #[track_caller]
    pub(crate) fn settle(&self) -> Vec<Shard> {
        wait_for("the servers to settle", || {
            let shards = self.agreed_shards()?;
            if is_lossless() {
                lossless::check(self, &shards)?;
            }
            Ok(shards)
        })
    }

    /// The shards, if all running processes agree on them.
    fn agreed_shards(&self) -> Result<Vec<Shard>> {
        let shards = self.shards()?;
        match self.topology {
            Topology::Cluster => cluster::check(self, &shards)?,
            _ => ensure!(shards.len() == 1, "there are {} primaries", shards.len()),
        }
        if self.topology == Topology::Sentinel {
            sentinel::check(self, &shards[0])?;
        }
        Ok(shards)
    }

    /// The shards, if every replica is in sync with a running primary.
    pub(crate) fn shards(&self) -> Result<Vec<Shard>> {
        let (mut shards, mut replicas) = (Vec::new(), Vec::new());
        for (index, node) in self.running() {
            let (info, port) = (node.text("INFO")?, node.port);
            ensure!(field(&info, "loading") == "0", "port {port} is loading");
            if field(&info, "role") == "slave" {
                ensure!(field(&info, "master_link_status") == "up", "port {port} has no link");
                replicas.push((index, field(&info, "master_port").parse::<u16>()?));
                continue;
            }
            let slots = match self.topology {
                Topology::Cluster => cluster::slots_of(node)?,
                _ => (0..SLOTS).collect(),
            };
            shards.push(Shard { primary: index, replicas: Vec::new(), slots });
        }
        for (replica, port) in replicas {
            let shard = shards.iter_mut().find(|shard| self.servers[shard.primary].port == port);
            shard.context(format!("port {port} is not a primary"))?.replicas.push(replica);
        }
        Ok(shards)
    }

    /// Pauses the writer, and waits until all replicas have caught up.
    #[track_caller]
    pub(crate) fn quiesce(&self) -> Vec<Shard> {
        self.writer.pause();
        let shards = self.settle();
        wait_for("replicas to catch up", || {
            for shard in &shards {
                let info = self.servers[shard.primary].text("INFO")?;
                for replica in &shard.replicas {
                    for name in ["master_replid", "master_repl_offset"] {
                        self.servers[*replica].check(name, field(&info, name))?;
                    }
                }
            }
            Ok(())
        });
        shards
    }

    /// Checks that writes are accepted, and that every server has the initial keys and all
    /// acknowledged writes of its shard.
    #[track_caller]
    pub(crate) fn verify(&self) {
        self.settle();
        self.writer.resume();
        self.wait_for_writes();
        let shards = self.quiesce();
        let written = self.writer.keys();
        for shard in &shards {
            let mut reads = reads_of(&written, shard, |key| key.into());
            for (read, reply) in shard.slots.iter().flat_map(|slot| dataset::reads(*slot)) {
                let key = read.split(' ').nth(1).expect("a key");
                let absent = || (format!("EXISTS {key}"), String::from(":0"));
                reads.push(if self.has_dataset { (read.clone(), reply) } else { absent() });
            }
            self.compare(shard, &reads);
        }
        self.writer.resume();
    }

    /// Checks that no server has these keys of the writer.
    #[track_caller]
    pub(crate) fn verify_absent(&self, keys: &[String]) {
        assert!(!keys.is_empty());
        for shard in &self.quiesce() {
            self.compare(shard, &reads_of(keys, shard, |_| "(null)".into()));
        }
        self.writer.resume();
    }

    #[track_caller]
    fn compare(&self, shard: &Shard, reads: &[(String, String)]) {
        for server in shard.replicas.iter().chain([&shard.primary]) {
            let mut connection = self.connect(*server);
            if self.topology == Topology::Cluster {
                connection.call("READONLY").expect("a reply");
            }
            for batch in reads.chunks(1000) {
                let lines: Vec<&String> = batch.iter().map(|(line, _)| line).collect();
                let replies = connection.pipeline(&lines).expect("replies");
                for ((line, expected), reply) in batch.iter().zip(&replies) {
                    let port = self.servers[*server].port;
                    assert_eq!(show(reply), *expected, "port {port}: {line}");
                }
            }
        }
    }

    /// Stops everything in order: the application, Sentinels, replicas, primaries.
    pub(crate) fn stop_all(&mut self) -> Vec<Shard> {
        let shards = self.quiesce();
        self.sentinels.iter_mut().for_each(Node::stop);
        let replicas = shards.iter().flat_map(|shard| &shard.replicas);
        for server in replicas.chain(shards.iter().map(|shard| &shard.primary)) {
            self.servers[*server].stop();
        }
        shards
    }

    /// Starts every stopped process, except for the server `missing`.
    pub(crate) fn start_all(&mut self, missing: Option<usize>) {
        let servers = self.servers.iter_mut().enumerate();
        let servers = servers.filter(|(index, _)| Some(*index) != missing).map(|(_, node)| node);
        servers.chain(&mut self.sentinels).filter(|node| !node.is_running()).for_each(Node::start);
    }

    /// Starts a further server; its index.
    pub(crate) fn add_server(&mut self, directives: &str) -> usize {
        self.servers.push(Node::server(directives));
        self.servers.len() - 1
    }
}

/// GET for those of the keys that belong to a shard, with the expected replies.
fn reads_of(keys: &[String], shard: &Shard, reply: fn(&str) -> String) -> Vec<(String, String)> {
    let is_own =
        |key: &&String| shard.slots.binary_search(&wire::slot::slot(key.as_bytes())).is_ok();
    keys.iter().filter(is_own).map(|key| (format!("GET {key}"), reply(key))).collect()
}
