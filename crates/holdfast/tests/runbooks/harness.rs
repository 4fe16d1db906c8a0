//! Deployments of real processes, their data, and the client that writes to them.

mod cluster;
mod connection;
mod dataset;
mod deployment;
mod node;
mod security;
mod sentinel;
mod writer;

pub(crate) use cluster::Tool;
pub(crate) use connection::{NEW_PASSWORD, PASSWORD, connect};
pub(crate) use dataset::tag;
pub(crate) use deployment::{Deployment, Topology};
pub(crate) use security::{SERVER_USERS, Security};

use std::time::Duration;
use testkit::{Program, retry};

/// Only ends a test that hangs. Default timeouts add up to a minute in some procedures.
const TIMEOUT: Duration = Duration::from_secs(180);

/// The server under test.
pub(crate) fn program() -> Program {
    match std::env::var("RUNBOOK_SERVER").as_deref() {
        Err(_) | Ok("holdfast") => Program::Holdfast,
        Ok("redis") => Program::Redis,
        Ok(other) => panic!("RUNBOOK_SERVER is 'holdfast' or 'redis', not '{other}'"),
    }
}

/// Waits until `check` succeeds. Its last error explains a failure.
#[track_caller]
pub(crate) fn wait_for<T>(what: &str, check: impl FnMut() -> anyhow::Result<T>) -> T {
    retry(what, TIMEOUT, check)
}
