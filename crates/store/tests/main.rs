//! Tests of the store as a whole, against naive models, and against Redis.

mod commands;
mod conformance;
mod events;
mod evict;
mod expire;
mod harness;
mod hash;
mod keyspace;
mod list;
mod lists;
mod loans;
mod map;
mod model;
mod pack;
mod peer;
mod rdb;
mod script;
mod set;
mod sort;
mod streams;
mod zset;
