//! The replication protocol, for both the primary and the replica.
//!
//! The replication stream is the byte sequence of write commands. An offset is the number of bytes
//! that precede a point in it; on the wire, PSYNC requests offset + 1. Offsets are relative to a
//! replication ID ([`ReplicationIds`]). [`Backlog`] retains the most recent bytes, [`Replicas`] is
//! the primary's side, and [`Link`] is the replica's side.
//!
//! This crate does not deal with keys, data commands or files: the caller produces and loads
//! snapshots.
#![no_std]
#![forbid(unsafe_code)]
extern crate alloc;
#[cfg(test)]
extern crate std;

mod ack;
mod backlog;
mod copy_report;
mod data_report;
mod link;
mod rdb_framing;
mod replicas;
mod replication_id;

pub use ack::AckOffsets;
pub use backlog::{Backlog, BacklogSlice, Extension};
pub use connector::Target;
pub use copy_report::{COPY_LOST, CopyReport, NO_PRIMARY_LINK};
pub use data_report::{Claim, loss_error};
pub use link::{FullResync, Link, LinkEvent, LinkOptions, ShardReport, TransferProgress};
pub use replicas::{Handshake, PsyncDecision, ReplconfReply, Replica, ReplicaState, Replicas};
pub use replication_id::{EarlierIds, ReplicationId, ReplicationIds};

/// The first command of a replica's handshake.
pub const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

/// The heartbeat that a primary adds to the replication stream, byte for byte as in Redis.
pub const HEARTBEAT: &[u8] = b"*1\r\n$4\r\nping\r\n";

/// The command in the replication stream that asks every replica for its offset.
pub const GETACK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";
