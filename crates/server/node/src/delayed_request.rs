//! A request that a component keeps until it may run.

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
