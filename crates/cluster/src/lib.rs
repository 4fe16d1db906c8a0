//! The Redis Cluster control plane: slot ownership, failure detection and failover.
//!
//! It is a state machine that runs alongside the data plane. It speaks the cluster bus protocol,
//! maintains nodes.conf, and sends the data plane the [`topology`] to serve. [`mail`] defines the
//! messages between the two planes. The control plane never sees a key or a client.
#![no_std]
#![forbid(unsafe_code)]
extern crate alloc;
#[cfg(test)]
extern crate std;

mod cluster;
mod command;
mod config;
mod election;
mod failure;
mod gone;
mod gossip;
mod handoff;
mod handshake;
mod health;
mod inheritance;
mod label;
mod lease;
mod link;
mod links_reply;
pub mod mail;
mod manual;
mod members;
mod messages;
mod migration;
mod moving;
mod nodes_conf;
mod notes;
mod open;
mod picture;
mod receive;
mod recovery;
mod slots;
mod stepdown;
mod store;
mod takeover;
pub mod topology;
mod traffic;
mod version;
mod voice;
mod voting;

pub use cluster::Cluster;
pub use config::{Announce, Config, Setup};
pub use link::TOKENS;
pub use store::FILES;
pub use topology::{NodeId, NodeView, Topology};
pub use traffic::Traffic;
