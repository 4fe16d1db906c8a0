//! Long scenarios with real processes: deployments under faults, and the tools that change or copy
//! them, interrupted at each of their steps.

mod atomic_migration;
mod backup;
mod backup_log;
mod deployment;
mod lossless_tools;
mod mirror;
#[path = "../support/reshard.rs"]
mod reshard;
#[expect(dead_code, reason = "the peer tests use all fixtures")]
#[path = "../support/mod.rs"]
mod support;
mod tools;
