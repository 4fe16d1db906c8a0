//! What Sentinels promise: a file for each, checked by what all programs log, answer and say in
//! INFO.

mod agreement;
mod data;
mod leaders;
mod service;

pub(super) use agreement::all_agree;
pub(super) use data::{DISKS_ARE_LOST, KEPT, keep, nobody_is_wiped};
pub(super) use leaders::one_leader_an_epoch;
pub(super) use service::Served;
