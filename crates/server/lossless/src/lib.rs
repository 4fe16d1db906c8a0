//! Lossless mode: synchronous replication to an in-sync set that witnesses store.
//!
//! A shard's [`Record`] names the copies that hold every acknowledged write. Only those may be
//! promoted, and a primary acknowledges a write only when all of them have it. The rules are
//! described in docs/internals/lossless.md and named by [`Rule`].
//!
//! | Type | Role | I/O around it |
//! |---|---|---|
//! | [`Protocol`] | a server's side: elections, the in-sync set, the lease | [`Links`] |
//! | [`LocalCopy`] | a server's copy ID and the offset that it may acknowledge | [`StateFile`] |
//! | [`Witness`] | promises, records and leases of any number of shards | [`WitnessService`] |
//!
//! The types in the first column are pure state machines. Those in the last one request
//! connections and file operations through [`machine::Out`]. [`LeaseKeeper`] runs on a thread of
//! its own.
#![forbid(unsafe_code)]

mod address;
mod data_term;
mod election;
pub mod entries;
mod facts;
#[cfg(test)]
mod fixtures;
mod generation;
mod health;
mod id;
mod keeper;
mod links;
mod local_copy;
mod message;
mod origin;
mod presence;
mod protocol;
mod read_confirmation;
mod record;
mod rule;
#[cfg(test)]
mod simulation;
mod state_file;
mod tenure;
mod text_file;
mod views;
mod witness;
mod witness_service;

pub use address::{Address, parse_witnesses};
pub use data_term::DataTerm;
pub use election::{Failure, Motive};
pub use facts::{Facts, Identity, ReplicaProgress, Role};
pub use generation::{Generation, Lineage};
pub use health::{Disk, Sickness};
pub use id::{CopyId, DeploymentId, ProcessId, ShardId, Term, WitnessId};
pub use keeper::{Instruction, LeaseKeeper, Renewal};
pub use links::{Conversation, LinkOptions, LinkPurpose, Links, Requester};
pub use local_copy::{DataOffsets, LoadedData, LocalCopy, StoredCopy};
pub use message::{LEASE, LEASE_RANGE_MS, Reply, Request};
pub use origin::{Origin, Service};
pub use presence::Presence;
pub use protocol::{Event, Protocol, ReplacementRequest, WitnessState};
pub use read_confirmation::{Confirmation, is_confirmation_request};
pub use record::{Member, Record, WitnessRef};
pub use rule::Rule;
pub use state_file::{Membership, State, StateFile};
pub use tenure::Tenure;
pub use text_file::{Content, Submit, TextFile};
pub use witness::Witness;
pub use witness_service::{Access, WitnessService, is_witness_request};
