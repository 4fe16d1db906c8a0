//! The data plane of one server: client sessions, the keyspace, replication and persistence.
//!
//! A request passes through five stages: *intake* (decode and prefetch) → *admit* (may the command
//! run?) → *execute* (the store's handler) → *commit* (propagate its effects) → *emit* (send the
//! output).
//!
//! [`Node`] is the state machine. `request` holds the request path, `command` the server commands,
//! and `changes` the flows that involve several components.
#![forbid(unsafe_code)]

mod asides;
mod backpressure;
mod changes;
mod clients;
mod clustering;
mod command;
pub mod config;
mod data;
mod ending;
mod file_owner;
mod files;
mod following;
mod handover;
mod listening;
mod memory;
mod migrate;
mod node;
mod own_keys;
mod recovery;
mod request;
mod scripting;
mod serving;
mod snapshot;
mod stages;
mod statistics;
mod stream;
mod switches;
mod waiting;

pub use node::{Node, Setup};
pub use stages::Stages;

use wire::{REDIS_VERSION, VERSION};
