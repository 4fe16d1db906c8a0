//! Routing messages to the proxy.

use crate::Target;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use machine::Token;

/// Tells the proxy where to forward the connections to a port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Route {
    /// The name of the route.
    pub name: String,
    /// The port to listen on; 0 removes the route.
    pub port: u16,
    /// The server. Port 0 means that none is known, so that clients wait for one.
    pub target: Target,
    /// If the sender of the route is that server: its listener, which gets the sockets of new
    /// clients. It then has to close them when the route changes.
    pub listener: Option<Token>,
}

/// Tells the proxy that the server of the named route is about to be replaced, without any loss.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HoldRoute(pub String);

/// How a node's own proxy uses TLS: a message to the proxy in the same process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProxyTransport {
    /// Its clients use TLS.
    pub listens_with_tls: bool,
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
}
