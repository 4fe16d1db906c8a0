//! The invariants of Sentinel, one per module, checked through logs, replies and INFO.

mod agreement;
mod data;
mod leaders;
mod service;

pub(super) use agreement::all_agree;
pub(super) use data::{DISKS_ARE_LOST, KEPT, keep, nobody_is_wiped};
pub(super) use leaders::one_leader_an_epoch;
pub(super) use service::Served;
