//! Full resyncs: groups waiting replicas, chooses diskless or disk-based transfer, and tracks it.

use super::Serving;
use super::filing::Step;
use crate::config::Repl;
use crate::files::FileIds;
use machine::{ConnId, FileError, FileOutput, Instant, Level, Out, Span, Ticket};
use replication::{Replica, ReplicationId, Stage};

/// A full resync that is ready to start.
pub(crate) struct Sync {
    pub(crate) replicas: Vec<ConnId>,
    /// The transfer is diskless.
    pub(crate) straight: bool,
}

/// The values sent in `+FULLRESYNC`.
pub(crate) struct Announced {
    pub(crate) id: ReplicationId,
    pub(crate) position: u64,
    /// The offset at which the replication ID began.
    pub(crate) began: u64,
    /// The transfer is disk-based.
    pub(crate) file: bool,
}

impl Serving {
    fn replica(&self, conn: ConnId) -> Option<&Replica> {
        self.replicas.get(conn)
    }

    /// The replicas that wait for a snapshot.
    pub(crate) fn waiting(&self) -> Vec<ConnId> {
        self.replicas.waiting()
    }

    /// Returns the waiting replicas that requested a snapshot without keys.
    pub(crate) fn waiting_keyless(&self) -> Vec<ConnId> {
        let mut waiting = self.replicas.waiting();
        waiting.retain(|conn| self.replica(*conn).is_some_and(|replica| replica.keyless));
        waiting
    }

    /// Returns the full resync to start for the waiting replicas, if one is due.
    pub(crate) fn due(&self, repl: &Repl, now: Instant) -> Option<Sync> {
        let replicas = self.replicas.waiting();
        // A replica without `capa eof` needs the length in advance, and only a file has one.
        let straight = repl.diskless_sync
            && replicas.iter().all(|conn| self.replica(*conn).is_some_and(|replica| replica.eof));
        let due = !straight || self.have_gathered(&replicas, repl, now);
        (due && !replicas.is_empty()).then_some(Sync { replicas, straight })
    }

    /// Whether the wait for more replicas (`repl-diskless-sync-delay`) is over.
    fn have_gathered(&self, waiting: &[ConnId], repl: &Repl, now: Instant) -> bool {
        let delay = Span::secs(repl.diskless_delay);
        let enough = repl.diskless_most > 0 && waiting.len() as u64 >= repl.diskless_most
            || waiting.iter().any(|conn| self.has_returned(*conn))
            // Clients cannot write before there is another replica.
            || self.lacks_replicas(repl);
        let asked = waiting.iter().filter_map(|conn| self.replica(*conn)).map(|r| r.asked).min();
        enough || asked.is_none_or(|asked| now.since(asked) >= delay)
    }

    /// Sends `+FULLRESYNC` to the replicas.
    pub(crate) fn offer(&mut self, conns: &[ConnId], announced: &Announced, out: &mut Out) {
        let Announced { id, position, began, file } = announced;
        for conn in conns {
            let Some(replica) = self.replicas.get(*conn) else { continue };
            if !replica.mute {
                // A Holdfast replica that sends no claim refuses the snapshot if it has writes
                // beyond this offset, so it is told the true one only when those were lost.
                let began = if replica.ahead { *began } else { i64::MAX as u64 };
                let word = match replica.holdfast {
                    true => format!(" holdfast {began} checked"),
                    false => String::new(),
                };
                out.queue(*conn, format!("+FULLRESYNC {id} {position}{word}\r\n").as_bytes());
            }
            self.replicas.snapshot_began(*conn, *position, *file);
        }
    }

    /// Records that the whole snapshot is queued on these connections.
    pub(crate) fn sent(&mut self, conns: &[ConnId], marked: bool, now: Instant, out: &mut Out) {
        for conn in conns {
            self.replicas.snapshot_sent(*conn, marked, now);
            if self.replica(*conn).is_some_and(|replica| replica.snapshot_only) {
                out.close_after_flush(*conn);
            }
        }
        let count = conns.len();
        if marked {
            // Tools look for this Redis log line, although Holdfast uses no pipe.
            out.log(
                Level::Notice,
                format_args!(
                    "Diskless rdb transfer, done reading from pipe, {count} replicas still up."
                ),
            );
        } else {
            out.log(Level::Notice, format_args!("Snapshot sent to {count} replicas"));
        }
    }
}

/// Disk-based transfers.
impl Serving {
    /// Whether replicas are waiting for an RDB file that is being written.
    pub(crate) fn awaits_file(&self) -> bool {
        !self.replicas.at(Stage::Promised).is_empty()
    }

    /// Disconnects the replicas waiting for an RDB file whose save failed. They will reconnect.
    pub(crate) fn drop_promised(&self, out: &mut Out) {
        self.replicas.at(Stage::Promised).into_iter().for_each(|conn| out.close(conn));
    }

    /// Starts sending a completed RDB file to the replicas that expect its offset. Replicas that
    /// expect an earlier, aborted file are disconnected and retry.
    pub(crate) fn send_files(
        &mut self,
        position: Option<u64>,
        path: &str,
        ids: &mut FileIds,
        now: Instant,
        out: &mut Out,
    ) {
        for conn in self.replicas.at(Stage::Promised) {
            let promised = self.replica(conn).map(|replica| replica.position);
            if promised.is_none() || promised != position {
                out.close(conn);
                continue;
            }
            self.filings.send(conn, ids.next(), path.into(), out);
            self.replicas.file_began(conn, now);
        }
    }

    /// Handles a completed file operation. Returns the bytes sent if it belonged to a transfer.
    pub(crate) fn file_step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) -> Option<u64> {
        match self.filings.step(ticket, result, out) {
            Step::Foreign => None,
            Step::Sent(bytes) => Some(bytes),
            Step::Failed(conn, why) => {
                out.log(Level::Warning, format_args!("Read error sending DB to replica: {why}"));
                out.close(conn);
                Some(0)
            }
        }
    }

    /// Reads more for connections that have room. Returns true when an RDB file created for
    /// replicas is no longer needed.
    pub(crate) fn advance_files(&mut self, now: Instant, out: &mut Out) -> bool {
        let sent = self.filings.advance(out);
        if sent.is_empty() {
            return false;
        }
        self.sent(&sent, false, now, out);
        self.is_file_over()
    }

    pub(super) fn is_file_over(&mut self) -> bool {
        !self.awaits_file() && self.filings.take_over()
    }
}
