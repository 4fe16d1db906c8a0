//! The decisions of `holdfast lossless recover`, as a pure function from what the running servers
//! report to the commands that they are sent. The simulator runs the same function.
//!
//! The tool keeps no journal. Each command is idempotent and saved by its server, so a plan that is
//! made after an interruption has the commands that are still needed.
//!
//! | Module | Job |
//! |---|---|
//! | `server` | what a server's INFO says |
//! | `shards` | which shards are down, and which copy each keeps |
//! | `commands` | the generation, the nodes to give up, and the commands |
#![forbid(unsafe_code)]

mod commands;
mod server;
mod shards;
#[cfg(test)]
mod tests;

pub use commands::{Plan, Step};
pub use server::{Server, Shard};
pub use shards::{Action, Choices, ShardPlan};
