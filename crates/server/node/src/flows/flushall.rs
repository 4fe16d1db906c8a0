//! FLUSHALL with save points: an empty RDB file replaces the old one before the reply is sent, so
//! that a restart cannot bring the keys back.

use crate::file_owner::FileOwner;
use crate::node::Node;
use crate::recovery::DataFile;
use machine::{
    ConnId, FileError, FileOp, FileOutput, Level, Now, Out, OutputBarrier, Span, Ticket,
};
use session::{Awaited, Session};

impl Node {
    /// Aborts a running save and writes an empty RDB file. `conn` is the client waiting for it.
    pub(super) fn write_empty_dump(
        &mut self,
        conn: Option<ConnId>,
        now: Now,
        out: &mut Out,
    ) -> Option<Ticket> {
        // The final save of a shutdown continues.
        if self.files.is_loading() || self.shutdown.is_final() {
            return None;
        }
        if self.snapshot.is_save() {
            out.log(Level::Notice, format_args!("Background save aborted by FLUSHALL"));
            self.abandon_snapshot(out);
            self.replica_links.drop_awaiting_file(out);
            if self.files.is_awaited() {
                self.files.schedule();
            }
        }
        if self.config.save_points().is_empty() {
            return None;
        }
        let data = self.flushed_dump(now);
        let path = self.config.dbfilename.clone();
        let ticket = FileOwner::EmptyDump.submit(FileOp::Replace { path, data }, out);
        self.recovery.file_replaced(DataFile::Rdb, &self.config, out);
        self.files.empty_dumps().add(ticket, conn);
        Some(ticket)
    }

    /// Writes the empty RDB file for a client's FLUSHALL. Returns whether the reply is deferred.
    pub(crate) fn await_empty_dump(
        &mut self,
        session: &mut Session,
        now: Now,
        out: &mut Out,
    ) -> bool {
        self.recovery.make_authoritative();
        let inside = session.transaction.running.is_some();
        let conn = (!inside).then_some(session.conn);
        let Some(ticket) = self.write_empty_dump(conn, now, out) else { return false };
        if inside {
            // The reply to EXEC waits for the file.
            out.gate(session.conn, OutputBarrier::Ticket(ticket));
            return false;
        }
        session.waiting.begin(Awaited::Save);
        true
    }

    /// The empty dump has been written, or has failed.
    pub(crate) fn on_empty_dump_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Now,
        out: &mut Out,
    ) {
        let Some((conn, changes)) = self.files.empty_dumps().done(ticket) else { return };
        match result {
            Ok(_) => {
                self.data.changes = self.data.changes.saturating_sub(changes);
                self.files.saved(Span(0), now.wall.secs());
            }
            Err(error) => {
                self.files.failed(false, now.wall.secs());
                out.log(
                    Level::Warning,
                    format_args!(
                        "Error saving the empty RDB file after FLUSHALL: {error}. With \
                         stop-writes-on-bgsave-error, writes are rejected until a save succeeds"
                    ),
                );
                // Replies held for this write would never be released.
                self.disconnect_disk_waiters(out);
            }
        }
        if let Some(conn) = conn {
            // Like Redis, reply OK even if the write failed.
            self.sessions.reply_deferred(conn, Awaited::Save, b"+OK\r\n", out);
        }
    }
}
