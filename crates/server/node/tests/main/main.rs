//! Complete servers on virtual time: clients, replication, persistence and faults.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests need not be pure")]

mod acl;
mod aof;
mod aof_startup;
mod backpressure;
mod blocking;
mod busy_scripts;
mod clients;
mod demotion;
mod deployment;
mod deployment_defaults;
mod eviction;
mod failover;
mod faults;
mod former_servers;
mod full_queues;
mod full_sync;
mod functions;
mod long_reads;
mod lossless;
mod migrate;
mod older_releases;
mod private_addresses;
mod pubsub_and_tracking;
mod random_faults;
mod recovery;
mod replication;
mod restart_policy;
mod restarts;
mod script_limit;
mod scripts;
mod streams;
mod turns;
mod two_kinds;
mod user_limits;
mod waitaof;
