//! The Redis Cluster control plane: slot ownership, failure detection and failover.
//!
//! It is a state machine that runs alongside the data plane. It speaks the cluster bus protocol,
//! maintains nodes.conf, and sends the data plane the [`topology`] to serve. [`message`] defines
//! the messages between the two planes. The control plane never sees a key or a client.
//!
//! Four components decide. Each owns private state, and is passed what else it needs:
//!
//! | Module | Question |
//! |---|---|
//! | `detection` | Which nodes have failed? |
//! | `election` | Which replica claims the slots of a failed primary? |
//! | `ownership` | Whose claim to a slot wins? |
//! | `lease` | Until when may this primary write? |
//!
//! `flows` connects them with the bus, nodes.conf and the data plane. To verify that a slot has one
//! writer, read `lease`. Every safety rule has a name in [`Rule`].
//!
//! Of a deployment, this crate knows only that a shard can be
//! [elected externally](message::ExternalElection).
#![no_std]
#![forbid(unsafe_code)]
extern crate alloc;
#[cfg(test)]
extern crate std;

mod admission;
mod announcer;
mod bus;
mod cluster;
mod command;
mod config;
mod data_plane;
mod detection;
mod election;
mod epochs;
mod flows;
mod lease;
pub mod markers;
mod members;
pub mod message;
pub mod notes;
mod ownership;
mod recovery;
mod rule;
mod storage;
mod throttle;
pub mod topology;
mod version;

pub use admission::BusAccess;
pub use bus::{BusStats, TOKENS};
pub use cluster::Cluster;
pub use config::{Announce, Config, Setup, Transport};
pub use rule::{Mark, Rule};
pub use storage::FILES;
pub use storage::nodes_conf::check_nodes_conf;
pub use topology::{NodeId, NodeView, Topology};
