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

mod announce;
mod atomic_migration;
mod bus_stats;
mod cluster;
mod cluster_view;
mod command;
mod config;
mod config_store;
mod election;
mod exit_detection;
mod extensions;
mod failure_detection;
mod gossip;
mod grant_duration;
mod handshake;
mod health;
mod lease;
mod link;
mod links_reply;
mod manual_failover;
pub mod markers;
mod members;
pub mod message;
mod missed_slots;
mod nodes_conf;
mod open_slots;
mod pubsub;
mod ranking;
mod receive;
mod recovery;
mod replica_migration;
mod restart_wait;
mod setslot_replication;
mod slot_handoff;
mod slot_migration;
mod slots;
mod stepdown;
mod takeover;
pub mod topology;
mod transport;
mod version;
mod voting;

pub use bus_stats::BusStats;
pub use cluster::Cluster;
pub use config::{Announce, Config, Setup, Transport};
pub use config_store::FILES;
pub use link::TOKENS;
pub use topology::{NodeId, NodeView, Topology};
