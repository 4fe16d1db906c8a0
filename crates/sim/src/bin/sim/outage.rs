//! Servers with append-only files lose power, processes and disks, and come back with what they
//! promised to keep.

mod plan;
mod story;

pub(crate) use plan::Plan;
pub(crate) use story::Story;
