//! The replication stream: its replication ID, offset and backlog.
//!
//! This is its only writer. A primary appends the effects of commands, and a replica appends what
//! its primary sent. Either way, replicas and the AOF see only complete commands and transactions.
//! Until there is a reader, only the offset is kept.

mod backlog;
mod groups;
mod identity;
mod messages;
#[cfg(test)]
mod tests;
mod transactions;
mod writes;

pub(crate) use writes::Change;

use crate::pubsub_ranges::PubsubRanges;
use groups::Group;
use lossless::DataTerm;
use machine::Instant;
use replication::{Backlog, EarlierIds, ReplicationId, ReplicationIds};
use std::sync::Arc;
use store::random::Random;
use transactions::Transaction;
use wire::command::CommandId;

pub(crate) const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
pub(crate) const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

/// Generates a random replication ID.
pub(crate) fn new_id(random: &mut Random) -> ReplicationId {
    ReplicationId::random(|| random.number())
}

/// This node's replication stream, which feeds its replicas and the AOF.
pub(crate) struct ReplicationStream {
    identity: ReplicationIds,
    earlier_ids: EarlierIds,
    /// The offset while there is no backlog.
    offset: u64,
    /// Created when the first reader or link to a primary needs it.
    backlog: Option<Backlog>,
    /// The selected database. `None`: the next write emits a SELECT.
    selected: Option<u32>,
    /// State carried between commands of the primary or the AOF. It outlives the link.
    apply_state: ApplyState,
    /// The dataset matches the replication ID and offset, so a partial resync may be requested.
    synced: bool,
    /// `synced` was true earlier, which files saved at that time still show.
    was_synced: bool,
    /// The replication ID in the loaded file, until the stream moves on from it.
    restored: Option<ReplicationId>,
    /// The offset of the first command that could not be applied. The dataset differs from the
    /// primary's until the next full sync.
    diverged_at: Option<u64>,
    /// Pub/sub messages of this event-loop iteration. They are appended after its writes.
    messages: Vec<u8>,
    /// The offsets of pub/sub messages in the stream.
    pubsub_ranges: PubsubRanges,
    /// The effects of the running transaction so far.
    transaction: Option<Transaction>,
    /// The effects of a script that has yielded to other writers.
    suspended: Option<Transaction>,
    /// The offset after the primary's last write. PINGs also advance the offset, but losing them
    /// loses no data.
    last_write_offset: u64,
    /// The offset at which the last write begins that this process has accepted as a primary.
    last_own_write: Option<u64>,
    /// A script of this process has kept a write from the replicas.
    has_omitted_writes: bool,
    /// The chunk being applied contains a write.
    changing: bool,
    /// Since when the backlog has had no reader.
    unused_since: Option<Instant>,
    group: Group,
}

#[derive(Default)]
struct ApplyState {
    /// The selected database.
    db: u32,
    /// The next command's name, as given by the last note.
    rename: Option<(Vec<u8>, CommandId)>,
    /// In lossless mode, the term of the last note in the stream.
    term: Option<DataTerm>,
}

impl ReplicationStream {
    /// Creates an empty stream with this replication ID.
    pub(crate) fn new(id: ReplicationId) -> Self {
        ReplicationStream {
            identity: ReplicationIds::new(id),
            earlier_ids: EarlierIds::default(),
            offset: 0,
            backlog: None,
            selected: None,
            apply_state: ApplyState::default(),
            synced: false,
            was_synced: false,
            restored: None,
            diverged_at: None,
            messages: Vec::new(),
            pubsub_ranges: PubsubRanges::default(),
            transaction: None,
            suspended: None,
            last_write_offset: 0,
            last_own_write: None,
            has_omitted_writes: false,
            changing: false,
            unused_since: None,
            group: Group::default(),
        }
    }

    /// Returns the current and previous replication IDs.
    pub(crate) fn identity(&self) -> ReplicationIds {
        self.identity
    }

    pub(crate) fn earlier_ids(&self) -> &EarlierIds {
        &self.earlier_ids
    }

    /// Returns the offset after the last byte.
    #[inline]
    pub(crate) fn end(&self) -> u64 {
        self.backlog.as_ref().map_or(self.offset, Backlog::end)
    }

    /// Returns the offset to acknowledge to the primary. It stops advancing after a divergence.
    pub(crate) fn confirmed(&self) -> u64 {
        self.diverged_at.unwrap_or_else(|| self.end())
    }

    /// Whether the dataset belongs to the replication ID, even if it has diverged since.
    pub(crate) fn is_synced(&self) -> bool {
        self.synced
    }

    /// The replication ID and offset of the dataset, if it belongs to one.
    pub(crate) fn position(&self) -> Option<(ReplicationId, u64)> {
        self.synced.then(|| (self.identity.id, self.end()))
    }

    /// Whether the dataset matches the replication ID and the current offset exactly.
    pub(crate) fn can_partial_resync(&self) -> bool {
        self.synced && self.diverged_at.is_none()
    }

    /// Whether a command of the primary could not be applied since the last snapshot.
    #[inline]
    pub(crate) fn has_diverged(&self) -> bool {
        self.diverged_at.is_some()
    }

    /// Whether the dataset belongs, or ever belonged, to a replication ID.
    pub(crate) fn was_synced(&self) -> bool {
        self.synced || self.was_synced
    }

    /// Whether there is a backlog.
    #[inline]
    pub(crate) fn has_backlog(&self) -> bool {
        self.backlog.is_some()
    }

    /// Returns the backlog.
    pub(crate) fn backlog(&self) -> Option<&Backlog> {
        self.backlog.as_ref()
    }

    /// Returns the database that is selected at the end of the stream.
    pub(crate) fn db(&self) -> u32 {
        self.selected.unwrap_or(0)
    }

    /// Returns the database that the primary's stream has selected.
    pub(crate) fn applied_db(&self) -> u32 {
        self.apply_state.db
    }

    /// Records a SELECT in the primary's stream.
    pub(crate) fn set_applied_db(&mut self, db: u32) {
        self.apply_state.db = db;
    }

    /// The term of lossless mode to which the data belongs.
    pub(crate) fn term(&self) -> Option<DataTerm> {
        self.apply_state.term
    }

    /// Records the term of a note in the stream, or of a loaded snapshot.
    pub(crate) fn set_term(&mut self, term: Option<DataTerm>) {
        self.apply_state.term = term;
    }

    /// Makes the next write emit a SELECT, for a new reader.
    pub(crate) fn force_select(&mut self) {
        self.selected = None;
    }
}

/// Forwarded bytes, and the offset of the last write.
impl ReplicationStream {
    /// Appends bytes unchanged: an applied chunk of the primary's stream, or a PING, GETACK or
    /// note.
    pub(crate) fn append_raw(&mut self, bytes: &[u8]) {
        if let Some(backlog) = &mut self.backlog {
            backlog.push(bytes);
        }
    }

    /// The same for bytes that may be too many to copy.
    pub(crate) fn append_shared(&mut self, bytes: &Arc<[u8]>) {
        if let Some(backlog) = &mut self.backlog {
            backlog.push_shared(bytes);
        }
    }

    /// Records whether a command in the chunk being applied is a write.
    pub(crate) fn note_change(&mut self, changes: bool) {
        self.changing |= changes;
    }

    /// Ends a chunk that has been applied and forwarded.
    pub(crate) fn finish_chunk(&mut self) {
        if std::mem::take(&mut self.changing) {
            self.last_write_offset = self.end();
        }
    }

    /// Returns the offset after the last write received from the primary.
    pub(crate) fn last_write_offset(&self) -> u64 {
        self.last_write_offset
    }

    /// Whether this former primary may have writes that its successor lacks. The successor's
    /// replication ID begins at `branch`, which only a Holdfast server states.
    pub(crate) fn has_writes_after(&self, branch: Option<u64>) -> bool {
        match branch.filter(|branch| *branch <= self.end()) {
            Some(branch) => branch < self.last_write_offset || Some(branch) <= self.last_own_write,
            // After a second failover, the offset says nothing about the first.
            None => self.last_own_write.is_some(),
        }
    }

    /// The writes so far are in the primary's data, or were expiries while loading.
    pub(crate) fn forget_own_writes(&mut self) {
        self.last_own_write = None;
    }
}
