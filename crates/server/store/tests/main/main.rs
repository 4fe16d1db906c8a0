//! Tests of the store as a whole, and against naive models.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests need not be pure")]

mod bitmap;
mod commands;
mod defrag;
mod events;
mod evict;
mod expire;
mod field_expiry;
mod geo;
mod hash;
mod hyperloglog;
mod indexes;
mod json;
mod key_listing;
mod keyspace;
mod list;
mod lists;
mod many_elements;
mod map;
mod model;
mod pack;
mod rdb;
mod redis_8_10;
mod set;
mod snapshot_memory;
mod sort;
mod streams;
#[path = "../support/mod.rs"]
mod support;
mod zset;
