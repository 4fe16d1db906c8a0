//! The memory above `maxmemory` with which the consumers of a deployment drain a full queue.
//!
//! A consumer has to write before it frees anything: it moves a job to another list, or records the
//! job that it has popped. If such writes failed, the queue would stay full for good, or the job
//! would be lost. See docs/operate/memory.md.

use machine::{Instant, Span};
use wire::command::{Command, CommandId, flag};

/// The reserve is this part of `maxmemory`, and has at least this many bytes.
const SHARE: u64 = 16;
const MIN_BYTES: u64 = 4 << 20;
/// For how long after a pop the other writes may be a consumer's. Libraries send them on another
/// connection than the pop, so no client or user can be singled out.
const CONSUMER_TIME: Span = Span::secs(5);

/// What a command does to a queue. A transaction counts as the greatest of its commands.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum QueueEffect {
    /// It takes an element, or moves one to another key.
    Consumes,
    /// It needs no memory.
    None,
    /// It needs memory, for something else than a new element.
    Writes,
    /// It adds an element.
    Produces,
}

impl QueueEffect {
    pub(crate) fn of(command: &Command) -> Self {
        use CommandId::*;
        match command.id {
            Lpop | Rpop | Lmpop | Blpop | Brpop | Blmpop => QueueEffect::Consumes,
            Lmove | Lmovem | Rpoplpush | Blmove | Blmovem | Brpoplpush => QueueEffect::Consumes,
            Zpopmin | Zpopmax | Zmpop | Bzpopmin | Bzpopmax | Bzmpop => QueueEffect::Consumes,
            Xreadgroup | Xclaim | Xautoclaim => QueueEffect::Consumes,
            Lpush | Rpush | Lpushx | Rpushx | Linsert | Xadd => QueueEffect::Produces,
            _ if command.flags.has(flag::DENYOOM) => QueueEffect::Writes,
            _ => QueueEffect::None,
        }
    }
}

/// Decides which commands may use the reserve.
#[derive(Default)]
pub(crate) struct Reserve {
    last_pop: Option<Instant>,
}

impl Reserve {
    /// A consumer has taken an element.
    #[inline]
    pub(crate) fn on_consumed(&mut self, now: Instant) {
        self.last_pop = Some(now);
    }

    /// By how many bytes a command may find `maxmemory` exceeded. Writes that may be anyone's get
    /// only half of the reserve, so that they cannot stop the pops and acknowledgements.
    pub(crate) fn allowed_excess(&self, effect: QueueEffect, maxmemory: u64, now: Instant) -> u64 {
        let bytes = (maxmemory / SHARE).max(MIN_BYTES);
        let has_consumers = self.last_pop.is_some_and(|at| now.since(at) < CONSUMER_TIME);
        match effect {
            QueueEffect::Consumes | QueueEffect::None => bytes,
            QueueEffect::Writes if has_consumers => bytes / 2,
            QueueEffect::Writes | QueueEffect::Produces => 0,
        }
    }
}
