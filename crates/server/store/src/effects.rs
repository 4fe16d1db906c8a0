//! The effects of a command: commands to propagate to replicas and the AOF, and key events.

use crate::events::{Event, EventClasses, KeyEvents};
use std::sync::Arc;
use wire::reply::{Protocol, Reply};
use wire::request::encode;

/// An argument that belongs at this position of the encoded commands, and has not been copied.
pub type SharedArgument = (usize, Arc<[u8]>);

/// The effects of the current command.
///
/// Without a replica or AOF, only the change count is kept. Only events of enabled classes are
/// recorded.
#[derive(Default, Debug)]
pub struct Effects {
    recording: bool,
    event_classes: EventClasses,
    changes: u64,
    verbatim: bool,
    commands: u32,
    independent: bool,
    bytes: Vec<u8>,
    /// The huge arguments of the running request, if they may be shared instead of copied.
    offered: Vec<Arc<[u8]>>,
    shared: Vec<SharedArgument>,
    key_events: KeyEvents,
}

impl Effects {
    /// Enables or disables encoding of commands for propagation.
    pub fn record(&mut self, recording: bool) {
        self.recording = recording;
    }

    /// Whether commands are encoded. If not, callers can skip building their arguments.
    #[inline]
    pub fn is_recording(&self) -> bool {
        self.recording
    }

    /// Sets the event classes to record. The default is none.
    pub fn set_event_classes(&mut self, classes: EventClasses) {
        self.event_classes = classes;
    }

    /// Whether any of these event classes is recorded.
    #[inline(always)]
    pub fn records_any(&self, classes: EventClasses) -> bool {
        self.event_classes.overlap(classes)
    }

    /// Records a key event if its class is enabled.
    #[inline(always)]
    pub fn notify(&mut self, event: Event, db: u32, key: &[u8]) {
        if self.records_any(event.class) {
            self.key_events.push(event, db, key);
        }
    }

    /// Names the fields that the last event of this type concerns, if they are recorded.
    #[inline(always)]
    pub fn name_fields(&mut self, event: Event, fields: impl IntoIterator<Item: AsRef<[u8]>>) {
        if self.records_any(EventClasses::FIELDS) {
            self.key_events
                .name_fields(event, fields.into_iter().map(|field| field.as_ref().to_vec()));
        }
    }

    /// Returns the events since the last [`Effects::take_key_events`]. Some, such as a key miss,
    /// are not changes.
    #[inline]
    pub fn key_events(&self) -> &KeyEvents {
        &self.key_events
    }

    /// Moves the recorded events into `key_events`, replacing its contents.
    pub fn take_key_events(&mut self, key_events: &mut KeyEvents) {
        key_events.clear();
        std::mem::swap(key_events, &mut self.key_events);
    }

    /// Counts changes and propagates the request unchanged.
    #[inline]
    pub fn verbatim(&mut self, changes: u64) {
        self.changes += changes;
        self.verbatim = self.recording;
    }

    /// Counts changes and propagates `args` as a command.
    pub fn command(&mut self, changes: u64, args: &[&[u8]]) {
        self.changes += changes;
        if !self.recording {
            return;
        }
        self.commands += 1;
        if self.offered.is_empty() {
            encode(args, &mut self.bytes);
        } else {
            self.encode_sharing(args);
        }
    }

    #[cold]
    fn encode_sharing(&mut self, args: &[&[u8]]) {
        // A request is encoded as a reply with the same strings is.
        let mut encoded = Reply::new(&mut self.bytes, Protocol::Resp2);
        encoded.array(args.len());
        for &arg in args {
            match self.offered.iter().find(|body| std::ptr::eq(&body[..], arg)) {
                Some(body) => {
                    encoded.bulk_header(arg.len());
                    self.shared.push((encoded.position(), Arc::clone(body)));
                    encoded.bulk_trailer();
                }
                None => encoded.bulk(arg),
            }
        }
    }

    /// Leaves these arguments of a request out of its encoded commands, until
    /// [`Effects::end_sharing`]. The caller has to add them from [`Effects::take_shared`].
    pub fn begin_sharing(&mut self, arguments: Vec<Arc<[u8]>>) {
        self.offered = arguments;
    }

    /// The handler of the request with these arguments has returned.
    pub fn end_sharing(&mut self, args: &[&[u8]]) {
        if std::mem::take(&mut self.verbatim) {
            self.command(0, args);
        }
        self.offered.clear();
    }

    /// Takes the arguments that the encoded commands lack.
    #[inline]
    pub fn take_shared(&mut self) -> Vec<SharedArgument> {
        std::mem::take(&mut self.shared)
    }

    /// Marks the effects as deletions of expired keys found in passing. They are propagated without
    /// MULTI/EXEC.
    pub fn mark_independent(&mut self) {
        self.independent = true;
    }

    /// Whether this command is the only effect.
    pub(crate) fn is_only(&self, args: &[&[u8]]) -> bool {
        let is_encoded = || {
            let mut bytes = Vec::new();
            encode(args, &mut bytes);
            bytes == self.bytes
        };
        !self.verbatim
            && self.commands == 1
            && args.iter().map(|arg| arg.len()).sum::<usize>() < self.bytes.len()
            && is_encoded()
    }

    /// Takes over the effects of a handler that has run on a copy of keys of the database `db`.
    pub(crate) fn append(&mut self, other: &mut Effects, db: u32) {
        self.changes += other.changes;
        if self.recording {
            self.verbatim |= other.verbatim;
            self.commands += other.commands;
            self.bytes.append(&mut other.bytes);
        }
        for (event, _, key) in other.key_events.iter() {
            self.notify(event, db, key);
        }
    }

    /// Changes since the last [`Effects::take`].
    #[inline]
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Ends the command: moves the encoded commands into `bytes`, resets and returns a summary.
    #[inline]
    pub fn take(&mut self, bytes: &mut Vec<u8>) -> EffectsSummary {
        let taken = EffectsSummary {
            changes: self.changes,
            verbatim: self.verbatim,
            commands: self.commands,
            independent: self.independent,
        };
        bytes.clear();
        std::mem::swap(bytes, &mut self.bytes);
        self.changes = 0;
        self.verbatim = false;
        self.commands = 0;
        self.independent = false;
        taken
    }
}

/// Summary of a command's effects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EffectsSummary {
    /// Changes, as `rdb_changes_since_last_save` counts them.
    pub changes: u64,
    /// Whether to propagate the request itself after the encoded commands. False if not recording.
    pub verbatim: bool,
    /// How many commands were encoded.
    pub commands: u32,
    /// Whether to propagate the commands without MULTI/EXEC.
    pub independent: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_encoded_unless_recorded() {
        let mut effects = Effects::default();
        let mut bytes = vec![];
        effects.command(1, &[b"DEL", b"k"]);
        let taken = effects.take(&mut bytes);
        assert_eq!((taken.changes, taken.commands, bytes.len()), (1, 0, 0));
        effects.record(true);
        effects.command(1, &[b"DEL", b"k"]);
        effects.verbatim(2);
        let taken = EffectsSummary { changes: 3, verbatim: true, commands: 1, independent: false };
        assert_eq!(effects.take(&mut bytes), taken);
        assert_eq!(bytes, b"*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n");
    }

    #[test]
    fn events_are_recorded_only_when_needed() {
        let (mut effects, mut key_events) = (Effects::default(), KeyEvents::default());
        effects.notify(Event::DEL, 0, b"k");
        assert!(effects.key_events().is_empty());
        effects.set_event_classes(Event::EXPIRED.class);
        effects.notify(Event::DEL, 0, b"k");
        effects.notify(Event::EXPIRED, 2, b"k");
        effects.take_key_events(&mut key_events);
        assert!(effects.key_events().is_empty());
        assert_eq!(key_events.iter().collect::<Vec<_>>(), [(Event::EXPIRED, 2, &b"k"[..])]);
    }

    #[test]
    fn the_independent_flag_is_reset_for_each_command() {
        let mut effects = Effects::default();
        effects.mark_independent();
        assert!(effects.take(&mut Vec::new()).independent);
        assert!(!effects.take(&mut Vec::new()).independent);
    }
}
