//! The second road to high availability: a primary and two replicas without a cluster, watched by
//! Sentinels, go through faults.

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
