//! Buffers the effects of a transaction or a script, and appends them as one unit.

use super::writes::{Change, select};
use super::{EXEC, MULTI, ReplicationStream};
use wire::request::encode;

/// The effects so far. They do not depend on the end of the replication stream, so other writes may
/// be appended first.
#[derive(Default)]
pub(super) struct Transaction {
    bytes: Vec<u8>,
    progress: Progress,
    /// The progress and the length of `bytes` when a script began that may be undone.
    savepoint: Option<(Progress, usize)>,
    /// Effects are currently not propagated.
    muted: bool,
    /// The length of the queued pub/sub messages that were published before it began.
    pub(super) earlier_messages: usize,
}

#[derive(Clone, Copy, Default)]
struct Progress {
    /// The number of commands, excluding SELECT.
    commands: u32,
    /// The database of the first command, whose SELECT goes before MULTI.
    first_db: u32,
    last_db: u32,
}

impl Transaction {
    pub(super) fn add(&mut self, commands: u32, change: &Change<'_>) {
        if self.progress.commands == 0 {
            self.progress.first_db = change.db;
        } else if self.progress.last_db != change.db {
            self.bytes.extend_from_slice(&select(change.db));
        }
        self.progress.last_db = change.db;
        self.progress.commands = self.progress.commands.saturating_add(commands);
        self.bytes.extend_from_slice(change.effects);
        if change.taken.verbatim {
            encode(change.args, &mut self.bytes);
        }
    }
}

impl ReplicationStream {
    /// Suspends or resumes propagation within the transaction, for `redis.set_repl`.
    pub(crate) fn set_muted(&mut self, muted: bool) {
        if let Some(transaction) = &mut self.transaction {
            transaction.muted = muted;
        }
    }

    /// Whether propagation is suspended, so that current writes will never reach the AOF.
    #[inline]
    pub(crate) fn is_muted(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.muted)
    }

    /// Whether current writes are certain to reach the AOF, so that replies may wait for that.
    #[inline]
    pub(crate) fn is_final(&self) -> bool {
        self.transaction.as_ref().is_none_or(|own| !own.muted && own.savepoint.is_none())
    }

    /// Whether effects are being buffered.
    pub(crate) fn has_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Starts buffering effects as one transaction.
    pub(crate) fn begin_transaction(&mut self) {
        let earlier_messages = self.messages.len();
        self.transaction = Some(Transaction { earlier_messages, ..Transaction::default() });
    }

    /// Appends the buffered effects, in MULTI/EXEC if there are several commands. Returns whether
    /// anything was appended.
    pub(crate) fn end_transaction(&mut self) -> bool {
        let Some(Transaction { bytes, progress, .. }) = self.transaction.take() else {
            return false;
        };
        if progress.commands == 0 {
            return false;
        }
        self.on_effect();
        let Some(backlog) = &mut self.backlog else { return false };
        self.last_own_write = Some(backlog.end());
        if self.selected.replace(progress.last_db) != Some(progress.first_db) {
            backlog.push(&select(progress.first_db));
        }
        let bracket = progress.commands > 1;
        if bracket {
            backlog.push(MULTI);
        }
        backlog.push(&bytes);
        if bracket {
            backlog.push(EXEC);
        }
        true
    }

    /// The bytes that the transaction has buffered.
    pub(crate) fn transaction_len(&self) -> usize {
        self.transaction.as_ref().map_or(0, |transaction| transaction.bytes.len())
    }

    /// Sets the transaction of a script aside while other clients write. The script must not have
    /// queued a message.
    pub(crate) fn suspend_transaction(&mut self) {
        self.suspended = self.transaction.take();
    }

    /// Continues that transaction, if there is one.
    pub(crate) fn resume_transaction(&mut self) {
        if let Some(transaction) = self.suspended.take() {
            let earlier_messages = self.messages.len();
            self.transaction = Some(Transaction { earlier_messages, ..transaction });
        }
    }

    /// Marks the beginning of a script, which may follow other commands of the transaction.
    pub(crate) fn set_savepoint(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.savepoint = Some((transaction.progress, transaction.bytes.len()));
        }
    }

    /// Keeps the effects after the savepoint. Returns whether there are any.
    pub(crate) fn release_savepoint(&mut self) -> bool {
        self.transaction.as_mut().is_some_and(|transaction| {
            transaction.savepoint.take().is_some_and(|(_, len)| transaction.bytes.len() > len)
        })
    }

    /// Discards the effects after the savepoint.
    pub(crate) fn roll_back(&mut self) {
        if let Some(transaction) = &mut self.transaction
            && let Some((progress, len)) = transaction.savepoint
        {
            transaction.progress = progress;
            transaction.bytes.truncate(len);
        }
    }
}
