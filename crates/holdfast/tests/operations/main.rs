//! Long scenarios with real processes: clusters and deployments under faults, restarts, full
//! memory, and the tools that inspect, change or copy servers.

mod acl_random_users;
mod admin;
mod atomic_migration;
mod backup;
mod backup_log;
mod checklist;
mod cluster;
mod cluster_databases;
mod cluster_search;
mod cluster_tool;
mod connection_options;
mod dashboard;
mod deployment;
mod doctor;
mod event_log;
mod identity;
mod lossless_tools;
mod manual;
mod memory;
mod mirror;
#[path = "../support/reshard.rs"]
mod reshard;
mod restart;
mod restricted_users;
mod safe_stop;
mod saving;
mod search;
mod shared_directory;
mod slow_consumers;
#[expect(dead_code, reason = "the peer tests use all fixtures")]
#[path = "../support/mod.rs"]
mod support;
mod tls_mode;
mod tls_proxy;
mod tools;
mod up_sentinel;
