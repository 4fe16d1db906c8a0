//! The invariants of Sentinel, one per module, checked through logs, replies and INFO.

mod agreement;
mod availability;
mod data;
mod leaders;

pub(super) use agreement::all_agree;
pub(super) use availability::Availability;
pub(super) use data::{KEPT, check_data_survives, write_marker, write_marker_on};
pub(super) use leaders::check_one_leader_per_epoch;
