//! End-to-end tests that need other programs: Redis, twemproxy and client libraries.
//!
//! Where Redis's behaviour is defined, the same bytes go to a `redis-server` as well, and the
//! replies must be equal. `cargo xtask test` runs these; `cargo test` does not.

mod admin;
mod aof;
mod aof_replay;
mod bad_input;
mod bench;
mod benchmark;
mod blocking;
mod check_aof;
mod check_rdb;
mod clients;
mod cluster_tool;
mod collections;
mod command_line;
mod config;
mod damage;
mod debug;
mod disks;
mod exchange;
mod failover;
mod handover;
mod hosts;
mod introspection;
mod lua_programs;
mod memory;
mod mixed;
mod monitors;
mod moving;
mod moving_in;
mod process;
mod programs;
mod proxy;
mod proxy_files;
mod proxy_places;
mod redis_cli;
mod replication;
mod replies;
mod restart;
mod saving;
mod scripts;
mod sentinel;
mod sentinel_clients;
mod sentinel_process;
mod slow_scripts;
mod streams;
#[path = "../support/mod.rs"]
mod support;
mod syncs;
mod texts;
mod tools;
mod transactions;
