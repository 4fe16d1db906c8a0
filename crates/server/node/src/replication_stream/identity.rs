//! Changes of the replication ID: at a promotion, a resync and a start from files.

use super::ReplicationStream;
use crate::pubsub_ranges::PubsubRanges;
use replication::{Backlog, EarlierIds, ReplicationId, ReplicationIds};

impl ReplicationStream {
    /// Marks the dataset as matching the stream. Returns whether it already did.
    pub(crate) fn mark_synced(&mut self) -> bool {
        std::mem::replace(&mut self.synced, true)
    }

    /// Marks the dataset as no longer matching the stream.
    pub(crate) fn mark_unsynced(&mut self) {
        self.was_synced |= std::mem::take(&mut self.synced);
    }

    /// Records that a command could not be applied. Later offsets are not acknowledged.
    pub(crate) fn diverge(&mut self) {
        let end = self.end();
        self.diverged_at.get_or_insert(end);
    }

    /// Switches to a new replication ID with no previous one.
    pub(crate) fn begin(&mut self, id: ReplicationId) {
        self.restored = None;
        self.set_unrelated(ReplicationIds::unrelated(id, self.end()));
    }

    fn set_unrelated(&mut self, identity: ReplicationIds) {
        (self.identity, self.earlier_ids) = (identity, EarlierIds::default());
    }

    /// Switches to the primary's new replication ID, keeping the old one as the previous ID.
    pub(crate) fn shift_id(&mut self, id: ReplicationId) {
        self.earlier_ids.push(self.identity.id, self.end());
        self.identity = self.identity.branch(id, self.end());
    }

    /// Switches to a new replication ID on promotion.
    pub(crate) fn branch(&mut self, id: ReplicationId) {
        if self.can_partial_resync() {
            self.shift_id(id);
        } else {
            self.set_unrelated(ReplicationIds::unrelated(id, self.end()));
        }
        self.diverged_at = None;
        self.restored = None;
        self.selected = None;
    }

    /// Continues from a full sync whose snapshot was taken at `position` with `db` selected.
    pub(crate) fn adopt(&mut self, id: ReplicationId, position: u64, db: u32, limit: u64) {
        self.set_unrelated(ReplicationIds::new(id));
        self.apply_state.db = db;
        self.last_write_offset = position;
        self.diverged_at = None;
        self.synced = true;
        self.backlog = Some(Backlog::new(position, limit));
        self.pubsub_ranges = PubsubRanges::default();
    }

    /// Whether the replication ID has already been restored from a file.
    pub(crate) fn is_restored(&self) -> bool {
        self.restored.is_some()
    }

    /// The replication ID and offset in the loaded file, until the stream moves on from them.
    pub(crate) fn restored_position(&self) -> Option<(ReplicationId, u64)> {
        let id = self.restored?;
        self.identity.previous.filter(|(previous, _)| *previous == id).or(Some((id, self.end())))
    }

    /// Restores the offset from a file that has no replication ID.
    pub(crate) fn resume(&mut self, position: u64) {
        self.offset = position;
        self.pubsub_ranges = PubsubRanges::default();
        self.set_unrelated(ReplicationIds::unrelated(self.identity.id, position));
    }

    /// Restores the replication ID and offset from a file. A primary continues under a `new` ID: it
    /// may have lost writes that replicas received, and will reuse their offsets.
    pub(crate) fn restore(
        &mut self,
        saved: ReplicationId,
        new: Option<ReplicationId>,
        position: u64,
        db: u32,
        limit: u64,
    ) {
        self.restored = Some(saved);
        self.last_write_offset = position;
        self.synced = true;
        self.apply_state.db = db;
        self.selected = None;
        self.set_unrelated(ReplicationIds::new(saved));
        self.backlog = Some(Backlog::new(position, limit));
        self.pubsub_ranges = PubsubRanges::default();
        if let Some(new) = new {
            self.shift_id(new);
        }
    }

    /// Adds what has led to the position that has just been restored.
    pub(crate) fn restore_history(&mut self, mut ids: EarlierIds, bytes: &[u8], limit: u64) {
        if let Some((id, end)) = self.identity.previous {
            ids.push(id, end);
        }
        self.earlier_ids = ids;
        self.backlog = Some(Backlog::restored(bytes, self.end(), limit));
    }

    /// Reverts to the loaded replication ID, which the new primary knows, if nothing was written
    /// since loading. `alone`: no replica uses the new ID.
    /// `is_starting`: the startup has yet to check the loaded position against the restart record.
    pub(crate) fn revert_to_restored_id(&mut self, alone: bool, is_starting: bool) {
        let unchanged = self.identity.previous.filter(|(_, upto)| *upto == self.end());
        let restored = if is_starting { self.restored } else { self.restored.take() };
        if let Some(id) = restored
            && alone
            && unchanged.is_some_and(|(previous, _)| previous == id)
        {
            self.identity = ReplicationIds::new(id);
        }
    }
}
