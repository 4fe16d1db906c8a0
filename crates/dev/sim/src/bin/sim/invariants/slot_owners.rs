//! Invariant: a slot has at most one owner per config epoch.
//!
//! There are two exceptions. A migration source redirects clients to the target for keys that it
//! lacks, and the target may claim the slot before it learns of an election with the same epoch. A
//! primary may also be assigned a slot just as its replica is elected; the elected replica then
//! wins.

use crate::counter_client::{TAGS, slot_of};
use crate::deployment::{Health, Outcome, Server};
use cluster::NodeId;
use std::collections::BTreeMap;

/// The node that claimed each slot in each epoch.
#[derive(Default)]
pub(crate) struct SlotOwners {
    claims: BTreeMap<(u16, u64), NodeId>,
    /// The last primary of each node.
    followed: BTreeMap<NodeId, NodeId>,
}

impl SlotOwners {
    /// Checks the slots that each node claims for itself.
    pub(crate) fn check(&mut self, servers: &[Server]) -> Outcome<()> {
        for server in servers.iter().filter(|server| server.health != Health::Dead) {
            let view = server.view.borrow();
            let (Some(id), epoch) = (view.id(), view.epoch()) else { continue };
            if let Some(primary) = view.primary().filter(|primary| *primary != id) {
                self.followed.insert(id, primary);
            }
            let owned = |slot: &u16| view.owns(*slot) && !view.is_migrating(*slot);
            for slot in (0..TAGS).map(slot_of).filter(owned) {
                let owner = *self.claims.entry((slot, epoch)).or_insert(id);
                if owner == id {
                    continue;
                }
                let replaces = |new, old| self.followed.get(new) == Some(old);
                // A node that is migrating the slot, or has done so, no longer claims it in any
                // epoch.
                let gave_up = servers.iter().any(|other| {
                    let view = other.view.borrow();
                    view.id() == Some(owner) && (!view.owns(slot) || view.is_migrating(slot))
                });
                if gave_up {
                    self.claims.insert((slot, epoch), id);
                } else if !replaces(&id, &owner) && !replaces(&owner, &id) {
                    return Err(format!(
                        "slot {slot} has two owners in epoch {epoch}: {owner}, {id}"
                    ));
                }
            }
        }
        Ok(())
    }
}
