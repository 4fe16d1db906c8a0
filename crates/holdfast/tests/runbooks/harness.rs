//! Setups of real processes, their data, and the client that writes to them.

mod cluster;
mod connection;
mod dataset;
mod lossless;
mod node;
mod security;
mod sentinel;
mod setup;
mod writer;

pub(crate) use cluster::Tool;
pub(crate) use connection::{NEW_PASSWORD, PASSWORD, connect};
pub(crate) use dataset::tag;
pub(crate) use lossless::is_lossless;
pub(crate) use security::{SERVER_USERS, Security};
pub(crate) use setup::{Setup, Topology};

use std::process::{Command, Stdio};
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

/// Runs a tool with the connection options of the deployment. It must succeed.
#[track_caller]
fn run_tool(command: &mut Command) {
    command.args(Security::selected().tool_args());
    let output = command.stdin(Stdio::null()).output().expect("the tool runs");
    let printed = [output.stdout, output.stderr].concat();
    let tail = String::from_utf8_lossy(&printed[printed.len().saturating_sub(2000)..]);
    assert!(output.status.success(), "{command:?}: {}\n{tail}", output.status);
}

/// Waits until `check` succeeds. Its last error explains a failure.
#[track_caller]
pub(crate) fn wait_for<T>(what: &str, check: impl FnMut() -> anyhow::Result<T>) -> T {
    retry(what, TIMEOUT, check)
}

/// Defines the tests `standalone`, `sentinel` and `cluster`, each of which runs the procedure.
macro_rules! test_each_topology {
    ($procedure:ident) => {
        #[test]
        fn standalone() {
            $procedure(Topology::Standalone);
        }

        #[test]
        fn sentinel() {
            $procedure(Topology::Sentinel);
        }

        #[test]
        fn cluster() {
            $procedure(Topology::Cluster);
        }
    };
}
pub(crate) use test_each_topology;
