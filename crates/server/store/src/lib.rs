//! The storage engine: data types, data commands, and the RDB and AOF formats.
//!
//! [`table`] is the keyspace's hash table, and [`keyspace`] arranges tables into databases and
//! slots. [`command`] holds the command handlers. Only [`table`] and [`simd`] contain `unsafe`.
#![deny(unsafe_code)]

pub mod access;
pub mod aof;
pub mod command;
pub mod comparison;
mod cow_accounting;
pub mod defrag;
pub mod digest;
pub mod effects;
pub mod events;
pub mod evict;
mod expire;
mod fenwick;
pub mod frozen_read;
pub mod frozen_write;
pub mod functions;
pub mod geo;
pub mod hash;
pub mod hyperloglog;
pub mod indexes;
pub mod intset;
pub mod key_census;
pub mod key_listing;
pub mod keyspace;
pub mod lazy_free;
pub mod list;
pub mod map;
pub mod module;
pub mod pack;
pub mod peer_import;
pub mod random;
pub mod rdb;
pub mod set;
pub mod simd;
mod size_class;
pub mod slot_copy;
pub mod snapshot;
pub mod stream;
pub mod string;
pub mod table;
pub mod thresholds;
pub mod tree;
pub mod undo_log;
pub mod value;
mod watch;
pub mod zset;
