//! End-to-end tests with real processes, sockets and files, and no program but Holdfast.
//!
//! Each takes a few seconds at most. The long scenarios are in `operations`.

mod acl;
mod acl_deployments;
mod acl_proxy;
mod admission;
mod aof;
mod aof_replay;
mod bad_bus;
mod bad_input;
mod basics;
mod bench;
mod binary;
mod blocked_clients;
mod check_aof;
mod clients;
mod command_line;
mod config;
mod corruption;
mod debug;
mod deployment;
mod failover;
mod file_modes;
mod full_sync;
mod hostile_primary;
mod install;
mod introspection;
mod io_threads;
mod large_values;
mod late_keys;
mod load;
mod local;
mod many_clients;
mod metrics;
mod mock;
mod newer_primary;
mod os_environment;
mod process;
mod process_exit;
mod proxy;
mod proxy_files;
mod proxy_limits;
mod redis_cli;
mod replica_divergence;
mod replication;
mod replies;
mod sentinel_process;
mod session;
mod slow_scripts;
mod streams;
#[expect(dead_code, reason = "the peer tests use all fixtures")]
#[path = "../support/mod.rs"]
mod support;
mod tls;
mod tls_names;
mod transactions;
mod up;
