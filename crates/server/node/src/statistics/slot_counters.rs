//! The per-slot counters of CLUSTER SLOT-STATS.

use cluster::Topology;
use wire::slot::SLOTS;

/// What the commands on a slot have cost.
#[derive(Clone, Copy, Default)]
pub(crate) struct SlotCounters {
    pub(crate) ticks: u64,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
}

/// The counters of all slots; empty until a command is counted.
#[derive(Default)]
pub(crate) struct SlotStats(Vec<SlotCounters>);

impl SlotStats {
    pub(crate) fn add(&mut self, slot: u16, cost: SlotCounters) {
        self.0.resize(SLOTS, SlotCounters::default());
        let counters = &mut self.0[usize::from(slot)];
        counters.ticks += cost.ticks;
        counters.bytes_in += cost.bytes_in;
        counters.bytes_out += cost.bytes_out;
    }

    pub(crate) fn get(&self, slot: u16) -> SlotCounters {
        self.0.get(usize::from(slot)).copied().unwrap_or_default()
    }

    pub(crate) fn reset(&mut self) {
        self.0 = Vec::new();
    }

    /// Resets the slots of other shards, so that a slot that comes back starts at zero.
    pub(crate) fn reset_foreign(&mut self, topology: &Topology) {
        for (slot, counters) in (0..).zip(&mut self.0) {
            if !is_in_shard(topology, slot) {
                *counters = SlotCounters::default();
            }
        }
    }
}

/// Whether this node or its primary owns a slot.
pub(crate) fn is_in_shard(topology: &Topology, slot: u16) -> bool {
    topology
        .owner(slot)
        .is_some_and(|owner| owner.myself || topology.me().primary == Some(owner.id))
}
