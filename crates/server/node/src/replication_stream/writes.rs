//! Appends the effects of a primary's commands and transactions.

use super::{EXEC, MULTI, ReplicationStream};
use crate::stream_note::StreamNote;
use store::effects::EffectsSummary;
use wire::command::{self, CommandId};
use wire::request::encode;

#[derive(Default)]
pub(super) struct Transaction {
    bytes: Vec<u8>,
    /// The SELECT for the first command, which goes before MULTI.
    select: Vec<u8>,
    /// The number of commands, excluding SELECT.
    commands: u32,
    /// Effects are currently not propagated.
    muted: bool,
    /// The length of the queued pub/sub messages that were published before it began.
    pub(super) earlier_messages: usize,
}

/// The effects of one command.
pub(crate) struct Change<'c> {
    pub(crate) db: u32,
    pub(crate) taken: EffectsSummary,
    /// Its effects, encoded.
    pub(crate) effects: &'c [u8],
    /// The request, which may be an effect itself.
    pub(crate) args: &'c [&'c [u8]],
    /// The request as received, if it arrived in one piece.
    pub(crate) raw: &'c [u8],
}

impl ReplicationStream {
    /// Appends the effects of a command.
    pub(crate) fn write(&mut self, change: &Change<'_>) {
        if self.is_muted() {
            return;
        }
        if self.transaction.is_none() {
            self.on_effect();
        }
        let Some(backlog) = &mut self.backlog else { return };
        self.last_own_write = Some(backlog.end());
        let EffectsSummary { verbatim, independent: apart, .. } = change.taken;
        let commands = change.taken.commands + u32::from(verbatim);
        let mut select = Vec::new();
        if self.selected != Some(change.db) {
            self.selected = Some(change.db);
            encode::<[u8]>(&[b"SELECT", change.db.to_string().as_bytes()], &mut select);
        }
        if let Some(transaction) = &mut self.transaction {
            return transaction.add(&select, commands, change);
        }
        backlog.push(&select);
        let bracket = commands > 1 && !apart;
        if bracket {
            backlog.push(MULTI);
        }
        backlog.push(change.effects);
        if verbatim && change.raw.is_empty() {
            let mut request = Vec::new();
            encode(change.args, &mut request);
            backlog.push(&request);
        } else if verbatim {
            backlog.push(change.raw);
        }
        if bracket {
            backlog.push(EXEC);
        }
    }

    /// Appends a renamed command. It is written under its new name, which a Redis replica with the
    /// same settings needs, after a note that lets Holdfast apply it without those settings.
    #[cold]
    pub(crate) fn write_renamed(&mut self, change: &Change<'_>, name: &[u8]) {
        let names = [change.args[0], b" ", name].concat();
        let effects = [change.effects, &StreamNote::Renamed(&names).command()].concat();
        let args = [&[name], &change.args[1..]].concat();
        let taken = EffectsSummary {
            commands: change.taken.commands + 1,
            independent: false,
            ..change.taken
        };
        self.write(&Change { db: change.db, taken, effects: &effects, args: &args, raw: &[] });
    }

    /// Reads such a note of the primary or the AOF.
    pub(crate) fn note_rename(&mut self, names: &[u8]) {
        let space = names.iter().position(|byte| *byte == b' ');
        self.apply_state.rename = space.and_then(|space| {
            Some((names[space + 1..].to_vec(), command::lookup(&names[..space])?.id))
        });
    }

    /// The command that the last note has given this name.
    #[inline]
    pub(crate) fn take_rename(&mut self, name: &[u8]) -> Option<CommandId> {
        self.apply_state.rename.take_if(|(new, _)| new == name).map(|(_, id)| id)
    }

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

    /// Starts buffering effects as one transaction.
    pub(crate) fn begin_transaction(&mut self) {
        let earlier_messages = self.messages.len();
        self.transaction = Some(Transaction { earlier_messages, ..Transaction::default() });
    }

    /// Appends the buffered effects, in MULTI/EXEC if there are several commands. Returns whether
    /// anything was appended.
    pub(crate) fn end_transaction(&mut self) -> bool {
        let Some(transaction) = self.transaction.take().filter(|all| all.commands > 0) else {
            return false;
        };
        self.on_effect();
        let Some(backlog) = &mut self.backlog else { return false };
        let bracket = transaction.commands > 1;
        backlog.push(&transaction.select);
        if bracket {
            backlog.push(MULTI);
        }
        backlog.push(&transaction.bytes);
        if bracket {
            backlog.push(EXEC);
        }
        true
    }
}

impl Transaction {
    fn add(&mut self, select: &[u8], commands: u32, change: &Change<'_>) {
        let first = if self.commands == 0 { &mut self.select } else { &mut self.bytes };
        first.extend_from_slice(select);
        self.commands += commands;
        self.bytes.extend_from_slice(change.effects);
        if change.taken.verbatim {
            encode(change.args, &mut self.bytes);
        }
    }
}
