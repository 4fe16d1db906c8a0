//! Fixtures that the tests with and without other programs share.

#[allow(dead_code, reason = "the peer tests log in with client libraries")]
pub(crate) mod acl;
pub(crate) mod admin;
pub(crate) mod aof;
pub(crate) mod aof_replay;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod check_aof;
pub(crate) mod cluster;
pub(crate) mod dashboard;
pub(crate) mod failover;
pub(crate) mod full_sync;
pub(crate) mod lossless_tools;
pub(crate) mod metrics;
pub(crate) mod proxy;
pub(crate) mod replication;
pub(crate) mod saving;
pub(crate) mod scripts;
pub(crate) mod sentinel;
pub(crate) mod sentinel_process;
pub(crate) mod shard;
pub(crate) mod slot_migration;
pub(crate) mod slow_scripts;
