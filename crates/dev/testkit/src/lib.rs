//! The harness of all tests that run real processes.
//!
//! [`ServerOptions`] starts a [`Server`]: a [`Process`] with a port and a [`TestDir`]. Every wait
//! has a timeout. Functions that panic are for `#[test]`s; their `try_` variants return errors.

mod background;
pub mod bucket;
mod certificates;
pub mod client;
pub mod cluster;
mod cluster_client;
pub mod connection;
mod consistency_check;
pub mod cores;
pub mod deployment;
mod dir;
pub mod lossless;
pub mod measured;
pub mod npm;
mod outcome;
mod package_cache;
pub mod peers;
pub mod pip;
pub mod ports;
mod process;
mod program;
mod pty;
mod relay;
pub mod replication;
pub mod sampling;
mod script;
pub mod sentinel;
mod server;
mod server_options;
pub mod simulations;
pub mod tree;
mod wait;
mod write_history;
mod writers;

pub use background::{SetOnDrop, in_parallel, with_load};
pub use certificates::Certificates;
pub use cluster_client::ClusterClient;
pub use consistency_check::{CheckReport, ConsistencyCheck};
pub use deployment::Deployment;
pub use dir::{TestDir, files};
pub use outcome::Outcome;
pub use process::{Daemon, Process, checked_output, run_checked, run_with_input};
pub use program::{Program, holdfast, holdfast_command, set_holdfast};
pub use pty::{Pty, strip_control_sequences};
pub use relay::{Fault, Faults, Relay, Round};
pub use script::Script;
pub use server::Server;
pub use server_options::ServerOptions;
pub use wait::{TIMEOUT, retry, retry_interrupted, try_until, until, wait_for_port};
pub use wait::{eventually, try_wait_until, wait_until};
pub use write_history::{Failures, WriteHistory};
pub use writers::{RunningWriters, Writers};
