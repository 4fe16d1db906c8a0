//! The primary's side of replication: PSYNC, full resyncs, heartbeats and replica timeouts.

mod full_sync;
mod info;
mod rdb_transfer;

use crate::replication_stream::ReplicationStream;
use config::{Config, Repl};
use machine::{ConnId, Instant, Level, Out, Span};
use rdb_transfer::RdbTransfers;
use replication::{
    HEARTBEAT, PsyncDecision, ReplconfReply, Replica, ReplicaState, Replicas, ReplicationId,
    ReplicationIds,
};
use session::{ClientType, Session, Sessions};

pub(crate) use full_sync::{FullSync, FullSyncHeader};

/// The replicas attached to this node and the transfers to them.
#[derive(Default)]
pub(crate) struct ReplicaLinks {
    replicas: Replicas,
    /// Disk-based RDB transfers in progress.
    rdb_transfers: RdbTransfers,
    /// `sync_full`, `sync_partial_ok`, `sync_partial_err`.
    counts: [u64; 3],
    /// When a PING was last put into the stream.
    pinged: Instant,
    /// When replicas that wait for a snapshot were last sent an empty line.
    last_newline: Instant,
    /// The number of replicas within `min-replicas-max-lag`.
    good: usize,
    /// The number of such replicas that a write needs.
    needed: usize,
    /// Whether the log says that `min-replicas-to-write` is rejecting writes.
    logged_shortage: bool,
    /// A replica has sent PSYNC since this was last taken.
    attached: bool,
    /// The count of [`Replicas::joins`] at the last [`ReplicaLinks::take_joined`].
    joins_seen: u64,
}

/// The consequences of a replica's disconnection.
pub(crate) struct ReplicaRemoved {
    /// It was the last replica.
    pub(crate) last: bool,
    /// No replica needs the RDB file any more.
    pub(crate) rdb_unused: bool,
}

/// Replica lookup.
impl ReplicaLinks {
    /// All replicas.
    pub(crate) fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    /// Returns the client type of a connection: replica or normal.
    pub(crate) fn kind(&self, conn: ConnId) -> ClientType {
        match self.replicas.get(conn) {
            Some(replica) if replica.stage != ReplicaState::Handshake => ClientType::Replica,
            _ => ClientType::Normal,
        }
    }

    /// Whether this connection has sent PSYNC or SYNC.
    pub(crate) fn is_attached(&self, conn: ConnId) -> bool {
        self.kind(conn) == ClientType::Replica
    }

    /// Whether the peer is a restarted Holdfast primary that is copying its lost writes.
    pub(crate) fn is_recovering_primary(&self, conn: ConnId) -> bool {
        self.replicas.get(conn).is_some_and(|replica| replica.handshake.recovering)
    }

    /// Whether a replica accepts a changed replication ID (`capa psync2`).
    pub(crate) fn supports_psync2(&self, conn: ConnId) -> bool {
        self.replicas.get(conn).is_some_and(|replica| replica.psync2)
    }

    /// Whether a replica requested a filtered RDB without supporting the EOF mark.
    pub(crate) fn wants_filter_without_eof(&self, conn: ConnId) -> bool {
        self.replicas.get(conn).is_some_and(|replica| replica.keyless && !replica.eof)
    }

    /// Whether a Holdfast replica has come online since the last call.
    pub(crate) fn take_joined(&mut self) -> bool {
        std::mem::replace(&mut self.joins_seen, self.replicas.joins()) != self.joins_seen
    }

    /// Whether [`Self::take_joined`] would return true.
    pub(crate) fn has_joined(&self) -> bool {
        self.joins_seen != self.replicas.joins()
    }

    /// Whether a replica has sent PSYNC since the last call.
    pub(crate) fn take_attached(&mut self) -> bool {
        std::mem::take(&mut self.attached)
    }

    /// The number of backups and mirrors that read the replication stream.
    pub(crate) fn backups(&self) -> usize {
        self.replicas.readers().count() - self.replicas.iter().count()
    }

    /// Whether any replica or backup reads the replication stream.
    pub(crate) fn has_readers(&self) -> bool {
        self.replicas.readers().next().is_some()
    }

    /// Whether any replica is online.
    pub(crate) fn has_online_replica(&self) -> bool {
        self.replicas.iter().any(|(_, replica)| replica.stage == ReplicaState::Online)
    }

    /// Returns the number of online replicas that have not acknowledged `end`, and the total
    /// number.
    pub(crate) fn lagging(&self, end: u64) -> (usize, usize) {
        let lags = |r: &Replica| r.stage == ReplicaState::Online && !r.pre_psync && r.acked < end;
        let lagging = self.replicas.iter().filter(|(_, replica)| lags(replica)).count();
        (lagging, self.replicas.iter().count())
    }

    /// Whether `min-replicas-to-write` forbids a primary to write.
    pub(crate) fn lacks_replicas(&self) -> bool {
        self.good < self.needed
    }

    pub(crate) fn set_needed(&mut self, replicas: usize) {
        self.needed = replicas;
    }

    /// Recounts the replicas within `min-replicas-max-lag`, or takes lossless mode's count.
    pub(crate) fn count_good(&mut self, repl: &Repl, in_sync: Option<usize>, now: Instant) {
        self.good = in_sync.unwrap_or_else(|| self.replicas.count_good(repl.max_lag, now));
    }

    /// Logs when `min-replicas-to-write` starts or stops rejecting writes.
    pub(crate) fn log_shortage(&mut self, is_primary: bool, repl: &Repl, out: &mut Out) {
        let is_short = is_primary && self.lacks_replicas();
        if std::mem::replace(&mut self.logged_shortage, is_short) == is_short {
            return;
        }
        if is_short {
            let (good, lag, needed) = (self.good, repl.max_lag, self.needed);
            out.log(
                Level::Warning,
                format_args!(
                    "Rejecting writes with NOREPLICAS: {good} replicas have acknowledged within \
                     {lag} s, and min-replicas-to-write is {needed}. Check the replicas"
                ),
            );
        } else {
            out.log(Level::Notice, format_args!("min-replicas-to-write no longer rejects writes"));
        }
    }

    /// Disconnects all replicas, which will reconnect.
    pub(crate) fn drop_all(&self, out: &mut Out) {
        self.replicas.readers().for_each(|(conn, _)| out.close(conn));
    }

    /// Removes a closed connection. Returns `None` if it was not a replica's.
    pub(crate) fn remove(&mut self, conn: ConnId, out: &mut Out) -> Option<ReplicaRemoved> {
        if !self.replicas.remove(conn) {
            return None;
        }
        let file_is_over = self.rdb_transfers.forget(conn, out) && self.take_rdb_unused();
        Some(ReplicaRemoved { last: !self.has_readers(), rdb_unused: file_is_over })
    }
}

/// The replication protocol.
impl ReplicaLinks {
    /// REPLCONF.
    pub(crate) fn replconf(
        &mut self,
        conn: ConnId,
        words: &[&[u8]],
        now: Instant,
    ) -> ReplconfReply {
        self.replicas.replconf(conn, words, now)
    }

    /// Chooses a partial or full resync for a replica at the given replication ID and offset.
    pub(crate) fn psync(
        &mut self,
        conn: ConnId,
        asked: Option<(ReplicationId, u64)>,
        stream: &ReplicationStream,
        now: Instant,
    ) -> PsyncDecision {
        let Some(backlog) = stream.backlog() else { return PsyncDecision::Full };
        let verdict = self.replicas.psync(
            conn,
            asked,
            (&stream.identity(), stream.earlier_ids()),
            backlog,
            now,
        );
        self.attached = true;
        self.counts[usize::from(verdict == PsyncDecision::Continue)] += 1;
        verdict
    }

    /// Handles the legacy SYNC command, which always causes a full resync.
    pub(crate) fn sync(&mut self, conn: ConnId, now: Instant) {
        self.replicas.sync(conn, now);
        self.counts[0] += 1;
    }

    /// Counts a rejected partial resync and logs the reason, with the backlog size that would have
    /// been enough.
    pub(crate) fn refused_partial(
        &mut self,
        replica_name: &str,
        asked: Option<(ReplicationId, u64)>,
        stream: &ReplicationStream,
        out: &mut Out,
    ) {
        self.counts[2] += 1;
        let Some((id, position)) = asked else { return };
        if stream.identity().shares(id, position) {
            let missing = stream.end().saturating_sub(position);
            out.log(
                Level::Notice,
                format_args!(
                    "Unable to partial resync with replica {replica_name} for lack of backlog \
                     (Replica request was: {}). A repl-backlog-size of {missing} bytes would have \
                     been enough.",
                    position + 1
                ),
            );
            return;
        }
        let ReplicationIds { id: own_id, previous, .. } = stream.identity();
        let why = match previous {
            Some((previous, upto)) if previous == id => format!(
                "Requested offset for second ID was {}, but I can reply up to {}",
                position + 1,
                upto + 1
            ),
            previous => {
                let second = previous.map_or_else(|| "0".repeat(40), |(id, _)| id.to_string());
                format!(
                    "Replication ID mismatch (Replica asked for '{id}', my replication IDs are \
                     '{own_id}' and '{second}')"
                )
            }
        };
        out.log(Level::Notice, format_args!("Partial resynchronization not accepted: {why}"));
    }

    /// Sends pending replication stream to the replicas. Returns the number of bytes.
    pub(crate) fn feed(&mut self, stream: &mut ReplicationStream, out: &mut Out) -> u64 {
        let sent = |replicas: &Replicas| replicas.readers().map(|(_, r)| r.offset).sum::<u64>();
        let before = sent(&self.replicas);
        stream.feed(&mut self.replicas, out);
        sent(&self.replicas) - before
    }

    /// Adds a PING to the replication stream when `period` has elapsed.
    pub(crate) fn heartbeat(&mut self, period: Span, stream: &mut ReplicationStream, now: Instant) {
        // The period starts when the first replica attaches.
        let idle = self.replicas.is_empty();
        if !idle && now.since(self.pinged) < period {
            return;
        }
        self.pinged = now;
        if !idle {
            stream.append_raw(HEARTBEAT);
        }
    }

    /// Sends keepalives to replicas that wait for a snapshot, and disconnects those that timed out.
    pub(crate) fn check(
        &mut self,
        config: &Config,
        sessions: &Sessions,
        now: Instant,
        out: &mut Out,
    ) {
        if now.since(self.last_newline) >= Span::secs(1) {
            // Keep waiting replicas from timing out.
            self.last_newline = now;
            for stage in [ReplicaState::WaitBgsaveStart, ReplicaState::WaitBgsaveEnd] {
                self.replicas.in_state(stage).into_iter().for_each(|conn| out.queue(conn, b"\n"));
            }
        }
        let timeout = Span::secs(config.repl_timeout);
        for conn in self.replicas.timed_out(timeout, now, out) {
            // A replica that is loading its snapshot sends newlines.
            let session = sessions.get(conn);
            if session.is_some_and(|session| now.since(session.activity.active) <= timeout) {
                continue;
            }
            let replica = self.replicas.get(conn);
            let streaming = replica.is_some_and(|replica| replica.stage == ReplicaState::Online);
            let what = if streaming { "streaming" } else { "full" };
            let replica_name = session.map(|session| self.name(session)).unwrap_or_default();
            out.log(
                Level::Warning,
                format_args!("Disconnecting timedout replica ({what} sync): {replica_name}"),
            );
            out.close(conn);
        }
    }

    /// Returns a replica's `host:port` for the log.
    pub(crate) fn name(&self, session: &Session) -> String {
        let port = self.replicas.get(session.conn).map_or(0, |replica| replica.handshake.port);
        let remote = session.remote();
        let host = remote.rsplit_once(':').map_or(remote.as_str(), |(host, _)| host);
        format!("{host}:{port}")
    }
}
