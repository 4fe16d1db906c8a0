//! Full resyncs: groups waiting replicas, chooses diskless or disk-based transfer, and tracks it.

use super::ReplicaLinks;
use super::rdb_transfer::Step;
use crate::file_owner::FileIds;
use config::Repl;
use machine::{ConnId, FileError, FileOutput, Instant, Level, Out, Span, Ticket};
use replication::{Replica, ReplicaState, ReplicationId};
use store::rdb::{Format, Vendor};

/// A full resync that is ready to start.
pub(crate) struct FullSync {
    pub(crate) replicas: Vec<ConnId>,
    /// The transfer is diskless.
    pub(crate) diskless: bool,
    pub(crate) format: Format,
}

/// The values sent in `+FULLRESYNC`.
pub(crate) struct FullSyncHeader {
    pub(crate) id: ReplicationId,
    pub(crate) offset: u64,
    /// The offset at which the replication ID began.
    pub(crate) start_offset: u64,
    /// The transfer is disk-based.
    pub(crate) file: bool,
}

impl ReplicaLinks {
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

    /// Whose format a replica needs if RDB version 10 cannot hold the data. A tool that saves the
    /// snapshot gets the configured one.
    fn vendor(&self, conn: ConnId, configured: Vendor) -> Vendor {
        match self.replica(conn) {
            Some(replica) if replica.snapshot_only || replica.pre_psync => configured,
            Some(replica) if replica.is_valkey() => Vendor::Valkey,
            _ => Vendor::Redis,
        }
    }

    /// The waiting replicas that can be sent a snapshot in this format.
    pub(crate) fn waiting_for(&self, format: Format, configured: Vendor) -> Vec<ConnId> {
        let mut waiting = self.replicas.waiting();
        waiting.retain(|conn| format.suits(self.vendor(*conn, configured)));
        waiting
    }

    /// Returns the full resync to start for waiting replicas, if one is due. `own` returns the
    /// format of this node's files. Replicas that need another format than the first wait their
    /// turn. `is_urgent`: the shard is short of copies until then, so no delay applies.
    pub(crate) fn due_full_sync(
        &self,
        repl: &Repl,
        is_urgent: bool,
        own: impl FnOnce() -> Format,
        now: Instant,
    ) -> Option<FullSync> {
        let waiting = self.replicas.waiting();
        let has_eof = |conn: &ConnId| self.replica(*conn).is_some_and(|replica| replica.eof);
        // A replica without `capa eof` needs the length in advance, and only a file has one.
        let diskless = repl.diskless_sync && waiting.iter().all(has_eof);
        if diskless && !is_urgent && !self.is_sync_delay_over(&waiting, repl, now) {
            return None;
        }
        let asked = |conn: &&ConnId| self.replica(**conn).map(|replica| replica.sync_requested_at);
        let (first, own) = (waiting.iter().min_by_key(asked)?, own());
        let format = Format { vendor: self.vendor(*first, own.vendor), ..own };
        let replicas = self.waiting_for(format, own.vendor);
        // The file of a disk-based sync is also this node's dump, which keeps its own format.
        let diskless = diskless || !format.suits(own.vendor) && replicas.iter().all(has_eof);
        Some(FullSync { replicas, diskless, format })
    }

    /// Whether the wait for more replicas (`repl-diskless-sync-delay`) is over.
    fn is_sync_delay_over(&self, waiting: &[ConnId], repl: &Repl, now: Instant) -> bool {
        let delay = Span::secs(repl.diskless_delay);
        let max_replicas = repl.diskless_max_replicas;
        let enough = max_replicas > 0 && waiting.len() as u64 >= max_replicas
            || waiting.iter().any(|conn| self.is_recovering_primary(*conn))
            // Clients cannot write before there is another replica.
            || self.lacks_replicas();
        let asked = waiting
            .iter()
            .filter_map(|conn| self.replica(*conn))
            .map(|r| r.sync_requested_at)
            .min();
        enough || asked.is_none_or(|asked| now.since(asked) >= delay)
    }

    /// Sends `+FULLRESYNC` to the replicas.
    pub(crate) fn send_fullresync(
        &mut self,
        conns: &[ConnId],
        announced: &FullSyncHeader,
        out: &mut Out,
    ) {
        let FullSyncHeader { id, offset: position, start_offset: began, file } = announced;
        for conn in conns {
            let Some(replica) = self.replicas.get(*conn) else { continue };
            if !replica.pre_psync {
                let word = if replica.holdfast {
                    format!(" holdfast {began} checked")
                } else {
                    String::new()
                };
                out.queue(*conn, format!("+FULLRESYNC {id} {position}{word}\r\n").as_bytes());
            }
            self.replicas.snapshot_began(*conn, *position, *file);
        }
    }

    /// Closes a connection that wanted only the snapshot, once that has been sent. Until then,
    /// `repl-timeout` applies to it.
    pub(crate) fn drained(&self, conn: ConnId, out: &mut Out) {
        if self.replica(conn).is_some_and(|replica| replica.is_finishing()) {
            match out.queued(conn) {
                0 => out.close_after_flush(conn),
                _ => out.notify_when_drained(conn),
            }
        }
    }

    /// Records that the whole snapshot is queued on these connections.
    pub(crate) fn sent(&mut self, conns: &[ConnId], marked: bool, now: Instant, out: &mut Out) {
        for conn in conns {
            self.replicas.snapshot_sent(*conn, marked, now);
            if self.replica(*conn).is_some_and(|replica| replica.snapshot_only) {
                out.notify_when_drained(*conn);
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
impl ReplicaLinks {
    /// Whether replicas are waiting for an RDB file that is being written.
    pub(crate) fn awaits_file(&self) -> bool {
        !self.replicas.in_state(ReplicaState::WaitBgsaveEnd).is_empty()
    }

    /// Disconnects the replicas waiting for an RDB file whose save failed. They will reconnect.
    pub(crate) fn drop_awaiting_file(&self, out: &mut Out) {
        self.replicas
            .in_state(ReplicaState::WaitBgsaveEnd)
            .into_iter()
            .for_each(|conn| out.close(conn));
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
        for conn in self.replicas.in_state(ReplicaState::WaitBgsaveEnd) {
            let promised = self.replica(conn).map(|replica| replica.offset);
            if promised.is_none() || promised != position {
                out.close(conn);
                continue;
            }
            self.rdb_transfers.send(conn, ids.next(), path.into(), out);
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
        match self.rdb_transfers.step(ticket, result, out) {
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
        let sent = self.rdb_transfers.advance(out);
        if sent.is_empty() {
            return false;
        }
        self.sent(&sent, false, now, out);
        self.take_rdb_unused()
    }

    pub(super) fn take_rdb_unused(&mut self) -> bool {
        !self.awaits_file() && self.rdb_transfers.take_finished()
    }
}
