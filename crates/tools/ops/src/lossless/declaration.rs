//! The `deployment-*` directives that describe running servers, so that the manager keeps them as
//! they are.

use crate::lossless::error::{Error, Result};
use client::reply::field;
use client::{Address, Connector, address};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use survey::{Deployment, Node, name};

/// The most replicas per shard that a deployment accepts.
const MAX_REPLICAS: usize = 15;
/// A deployment needs this many servers as witnesses.
const MIN_SERVERS: usize = 3;

/// The directives that all servers of a deployment have in common.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Declaration {
    pub(super) name: String,
    /// The entries of `deployment-peers`.
    pub(super) peers: Vec<String>,
    pub(super) shards: usize,
    pub(super) replicas: usize,
}

/// How many servers there are.
#[derive(Clone, Copy)]
pub(crate) struct ServerCounts {
    pub(crate) shards: usize,
    /// The servers that may hold data, including the primaries.
    pub(crate) with_data: usize,
    /// The most replicas that one shard has.
    pub(crate) most_replicas: usize,
    pub(crate) witnesses_only: usize,
}

impl ServerCounts {
    /// The highest `deployment-replicas` that needs neither a further server nor a further copy.
    ///
    /// # Errors
    /// The servers are too few for a deployment.
    pub(crate) fn replicas(self) -> Result<usize> {
        let ServerCounts { shards, with_data, most_replicas, witnesses_only } = self;
        if with_data < 2 * shards {
            return Err(Error::Refused(format!(
                "Lossless mode needs a replica for each primary, so {} servers with data instead \
                 of {with_data}. Add the missing replicas.",
                2 * shards
            )));
        }
        if with_data + witnesses_only < MIN_SERVERS {
            return Err(Error::Refused(String::from(
                "Lossless mode needs three Holdfast servers as witnesses. Add a replica, or start \
                 an empty server on a third host and name it with --witnesses.",
            )));
        }
        Ok((with_data / shards - 1).min(most_replicas).clamp(1, MAX_REPLICAS))
    }
}

impl Declaration {
    /// Reads the directives of a server that has them.
    pub(super) fn read(connector: &Connector, node: &Node) -> client::Result<Self> {
        let mut connection = connector.connect(node.endpoint())?;
        let reply = connection.query(&["CONFIG", "GET", "deployment-*"])?;
        let read = || {
            let peers = field(&reply, "deployment-peers")?;
            Some(Declaration {
                name: field(&reply, "deployment-name")?,
                peers: peers.split_whitespace().map(String::from).collect(),
                shards: field(&reply, "deployment-shards")?.parse().ok()?,
                replicas: field(&reply, "deployment-replicas")?.parse().ok()?,
            })
        };
        read().ok_or_else(|| connection.unexpected(&reply))
    }

    /// Adds a server to the peers, unless an entry leads to it.
    pub(super) fn add_peer(&mut self, deployment: &Deployment, node: &Node) {
        if !self.peers.iter().any(|entry| leads_to(entry, node)) {
            self.peers.push(name(peer_address(deployment, node)));
        }
    }

    /// The names and values for CONFIG SET.
    pub(super) fn directives(&self) -> Vec<(&'static str, String)> {
        vec![
            ("deployment-name", self.name.clone()),
            ("deployment-peers", self.peers.join(" ")),
            ("deployment-shards", self.shards.to_string()),
            ("deployment-replicas", self.replicas.to_string()),
        ]
    }
}

/// Whether an entry of `deployment-peers` leads to this server, among others or alone.
pub(super) fn leads_to(entry: &str, node: &Node) -> bool {
    let Ok(address) = address::parse_or(entry, node.address.1) else { return false };
    let is_node = |socket: SocketAddr| node.is_at(&(socket.ip().to_string(), socket.port()));
    node.is_at(&address) || address.to_socket_addrs().is_ok_and(|mut all| all.any(is_node))
}

/// The address at which the other servers reach a server.
pub(super) fn peer_address<'d>(deployment: &Deployment, node: &'d Node) -> &'d Address {
    let is_loopback = |address: &&Address| {
        deployment.host_of(address).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    };
    // The first address may be the one that the operator typed, which no peer needs to reach.
    let addresses = node.addresses().skip(1).chain([&node.address]);
    addresses.min_by_key(is_loopback).unwrap_or(&node.address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_declared_replicas_are_those_that_every_shard_can_have() {
        let replicas = |shards, with_data, most_replicas, witnesses_only| {
            ServerCounts { shards, with_data, most_replicas, witnesses_only }.replicas().ok()
        };
        assert_eq!(replicas(1, 3, 2, 0), Some(2));
        assert_eq!(replicas(1, 2, 1, 1), Some(1));
        assert_eq!(replicas(1, 20, 19, 0), Some(MAX_REPLICAS));
        // One shard has a second replica.
        assert_eq!(replicas(3, 7, 2, 0), Some(1));
        // Primaries without slots become the missing replicas, or spares.
        assert_eq!(replicas(3, 6, 0, 0), Some(1));
        assert_eq!(replicas(3, 9, 1, 0), Some(1));
        assert_eq!([replicas(1, 2, 1, 0), replicas(1, 1, 0, 3), replicas(3, 5, 1, 0)], [None; 3]);
    }
}
