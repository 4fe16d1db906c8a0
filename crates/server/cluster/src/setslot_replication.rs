//! Replication of slot migration state, as *notes* in the replication stream.
//!
//! A promoted replica must know which slots are open, with which peers, and which ones the shard
//! has just gained or released. Otherwise it would recreate keys that exist at the other end, or
//! leave slots to a process that restarts without their data. So [`ToNode::Note`] first appends a
//! SETSLOT to the stream, and the command runs once the replicas have it. Without replicas it runs
//! at once and is appended afterwards.
//!
//! A note holds the arguments of `CLUSTER SETSLOT`, several separated by commas; `none` clears all
//! earlier notes.

use crate::cluster::Cluster;
use crate::command::slot_number;
use crate::members::Member;
use crate::message::{DataPlaneState, ToNode};
use crate::slot_handoff::MAY_BE_REPLACED;
use crate::slot_migration::SetSlotAction;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use machine::{Level, Now, Out};
use wire::bus::flag;

/// A CLUSTER subcommand, as [`ToCluster::Command`](crate::message::ToCluster::Command) brings it.
#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) number: u64,
    pub(crate) words: Vec<Vec<u8>>,
    pub(crate) held: DataPlaneState,
}

impl Command {
    /// The arguments, if it is a SETSLOT.
    fn setslot(&self) -> Option<&[Vec<u8>]> {
        let (name, arguments) = self.words.split_first()?;
        name.eq_ignore_ascii_case(b"setslot").then_some(arguments)
    }

    /// The slot, if it is a SETSLOT.
    pub(crate) fn slot(&self) -> Option<u16> {
        slot_number(self.setslot()?.first()?).ok()
    }
}

impl Cluster {
    /// What a command would do, if it is a SETSLOT that is valid now.
    pub(crate) fn setslot_action(&self, command: &Command) -> Option<(u16, SetSlotAction)> {
        let arguments = command.setslot().filter(|_| self.clock.next.is_some())?;
        self.validate_setslot(arguments, command.held.keys_in_slot).ok()
    }

    /// Runs a command: a SETSLOT once the replicas have its note, any other at once.
    pub(crate) fn replicate_and_run(&mut self, now: Now, command: Command, out: &mut Out) {
        if self.setslot_action(&command).is_none() {
            return self.command(now, &command, false, out);
        }
        if command.held.no_replicas {
            self.command(now, &command, false, out);
            // For a replica that connects before the topology shows it.
            return self.note_slot(&command.words[1], out);
        }
        let text = String::from_utf8_lossy(&command.words[1..].join(&b' ')).to_ascii_lowercase();
        self.send_to_data_plane(ToNode::Note { number: command.number, text }, out);
        self.announcer.noted.push(command);
    }

    /// Runs or refuses a command once its note is committed or has failed.
    pub(crate) fn noted(
        &mut self,
        now: Now,
        number: u64,
        committed: bool,
        kept: bool,
        out: &mut Out,
    ) {
        let Some(at) = self.announcer.noted.iter().position(|noted| noted.number == number) else {
            return;
        };
        let command = self.announcer.noted.remove(at);
        match self.validate_setslot(&command.words[1..], command.held.keys_in_slot) {
            Ok((_, SetSlotAction::Migrating(_) | SetSlotAction::Node(_))) if !committed => {
                self.note_slot(&command.words[1], out);
                return self.refuse_command(number, MAY_BE_REPLACED);
            }
            Err(why) if self.members.me().is_primary() => {
                // The state has changed meanwhile, so the command will be refused.
                out.log(Level::Notice, format_args!("Reverting a replicated SETSLOT: {why}"));
                self.note_slot(&command.words[1], out);
            }
            _ => {}
        }
        // A replica's copy of the note counts only if that replica would take over.
        let kept = kept && self.my_replicas().all(|replica| !replica.is(flag::NO_FAILOVER));
        self.command(now, &command, kept, out);
    }

    /// The nodes that replicate from this one, whether they are connected or not.
    pub(crate) fn my_replicas(&self) -> impl Iterator<Item = &Member> {
        let id = self.members.me().id();
        let others = self.members.others().map(|(_, member)| member);
        others.filter(move |member| member.primary() == Some(id))
    }

    /// Replicates the SETSLOTs of a transaction after it has run.
    pub(crate) fn note_done(&mut self, commands: &[(Vec<Vec<u8>>, DataPlaneState)], out: &mut Out) {
        for (words, _) in commands {
            if let [name, slot, ..] = &words[..]
                && name.eq_ignore_ascii_case(b"setslot")
            {
                self.note_slot(slot, out);
            }
        }
    }

    /// Replicates the current migration state of a slot.
    fn note_slot(&mut self, word: &[u8], out: &mut Out) {
        let Ok(slot) = slot_number(word) else { return };
        let open = &self.slots.open;
        let mine = self.slots.owner(slot) == Some(self.members.my_key());
        let (how, other) = match (open.migrating.get(&slot), open.importing.get(&slot)) {
            (Some(to), _) => ("migrating", Some(*to)),
            (_, Some(from)) => ("importing", Some(*from)),
            _ if mine => ("node", Some(self.members.my_key())),
            _ => ("stable", None),
        };
        let other = other.and_then(|key| self.members.get(key)).map(Member::id);
        let text = match other {
            Some(id) => format!("{slot} {how} {id}"),
            None => format!("{slot} stable"),
        };
        self.send_to_data_plane(ToNode::Note { number: 0, text }, out);
    }

    /// Applies a note from the primary's replication stream.
    pub(crate) fn apply_note(&mut self, text: &str) {
        if !self.members.me().is_replica() {
            return;
        }
        for note in text.split(',') {
            let words: Vec<Vec<u8>> =
                note.split_ascii_whitespace().map(|word| word.as_bytes().to_vec()).collect();
            if words == [b"none"] {
                self.slots.open.clear();
            } else if let Ok((slot, action)) = self.parse_setslot_action(&words) {
                self.record_inherited_migration(slot, action);
            } else if let Some(slot) = note.split(' ').next().and_then(|it| it.parse().ok()) {
                // An old note, as in the AOF, may name a node that is no longer a primary. It still
                // shows that an earlier import is over.
                self.slots.open.imported.remove(slot);
            }
        }
    }

    /// Records the migration state that this replica inherits if its primary fails.
    fn record_inherited_migration(&mut self, slot: u16, action: SetSlotAction) {
        let owner = self.slots.owner(slot);
        let primary = self.members.my_primary().map(|(key, _)| key);
        self.slots.passed_on.set_run(slot, slot, false);
        let open = &mut self.slots.open;
        let from = open.importing.remove(slot);
        open.migrating.remove(slot);
        open.imported.remove(slot);
        match action {
            SetSlotAction::Migrating(to) => open.migrating.insert(slot, to),
            SetSlotAction::Importing(from) => open.importing.insert(slot, from),
            SetSlotAction::Stable => {}
            SetSlotAction::Node(key) if Some(key) == primary => {
                let from = from.or(owner).unwrap_or(key);
                open.imported.insert(slot, from);
            }
            // The new owner has claimed it already.
            SetSlotAction::Node(key) if owner == Some(key) => {}
            // Until the new owner claims the slot, redirect requests for missing keys to it.
            SetSlotAction::Node(key) => open.migrating.insert(slot, key),
        }
    }
}
