//! The notes by which a primary replicates its key-by-key slot migrations.
//!
//! A promoted replica must know which slots are open, with which peers, and which slots the shard
//! has just gained or released. Otherwise it would recreate keys that exist at the other end, or
//! leave slots to a process that restarts without their data. So the replication stream has a note
//! for each CLUSTER SETSLOT. A note names nodes by ID, and is valid whether or not its reader has
//! met them.

use crate::NodeId;
use crate::command::slot_number;

/// A change of the shard's open slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Note {
    /// All earlier notes are void.
    Clear,
    /// The new state of one slot. It replaces the slot's earlier notes.
    Slot(u16, SlotState),
}

/// The state of a slot, as the arguments of CLUSTER SETSLOT give it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SlotState {
    /// Its keys are moving to this node.
    Migrating(NodeId),
    /// Its keys are arriving from this node.
    Importing(NodeId),
    /// It is not open.
    Stable,
    /// It has been assigned to this node.
    Assigned(NodeId),
}

impl Note {
    /// Parses notes that are separated by commas. Unknown ones are skipped.
    pub fn parse_list(text: &str) -> impl Iterator<Item = Note> {
        text.split(',').filter_map(Note::parse)
    }

    fn parse(text: &str) -> Option<Note> {
        if text == "none" {
            return Some(Note::Clear);
        }
        let mut words = text.split_ascii_whitespace();
        let slot = slot_number(words.next()?.as_bytes()).ok()?;
        let action = words.next()?;
        let node = words.next().and_then(|id| NodeId::parse(id.as_bytes()));
        let state = match action {
            "migrating" => SlotState::Migrating(node?),
            "importing" => SlotState::Importing(node?),
            "stable" => SlotState::Stable,
            "node" => SlotState::Assigned(node?),
            _ => return None,
        };
        Some(Note::Slot(slot, state))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;
    use alloc::vec::Vec;

    #[test]
    fn a_list_is_parsed_without_the_notes_that_are_unknown() {
        let id = NodeId([b'a'; 40]);
        let text = format!("none,1 migrating {id},2 frozen,16384 stable,3 node x,4 node {id}");
        let expected = [
            Note::Clear,
            Note::Slot(1, SlotState::Migrating(id)),
            Note::Slot(4, SlotState::Assigned(id)),
        ];
        assert_eq!(Note::parse_list(&text).collect::<Vec<_>>(), expected);
    }
}
