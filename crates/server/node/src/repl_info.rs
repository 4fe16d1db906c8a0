//! Saves and restores the replication ID and offset in the AUX fields of an RDB file.
//!
//! A restarted replica continues at the saved ID and offset. A restarted primary starts a new
//! replication ID and keeps the saved one only up to the saved offset: writes that it replicated
//! after that may be lost, and their offsets will be reused.

use crate::replication_stream::ReplicationStream;
use lossless::DataTerm;
use replication::ReplicationId;
use store::rdb::Item;
use wire::number;

/// The replication ID, offset and selected database stored in a file.
#[derive(Clone, Copy, Default)]
pub(crate) struct SavedReplInfo {
    pub(crate) id: Option<ReplicationId>,
    pub(crate) offset: Option<u64>,
    db: u32,
    pub(crate) term: Option<DataTerm>,
    /// Identifies the deliberate truncation with which an AOF ends.
    pub(crate) restore: Option<u64>,
}

impl SavedReplInfo {
    /// Creates the record. `db` is the database that the replication stream has selected.
    pub(crate) fn new(id: Option<ReplicationId>, position: u64, db: u32) -> Self {
        SavedReplInfo { id, offset: Some(position), db, term: None, restore: None }
    }

    /// Advances the offset by `bytes`.
    pub(crate) fn after(mut self, bytes: u64) -> Self {
        self.offset = self.offset.map(|position| position + bytes);
        self
    }

    /// Replaces the selected database, if one is given.
    pub(crate) fn selecting(mut self, db: Option<u32>) -> Self {
        self.db = db.unwrap_or(self.db);
        self
    }

    /// Replaces the term.
    pub(crate) fn in_term(self, term: Option<DataTerm>) -> Self {
        SavedReplInfo { term, ..self }
    }

    /// Reads an AUX field, if it is one of those that [`SavedReplInfo::fields`] returns.
    pub(crate) fn note(&mut self, item: &Item) {
        let Item::Aux { key, value } = item else { return };
        match key.as_slice() {
            b"repl-id" => self.id = ReplicationId::parse(value),
            b"repl-offset" => self.offset = number::parse_u64(value),
            b"lossless-term" => self.term = DataTerm::parse(value),
            b"repl-stream-db" => {
                let db = number::parse_u64(value).and_then(|db| u32::try_from(db).ok());
                self.db = db.unwrap_or(0);
            }
            _ => {}
        }
    }

    /// Returns the database that the replication stream has selected.
    pub(crate) fn db(&self) -> u32 {
        self.db
    }

    /// Returns the AUX fields for a snapshot taken now. Data without a valid replication ID has at
    /// most an offset up to which no write was lost.
    pub(crate) fn fields(stream: &ReplicationStream, replica: bool) -> Vec<(&'static str, String)> {
        if !stream.can_partial_resync() || !stream.has_backlog() {
            let position = stream.confirmed();
            let came_far = position > 0;
            return came_far.then(|| ("repl-offset", position.to_string())).into_iter().collect();
        }
        let db = if replica { stream.applied_db() } else { stream.db() };
        let mut fields = vec![
            ("repl-stream-db", db.to_string()),
            ("repl-id", stream.identity().id.to_string()),
            ("repl-offset", stream.end().to_string()),
        ];
        fields.extend(stream.term().map(|term| ("lossless-term", term.to_string())));
        fields
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written since `8f7f4ed5`.
    #[test]
    fn the_lossless_term_is_read_from_its_field() {
        let (mut info, text) = (SavedReplInfo::default(), "220136ca945c8fb8 3.f");
        info.note(&Item::Aux { key: b"lossless-term".to_vec(), value: text.into() });
        assert_eq!(info.term.map(|term| term.to_string()).as_deref(), Some(text));
    }
}
