//! Proxies that give a stable address to clients without Sentinel or cluster support.
//!
//! A [`Forwarder`] is a TCP proxy: it forwards each connection to the current target of its port.
//! It receives the targets as [`Route`](connector::Route) messages from a Sentinel in the same
//! process, from a [`PrimaryDiscovery`] that polls Sentinels, or from a [`DeploymentDiscovery`].
//!
//! A [`Relay`] is a request-level proxy: it routes each request by key to a server of a cluster or
//! a twemproxy pool, over connections that clients share. Replies keep the order of the requests.
//!
//! In a deployment, both continue their clients on the next primary, and each request runs exactly
//! once.
#![forbid(unsafe_code)]

mod client;
mod client_state;
mod deployment_discovery;
mod discovery;
mod forwarder;
mod greeting;
mod maintenance;
mod migration_markers;
mod outcomes;
mod pairs;
mod poller;
pub mod pools;
mod ports;
mod readers;
mod reads;
mod relay;
mod reply_log;
mod resumption;
mod stream_tail;
mod subscriber;
mod suspicion;

pub use deployment_discovery::{DeploymentConfig, DeploymentDiscovery, Topology};
pub use discovery::{DiscoveryConfig, PrimaryDiscovery};
pub use forwarder::{CLOSE_TIMEOUT, CloseClients, Forwarder, Setup};
pub use migration_markers::MigrationMarkers;
pub use reads::ReplicaPreference;
pub use relay::Relay;
pub use relay::config::{BackendConfig, Frontend, Seeds, Setup as RelaySetup};
