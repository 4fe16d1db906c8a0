//! One server: sessions in front, data behind, and everything that passes between.
//!
//! A turn flows one way: *intake* (what is this connection?) → *decide* (may the command run?) →
//! *apply* (the store's handler) → *commit* (what it did, to whom it matters) → *emit*.
//!
//! [`Node`] is the machine. `intake` decodes and prefetches, `admit` decides, `execute` applies,
//! measures and commits, `command` holds the commands about the server itself.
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
