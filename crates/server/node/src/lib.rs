//! The data plane of one server: client sessions, the keyspace, replication and persistence.
//!
//! A request passes through five stages: *intake* (decode and prefetch) → *admit* (may the command
//! run?) → *execute* (the store's handler) → *commit* (propagate its effects) → *emit* (send the
//! output).
//!
//! [`Node`] is the state machine. `request` holds the request path, `command` the server commands,
//! and `flows` the flows that involve several components. `member` has all three for what only a
//! member of a deployment does.
#![forbid(unsafe_code)]

mod backpressure;
mod blocked;
mod clients;
mod clustering;
mod command;
mod comparison;
mod config_rewriter;
mod data;
mod debug_switches;
mod delayed_request;
mod failover;
mod file_owner;
mod flows;
mod fresh_start;
mod hash_seed;
mod index_digest;
mod index_waiters;
mod isolation;
mod listeners;
mod long_reads;
mod long_writes;
mod lossless_mode;
mod member;
mod member_profile;
mod memory;
mod message_history;
mod migrate;
mod node;
mod overwrites;
mod persistence;
mod primary;
mod proxy_route;
mod proxy_start;
mod pubsub_ranges;
mod recent_writes;
mod recovery;
mod repl_info;
mod replays;
mod replica;
mod replica_local_keys;
mod replica_reads;
mod replication_stream;
mod reply_table;
mod request;
mod retirements;
mod scripting;
mod set_aside_files;
mod shared_libraries;
mod shared_settings;
mod shutdown;
mod slot_jobs;
mod snapshot;
mod statistics;
mod stream_note;
mod turns;
mod usage;
mod user_pacing;

pub use fresh_start::FreshStart;
pub use lossless::LeaseKeeper;
pub use node::{Node, Setup};
pub use proxy_start::{ProxyStartResult, StartProxy, StartedProxy};
pub use recovery::{DataFile, Stamp, newer_data_file, restart_record_name};
pub use set_aside_files::SetAsideFiles;
pub use shared_settings::SharedSettings;

use wire::{REDIS_VERSION, VERSION};
