//! `--outages`: checks AOF durability under power failures, kills and disk faults.

mod plan;
mod story;

pub(crate) use plan::Plan;
pub(crate) use story::Story;
