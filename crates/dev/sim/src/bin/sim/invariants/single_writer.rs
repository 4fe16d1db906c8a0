//! Invariant: no two nodes accept writes to a slot at the same time.
//!
//! This is checked on the nodes' views (owner, cluster state, lease) and on the clients' replies.
//! The second check does not assume that a node acts on its view.

use crate::counter_client::{Ack, TAGS, slot_of};
use crate::deployment::{Outcome, Server};
use std::collections::BTreeMap;

/// For each tag's slot, the first acknowledgement in the highest epoch.
#[derive(Default)]
pub(crate) struct SingleWriter {
    newest: BTreeMap<usize, Ack>,
}

impl SingleWriter {
    /// Checks that at most one node may write each slot.
    pub(crate) fn check(&self, time: u64, servers: &[Server]) -> Outcome<()> {
        for slot in (0..TAGS).map(slot_of) {
            // A migration source writes only the keys that it still has.
            let gives = |server: &Server| server.view.borrow().is_migrating(slot);
            let writes =
                |number: &usize| servers[*number].writes(slot, time) && !gives(&servers[*number]);
            let writers: Vec<usize> = (0..servers.len()).filter(writes).collect();
            if writers.len() > 1 {
                return Err(format!("servers {writers:?} may write slot {slot} at once"));
            }
        }
        Ok(())
    }

    /// Fails if an old owner acknowledges a write that was sent after a newer owner acknowledged
    /// one.
    pub(crate) fn on_ack(&mut self, ack: &Ack) -> Outcome<()> {
        if ack.asking {
            // That says nothing of the slot's other keys.
            return Ok(());
        }
        if let Some(newest) = self.newest.get(&ack.tag)
            && newest.epoch > ack.epoch
            && newest.at < ack.sent
        {
            let slot = slot_of(ack.tag);
            return Err(format!(
                "server {} wrote slot {slot} under epoch {} after server {} had under epoch {}",
                ack.server, ack.epoch, newest.server, newest.epoch
            ));
        }
        let newest = self.newest.entry(ack.tag).or_insert(*ack);
        if ack.epoch > newest.epoch {
            *newest = *ack;
        }
        Ok(())
    }
}
