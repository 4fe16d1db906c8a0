//! The keyspace notifications `overwritten` and `type_changed`.
//!
//! They are derived from a command's other events and from the types that its keys had before it
//! ran, so that command handlers do no work for them.

use std::collections::BTreeMap;
use store::events::{Event, EventClasses};
use store::keyspace::Keyspace;
use store::value::Kind;
use wire::command::{self, Command, CommandId, flag};
use wire::number;

/// The classes of the derived events.
pub(crate) const OVERWRITE_EVENTS: EventClasses =
    Event::OVERWRITTEN.class.and(Event::TYPE_CHANGED.class);

/// The types of the current command's existing keys, by database and name.
#[derive(Default)]
pub(crate) struct Overwrites(BTreeMap<(u32, Vec<u8>), Kind>);

impl Overwrites {
    /// Records the types of the keys of a request that is about to run.
    #[cold]
    pub(crate) fn prepare(&mut self, spec: &Command, db: u32, args: &[&[u8]], keyspace: &Keyspace) {
        self.0.clear();
        if !spec.flags.has(flag::WRITE) {
            return;
        }
        let db = if spec.id == CommandId::Copy { copy_target(args).unwrap_or(db) } else { db };
        if db >= keyspace.databases() {
            return;
        }
        for key in command::key_positions(spec, args).iter().filter_map(|key| args.get(key.index)) {
            if let Some(entry) = keyspace.find(db, key) {
                self.0.insert((db, key.to_vec()), entry.view().kind());
            }
        }
    }

    /// The events to publish for one that the command has reported, in Redis's order.
    pub(crate) fn expand(
        &mut self,
        event: Event,
        db: u32,
        key: &[u8],
        keyspace: &Keyspace,
    ) -> Vec<Event> {
        let name = (db, key.to_vec());
        let moves = [Event::RENAME_TO, Event::COPY_TO, Event::RESTORE].contains(&event);
        let replaces = moves || event == Event::SET || event.name.ends_with("store");
        if event == Event::EXPIRED {
            self.0.remove(&name);
        }
        let Some(entry) = keyspace.find(db, key).filter(|_| replaces) else { return vec![event] };
        let kind = entry.view().kind();
        let mut events = match self.0.insert(name, kind) {
            None => vec![],
            Some(before) if before == kind => vec![Event::OVERWRITTEN],
            Some(_) => vec![Event::OVERWRITTEN, Event::TYPE_CHANGED],
        };
        events.insert(if moves { 0 } else { events.len() }, event);
        events
    }
}

/// The value of COPY's last DB option.
fn copy_target(args: &[&[u8]]) -> Option<u32> {
    let option = args.get(3..)?.windows(2).rfind(|pair| pair[0].eq_ignore_ascii_case(b"db"))?;
    u32::try_from(number::parse_u64(option[1])?).ok()
}
