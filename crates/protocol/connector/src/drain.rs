//! The first step of a planned stop, which keeps job workers from losing a job.
//!
//! A worker such as Celery's pops a job on one connection, and then records it on another. So pops
//! end first, and the other requests are served for a little longer.

use machine::Span;
use wire::command::{Command, flag};

/// How long the other requests are served after the last pop.
pub const DRAIN_TIME: Span = Span::millis(250);

/// Whether a command is one with which a worker waits for a job.
#[inline]
pub fn is_blocking_pop(command: &Command) -> bool {
    command.flags.has(flag::BLOCKING) && command.flags.has(flag::WRITE)
}
