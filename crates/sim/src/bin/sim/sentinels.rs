//! `--sentinels`: a primary and two replicas, monitored by Sentinels, under faults.

mod bounds;
mod faults;
mod operations;
mod plan;
mod programs;
mod promises;
mod reach;
mod site;
mod story;
mod writer;

pub(crate) use plan::Plan;
pub(crate) use story::Story;
