//! Tracks the empty RDB files that FLUSHALL writes.

use machine::{ConnId, Ticket};

/// The empty RDB files being written.
#[derive(Default)]
pub(crate) struct EmptyDumps(Vec<EmptyDump>);

struct EmptyDump {
    ticket: Ticket,
    /// The client that waits for it.
    conn: Option<ConnId>,
    /// The number of changes that it covers, known at the end of the event-loop iteration.
    changes: Option<u64>,
}

impl EmptyDumps {
    /// Registers a write, and the client that waits for it, if any.
    pub(crate) fn add(&mut self, ticket: Ticket, conn: Option<ConnId>) {
        self.0.push(EmptyDump { ticket, conn, changes: None });
    }

    /// Records `rdb_changes_since_last_save` at the end of an event-loop iteration.
    pub(crate) fn note_changes(&mut self, changes: u64) {
        for empty in &mut self.0 {
            empty.changes.get_or_insert(changes);
        }
    }

    /// Handles a completed file operation. If it wrote an empty dump, returns the waiting client
    /// and the number of changes covered.
    pub(crate) fn done(&mut self, ticket: Ticket) -> Option<(Option<ConnId>, u64)> {
        let at = self.0.iter().position(|empty| empty.ticket == ticket)?;
        let EmptyDump { conn, changes, .. } = self.0.remove(at);
        Some((conn, changes.unwrap_or(0)))
    }

    /// Detaches a closed connection.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        for empty in self.0.iter_mut().filter(|empty| empty.conn == Some(conn)) {
            empty.conn = None;
        }
    }
}
