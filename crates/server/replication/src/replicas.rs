//! The primary's side of replication: the state and offsets of each replica, and sending the
//! replication stream to them.

use crate::backlog::{Backlog, BacklogSlice};
use crate::copy_report::CopyReport;
use crate::data_report::Claim;
use crate::replication_id::{EarlierIds, ReplicationId, ReplicationIds};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use machine::{ConnId, Instant, Out, Span};
use wire::number;

/// The limit on bytes queued on a replica's connection.
const MAX_QUEUED: usize = 1 << 20;

/// The maximum length of a host name in bytes.
const MAX_HOST_LEN: usize = 255;

/// What a primary knows of one replica.
#[derive(Clone, Debug)]
pub struct Replica {
    /// Its synchronization state.
    pub stage: ReplicaState,
    /// What it reported in the handshake.
    pub handshake: Handshake,
    /// It can be sent a snapshot of unknown length, ended by a mark.
    pub eof: bool,
    /// It understands a changed replication id in `+CONTINUE`.
    pub psync2: bool,
    /// It is a Holdfast node.
    pub holdfast: bool,
    /// It is a backup or mirror, which can never take over and does not count as a replica.
    is_backup: bool,
    /// The offset of the next byte to send.
    pub offset: u64,
    /// The offset that it has acknowledged as applied.
    pub acked: u64,
    /// The offset that it has acknowledged as fsynced, or `None` if it has no AOF.
    pub fsynced: Option<u64>,
    /// Its `maxmemory`; 0 if it has none, or is not a Holdfast server.
    pub max_memory: u64,
    /// It is still computing a long write that this primary has announced.
    pub is_computing: bool,
    /// When it last sent an ACK or consumed part of its snapshot.
    pub last_seen: Instant,
    /// When it sent PSYNC or SYNC.
    pub sync_requested_at: Instant,
    /// It wants a snapshot and no stream.
    pub snapshot_only: bool,
    /// It wants a snapshot without keys: for the functions, or for the stream alone.
    pub keyless: bool,
    /// It used SYNC, so it never sends ACKs.
    pub pre_psync: bool,
    /// Snapshot bytes queued on its connection at the last check.
    queued: usize,
}

impl Replica {
    /// Whether the replication stream from its offset on is kept for it.
    pub fn needs_stream(&self) -> bool {
        match self.stage {
            ReplicaState::Handshake | ReplicaState::WaitBgsaveStart => false,
            ReplicaState::Online => true,
            _ => !self.snapshot_only,
        }
    }

    /// Whether it has asked only for a snapshot, and all of that is queued.
    pub fn is_finishing(&self) -> bool {
        self.snapshot_only && self.stage == ReplicaState::Loading
    }

    /// Whether it is a Valkey server. Tools announce no port.
    pub fn is_valkey(&self) -> bool {
        self.handshake.has_version && self.handshake.port != 0 && !self.holdfast
    }
}

/// What a replica reports with REPLCONF before PSYNC.
#[derive(Clone, Debug, Default)]
pub struct Handshake {
    /// The port it listens on.
    pub port: u16,
    /// The address that it announced, if any.
    pub ip: Option<String>,
    /// The replication ID and offset of its data.
    pub data_offset: Option<(ReplicationId, u64)>,
    /// It is a restarted primary that copies lost writes from this node.
    pub recovering: bool,
    /// It reported its version, as Valkey, Holdfast and their tools do.
    pub has_version: bool,
    /// What a Holdfast replica reports about its data.
    pub claim: Option<Claim>,
    /// Its copy, in lossless mode. Each acknowledgement updates this.
    pub copy: Option<CopyReport>,
}

impl Handshake {
    /// Whether the replica has data, but is too old to send a claim. A resync could then discard
    /// writes that this primary has lost.
    pub fn is_from_older_release(&self) -> bool {
        self.data_offset.is_some() && self.claim.is_none()
    }
}

/// The synchronization state of a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplicaState {
    /// It has sent REPLCONF but not PSYNC.
    Handshake,
    /// It waits for a snapshot to begin.
    WaitBgsaveStart,
    /// Its snapshot is being written to a file.
    WaitBgsaveEnd,
    /// It is being sent a file.
    SendFile,
    /// It is receiving a diskless transfer.
    SendDiskless,
    /// The snapshot has been sent; its first acknowledgement starts the stream.
    Loading,
    /// It receives the replication stream.
    Online,
}

impl ReplicaState {
    /// Returns the state as INFO reports it.
    pub const fn name(self) -> &'static str {
        match self {
            ReplicaState::Handshake
            | ReplicaState::WaitBgsaveStart
            | ReplicaState::WaitBgsaveEnd
            | ReplicaState::SendDiskless => "wait_bgsave",
            ReplicaState::SendFile => "send_bulk",
            ReplicaState::Loading | ReplicaState::Online => "online",
        }
    }
}

/// The reply to REPLCONF.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReplconfReply {
    /// `+OK`.
    Ok,
    /// Nothing is sent back.
    NoReply,
    /// Reply to GETACK with `REPLCONF ACK`.
    Acknowledge,
    /// An error of this text.
    Error(String),
}

/// The outcome of PSYNC.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PsyncDecision {
    /// Partial resync.
    Continue,
    /// Full resync.
    Full,
}

/// All replicas of a primary.
#[derive(Default)]
pub struct Replicas {
    by_conn: BTreeMap<ConnId, Replica>,
    /// A Holdfast replica has come online.
    joins: u64,
    has_served_backup: bool,
}

impl Replicas {
    /// Handles the arguments of REPLCONF. Unknown capabilities are ignored, because they may come
    /// from a newer replica.
    pub fn replconf(&mut self, conn: ConnId, words: &[&[u8]], now: Instant) -> ReplconfReply {
        if !words.len().is_multiple_of(2) {
            return ReplconfReply::Error("ERR syntax error".into());
        }
        for (at, pair) in words.as_chunks::<2>().0.iter().enumerate() {
            let (word, value) = (pair[0], pair[1]);
            match word.to_ascii_lowercase().as_slice() {
                b"ack" => {
                    self.acknowledge(conn, &words[2 * at + 1..], now);
                    return ReplconfReply::NoReply;
                }
                b"getack" => return ReplconfReply::Acknowledge,
                word => {
                    if let Err(error) = self.set_option(conn, word, value, now) {
                        return ReplconfReply::Error(error);
                    }
                }
            }
        }
        ReplconfReply::Ok
    }

    fn set_option(
        &mut self,
        conn: ConnId,
        word: &[u8],
        value: &[u8],
        now: Instant,
    ) -> Result<(), String> {
        const NUMBER: &str = "ERR value is not an integer or out of range";
        let replica = self.by_conn.entry(conn).or_insert_with(|| Replica::new(now));
        match word {
            b"listening-port" => {
                replica.handshake.port = number::parse_i64(value)
                    .and_then(|port| u16::try_from(port).ok())
                    .ok_or(NUMBER)?;
            }
            b"ip-address" if value.len() > MAX_HOST_LEN => {
                let len = value.len();
                return Err(format!(
                    "ERR REPLCONF ip-address provided by replica instance is too long: {len} bytes"
                ));
            }
            b"ip-address" => {
                replica.handshake.ip = Some(String::from_utf8_lossy(value).into_owned())
            }
            b"capa" => match value.to_ascii_lowercase().as_slice() {
                b"eof" => replica.eof = true,
                b"psync2" => replica.psync2 = true,
                b"holdfast" => replica.holdfast = true,
                b"backup" => replica.is_backup = true,
                b"returned" => replica.handshake.recovering = true,
                word => {
                    let resume_from = crate::link::parse_offset_capa(word);
                    replica.handshake.data_offset = resume_from.or(replica.handshake.data_offset);
                    replica.handshake.claim = Claim::parse(word).or(replica.handshake.claim);
                }
            },
            b"rdb-only" => match number::parse_i64(value).ok_or(NUMBER)? {
                // The replication stream that follows its snapshot may have been discarded.
                0..=1 if replica.stage != ReplicaState::Handshake => {}
                flag @ 0..=1 => replica.snapshot_only = flag == 1,
                _ => return Err("ERR value is out of range, value must between 0 and 1".into()),
            },
            b"rdb-filter-only" => {
                replica.keyless = true;
                let mut words = value.split(|byte| *byte == b' ');
                let known =
                    |word: &[u8]| word.is_empty() || word.eq_ignore_ascii_case(b"functions");
                if let Some(word) = words.find(|word| !known(word)) {
                    let word = String::from_utf8_lossy(word);
                    return Err(format!("ERR Unsupported rdb-filter-only option: {word}"));
                }
            }
            b"copy" => {
                let copy = CopyReport::parse(value).ok_or("ERR syntax error")?;
                replica.handshake.copy = Some(CopyReport { offset: None, ..copy });
            }
            b"version" => replica.handshake.has_version = true,
            word => {
                let word = String::from_utf8_lossy(word);
                return Err(format!("ERR Unrecognized REPLCONF option: {word}"));
            }
        }
        Ok(())
    }

    /// Handles `REPLCONF ACK <offset> [FACK <offset>] [MAXMEMORY <bytes>] [COPY <report>]`, from
    /// the first offset on.
    fn acknowledge(&mut self, conn: ConnId, words: &[&[u8]], now: Instant) {
        let (Some(replica), Some(position)) =
            (self.by_conn.get_mut(&conn), number::parse_u64(words[0]))
        else {
            return;
        };
        replica.last_seen = now;
        replica.acked = replica.acked.max(position);
        replica.fsynced = match words {
            [_, word, synced, ..] if word.eq_ignore_ascii_case(b"fack") => {
                // Valkey reports 0 while its AOF does not contain the dataset yet.
                number::parse_u64(synced).filter(|synced| *synced > 0 || replica.holdfast)
            }
            _ => None,
        };
        let pairs = words[1..].as_chunks::<2>().0;
        replica.is_computing = pairs.iter().any(|pair| pair[0] == b"COMPUTING");
        if let Some(pair) = pairs.iter().find(|pair| pair[0] == b"MAXMEMORY") {
            replica.max_memory = number::parse_u64(pair[1]).unwrap_or(replica.max_memory);
        }
        if replica.stage == ReplicaState::Loading && !replica.snapshot_only {
            replica.stage = ReplicaState::Online;
            self.joins += u64::from(replica.holdfast);
        }
        if let [.., b"COPY", report] = words
            && let Some(copy) = CopyReport::parse(report)
            && replica.stage == ReplicaState::Online
        {
            let known = replica.handshake.copy.and_then(|known| known.node_id);
            replica.handshake.copy = Some(CopyReport { node_id: copy.node_id.or(known), ..copy });
        } else if let Some(copy) = &mut replica.handshake.copy {
            // It has left its shard, and may have another copy ID by now.
            copy.offset = None;
        }
    }

    /// Chooses a partial or full resync. `asked` is the replica's replication ID and offset, if
    /// any.
    pub fn psync(
        &mut self,
        conn: ConnId,
        asked: Option<(ReplicationId, u64)>,
        (identity, earlier): (&ReplicationIds, &EarlierIds),
        backlog: &Backlog,
        now: Instant,
    ) -> PsyncDecision {
        let replica = self.by_conn.entry(conn).or_insert_with(|| Replica::new(now));
        replica.last_seen = now;
        replica.sync_requested_at = now;
        let is_backup = replica.is_backup;
        self.has_served_backup |= is_backup;
        let can_continue = |id, position| {
            if is_backup {
                (identity.shares(id, position) || earlier.shares(id, position))
                    && (backlog.history_start()..=backlog.end()).contains(&position)
            } else {
                identity.shares(id, position) && backlog.contains(position)
            }
        };
        match asked {
            Some((id, position)) if can_continue(id, position) => {
                replica.stage = ReplicaState::Online;
                replica.offset = position;
                replica.acked = position;
                self.joins += u64::from(replica.holdfast);
                PsyncDecision::Continue
            }
            _ => {
                replica.stage = ReplicaState::WaitBgsaveStart;
                PsyncDecision::Full
            }
        }
    }

    /// Handles SYNC: the snapshot is sent without `+FULLRESYNC`, and the replica never sends ACKs.
    pub fn sync(&mut self, conn: ConnId, now: Instant) {
        let replica = self.by_conn.entry(conn).or_insert_with(|| Replica::new(now));
        replica.last_seen = now;
        replica.sync_requested_at = now;
        replica.pre_psync = true;
        replica.stage = ReplicaState::WaitBgsaveStart;
    }

    /// Whether a backup has ever sent PSYNC.
    pub fn has_served_backup(&self) -> bool {
        self.has_served_backup
    }

    /// How often a Holdfast replica has come online.
    pub fn joins(&self) -> u64 {
        self.joins
    }

    /// The replicas that wait for a snapshot.
    pub fn waiting(&self) -> Vec<ConnId> {
        self.in_state(ReplicaState::WaitBgsaveStart)
    }

    /// Returns the replicas in the given state.
    pub fn in_state(&self, stage: ReplicaState) -> Vec<ConnId> {
        let of = |(conn, replica): (&ConnId, &Replica)| (replica.stage == stage).then_some(*conn);
        self.by_conn.iter().filter_map(of).collect()
    }

    /// Records that a snapshot at the given offset has started for a replica, disk-based if `file`
    /// is set and otherwise diskless.
    pub fn snapshot_began(&mut self, conn: ConnId, position: u64, file: bool) {
        if let Some(replica) = self.by_conn.get_mut(&conn) {
            replica.stage =
                if file { ReplicaState::WaitBgsaveEnd } else { ReplicaState::SendDiskless };
            replica.offset = position;
        }
    }

    /// Records that a replica's RDB file is complete and its transfer has started.
    pub fn file_began(&mut self, conn: ConnId, now: Instant) {
        if let Some(replica) = self.by_conn.get_mut(&conn) {
            replica.stage = ReplicaState::SendFile;
            replica.last_seen = now;
        }
    }

    /// Records that the whole snapshot is queued on a replica's connection. If it ends with an EOF
    /// mark (`marked`), the stream starts only after the replica's first ACK.
    pub fn snapshot_sent(&mut self, conn: ConnId, marked: bool, now: Instant) {
        if let Some(replica) = self.by_conn.get_mut(&conn) {
            let is_online = !marked && !replica.snapshot_only;
            replica.stage = if is_online { ReplicaState::Online } else { ReplicaState::Loading };
            replica.last_seen = now;
            self.joins += u64::from(is_online && replica.holdfast);
        }
    }

    /// Queues the replication stream for each online replica, up to the queue limit.
    pub fn feed(&mut self, backlog: &Backlog, out: &mut Out) {
        for (conn, replica) in &mut self.by_conn {
            if replica.stage != ReplicaState::Online {
                continue;
            }
            // A replica that keeps up gets everything now, before any client gets its reply.
            let is_backed_up = out.queued(*conn) > 0;
            while out.queued(*conn) < MAX_QUEUED
                && let Some(piece) = backlog.at(replica.offset)
            {
                // A copy would only sit in the queue, and a mostly copied chunk would stay alive
                // for its remainder. Wait until the chunk is full or the queue has drained.
                if matches!(piece, BacklogSlice::Fresh(_)) && is_backed_up {
                    break;
                }
                replica.offset += piece.len() as u64;
                match piece {
                    BacklogSlice::Shared(bytes, range) => out.queue_shared(*conn, bytes, range),
                    BacklogSlice::Fresh(bytes) => out.queue(*conn, bytes),
                }
            }
            if replica.offset < backlog.end() {
                out.notify_when_drained(*conn);
            }
        }
    }

    /// Returns the lowest offset that any replica still needs.
    pub fn min_needed_offset(&self) -> Option<u64> {
        self.by_conn.values().filter(|r| r.needs_stream()).map(|r| r.offset).min()
    }

    /// Counts the replicas that have acknowledged the offset.
    pub fn count_acked(&self, position: u64) -> usize {
        self.online().filter(|replica| replica.acked >= position).count()
    }

    /// Counts the online replicas that have fsynced the offset, or all of them for `None`.
    pub fn count_fsynced(&self, position: Option<u64>) -> usize {
        let has = |replica: &&Replica| position.is_none_or(|at| replica.fsynced >= Some(at));
        self.online().filter(has).count()
    }

    /// Counts the replicas that INFO shows as online and whose last ACK is at most `lag` seconds
    /// old. As in Redis, that includes one that is loading the snapshot it has just been sent.
    pub fn count_good(&self, lag: u64, now: Instant) -> usize {
        let seconds = |replica: &Replica| now.since(replica.last_seen).as_millis() / 1000;
        let is_online = |replica: &Replica| {
            matches!(replica.stage, ReplicaState::Loading | ReplicaState::Online)
                && !replica.is_finishing()
        };
        self.iter().filter(|(_, replica)| is_online(replica) && seconds(replica) <= lag).count()
    }

    fn online(&self) -> impl Iterator<Item = &Replica> {
        self.iter()
            .map(|(_, replica)| replica)
            .filter(|replica| replica.stage == ReplicaState::Online)
    }

    /// Returns the replicas that have neither sent an ACK nor consumed snapshot data within
    /// `timeout`.
    pub fn timed_out(&mut self, timeout: Span, now: Instant, out: &Out) -> Vec<ConnId> {
        for (conn, replica) in &mut self.by_conn {
            let queued = out.queued(*conn);
            let sent = matches!(replica.stage, ReplicaState::SendDiskless | ReplicaState::SendFile);
            if (sent || replica.is_finishing()) && (queued == 0 || queued != replica.queued) {
                replica.queued = queued;
                replica.last_seen = now;
            }
        }
        let timed = |stage| {
            !matches!(
                stage,
                ReplicaState::Handshake
                    | ReplicaState::WaitBgsaveStart
                    | ReplicaState::WaitBgsaveEnd
            )
        };
        self.by_conn
            .iter()
            .filter(|(_, r)| timed(r.stage) && now.since(r.last_seen) > timeout)
            .filter(|(_, r)| !(r.pre_psync && r.stage == ReplicaState::Online))
            .map(|(conn, _)| *conn)
            .collect()
    }

    /// Removes a closed connection. Returns whether it had sent PSYNC or SYNC.
    pub fn remove(&mut self, conn: ConnId) -> bool {
        self.by_conn.remove(&conn).is_some_and(|replica| replica.stage != ReplicaState::Handshake)
    }

    /// A replica by its connection.
    pub fn get(&self, conn: ConnId) -> Option<&Replica> {
        self.by_conn.get(&conn)
    }

    /// Iterates over the replicas that have sent PSYNC or SYNC.
    pub fn iter(&self) -> impl Iterator<Item = (ConnId, &Replica)> {
        self.readers().filter(|(_, replica)| !replica.is_backup)
    }

    /// The same with the backups: all that read the replication stream.
    pub fn readers(&self) -> impl Iterator<Item = (ConnId, &Replica)> {
        self.by_conn
            .iter()
            .filter(|(_, replica)| replica.stage != ReplicaState::Handshake)
            .map(|(conn, replica)| (*conn, replica))
    }

    /// Whether no replica has sent PSYNC or SYNC.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }
}

impl Replica {
    fn new(now: Instant) -> Self {
        Replica {
            stage: ReplicaState::Handshake,
            handshake: Handshake::default(),
            eof: false,
            psync2: false,
            holdfast: false,
            is_backup: false,
            offset: 0,
            acked: 0,
            fsynced: None,
            max_memory: 0,
            is_computing: false,
            last_seen: now,
            sync_requested_at: now,
            snapshot_only: false,
            keyless: false,
            pre_psync: false,
            queued: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::Stopwatch;

    const CONN: ConnId = ConnId(1);

    /// One client like `redis-cli --rdb`, whose whole snapshot is queued.
    fn snapshot_reader(is_diskless: bool) -> Replicas {
        let mut replicas = Replicas::default();
        replicas.replconf(CONN, &[b"rdb-only", b"1"], Instant(0));
        replicas.sync(CONN, Instant(0));
        replicas.snapshot_began(CONN, 7, !is_diskless);
        replicas.snapshot_sent(CONN, is_diskless, Instant(0));
        replicas
    }

    #[test]
    fn a_snapshot_reader_never_becomes_a_replica() {
        for mut replicas in [false, true].map(snapshot_reader) {
            replicas.replconf(CONN, &[b"rdb-only", b"0", b"ack", b"7"], Instant(0));
            assert_eq!(replicas.min_needed_offset(), None);
            assert_eq!((replicas.count_good(10, Instant(0)), replicas.count_acked(0)), (0, 0));
        }
    }

    #[test]
    fn a_snapshot_reader_times_out_only_without_progress() {
        let (timeout, at) = (Span::secs(60), |seconds| Instant(0) + Span::secs(seconds));
        for mut replicas in [false, true].map(snapshot_reader) {
            let mut out = Out::new(Stopwatch::Virtual(0));
            out.queue(CONN, b"the end of the snapshot");
            for seconds in [50, 100, 150] {
                let (output, pool) = out.output_of(CONN);
                output.advance(1, pool);
                assert_eq!(replicas.timed_out(timeout, at(seconds), &out), []);
            }
            assert_eq!(replicas.timed_out(timeout, at(211), &out), [CONN]);
        }
    }
}
