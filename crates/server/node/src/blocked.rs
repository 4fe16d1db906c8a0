//! Blocked clients: CLIENT PAUSE, blocking commands, WAIT and WAITAOF.
//!
//! Each submodule tracks its clients and reports when one can resume. The node then executes or
//! answers the request.

mod keys;
mod pause;
mod wait_command;

pub(crate) use keys::{BlockedClient, BlockedClients, DbKey};
pub(crate) use pause::{Pause, hold};
pub(crate) use wait_command::{AckSources, WAITAOF_WITHOUT_AOF, WaitTarget, Waits};
