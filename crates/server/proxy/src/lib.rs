//! Proxies that give a stable address to clients without Sentinel or cluster support.
//!
//! A [`Forwarder`] is a TCP proxy: it forwards each connection to the current target of its port.
//! It receives the targets as [`Route`](connector::Route) messages from a Sentinel in the same
//! process, or from a [`PrimaryDiscovery`] that polls Sentinels. For a replica set, it continues
//! its clients on the next primary, and each of their requests runs exactly once.
//!
//! A [`Relay`] is a request-level proxy: it routes each request by key to a server of a cluster or
//! a twemproxy pool, over connections that clients share. Replies keep the order of the requests.
#![forbid(unsafe_code)]

mod client;
mod client_state;
mod discovery;
mod forwarder;
mod greeting;
mod migration_markers;
mod pairs;
mod poller;
pub mod pools;
mod ports;
mod readers;
mod reads;
mod relay;
mod resumption;

pub use discovery::{DiscoveryConfig, PrimaryDiscovery};
pub use forwarder::{CLOSE_TIMEOUT, CloseClients, Forwarder, Setup};
pub use migration_markers::MigrationMarkers;
pub use relay::Relay;
pub use relay::config::{BackendConfig, Frontend, Seeds, Setup as RelaySetup};
