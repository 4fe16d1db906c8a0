//! Open slots: those that are migrating or importing, and the peer of each.
//!
//! Peers are stored by node ID, because a [note](crate::notes) or nodes.conf can name a node before
//! gossip does. The data plane looks the peer up when it redirects a request, and replies TRYAGAIN
//! while the peer is unknown.

use super::Slots;
use crate::NodeId;
use crate::members::{Member, Members};
use crate::topology::SlotMigrations;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Deref;
use machine::Instant;
use wire::bus::SlotSet;

/// A map from slot to migration peer that counts its changes.
#[derive(Debug, Default)]
pub(super) struct SlotPeers {
    peers: BTreeMap<u16, NodeId>,
    changes: u64,
}

impl Deref for SlotPeers {
    type Target = BTreeMap<u16, NodeId>;

    fn deref(&self) -> &Self::Target {
        &self.peers
    }
}

impl SlotPeers {
    pub(super) fn insert(&mut self, slot: u16, peer: NodeId) {
        self.changes += u64::from(self.peers.insert(slot, peer) != Some(peer));
    }

    pub(super) fn remove(&mut self, slot: u16) -> Option<NodeId> {
        let peer = self.peers.remove(&slot);
        self.changes += u64::from(peer.is_some());
        peer
    }

    /// Replaces each slot's peer with the result of `now`; `None` removes the slot.
    pub(super) fn update(&mut self, mut now: impl FnMut(u16, NodeId) -> Option<NodeId>) {
        let changes = &mut self.changes;
        self.peers.retain(|slot, peer| {
            let new = now(*slot, *peer);
            *changes += u64::from(new != Some(*peer));
            *peer = new.unwrap_or(*peer);
            new.is_some()
        });
    }

    pub(super) fn retain(&mut self, mut stays: impl FnMut(u16, NodeId) -> bool) {
        self.update(|slot, peer| stays(slot, peer).then_some(peer));
    }
}

/// The slot migrations of this node.
#[derive(Debug, Default)]
pub(super) struct OpenSlots {
    pub(super) migrating: SlotPeers,
    pub(super) importing: SlotPeers,
    /// Imported slots and their source, until the source stops claiming them: its successor may not
    /// know of the migration, and be elected with a newer epoch. A replica tracks its primary's.
    pub(super) imported: SlotPeers,
    /// Slots that this node has released, each with its target, until the target claims them.
    pub(super) released: SlotPeers,
    /// When the released slots are announced next.
    pub(super) announce_at: Instant,
}

impl OpenSlots {
    /// A counter that rises when the migrating or importing slots change.
    pub(super) fn version(&self) -> u64 {
        self.migrating.changes + self.importing.changes
    }

    fn all_maps(&mut self) -> [&mut SlotPeers; 4] {
        [&mut self.migrating, &mut self.importing, &mut self.imported, &mut self.released]
    }

    /// Every slot that something is recorded about.
    pub(super) fn slots(&self) -> SlotSet {
        let all = [&self.migrating, &self.importing, &self.imported, &self.released];
        all.into_iter().flat_map(|peers| peers.keys().copied()).collect()
    }

    /// Drops all migrations with a removed member.
    pub(super) fn forget(&mut self, removed: NodeId) {
        for peers in self.all_maps() {
            peers.retain(|_, peer| peer != removed);
        }
    }

    /// Ends the migration of a slot that another shard has claimed.
    pub(super) fn claimed(&mut self, slot: u16) {
        self.migrating.remove(slot);
        self.imported.remove(slot);
        self.released.remove(slot);
    }

    /// A primary of this node's shard has claimed a slot. The keys that have left the slot are
    /// still missing, so the slot stays open.
    pub(super) fn claimed_in_shard(&mut self, slot: u16) {
        self.imported.remove(slot);
        if let Some(target) = self.released.remove(slot) {
            self.migrating.insert(slot, target);
        }
    }

    /// Whether a slot is migrating to this node.
    pub(super) fn is_migrating_to(&self, slot: u16, to: NodeId) -> bool {
        self.migrating.get(&slot) == Some(&to)
    }

    /// Closes all open slots.
    pub(super) fn clear(&mut self) {
        for peers in self.all_maps() {
            peers.retain(|_, _| false);
        }
    }

    /// Records that this node has released a slot, to be announced to `target`.
    pub(super) fn release(&mut self, slot: u16, target: NodeId) {
        self.released.insert(slot, target);
        self.announce_at = Instant(0);
    }
}

impl Slots {
    /// A counter that rises when the migrating or importing slots change.
    pub(crate) fn open_version(&self) -> u64 {
        self.open.version()
    }

    /// A counter that also rises when the released slots change.
    pub(crate) fn migration_version(&self) -> u64 {
        self.open.version() + self.open.released.changes
    }

    /// Whether any slot is being imported by SETSLOT, or has just been.
    pub(crate) fn has_imported_keys(&self) -> bool {
        !self.open.importing.is_empty() || !self.open.imported.is_empty()
    }

    /// Opens a slot that is open in nodes.conf.
    pub(crate) fn reopen(&mut self, slot: u16, peer: NodeId, is_migrating: bool) {
        let side = if is_migrating { &mut self.open.migrating } else { &mut self.open.importing };
        side.insert(slot, peer);
    }

    pub(crate) fn close_all(&mut self) {
        self.open.clear();
    }

    /// This node begins to replicate from a primary of its own shard. The open slots describe its
    /// data, with which it may be elected before that primary has sent the current list.
    pub(crate) fn keep_open_as_replica(&mut self) {
        self.open.released.retain(|_, _| false);
    }

    /// Closes the migrating slots that this primary does not own.
    pub(crate) fn close_lost(&mut self, members: &Members) {
        let mine = self.of(members.my_key());
        self.open.migrating.retain(|slot, _| mine.contains(slot));
    }

    /// The open slots as the data plane sees them; `None` if there are none.
    pub(crate) fn migrations(&self) -> Option<Box<SlotMigrations>> {
        let (to, from) = (&self.open.migrating.peers, &self.open.importing.peers);
        let is_any_open = !to.is_empty() || !from.is_empty();
        is_any_open.then(|| Box::new(SlotMigrations { to: to.clone(), from: from.clone() }))
    }

    /// The slots that their targets have yet to claim, unless ADDSLOTS has taken them back.
    pub(crate) fn released(&self, members: &Members) -> Vec<(u16, NodeId)> {
        let pending = self.open.released.iter().filter(|(slot, _)| !self.is_mine(**slot, members));
        pending.map(|(slot, target)| (*slot, *target)).collect()
    }

    /// Redirects open slots to the successors of peers that have been replaced.
    pub(crate) fn retarget_open_slots(&mut self, members: &Members) {
        for peers in self.open.all_maps() {
            peers.update(|_, peer| {
                let peer = successor(peer, members).unwrap_or(peer);
                // If this node is now both ends, the migration is over.
                (peer != members.me().id()).then_some(peer)
            });
        }
    }
}

/// The primary that has taken the place of a peer, if this node knows of one.
fn successor(peer: NodeId, members: &Members) -> Option<NodeId> {
    let old = members.key(peer)?;
    let member = members.known(old);
    if let Some(primary) = member.primary() {
        // A peer that is listed as a sibling has left the shard, which this node has not seen yet.
        let predecessor = members.predecessor(members.my_key()).and_then(|key| members.get(key));
        let is_sibling = Some(primary) == members.me().primary().or(predecessor.map(Member::id));
        return (!is_sibling && members.by_id(primary)?.is_primary()).then_some(primary);
    }
    let is_over = member.is_down() || members.successor_of_empty(old).is_some();
    let (_, heir) = members.iter().find(|(key, _)| is_over && members.succeeds(*key, old))?;
    Some(heir.id())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_increases_when_a_migration_starts_ends_or_changes() {
        let [first, second, other] = b"abc".map(|digit| NodeId([digit; 40]));
        let mut open = OpenSlots::default();
        let mut raises = |change: &dyn Fn(&mut OpenSlots)| {
            let before = open.version();
            change(&mut open);
            open.version() > before
        };
        assert!(raises(&|open| open.migrating.insert(5, first)));
        assert!(!raises(&|open| open.migrating.insert(5, first)));
        assert!(raises(&|open| open.importing.insert(6, first)));
        assert!(raises(&|open| open.migrating.update(|_, _| Some(second))));
        assert!(!raises(&|open| open.migrating.update(|_, _| Some(second))));
        assert!(!raises(&|open| open.forget(other)));
        assert!(raises(&|open| open.forget(first)));
        assert!(!raises(&|open| open.imported.insert(7, first)));
        assert!(!raises(&|open| open.claimed(6)));
        assert!(raises(&|open| open.claimed(5)));
        assert!(raises(&|open| open.importing.insert(6, first)));
        assert!(raises(&OpenSlots::clear));
        assert!(!raises(&OpenSlots::clear));
    }
}
