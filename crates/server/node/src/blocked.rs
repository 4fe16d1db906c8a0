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

use machine::{ConnId, Instant};
use session::Requests;

/// When a blocked client times out; `None` means never.
pub(crate) type Deadline = Option<Instant>;

/// A request whose execution was delayed.
pub(crate) struct DelayedRequest {
    pub(crate) conn: ConnId,
    pub(crate) requests: Requests,
    /// Its original deadline, if it was blocked on keys before.
    pub(crate) waited: Option<Deadline>,
}
