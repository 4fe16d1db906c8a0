//! The Sentinels of a deployment, which call their primary `db`.

use super::connection::{connect, connect_as};
use super::node::Node;
use super::setup::{Setup, Shard};
use super::{program, wait_for};
use anyhow::{Context, Result, ensure};
use testkit::Program;
use testkit::client::show;
use wire::value::Value;

/// Starts three for a primary.
pub(super) fn start(primary: &Node, host: &str, directives: &str) -> Vec<Node> {
    // They would otherwise learn of the replicas with their second INFO, ten seconds later.
    wait_for("the replicas to connect", || primary.check("connected_slaves", "2"));
    let directives = format!("{directives}\nsentinel monitor db {host} {} 2", primary.port);
    (0..3).map(|_| Node::sentinel(&directives)).collect()
}

/// The port to which the Sentinel at `port` sends clients.
pub(super) fn named_primary(port: u16) -> Result<u16> {
    let reply = connect_as("app", port)?.show("SENTINEL GET-MASTER-ADDR-BY-NAME db")?;
    Ok(reply.trim_end_matches(']').rsplit(' ').next().context("a port")?.parse()?)
}

/// Fails unless every Sentinel names this primary and could fail over to each of its replicas.
pub(super) fn check(setup: &Setup, shard: &Shard) -> Result<()> {
    let port = |server: usize| format!(" port {} ", setup.servers[server].port);
    for sentinel in setup.sentinels.iter().filter(|sentinel| sentinel.is_running()) {
        let mut connection = connect(sentinel.port)?;
        let primary = connection.show("SENTINEL MASTER db")?;
        for expected in [&port(shard.primary), " flags master ", " num-other-sentinels 2 "] {
            ensure!(primary.contains(expected), "Sentinel {}: {primary}", sentinel.port);
        }
        let Value::Array(listed) = connection.call("SENTINEL REPLICAS db")? else {
            anyhow::bail!("Sentinel {} lists no replicas", sentinel.port);
        };
        let listed: Vec<String> = listed.iter().map(show).collect();
        for replica in &shard.replicas {
            let entries: Vec<_> =
                listed.iter().filter(|one| one.contains(&port(*replica))).collect();
            let is_good = |one: &str| one.contains(" flags slave ") && one.contains("-status ok ");
            let is_listed_once = matches!(entries[..], [one] if is_good(one));
            ensure!(is_listed_once, "Sentinel {}: {listed:?}", sentinel.port);
        }
    }
    Ok(())
}

impl Setup {
    /// Runs SENTINEL FAILOVER and waits for its end; the old primary.
    pub(crate) fn sentinel_failover(&self) -> usize {
        // Redis Sentinel promotes a replica while the primary still accepts writes, and loses them.
        let shards = if program() == Program::Redis { self.quiesce() } else { self.settle() };
        let old = shards[0].primary;
        self.sentinels[0].run("SENTINEL FAILOVER db");
        wait_for("the old primary to be a replica", || self.servers[old].check("role", "slave"));
        assert_ne!(self.settle()[0].primary, old);
        self.writer.resume();
        old
    }
}
