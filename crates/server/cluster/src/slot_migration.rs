//! Slot migration: CLUSTER SETSLOT.
//!
//! A tool opens the slot on the source and the target, migrates the keys, and then assigns the slot
//! on all nodes. The replicas of both ends also know that the slot is open
//! ([notes](crate::setslot_replication)), so a promoted replica continues the migration and the
//! other end
//! switches to it.

use crate::NodeId;
use crate::cluster::Cluster;
use crate::command::{CommandResult, lossy, ok, slot_number};
use crate::members::{Member, MemberKey};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use machine::{Level, Now, Out};
use wire::bus::{SlotSet, flag};

/// The action of a SETSLOT.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SetSlotAction {
    Migrating(MemberKey),
    Importing(MemberKey),
    Stable,
    Node(MemberKey),
}

impl Cluster {
    /// Whether the reply to a SETSLOT waits for nodes.conf; `kept`: a replica has its note.
    ///
    /// A node that restarts without knowing that a slot is open creates keys that exist at the
    /// other end, or forgets keys that it has imported. A node that forgets a slot's remote owner
    /// learns that again from the owner.
    pub(crate) fn must_be_saved(&self, slot: u16, action: SetSlotAction, kept: bool) -> bool {
        match action {
            // Without a slot in its file, a restarted primary would not wait for its replicas.
            SetSlotAction::Importing(_) if self.members.me().slots() == 0 => true,
            SetSlotAction::Importing(_) | SetSlotAction::Migrating(_) => !kept,
            SetSlotAction::Node(key) => {
                let me = self.members.my_key();
                !kept && (key == me || self.slots.owner(slot) == Some(me))
            }
            SetSlotAction::Stable => false,
        }
    }

    /// CLUSTER SETSLOT. `keys` is the number of keys in the slot; the data plane blocks the slot
    /// until the reply.
    pub(crate) fn set_slot(
        &mut self,
        now: Now,
        words: &[Vec<u8>],
        keys: u64,
        out: &mut Out,
    ) -> CommandResult {
        if self.repeats_last_release(words) {
            return ok();
        }
        let (slot, action) = self.validate_setslot(words, keys)?;
        let open = &mut self.slots.open;
        // The previous owner may claim it again.
        open.imported.remove(slot);
        if !matches!(action, SetSlotAction::Node(key) if open.released.get(&slot) == Some(&key)) {
            open.released.remove(slot);
        }
        match action {
            SetSlotAction::Migrating(to) => open.migrating.insert(slot, to),
            SetSlotAction::Importing(from) => open.importing.insert(slot, from),
            SetSlotAction::Stable => {
                open.migrating.remove(slot);
                open.importing.remove(slot);
            }
            SetSlotAction::Node(key) => self.assign(now, slot, key, keys, out),
        }
        ok()
    }

    /// Whether a tool tells this node what it has done already: it released its last slot when the
    /// target asked, and became a replica. Older tools abort on the error that a replica gives.
    fn repeats_last_release(&self, words: &[Vec<u8>]) -> bool {
        let Some((primary, _)) = self.members.my_primary() else { return false };
        let repeats = |(slot, action)| {
            action == SetSlotAction::Node(primary) && self.slots.owner(slot) == Some(primary)
        };
        self.slots.open.handoffs.emptied_into == Some(primary)
            && self.parse_setslot_action(words).is_ok_and(repeats)
    }

    /// Parses the arguments of a SETSLOT and checks that it can run now.
    pub(crate) fn validate_setslot(
        &self,
        words: &[Vec<u8>],
        keys: u64,
    ) -> Result<(u16, SetSlotAction), String> {
        if self.members.me().is_replica() {
            return Err("Please use SETSLOT only with masters.".into());
        }
        if self.is_recovering() {
            // The local keys may be stale.
            return Err("I have just started and do not know yet whether a replica has newer \
                        data. Try again in a moment."
                .into());
        }
        let (slot, action) = self.parse_setslot_action(words)?;
        let me = self.members.my_key();
        let mine = self.slots.owner(slot) == Some(me);
        match action {
            SetSlotAction::Node(key) if mine && key != me && keys > 0 => Err(format!(
                "Can't assign hashslot {slot} to a different node while I still hold keys for \
                 this hash slot."
            )),
            action => Ok((slot, action)),
        }
    }

    /// Parses the arguments of a SETSLOT without the checks of role and keys, as for a note.
    pub(crate) fn parse_setslot_action(
        &self,
        words: &[Vec<u8>],
    ) -> Result<(u16, SetSlotAction), String> {
        let [slot, how, rest @ ..] = words else { return Err("wrong number of arguments".into()) };
        let slot = slot_number(slot)?;
        let mine = || self.slots.owner(slot) == Some(self.members.my_key());
        let unknown = "I don't know about node";
        let action = match (how.to_ascii_lowercase().as_slice(), rest) {
            // Ownership is checked before the node ID.
            (b"migrating", [_]) if self.members.me().is_primary() && !mine() => {
                return Err(format!("I'm not the owner of hash slot {slot}"));
            }
            (b"importing", [_]) if self.members.me().is_primary() && mine() => {
                return Err(format!("I'm already the owner of hash slot {slot}"));
            }
            (b"migrating", [id]) => SetSlotAction::Migrating(self.other_end(id, unknown)?),
            (b"importing", [id]) => SetSlotAction::Importing(self.other_end(id, unknown)?),
            (b"stable", []) => SetSlotAction::Stable,
            (b"node", [id]) => SetSlotAction::Node(self.other_end(id, "Unknown node")?),
            _ => {
                return Err("Invalid CLUSTER SETSLOT action or number of arguments. \
                            Try CLUSTER HELP"
                    .into());
            }
        };
        Ok((slot, action))
    }

    fn other_end(&self, id: &[u8], unknown: &str) -> Result<MemberKey, String> {
        let key = NodeId::parse(id).and_then(|id| self.members.key(id));
        let key = key.ok_or_else(|| format!("{unknown} {}", lossy(id)))?;
        match self.members.get(key) {
            Some(member) if member.is_replica() => Err("Target node is not a master".into()),
            _ => Ok(key),
        }
    }

    fn assign(&mut self, now: Now, slot: u16, key: MemberKey, keys: u64, out: &mut Out) {
        let me = self.members.my_key();
        let was_mine = self.slots.owner(slot) == Some(me);
        if keys == 0 {
            self.slots.open.migrating.remove(slot);
        }
        if self.slots.owner(slot) != Some(key) {
            self.slots.set(slot, Some(key), &mut self.members);
            if key != me {
                self.slot_moved(now);
            }
            if was_mine {
                self.mark_released(slot, key);
            }
        }
        if was_mine
            && key != me
            && self.members.me().slots() == 0
            // A replica would discard the keys that have been imported.
            && self.slots.open.importing.is_empty()
            && self.slots.atomic.import.is_none()
            && self.config.migration_barrier.is_some()
        {
            self.slots.open.handoffs.emptied_into = Some(key);
            self.slots.next_primary = Some(key);
            self.follow_next_primary(now, out);
        }
        if key != me {
            return;
        }
        let from = self.slots.open.importing.remove(slot);
        if let Some(from) = from {
            self.slots.open.imported.insert(slot, from);
        }
        // This node's claim must win over that of any previous owner.
        if (from.is_some() || !was_mine) && self.bump_config_epoch(out) {
            out.log(
                Level::Warning,
                format_args!("configEpoch updated after importing slot {slot}"),
            );
        }
    }

    /// Gives this node the highest config epoch without consensus. Returns false if it had it.
    pub(crate) fn bump_config_epoch(&mut self, out: &mut Out) -> bool {
        let mine = self.members.me().config_epoch();
        let has_it = |member: &Member| member.is_primary() && member.config_epoch() == mine;
        let shared = || self.members.others().any(|(_, member)| has_it(member));
        let highest = self.members.max_epoch().max(self.config_store.epochs.current);
        if mine != 0 && mine == highest && !shared() {
            return false;
        }
        self.config_store.epochs.current += 1;
        let epoch = self.config_store.epochs.current;
        self.members.me_mut().set_config_epoch(epoch);
        out.log(Level::Warning, format_args!("New configEpoch set to {epoch}"));
        true
    }

    /// Whether to ignore `sender`'s claim to a slot that this node is importing: only SETSLOT ends
    /// an import. A successor of the source becomes the new source.
    pub(crate) fn keeps_importing(&mut self, slot: u16, sender: MemberKey) -> bool {
        let from = self.slots.open.importing.get(&slot).copied();
        // A replica only records its primary's imports.
        let Some(from) = from.filter(|_| self.members.me().is_primary()) else { return false };
        // So does any claimant, once the source no longer claims the slot.
        let succeeds = self.slots.claimant(slot).is_none() || self.stands_for(sender, from);
        if succeeds {
            self.slots.open.importing.insert(slot, sender);
        }
        !succeeds
    }

    /// Whether `sender` or its predecessor has migrated this slot to this node.
    pub(crate) fn has_given(&self, slot: u16, sender: MemberKey) -> bool {
        let from = self.slots.open.imported.get(&slot).copied();
        let is_mine = self.slots.owner(slot) == Some(self.members.my_key());
        is_mine && from.is_some_and(|from| from == sender || self.stands_for(sender, from))
    }

    /// Ends the migrations that a primary's claim shows to be complete: it no longer claims the
    /// slots that it gave to this node, or now claims those released to it.
    pub(crate) fn finish_claimed_migrations(&mut self, sender: MemberKey, claimed: &SlotSet) {
        self.slots.open.released.retain(|slot, to| to != sender || !claimed.contains(slot));
        if !self.slots.open.imported.is_empty() && self.members.me().is_primary() {
            let convinced = |slot, from| from == sender && !claimed.contains(slot);
            self.slots.open.imported.retain(|slot, from| !convinced(slot, from));
        }
    }

    /// Whether `new` has taken the place of `old`.
    fn stands_for(&self, new: MemberKey, old: MemberKey) -> bool {
        let name = self.members.get(new).map(Member::id);
        let followed = self.members.get(old).and_then(Member::primary);
        self.members.succeeds(new, old) || followed.is_some() && followed == name
    }

    /// Redirects open slots to the successors of peers that have been replaced.
    pub(crate) fn retarget_open_slots(&mut self) {
        if self.slots.open.is_empty() {
            return;
        }
        let (mut open, me) = (core::mem::take(&mut self.slots.open), self.members.my_key());
        for ends in open.all_maps() {
            // If this node is now both ends, the migration is over.
            ends.update(|_, end| match self.current_successor(end) {
                Some(heir) => Some(heir).filter(|heir| *heir != me),
                None => Some(end),
            });
        }
        self.slots.open = open;
    }

    fn current_successor(&self, old: MemberKey) -> Option<MemberKey> {
        let member = self.members.get(old)?;
        if let Some(primary) = member.primary() {
            let heir = self.members.key(primary)?;
            return self.members.get(heir).is_some_and(Member::is_primary).then_some(heir);
        }
        let over = member.is(flag::FAIL)
            || member.exit_evidence.is_held()
            || self.members.is_replaced(old);
        let heir = self.members.iter().find(|(key, _)| over && self.members.succeeds(*key, old));
        heir.map(|(key, _)| key)
    }

    /// The slots that a successor of `old` takes over: those that `old` still claimed, those just
    /// imported, and those released to a target that may not know yet.
    pub(crate) fn inherited_slots(&self, old: MemberKey) -> SlotSet {
        let open = &self.slots.open;
        let kept = |slot: &u16| {
            self.slots.claimant(*slot).is_some()
                || open.migrating.contains_key(slot)
                || self.slots.atomic.given_in(*slot).is_some()
                || self.slots.withdrawn.contains(*slot)
        };
        let owned = self.slots.of(old).without(&self.slots.passed_on);
        let inherited: SlotSet =
            owned.iter().filter(kept).chain(open.imported.keys().copied()).collect();
        inherited.union(&self.given_without_claim())
    }

    /// After a promotion, keeps only the open slots that agree with this node's ownership.
    pub(crate) fn inherit_open(&mut self) {
        let me = self.members.my_key();
        let mut open = core::mem::take(&mut self.slots.open);
        open.migrating.retain(|slot, _| self.slots.owner(slot) == Some(me));
        open.importing.retain(|slot, _| self.slots.owner(slot) != Some(me));
        self.slots.open = open;
    }
}
