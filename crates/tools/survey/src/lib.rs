//! Finds the nodes of a deployment, and reads their state.
//!
//! A [`Surveyor`] finds the nodes and takes a [`Reading`] of each, and the readings are assembled
//! into a [`Deployment`].
//!
//! This crate never changes a server's data or configuration.
#![forbid(unsafe_code)]

mod access_rules;
mod arguments;
mod client_load;
mod deployment;
pub mod directives;
pub mod lossless;
mod probe;
mod reading;
pub mod record;
mod surveyor;
pub mod topology;
pub mod units;

pub use access_rules::AccessRules;
pub use arguments::{SentinelLogin, Target};
pub use client_load::ClientLoad;
pub use deployment::{Deployment, Kind, Node, OpenSlot, Role, Shard};
pub use probe::Access;
pub use reading::{CLIENT_NAME, Group, Load, Reading, SlowCommand};
pub use surveyor::Surveyor;
pub use units::name;

use client::Address;
use std::time::Duration;

/// The limit for connecting, and for each reply.
const TIMEOUT: Duration = Duration::from_secs(2);
/// How long a tool waits for a round of readings. Name resolution has no timeout of its own.
pub const SURVEY_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads a deployment once.
pub fn survey(seed: &Address, access: &Access) -> Deployment {
    Surveyor::new(seed.clone(), access.clone()).survey(SURVEY_TIMEOUT)
}
