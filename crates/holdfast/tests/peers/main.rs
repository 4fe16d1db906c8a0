//! End-to-end tests that need other programs: Redis, twemproxy and client libraries.
//!
//! Where Redis's behaviour is defined, the same bytes go to a `redis-server` as well, and the
//! replies must be equal. `cargo xtask test` runs these; `cargo test` does not.

mod acl;
mod admin;
mod aof;
mod aof_replay;
mod applications;
mod backup;
mod bad_input;
mod bench;
mod benchmark;
mod blocking;
#[path = "../browser/dashboard.rs"]
mod browser;
mod check_aof;
mod check_rdb;
mod clients;
mod cluster_import;
mod cluster_tool;
mod collections;
mod command_line;
mod config;
mod corruption;
mod dashboard;
mod debug;
mod errors_and_command_docs;
mod failover;
mod file_compatibility;
mod full_queues;
mod full_sync;
mod helm;
mod introspection;
mod langgraph;
mod lossless_tools;
mod lua_programs;
mod manual_failover;
mod memory;
mod migration;
mod mirror_indexes;
mod mixed_cluster;
mod monitoring_fields;
mod newer_config;
mod os_environment;
mod preflight;
mod process;
mod prometheus;
mod proxy;
mod proxy_files;
mod proxy_key_distribution;
mod redis_8;
mod redis_cli;
mod replication;
mod replies;
mod restart;
mod saving;
mod scripts;
mod sentinel;
mod sentinel_clients;
mod sentinel_process;
mod shard_change;
mod shutdown_options;
mod slot_migration;
mod slow_scripts;
mod streams;
#[path = "../support/mod.rs"]
mod support;
mod tls_deployments;
mod tls_tools;
mod tls_up;
mod tools;
mod transactions;
mod valkey_cluster;
mod valkey_commands;
mod valkey_sentinel;
mod waitaof;
