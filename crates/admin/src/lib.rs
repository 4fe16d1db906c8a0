//! Planning for cluster administration: takes a topology, returns steps.
//!
//! A [`Picture`] holds each node's own view of the cluster. A plan turns it into an ordered list of
//! [`Step`]s: commands to nodes, keys to migrate, and messages for the operator. Steps use only
//! standard cluster commands, so they work on Redis, Valkey and Holdfast nodes.
//!
//! Every plan keeps two invariants. A step that may lose data is refused or needs confirmation.
//! Wherever execution is interrupted, at most [`ABREAST`] slots are open, and [`fix`] closes them
//! with every key on exactly one node.
//!
//! This crate does no I/O; `cluster-manager` executes the plans.
#![forbid(unsafe_code)]

pub mod create;
pub mod fix;
pub mod json;
pub mod members;
mod node;
mod picture;
pub mod rebalance;
pub mod reshard;
mod slots;
mod step;

pub use node::Node;
pub use picture::{Member, Picture};
pub use slots::Slots;
pub use step::{ABREAST, Step, Twice, abreast, alike, move_slot, take_over};

/// Host and port.
pub type Address = (String, u16);

/// Formats an address as `host:port`.
pub fn text(address: &Address) -> String {
    format!("{}:{}", address.0, address.1)
}
