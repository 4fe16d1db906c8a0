//! Slot migration by CLUSTER SETSLOT.
//!
//! A tool opens the slot on the source and the target, migrates the keys, and then assigns the slot
//! on all nodes. Replicas follow these steps by their primary's [notes](crate::notes).

use super::Slots;
use crate::NodeId;
use crate::command::{lossy, slot_number};
use crate::members::{Member, MemberKey, Members};
use crate::notes::{Note, SlotState};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use wire::bus::SlotSet;

/// The arguments of a SETSLOT.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SetSlot {
    pub(crate) slot: u16,
    pub(crate) action: SetSlotAction,
}

impl SetSlot {
    /// Whether it gives this node the slot, and thereby a new epoch.
    pub(crate) fn gains(self, slots: &Slots, members: &Members) -> bool {
        self.action == SetSlotAction::Node(members.my_key())
            && (!slots.is_mine(self.slot, members) || slots.open.importing.contains_key(&self.slot))
    }

    /// Whether it begins or ends a migration of this node, which a replaced primary must not do.
    pub(crate) fn needs_lease(self, slots: &Slots, members: &Members) -> bool {
        match self.action {
            SetSlotAction::Migrating(_) | SetSlotAction::Importing(_) => true,
            SetSlotAction::Stable => false,
            SetSlotAction::Node(key) if key == members.my_key() => self.gains(slots, members),
            SetSlotAction::Node(_) => slots.is_mine(self.slot, members),
        }
    }
}

/// The action of a SETSLOT.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SetSlotAction {
    Migrating(MemberKey),
    Importing(MemberKey),
    Stable,
    Node(MemberKey),
}

/// What a SETSLOT has done to the slot's owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Assignment {
    Unchanged,
    /// Another node has the slot now. `is_last`: this node is to become its replica.
    Moved {
        is_last: bool,
    },
    /// This node has the slot, and its claim must win over that of any previous owner.
    Taken,
}

/// On a primary.
impl Slots {
    /// Parses the arguments of a SETSLOT.
    pub(crate) fn parse_setslot(
        &self,
        words: &[Vec<u8>],
        members: &Members,
    ) -> Result<SetSlot, String> {
        let [slot, how, rest @ ..] = words else { return Err("wrong number of arguments".into()) };
        let slot = slot_number(slot)?;
        let is_mine = self.is_mine(slot, members);
        let peer = |id: &[u8], unknown: &str| {
            let key = NodeId::parse(id).and_then(|id| members.key(id));
            match key.ok_or_else(|| format!("{unknown} {}", lossy(id)))? {
                key if members.known(key).is_replica() => Err("Target node is not a master".into()),
                key => Ok::<_, String>(key),
            }
        };
        let unknown = "I don't know about node";
        let action = match (how.to_ascii_lowercase().as_slice(), rest) {
            // Ownership is checked before the node ID.
            (b"migrating", [_]) if !is_mine => {
                return Err(format!("I'm not the owner of hash slot {slot}"));
            }
            (b"importing", [_]) if is_mine => {
                return Err(format!("I'm already the owner of hash slot {slot}"));
            }
            (b"migrating" | b"importing", [id]) if NodeId::parse(id) == Some(members.me().id()) => {
                return Err("Target node is myself".into());
            }
            (b"migrating", [id]) => SetSlotAction::Migrating(peer(id, unknown)?),
            (b"importing", [id]) => SetSlotAction::Importing(peer(id, unknown)?),
            (b"stable", []) => SetSlotAction::Stable,
            (b"node", [id]) => SetSlotAction::Node(peer(id, "Unknown node")?),
            _ => {
                return Err("Invalid CLUSTER SETSLOT action or number of arguments. \
                            Try CLUSTER HELP"
                    .into());
            }
        };
        Ok(SetSlot { slot, action })
    }

    pub(crate) fn is_mine(&self, slot: u16, members: &Members) -> bool {
        self.owner(slot) == Some(members.my_key())
    }

    /// Whether the reply to a SETSLOT waits for nodes.conf; `kept`: a replica has its note.
    ///
    /// A node that restarts without knowing that a slot is open creates keys that exist at the
    /// other end, or forgets keys that it has imported. A node that forgets a slot's remote owner
    /// learns that again from the owner.
    pub(crate) fn must_be_saved(&self, request: SetSlot, kept: bool, members: &Members) -> bool {
        match request.action {
            // Without a slot in its file, a restarted primary would not wait for its replicas.
            SetSlotAction::Importing(_) if members.me().slots() == 0 => true,
            SetSlotAction::Importing(_) | SetSlotAction::Migrating(_) => !kept,
            SetSlotAction::Node(key) => {
                !kept && (key == members.my_key() || self.is_mine(request.slot, members))
            }
            SetSlotAction::Stable => false,
        }
    }

    /// Whether a tool tells this node what it has done already: it released its last slot when the
    /// target asked, and became a replica. Older tools abort on the error that a replica gives.
    pub(crate) fn repeats_last_release(&self, words: &[Vec<u8>], members: &Members) -> bool {
        let Some((primary, _)) = members.my_primary() else { return false };
        let repeats = |SetSlot { slot, action }| {
            action == SetSlotAction::Node(primary) && self.owner(slot) == Some(primary)
        };
        self.emptied_into == Some(primary) && self.parse_setslot(words, members).is_ok_and(repeats)
    }

    /// Runs a valid SETSLOT. `may_change_shard`: `cluster-allow-replica-migration`.
    pub(crate) fn set_slot(
        &mut self,
        SetSlot { slot, action }: SetSlot,
        has_keys: bool,
        may_change_shard: bool,
        members: &mut Members,
    ) -> Assignment {
        let open = &mut self.open;
        // The previous owner may claim it again.
        open.imported.remove(slot);
        let recipient = open.released.get(&slot).and_then(|id| members.key(*id));
        if recipient.map(SetSlotAction::Node) != Some(action) {
            open.released.remove(slot);
        }
        match action {
            SetSlotAction::Migrating(to) => open.migrating.insert(slot, members.known(to).id()),
            SetSlotAction::Importing(from) => open.importing.insert(slot, members.known(from).id()),
            SetSlotAction::Stable => {
                open.migrating.remove(slot);
                open.importing.remove(slot);
            }
            SetSlotAction::Node(key) => {
                if !has_keys {
                    open.migrating.remove(slot);
                }
                return if key == members.my_key() {
                    self.take(slot, members)
                } else {
                    self.give(slot, key, may_change_shard, members)
                };
            }
        }
        Assignment::Unchanged
    }

    fn take(&mut self, slot: u16, members: &mut Members) -> Assignment {
        let was_mine = self.is_mine(slot, members);
        if !was_mine {
            self.set(slot, Some(members.my_key()), members);
        }
        let from = self.open.importing.remove(slot);
        if let Some(from) = from {
            self.open.imported.insert(slot, from);
        }
        if was_mine && from.is_none() { Assignment::Unchanged } else { Assignment::Taken }
    }

    fn give(
        &mut self,
        slot: u16,
        to: MemberKey,
        may_change_shard: bool,
        members: &mut Members,
    ) -> Assignment {
        if self.owner(slot) == Some(to) {
            return Assignment::Unchanged;
        }
        let was_mine = self.is_mine(slot, members);
        self.set(slot, Some(to), members);
        if was_mine {
            self.open.release(slot, members.known(to).id());
        }
        // A replica would discard the keys that have been imported.
        let imports = !self.open.importing.is_empty() || self.has_atomic_import();
        let is_last = was_mine && members.me().slots() == 0 && !imports && may_change_shard;
        if is_last {
            (self.emptied_into, self.next_primary) = (Some(to), Some(to));
        }
        Assignment::Moved { is_last }
    }

    /// The note for the current state of a slot.
    pub(crate) fn note(&self, slot: u16, members: &Members) -> String {
        match (self.open.migrating.get(&slot), self.open.importing.get(&slot)) {
            (Some(to), _) => format!("{slot} migrating {to}"),
            (_, Some(from)) => format!("{slot} importing {from}"),
            _ if self.is_mine(slot, members) => format!("{slot} node {}", members.me().id()),
            _ => format!("{slot} stable"),
        }
    }
}

/// On a replica.
impl Slots {
    /// Applies notes from the primary's replication stream.
    pub(crate) fn apply_notes(&mut self, text: &str, members: &Members) {
        for note in Note::parse_list(text).filter(|_| members.me().is_replica()) {
            match note {
                Note::Clear => self.open.clear(),
                Note::Slot(slot, state) => self.record_state(slot, state, members),
            }
        }
    }

    /// Records the state of a slot that this replica inherits if its primary fails.
    fn record_state(&mut self, slot: u16, state: SlotState, members: &Members) {
        self.atomic.on_setslot(slot);
        let source = self.open.importing.remove(slot);
        let target = self.open.migrating.remove(slot);
        self.open.imported.remove(slot);
        let new_owner = match state {
            SlotState::Migrating(target) => return self.open.migrating.insert(slot, target),
            SlotState::Importing(source) => return self.open.importing.insert(slot, source),
            SlotState::Stable => return,
            SlotState::Assigned(new_owner) => new_owner,
        };
        let owner = self.owner_id(slot, members);
        let (primary, member) = (members.me().primary(), members.by_id(new_owner));
        if Some(new_owner) == primary {
            self.open.imported.insert(slot, source.or(owner).unwrap_or(new_owner));
            self.restore_claim(&SlotSet::from_iter([slot]));
        } else if member.is_some_and(|member| member.primary() == primary) {
            // The note is from the AOF, and names a former primary of this shard.
            self.restore_claim(&SlotSet::from_iter([slot]));
        } else if owner != Some(new_owner) {
            // Until the new owner claims the slot, redirect requests for missing keys. A node that
            // is not known as a primary may be a former one of this shard, so it opens no slot.
            let is_primary = member.is_some_and(Member::is_primary);
            if let Some(target) = is_primary.then_some(new_owner).or(target) {
                self.open.migrating.insert(slot, target);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::markers::Job;
    use crate::message::MigrationReport;
    use crate::topology::SlotMigrations;
    use machine::Instant;
    use wire::bus::flag;

    const PRIMARY: NodeId = NodeId([b'a'; 40]);
    const OTHER: NodeId = NodeId([b'b'; 40]);
    const PEER: NodeId = NodeId([b'c'; 40]);

    fn member(id: NodeId, primary: Option<NodeId>) -> Member {
        let mut member = Member::new(id, flag::PRIMARY, Instant(0));
        if let Some(primary) = primary {
            member.become_replica(Some(primary));
        }
        member
    }

    /// A replica that has received notes about slots 1 to 3, of which 3 is closed again.
    fn replica(known: Option<Member>) -> (Slots, Members) {
        let mut members = Members::new(member(NodeId([b'd'; 40]), Some(PRIMARY)));
        for member in [member(PRIMARY, None), member(OTHER, None)].into_iter().chain(known) {
            members.add(member);
        }
        let mut slots = Slots::new();
        let notes = format!("1 migrating {PEER},2 importing {PEER},3 migrating {PEER},3 stable");
        slots.apply_notes(&notes, &members);
        (slots, members)
    }

    fn assert_open(slots: &Slots) {
        let expected = SlotMigrations { to: [(1, PEER)].into(), from: [(2, PEER)].into() };
        assert_eq!(slots.migrations().as_deref(), Some(&expected));
    }

    #[test]
    fn a_promoted_replica_keeps_slots_open_whose_peer_is_unknown_or_listed_as_its_sibling() {
        for known in [None, Some(member(PEER, Some(PRIMARY)))] {
            let (mut slots, mut members) = replica(known);
            let old = members.shard_primary();
            slots.set(1, Some(old), &mut members);
            slots.retarget_open_slots(&members);
            members.known_mut(old).set(flag::FAIL, true);
            members.me_mut().become_primary();
            members.set_predecessor(members.my_key(), Some(old));
            slots.inherit(old, &mut members);
            slots.retarget_open_slots(&members);
            assert_open(&slots);
            assert_eq!(slots.note(1, &members), format!("1 migrating {PEER}"));
        }
    }

    #[test]
    fn finished_migrations_with_forgotten_nodes_leave_no_slot_open() {
        let (mut slots, members) = replica(None);
        let former_primary = NodeId([b'e'; 40]);
        slots.apply_notes(&format!("1 node {PEER},2 node {former_primary}"), &members);
        slots.follow_stream(&SlotSet::default(), &[1].into_iter().collect(), &members);
        assert_eq!(slots.migrations(), None);
    }

    #[test]
    fn a_slot_that_leaves_and_returns_in_the_backlog_is_inherited() {
        for returns_atomically in [false, true] {
            let (mut slots, mut members) = replica(None);
            let (old, none, both) =
                (members.shard_primary(), SlotSet::default(), SlotSet::from_iter([7, 8]));
            slots.set_all(&both, Some(old), &mut members);
            let given = Job::parse(&format!("{PEER},{PRIMARY},{OTHER},{OTHER},1,7-8"));
            let given = Some(given.expect("it is valid"));
            slots.apply_report(MigrationReport { given, ..Default::default() }, &members);
            slots.follow_stream(&both, &none, &members);
            slots.apply_report(MigrationReport::default(), &members);
            if returns_atomically {
                slots.follow_stream(&none, &SlotSet::from_iter([7]), &members)
            } else {
                slots.apply_notes(&format!("7 node {PRIMARY}"), &members)
            }
            slots.apply_notes("none", &members);
            slots.inherit(old, &mut members);
            assert_eq!([7, 8].map(|slot| slots.is_mine(slot, &members)), [true, false]);
        }
    }

    #[test]
    fn the_open_slots_do_not_depend_on_what_the_replica_knows_of_the_peer() {
        let listings = [None, Some(OTHER), Some(PRIMARY)].map(|primary| member(PEER, primary));
        for known in listings.into_iter().map(Some).chain([None]) {
            let (slots, _) = replica(known);
            assert_open(&slots);
        }
    }
}
