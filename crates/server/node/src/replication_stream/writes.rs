//! Appends the effects of a primary's commands.

use super::{EXEC, MULTI, ReplicationStream};
use crate::stream_note::StreamNote;
use store::effects::{EffectsSummary, SharedArgument};
use wire::command::{self, CommandId};
use wire::request::encode;

/// The effects of one command.
pub(crate) struct Change<'c> {
    pub(crate) db: u32,
    pub(crate) taken: EffectsSummary,
    /// Its effects, encoded.
    pub(crate) effects: &'c [u8],
    /// The arguments that `effects` lacks. A transaction has none.
    pub(crate) shared: &'c [SharedArgument],
    /// The request, which may be an effect itself.
    pub(crate) args: &'c [&'c [u8]],
    /// The request as received, if it arrived in one piece.
    pub(crate) raw: &'c [u8],
}

/// The command that selects a database.
pub(super) fn select(db: u32) -> Vec<u8> {
    let mut command = Vec::new();
    encode::<[u8]>(&[b"SELECT", db.to_string().as_bytes()], &mut command);
    command
}

impl ReplicationStream {
    /// Whether the data may differ from the replicas' because of `redis.set_repl`.
    pub(crate) fn has_omitted_writes(&self) -> bool {
        self.has_omitted_writes
    }

    /// Appends the effects of a command.
    pub(crate) fn write(&mut self, change: &Change<'_>) {
        if self.is_muted() {
            self.has_omitted_writes = true;
            return;
        }
        if self.transaction.is_none() {
            self.on_effect();
        }
        let Some(backlog) = &mut self.backlog else { return };
        self.last_own_write = Some(backlog.end());
        let EffectsSummary { verbatim, independent: apart, .. } = change.taken;
        let commands = change.taken.commands + u32::from(verbatim);
        if let Some(transaction) = &mut self.transaction {
            return transaction.add(commands, change);
        }
        if self.selected.replace(change.db) != Some(change.db) {
            backlog.push(&select(change.db));
        }
        let bracket = commands > 1 && !apart;
        if bracket {
            backlog.push(MULTI);
        }
        let mut done = 0;
        for (position, argument) in change.shared {
            backlog.push(&change.effects[done..*position]);
            backlog.push_shared(argument);
            done = *position;
        }
        backlog.push(&change.effects[done..]);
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
        self.write(&Change { taken, effects: &effects, args: &args, raw: &[], ..*change });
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
}
