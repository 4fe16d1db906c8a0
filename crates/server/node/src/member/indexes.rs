//! Gives all shards of a self-managing cluster the index definitions of the shard that owns them.
//! See docs/internals/cluster-search.md.

use super::Member;
use crate::node::Node;
use authority::access::Operation;
use deployment::Report;
use machine::Now;
use wire::command::search::DEFINITIONS_SLOT;

impl Node {
    /// Has the manager compare the shards at once if the definitions have changed.
    #[inline]
    pub(super) fn notice_index_definitions(&mut self) {
        let Member { indexes, manager, .. } = self.member.get_mut();
        if self.clustering.is_some() && indexes.follow(self.data.keyspace.index_definitions()) {
            manager.on_index_change();
        }
    }

    /// Whether the other shards have to follow this node's definitions. A script's changes may
    /// still be undone.
    pub(super) fn owns_index_definitions(&self, own: &Report) -> bool {
        own.lossless.is_serving
            && own.cluster.slots.contains(DEFINITIONS_SLOT)
            && !self.slot_pause.is_closed(DEFINITIONS_SLOT)
            && self.scripting.paused().is_none()
    }

    /// Applies the definitions that their owner has sent.
    ///
    /// # Errors
    /// Why this node keeps its own.
    pub(super) fn copy_index_definitions(
        &mut self,
        commands: &[Vec<u8>],
        now: Now,
    ) -> Result<(), String> {
        let clustering = self.clustering.as_ref().ok_or("ERR This server is not in a cluster")?;
        // The order of a former owner can arrive after its slots.
        if clustering.shard_slots().contains(DEFINITIONS_SLOT)
            || self.slot_markers.get().taken_slots().contains(DEFINITIONS_SLOT)
        {
            return Err("ERR This shard owns the definitions of the indexes".into());
        } else if !self.may(Operation::MoveSlots(now.mono)) || self.write_error().is_some() {
            return Err("ERR This server does not accept writes".into());
        }
        self.data.keyspace.copy_index_definitions(commands, &mut self.data.effects)
    }
}
