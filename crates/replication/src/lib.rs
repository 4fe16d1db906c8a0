//! The replication protocol, for both the primary and the replica.
//!
//! The replication stream is the byte sequence of write commands. An offset is the number of bytes
//! that precede a point in it; on the wire, PSYNC requests offset + 1. Offsets are relative to a
//! replication ID ([`Identity`]). [`Backlog`] retains the most recent bytes, [`Replicas`] is the
//! primary's side, and [`Link`] is the replica's side.
//!
//! This crate does not deal with keys, data commands or files: the caller produces and loads
//! snapshots.
#![no_std]
#![forbid(unsafe_code)]
extern crate alloc;
#[cfg(test)]
extern crate std;

mod backlog;
mod claim;
mod identity;
mod link;
mod reached;
mod receive;
mod replicas;

pub use backlog::{Backlog, Piece};
pub use claim::{Claim, loss_error};
pub use client::Target;
pub use identity::{Identity, ReplicationId};
pub use link::{Link, Notice, Offer, Progress, Terms};
pub use reached::Reached;
pub use replicas::{Answer, Introduction, Replica, Replicas, Stage, Verdict};

/// The first command of a replica's handshake.
pub const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

/// The heartbeat that a primary adds to the replication stream, byte for byte as in Redis.
pub const HEARTBEAT: &[u8] = b"*1\r\n$4\r\nping\r\n";

/// The command in the replication stream that asks every replica for its offset.
pub const GETACK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";
