//! The control plane on virtual time: three primaries and three replicas under faults.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests need not be pure")]

mod admission;
mod best_replica;
mod checkers;
mod failover_races;
mod leases;
mod migration;
mod migration_end;
mod random_faults;
mod rig;
// A release build cannot remove a rule.
#[cfg(debug_assertions)]
mod rules;
mod single_faults;
mod stub;
mod tls_bus;
