//! Planning for cluster administration: takes a topology, returns steps.
//!
//! A [`Topology`] holds each node's own view of the cluster. A plan turns it into an ordered list
//! of [`Step`]s: commands to nodes, keys to migrate, and messages for the operator. Steps use only
//! standard cluster commands, so they work on Redis, Valkey and Holdfast nodes.
//!
//! Every plan keeps two invariants. A step that may lose data is refused or needs confirmation.
//! Wherever execution is interrupted, at most [`MAX_BATCH_SLOTS`] slots are open, and [`fix`]
//! closes them with every key on exactly one node.
//!
//! This crate does no I/O; `ops` executes the plans.
#![forbid(unsafe_code)]

pub mod create;
pub mod fix;
pub mod json;
pub mod members;
mod node;
pub mod primaries;
pub mod rebalance;
pub mod rebalance_by_cost;
pub mod reshard;
mod slots;
mod step;
mod topology;

pub use node::Node;
pub use slots::Slots;
pub use step::{KeyConflict, MAX_BATCH_SLOTS, Step, claim_slots, merge_plans, move_slot};
pub use topology::{Member, Topology};

/// Host and port.
pub type Address = (String, u16);

/// Formats an address as `host:port`.
pub fn text(address: &Address) -> String {
    format!("{}:{}", address.0, address.1)
}
