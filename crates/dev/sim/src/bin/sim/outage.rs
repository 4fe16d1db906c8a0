//! `--outages`: checks AOF durability under power failures, kills and disk faults.

mod plan;
mod run;

pub(crate) use plan::Plan;
pub(crate) use run::run;
