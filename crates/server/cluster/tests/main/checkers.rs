//! Invariants that are checked after every simulation step.

use crate::rig::Server;
use cluster::NodeId;
use std::collections::BTreeMap;

/// A slot of each shard.
pub(crate) const PROBES: [u16; 3] = [0, 6000, 16383];

/// At most one owner per slot and epoch; leases exclusive.
#[derive(Default)]
pub(crate) struct Checkers {
    claims: BTreeMap<(u16, u64), NodeId>,
}

impl Checkers {
    pub(crate) fn look(&mut self, time: u64, servers: &[Server]) {
        for slot in PROBES {
            let mut writers = Vec::new();
            for (index, server) in servers.iter().enumerate() {
                let seen = server.seen.borrow();
                if server.alive && seen.writes(slot, time) {
                    writers.push(index);
                }
                let Some(topology) = &seen.topology else { continue };
                let me = topology.me();
                if server.alive && topology.is_mine(slot) && me.primary.is_none() {
                    let epoch = me.config_epoch;
                    let owner = *self.claims.entry((slot, epoch)).or_insert(me.id);
                    // A primary that gains a slot just as it is replaced may take the same epoch as
                    // its successor. Only one of them may accept writes then.
                    let writes = |other: &Server| {
                        let seen = other.seen.borrow();
                        let id = seen.topology.as_ref().map(|topology| topology.me().id);
                        other.alive && id == Some(owner) && seen.writes(slot, time)
                    };
                    let both = owner != me.id && seen.writes(slot, time);
                    let rival = both && servers.iter().any(writes);
                    assert!(!rival, "two owners of {slot} in {epoch}");
                    if both {
                        self.claims.insert((slot, epoch), me.id);
                    }
                }
            }
            assert!(writers.len() < 2, "{writers:?} may write {slot} at {time}");
        }
    }
}
