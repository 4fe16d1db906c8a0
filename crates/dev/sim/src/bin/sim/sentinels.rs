//! `--sentinels`: a primary and two replicas, monitored by Sentinels, under faults.

mod bounds;
mod counter_client;
mod deployment;
mod faults;
mod invariants;
#[cfg(test)]
mod lapse_tests;
mod lossless;
mod operations;
mod partitions;
mod plan;
mod programs;
mod run;
mod wait_client;

pub(crate) use plan::Plan;
pub(crate) use run::Run;
