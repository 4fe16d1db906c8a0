//! `--sentinels`: a primary and two replicas, monitored by Sentinels, under faults.

mod bounds;
mod counter_client;
mod deployment;
#[cfg(test)]
mod failover_tests;
mod faults;
#[cfg(test)]
mod fixtures;
mod invariants;
#[cfg(test)]
mod isolation_tests;
mod lossless;
mod operations;
mod plan;
mod programs;
#[cfg(test)]
mod restart_tests;
mod run;
mod wait_client;

pub(crate) use plan::Plan;
pub(crate) use run::run;
