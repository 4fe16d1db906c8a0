//! Routing messages to the proxy.

use crate::{Credentials, Target};
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;

/// Tells the proxy where to forward the connections to a port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Route {
    /// The name of the route.
    pub name: String,
    /// The port to listen on; 0 removes the route.
    pub port: u16,
    /// The server. Port 0 means that none is known, so that clients wait for one.
    pub target: Target,
    /// Clients with a public address are rejected. The server sees only the proxy's address.
    pub private_only: bool,
}

/// Tells the proxy that the server of the named route is about to be replaced, without any loss.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HoldRoute(pub String);

/// Tells the proxy that its routes lead to the primary of a replica set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaSetRoute {
    /// `proxy-read-port`, whose clients begin as if they had sent READONLY.
    pub read_port: u16,
    /// The clients of every port do.
    pub prefers_replica: bool,
    /// The nearest in-sync replica.
    pub replica: Option<Target>,
    /// How clients and servers use TLS.
    pub tls: RouteTls,
    /// Each client chooses whether it uses TLS, and `tls` applies only to the servers.
    pub is_tls_optional: bool,
}

/// What the proxy of a replica set does about TLS.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RouteTls {
    /// Neither side uses it.
    Off,
    /// The proxy ends a client's TLS session, and has one of its own with the server.
    Decrypt,
    /// The same, and certificates name users. With these credentials, if any, the proxy may pass
    /// a client's names to the server.
    DecryptWithUsers(Option<Credentials>),
    /// The two sides of a standalone proxy use it independently. Certificates name no users.
    Separate {
        /// Its clients use TLS.
        listens: bool,
        /// Its connections to the servers use TLS.
        connects: bool,
    },
}

/// How a node's own proxy uses TLS: a message to the proxy in the same process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProxyTransport {
    /// Whether its clients use TLS.
    pub listener: machine::TlsMode,
    /// Its connections to the nodes use TLS.
    pub connects_with_tls: bool,
    /// The node's port for such connections.
    pub node_port: u16,
}

/// A node's slot map as its reply to CLUSTER SLOTS: a message to the proxy in the same process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlotMap {
    /// The reply.
    pub reply: Vec<u8>,
    /// The node's own endpoint in it; `None` if another node has the same.
    pub own: Option<Target>,
    /// The node's IP address, which it learns from other nodes.
    pub ip: Option<IpAddr>,
    /// Present if the nodes are a deployment that shares its settings.
    pub deployment: Option<DeploymentMap>,
}

/// What the proxy of a self-managing cluster needs in addition to the slot map.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeploymentMap {
    /// The shards.
    pub shards: Vec<ShardRoute>,
    /// The node may miss a change of the default user, so the proxy must not check passwords.
    pub forwards_passwords: bool,
}

/// The nodes of a shard, by their endpoints in the slot map.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardRoute {
    /// The primary.
    pub primary: Target,
    /// The primary does not answer.
    pub is_failing: bool,
    /// The replicas that answer, the nearest first.
    pub replicas: Vec<Target>,
}
