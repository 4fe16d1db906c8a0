//! The memory above `maxmemory` with which the consumers of a deployment drain a full queue.
//!
//! A consumer has to write before it frees anything: it moves a job to another list, or records the
//! job that it has popped. If such writes failed, the queue would stay full for good, or the job
//! would be lost. See docs/reference/memory.md.

use wire::command::{Command, CommandId, flag};

/// The reserve is this part of `maxmemory`, and has at least this many bytes.
const SHARE: u64 = 16;
const MIN_BYTES: u64 = 4 << 20;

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
    /// A client has taken an element, or has found no room for one. Without queues, the limit for
    /// writes is exactly `maxmemory`.
    has_queues: bool,
}

impl Reserve {
    /// A consumer has taken an element.
    #[inline]
    pub(crate) fn on_consumed(&mut self) {
        self.has_queues = true;
    }

    /// Whether a command may run although `maxmemory` is exceeded by `excess` bytes.
    ///
    /// Workers also write when they start, and on other connections than the one that pops, so
    /// their writes cannot be told from others. All such writes get half of the reserve.
    pub(crate) fn admits(&mut self, effect: QueueEffect, excess: u64, maxmemory: u64) -> bool {
        self.has_queues |= effect == QueueEffect::Produces;
        let bytes = (maxmemory / SHARE).max(MIN_BYTES);
        match effect {
            QueueEffect::Consumes | QueueEffect::None => excess <= bytes,
            QueueEffect::Writes => self.has_queues && excess <= bytes / 2,
            QueueEffect::Produces => false,
        }
    }
}
