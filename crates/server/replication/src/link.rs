//! The replica's side of replication: the state machine of the link to its primary.
//!
//! ```text
//! backoff ─► resolve ─► connect ─► PING ─► REPLCONF ─► PSYNC ─┬─► receive ─► load ─► stream
//!    ▲                                                        └────────────────────► stream
//!    └──────────────────────── any failure ────────────────────────────────────────────┘
//! ```
//!
//! The caller passes the connection's input to [`Link::received`] until it returns
//! [`LinkEvent::NeedMore`] and acts on each [`LinkEvent`]. Once the link is streaming, the
//! caller applies the replication stream itself.

mod handshake;

pub(crate) use handshake::parse_offset_capa;

use crate::ack::{AckOffsets, PendingFack};
use crate::copy_report::{COPY_LOST, CopyReport, NO_PRIMARY_LINK};
use crate::data_report::{Claim, parse_loss};
use crate::rdb_framing::{RdbFraming, RdbPart};
use crate::replication_id::ReplicationId;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use authority::restart::Loss;
use connector::{ConnectAttempt, LineTooLong, Target};
use core::net::IpAddr;
use handshake::{send_handshake, send_psync};
use machine::{Action, ConnId, Instant, Level, NetError, Out, Span, Token};

/// The replica's handshake parameters and timeout.
#[derive(Clone, Debug, Default)]
pub struct LinkOptions {
    /// The port announced with `REPLCONF listening-port`.
    pub port: u16,
    /// `tls-replication`.
    pub tls: bool,
    /// `bind-source-addr`, if it is an address.
    pub source: Option<IpAddr>,
    /// `replica-announce-ip`.
    pub announce_ip: Option<String>,
    /// `masteruser`.
    pub user: Option<Vec<u8>>,
    /// `masterauth`.
    pub password: Option<Vec<u8>>,
    /// `repl-timeout`.
    pub timeout: Span,
    /// Send `PSYNC ... FAILOVER`, which promotes the peer.
    pub failover: bool,
    /// This node is a restarted primary that copies lost writes from its own replica.
    pub recovering: bool,
    /// What the replica reports about its data.
    pub claim: Option<Claim>,
    /// Its copy, if it is in lossless mode or configured for it.
    pub copy: Option<CopyReport>,
    /// In a cluster, the node ID that the peer must have.
    pub primary_id: Option<String>,
    /// The argument of `REPLCONF group`: the group ID that the primary must have, or `-` for any.
    pub group: Option<String>,
}

/// What the primary has reported about its lossless shard in the last handshake.
#[derive(Clone, Debug, Default)]
pub struct ShardReport {
    /// The reply to `REPLCONF COPY`: its record, or `OK`.
    pub record: Vec<u8>,
    /// It has rejected PSYNC because it cannot be the shard's primary any more.
    pub is_copy_lost: bool,
}

impl ShardReport {
    /// Takes the reply to PSYNC.
    fn on_answer(&mut self, line: &[u8]) {
        let after = |error: &str| line.strip_prefix(b"-")?.strip_prefix(error.as_bytes());
        // A promoted server that restarts without its files knows only its old `replicaof`.
        self.is_copy_lost =
            after(COPY_LOST).is_some() || after(NO_PRIMARY_LINK).is_some() && self.record == b"OK";
    }
}

/// The result of processing input, which the caller must act on.
#[derive(PartialEq, Eq, Debug)]
pub enum LinkEvent<'b> {
    /// More input is needed.
    NeedMore,
    /// Call again with the remaining input.
    Again,
    /// A full resync begins.
    Full(FullResync),
    /// Bytes of the snapshot.
    Snapshot(&'b [u8]),
    /// The last bytes of the snapshot. Load it, then call [`Link::loaded`].
    SnapshotEnd(&'b [u8]),
    /// A partial resync was accepted, possibly under a new replication ID.
    Continue(Option<ReplicationId>),
    /// The link is down and will be retried.
    Down,
    /// Like [`LinkEvent::Down`], but the peer rejected PSYNC. True if it rejected `PSYNC FAILOVER`
    /// because it is already a primary.
    Rejected(bool),
    /// The primary has lost writes that this replica holds, and sends no snapshot. The owner ends
    /// the connection with [`Link::decline`].
    Lost(Loss),
}

/// The contents of a `+FULLRESYNC` reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FullResync {
    /// The replication ID of the snapshot.
    pub id: ReplicationId,
    /// The replication offset of the snapshot.
    pub offset: u64,
    /// The primary is a Holdfast server, which has checked the replica's [`Claim`]: nothing that it
    /// lost is discarded.
    pub checked: bool,
    /// The offset at which the replication ID began. Redis and Valkey report none, and release 0.4
    /// reports the largest possible offset.
    pub branch_offset: Option<u64>,
}

/// The progress of a snapshot transfer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TransferProgress {
    /// The total length in bytes, if announced.
    pub total: Option<u64>,
    /// Bytes received.
    pub read: u64,
}

/// A replica's connection to its primary, including handshake, timeouts and reconnection.
#[derive(Debug)]
pub struct Link {
    target: Target,
    state: State,
    /// When the state was entered or the last byte was received.
    last_io: Instant,
    /// When it went down, if it was up.
    down_since: Option<Instant>,
    /// When the last keepalive newline was sent while receiving or loading.
    newline: Instant,
    /// When the last `REPLCONF ACK` was sent.
    acked: Instant,
    owed: PendingFack,
    /// Since when a Redis or Valkey primary may have missed the ACK for its snapshot.
    unseen: Option<Instant>,
    tokens: u64,
    /// This process has replicated from this primary.
    has_synced: bool,
    progress: TransferProgress,
    /// The snapshot comes from a Holdfast primary.
    holdfast: bool,
    delays: RetryDelays,
    /// The primary has answered `-LOADING` since it last refused a connection.
    loading: bool,
    shard: ShardReport,
    /// The primary has accepted `REPLCONF version`, which Redis does not know.
    is_like_valkey: bool,
    /// The last reply to `REPLCONF group`.
    group: Option<Vec<u8>>,
}

/// The delays before the next attempt.
#[derive(Debug)]
struct RetryDelays {
    /// After declining a full resync.
    declined: Span,
    /// After a failure.
    failed: Span,
}

#[derive(Debug)]
enum State {
    Backoff { until: Instant },
    Connecting(ConnectAttempt),
    AwaitPong(ConnId),
    AwaitReplconf { conn: ConnId, awaited: Vec<PendingReply> },
    AwaitPsync(ConnId),
    Receiving(ConnId, RdbFraming),
    Loading(ConnId),
    Streaming(ConnId),
}

/// A handshake command whose reply is outstanding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PendingReply {
    Auth,
    Replconf,
    Copy,
    /// `REPLCONF version`, the last request.
    Version,
    /// `REPLCONF primary-id`.
    PrimaryId,
    /// `REPLCONF group`.
    Group,
    /// CLUSTER MYID, to a peer that does not know that option.
    MyId,
}

const OTHER_GROUP: &str = "The server at the primary's address belongs to another Sentinel \
    deployment. If it is the right one, send this replica REPLICAOF with that address";

/// The delay between connection attempts.
const RETRY: Span = Span::secs(1);
/// The first retry delay after an established link drops: a killed primary may have restarted
/// immediately. The delay doubles up to [`RETRY`].
const FIRST_RETRY: Span = Span::millis(100);
/// The maximum retry delay while full resyncs are declined.
const MAX_DECLINE_DELAY: Span = Span::secs(16);
/// The interval between keepalives (ACKs or newlines).
const KEEPALIVE_PERIOD: Span = Span::secs(1);
/// The ACK interval after a snapshot, until the stream starts. Redis starts the stream on an ACK
/// but ignores ACKs until its RDB child has exited. Until then, the writes that it acknowledges to
/// clients are not replicated.
const FAST_ACK_PERIOD: Span = Span::millis(50);
/// How long the short ACK interval lasts: the primary may have nothing to send.
const FAST_ACK_DURATION: Span = Span::secs(3);
/// The word that a Holdfast primary appends to `+FULLRESYNC` for a Holdfast replica.
const HOLDFAST_MARKER: &[u8] = b"holdfast";
/// Logged if a different server has taken the address of a cluster primary.
const OTHER_NODE: &str = "The server at the primary's address has not confirmed its node ID";
/// The length limit of a handshake line.
const LINE_MAX: usize = 16 << 10;

impl Link {
    /// Creates a link to `target` that connects on the next tick. Connect tokens start at `tokens`.
    pub fn new(target: Target, now: Instant, tokens: u64) -> Self {
        Link {
            target,
            state: State::Backoff { until: now },
            last_io: now,
            down_since: Some(now),
            newline: now,
            acked: now,
            owed: PendingFack::default(),
            unseen: None,
            tokens,
            has_synced: false,
            progress: TransferProgress::default(),
            holdfast: false,
            delays: RetryDelays { declined: RETRY, failed: RETRY },
            loading: false,
            shard: ShardReport::default(),
            is_like_valkey: false,
            group: None,
        }
    }

    /// Treats the primary as a new one, whose data replaces the replica's.
    pub fn forget_primary(&mut self) {
        self.has_synced = false;
    }

    /// Returns the primary's address.
    pub fn target(&self) -> &Target {
        &self.target
    }

    /// Whether the primary is Valkey or Holdfast, as far as its handshake has shown.
    pub fn is_like_valkey(&self) -> bool {
        self.is_like_valkey
    }

    /// What the primary has reported about its lossless shard.
    pub fn shard(&self) -> &ShardReport {
        &self.shard
    }

    /// The primary's reply to `REPLCONF group` in the last handshake.
    pub fn group(&self) -> Option<&[u8]> {
        self.group.as_deref()
    }

    /// The connection, if there is one.
    pub fn conn(&self) -> Option<ConnId> {
        match &self.state {
            State::Backoff { .. } | State::Connecting(_) => None,
            State::AwaitPong(conn)
            | State::AwaitReplconf { conn, .. }
            | State::AwaitPsync(conn)
            | State::Receiving(conn, _)
            | State::Loading(conn)
            | State::Streaming(conn) => Some(*conn),
        }
    }

    /// Whether the stream is being applied.
    pub fn is_streaming(&self) -> bool {
        matches!(self.state, State::Streaming(_))
    }

    /// Whether a snapshot is being received or loaded.
    pub fn is_syncing(&self) -> bool {
        matches!(self.state, State::Receiving(..) | State::Loading(_))
    }

    /// Returns the progress of the snapshot transfer, if one is running.
    pub fn progress(&self) -> Option<TransferProgress> {
        matches!(self.state, State::Receiving(..)).then_some(self.progress)
    }

    /// Whether this process has replicated from this primary.
    pub fn has_synced(&self) -> bool {
        self.has_synced
    }

    /// Whether the reply to PSYNC is outstanding.
    pub fn awaits_psync_reply(&self) -> bool {
        matches!(self.state, State::AwaitPsync(_))
    }

    /// Returns the state as ROLE reports it.
    pub fn state_name(&self) -> &'static str {
        match &self.state {
            State::Backoff { .. } => "connect",
            State::Connecting(reach) if reach.is_resolving() => "connect",
            State::Connecting(_) => "connecting",
            State::AwaitPong(_) | State::AwaitReplconf { .. } | State::AwaitPsync(_) => "handshake",
            State::Receiving(..) | State::Loading(_) => "sync",
            State::Streaming(_) => "connected",
        }
    }

    /// Records that bytes of the replication stream were received.
    pub fn record_io(&mut self, now: Instant) {
        self.last_io = now;
        self.unseen = None;
    }

    /// Returns when the last byte was received.
    pub fn last_io(&self) -> Instant {
        self.last_io
    }

    /// Since when it has been down, if it is.
    pub fn down_since(&self) -> Option<Instant> {
        self.down_since
    }

    /// Returns the time by which [`Link::tick`] must be called.
    pub fn deadline(&self, options: &LinkOptions) -> Instant {
        match self.state {
            State::Backoff { until } => until,
            State::Receiving(..) | State::Loading(_) => self.newline + KEEPALIVE_PERIOD,
            State::Streaming(_) => (self.last_io + options.timeout).min(self.acked + self.period()),
            _ => self.last_io + options.timeout,
        }
    }

    /// Runs the timers: reconnection, keepalives and `repl-timeout`. Returns true if the link timed
    /// out.
    pub fn tick(
        &mut self,
        options: &LinkOptions,
        reached: AckOffsets,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        if let State::Backoff { until } = self.state {
            if until <= now {
                self.attempt(options, now, out);
            }
            return false;
        }
        if let State::Receiving(conn, _) | State::Loading(conn) = self.state
            && now.since(self.newline) >= KEEPALIVE_PERIOD
        {
            self.newline = now;
            out.queue(conn, b"\n");
        }
        if now.since(self.acked) >= self.period() {
            self.acknowledge(reached, now, out);
        }
        // Time spent loading does not count against the primary.
        let silent = now.since(self.last_io) > options.timeout;
        if silent && !matches!(self.state, State::Loading(_)) {
            let what = if self.is_streaming() {
                "MASTER timeout: no data nor PING received..."
            } else {
                "Timeout connecting to the MASTER..."
            };
            out.log(Level::Warning, format_args!("{what}"));
            self.drop_link(now, out);
            return true;
        }
        false
    }

    /// The ACK interval on an idle link.
    fn period(&self) -> Span {
        let insists = |since: Instant| self.acked.since(since) < FAST_ACK_DURATION;
        if self.unseen.is_some_and(insists) { FAST_ACK_PERIOD } else { KEEPALIVE_PERIOD }
    }

    fn attempt(&mut self, options: &LinkOptions, now: Instant, out: &mut Out) {
        let Target { host, port } = &self.target;
        out.log(Level::Notice, format_args!("Connecting to MASTER {host}:{port}"));
        self.last_io = now;
        self.tokens += 1;
        let token = Token(self.tokens);
        let reach =
            ConnectAttempt::begin_with(&self.target, options.source, options.tls, token, out);
        self.state = State::Connecting(reach);
    }

    /// Returns the connection attempt in progress, if it has this token.
    fn reaching(&mut self, token: Token) -> Option<&mut ConnectAttempt> {
        match &mut self.state {
            State::Connecting(reach) if reach.token() == token => Some(reach),
            _ => None,
        }
    }

    /// Handles the result of resolving the primary's host name.
    pub fn resolved(&mut self, token: Token, addresses: &[IpAddr], now: Instant, out: &mut Out) {
        let Some(reach) = self.reaching(token) else { return };
        if reach.resolved(addresses, out).is_err() {
            let host = &self.target.host;
            out.log(Level::Warning, format_args!("Unable to resolve MASTER '{host}'"));
            self.schedule_retry(now);
        }
    }

    /// Handles a failed connection attempt.
    pub fn connect_failed(&mut self, token: Token, why: NetError, now: Instant, out: &mut Out) {
        if self.reaching(token).is_some() {
            out.log(Level::Warning, format_args!("Error condition on socket for SYNC: {why}"));
            (self.loading, self.shard.is_copy_lost) = (false, false);
            self.schedule_retry(now);
        }
    }

    /// Handles a new connection. Returns whether it belongs to this link.
    pub fn connected(&mut self, token: Token, conn: ConnId, now: Instant, out: &mut Out) -> bool {
        if self.reaching(token).is_none() {
            return false;
        }
        out.log(Level::Notice, format_args!("Non blocking connect for SYNC fired the event."));
        out.queue(conn, crate::PING);
        self.last_io = now;
        self.state = State::AwaitPong(conn);
        true
    }

    /// Handles the end of the link's connection.
    pub fn closed(&mut self, now: Instant, out: &mut Out) {
        if matches!(self.state, State::Streaming(_)) {
            out.log(Level::Notice, format_args!("Connection with master lost."));
        }
        self.schedule_retry(now);
    }

    /// Ends the connection and tries again later.
    pub fn drop_link(&mut self, now: Instant, out: &mut Out) {
        if let Some(conn) = self.conn() {
            out.close(conn);
        }
        self.schedule_retry(now);
    }

    /// Like [`Link::drop_link`], after declining a full resync. Backs off exponentially, because a
    /// retry is unlikely to differ and each one is costly for the primary.
    pub fn decline(&mut self, now: Instant, out: &mut Out) {
        self.drop_for(self.delays.declined, now, out);
        self.delays.declined = Span(self.delays.declined.0 * 2).min(MAX_DECLINE_DELAY);
    }

    /// As [`Link::drop_link`], with the next attempt after `pause`.
    pub fn drop_for(&mut self, pause: Span, now: Instant, out: &mut Out) {
        self.drop_link(now, out);
        self.state = State::Backoff { until: now + pause };
    }

    fn schedule_retry(&mut self, now: Instant) {
        self.down_since.get_or_insert(now);
        self.state = State::Backoff { until: now + self.delays.failed };
        self.delays.failed = Span(self.delays.failed.0 * 2).min(RETRY);
    }

    /// Retries immediately and resets the backoff, in case that attempt is slightly too early.
    pub fn retry_now(&mut self, now: Instant) {
        self.delays.failed = FIRST_RETRY;
        if let State::Backoff { until } = &mut self.state {
            *until = now;
        }
    }

    /// Starts streaming after the snapshot has been loaded.
    pub fn loaded(&mut self, position: u64, now: Instant, out: &mut Out) {
        if let State::Loading(conn) = self.state {
            self.start_streaming(conn, now);
            self.unseen = (!self.holdfast).then_some(now);
            // The AOF does not contain this dataset yet.
            self.acknowledge(AckOffsets { applied: position, ..AckOffsets::default() }, now, out);
            out.act(Action::ResumeReads { conn });
        }
    }

    fn start_streaming(&mut self, conn: ConnId, now: Instant) {
        self.last_io = now;
        self.down_since = None;
        self.has_synced = true;
        self.loading = false;
        self.delays.declined = RETRY;
        self.delays.failed = FIRST_RETRY;
        self.owed = PendingFack::default();
        self.state = State::Streaming(conn);
    }

    /// Records a `REPLCONF GETACK` from the primary.
    pub fn on_getack(&mut self) {
        self.owed.on_getack();
    }

    /// At the end of an event-loop iteration, sends an ACK if commands were `applied`, or if the
    /// primary sent GETACK and the fsynced offset has advanced.
    pub fn report(&mut self, reached: AckOffsets, applied: bool, now: Instant, out: &mut Out) {
        if applied && !reached.awaits_fsync() || self.owed.is_due(reached) {
            self.acknowledge(reached, now, out);
        }
    }

    fn acknowledge(&mut self, reached: AckOffsets, now: Instant, out: &mut Out) {
        if let State::Streaming(conn) = self.state {
            self.acked = now;
            out.queue(conn, &reached.acknowledgement(self.owed.last_max_memory));
            self.owed.record_sent(reached);
        }
    }

    /// Processes input before the link is streaming. Returns the number of bytes consumed and the
    /// resulting event. `at` is this node's replication ID and offset, if any.
    pub fn received<'b>(
        &mut self,
        bytes: &'b [u8],
        options: &LinkOptions,
        at: Option<(ReplicationId, u64)>,
        now: Instant,
        out: &mut Out,
    ) -> (usize, LinkEvent<'b>) {
        self.last_io = now;
        if let State::Receiving(conn, receive) = &mut self.state {
            let (taken, part) = receive.step(bytes);
            match (&part, &*receive) {
                (RdbPart::Begun, RdbFraming::Length(len)) => self.progress.total = Some(*len),
                (RdbPart::Bytes(bytes) | RdbPart::Last(bytes), _) => {
                    self.progress.read += bytes.len() as u64;
                }
                _ => {}
            }
            let notice = match part {
                RdbPart::None => LinkEvent::NeedMore,
                RdbPart::Begun => LinkEvent::Again,
                RdbPart::Bytes(bytes) => LinkEvent::Snapshot(bytes),
                RdbPart::Last(bytes) => {
                    // The replication stream follows; leave it unread until the snapshot is loaded.
                    out.act(Action::PauseReads { conn: *conn });
                    self.state = State::Loading(*conn);
                    LinkEvent::SnapshotEnd(bytes)
                }
                RdbPart::Bad => self.bad("Bad protocol from MASTER, no bulk header", now, out),
            };
            return (taken, notice);
        }
        if matches!(self.state, State::Loading(_)) {
            return (0, LinkEvent::NeedMore);
        }
        match connector::line(bytes, LINE_MAX) {
            Ok(Some((line, taken))) => (taken, self.line(line, options, at, now, out)),
            Ok(None) => (0, LinkEvent::NeedMore),
            Err(LineTooLong) => (0, self.bad("MASTER sent an overlong handshake line", now, out)),
        }
    }

    fn line<'b>(
        &mut self,
        line: &[u8],
        options: &LinkOptions,
        at: Option<(ReplicationId, u64)>,
        now: Instant,
        out: &mut Out,
    ) -> LinkEvent<'b> {
        match &mut self.state {
            State::AwaitPong(conn) => {
                let conn = *conn;
                // A primary that is still loading needs the replica's offset from the handshake
                // too.
                let known = [
                    &b"-NOAUTH"[..],
                    b"-NOPERM",
                    b"-ERR operation not permitted",
                    b"-LOADING",
                    // A primary that cannot save needs its replicas all the more.
                    b"-MISCONF",
                ];
                if line.first() != Some(&b'+') && !known.iter().any(|k| line.starts_with(k)) {
                    return self.refused("Error reply to PING from master", line, now, out);
                }
                out.log(
                    Level::Notice,
                    format_args!("Master replied to PING, replication can continue..."),
                );
                let awaited = send_handshake(conn, options, at, out);
                self.shard.record.clear();
                self.state = State::AwaitReplconf { conn, awaited };
                LinkEvent::Again
            }
            State::AwaitReplconf { .. } => match self.handshake_reply(line, options, at, out) {
                Ok(()) => LinkEvent::Again,
                Err(what) => self.refused(what, line, now, out),
            },
            State::AwaitPsync(_) if line.is_empty() => LinkEvent::Again,
            State::AwaitPsync(conn) => {
                let conn = *conn;
                self.answer(conn, line, now, out)
            }
            _ => LinkEvent::NeedMore,
        }
    }

    /// Handles a line of the replies to the handshake, and sends PSYNC after the last.
    fn handshake_reply(
        &mut self,
        line: &[u8],
        options: &LinkOptions,
        at: Option<(ReplicationId, u64)>,
        out: &mut Out,
    ) -> Result<(), &'static str> {
        let State::AwaitReplconf { conn, awaited } = &mut self.state else { return Ok(()) };
        let (conn, is_error) = (*conn, line.starts_with(b"-"));
        let is_denied = line.starts_with(b"-NOPERM") || line.starts_with(b"-NOAUTH");
        let is_primary_id = options.primary_id.as_ref().is_none_or(|id| id.as_bytes() == line);
        match awaited.remove(0) {
            // A recovering primary only guesses that its replica has a password.
            PendingReply::Auth if is_error && !options.recovering => {
                return Err("Unable to AUTH to MASTER");
            }
            PendingReply::Copy => self.shard.record = line.strip_prefix(b"+").unwrap_or(&[]).into(),
            PendingReply::Group if line.starts_with(b"-WRONGGROUP") => return Err(OTHER_GROUP),
            PendingReply::Group => self.group = Some(line.into()),
            PendingReply::PrimaryId if line.starts_with(b"-ERR Unrecognized") => {
                out.queue(conn, b"*2\r\n$7\r\nCLUSTER\r\n$4\r\nMYID\r\n");
                awaited.push(PendingReply::MyId);
            }
            PendingReply::PrimaryId if is_error && !is_denied => return Err(OTHER_NODE),
            PendingReply::MyId if line.starts_with(b"$") => awaited.push(PendingReply::MyId),
            PendingReply::MyId if !is_error && !is_primary_id => return Err(OTHER_NODE),
            PendingReply::MyId if line.ends_with(b"support disabled") => return Err(OTHER_NODE),
            PendingReply::Version if line.starts_with(b"-NOPERM") => {
                let why = String::from_utf8_lossy(&line[1..]);
                let text =
                    format_args!("Master denied REPLCONF: {why}. Grant 'masteruser' +replconf");
                out.log(Level::Warning, text);
            }
            PendingReply::Version => self.is_like_valkey = !is_error,
            // An old primary may not know a REPLCONF; it still can replicate.
            _ => {}
        }
        if awaited.is_empty() {
            send_psync(conn, at, options.failover, out);
            self.state = State::AwaitPsync(conn);
        }
        Ok(())
    }

    /// Handles the primary's reply to PSYNC.
    fn answer<'b>(
        &mut self,
        conn: ConnId,
        line: &[u8],
        now: Instant,
        out: &mut Out,
    ) -> LinkEvent<'b> {
        self.shard.on_answer(line);
        if let Some(loss) = parse_loss(line) {
            return LinkEvent::Lost(loss);
        }
        let mut words = line.split(|byte| *byte == b' ');
        match words.next() {
            Some(b"+FULLRESYNC") => {
                let id = words.next().and_then(ReplicationId::parse);
                let position = words.next().and_then(wire::number::parse_u64);
                let (Some(id), Some(position)) = (id, position) else {
                    return self.refused("Master replied with wrong +FULLRESYNC", line, now, out);
                };
                let holdfast = words.next() == Some(HOLDFAST_MARKER);
                let branch_offset = words.next().and_then(wire::number::parse_u64);
                let checked = words.next() == Some(b"checked");
                // Such a primary may have lost writes that only this replica still has.
                if holdfast && !checked {
                    let Target { host, port } = &self.target;
                    let text = format!("The primary {host}:{port} {}", wire::release::TOO_OLD);
                    return self.bad(&text, now, out);
                }
                out.log(Level::Notice, format_args!("Full resync from master: {id}:{position}"));
                self.holdfast = holdfast;
                self.newline = now;
                self.progress = TransferProgress::default();
                self.state = State::Receiving(conn, RdbFraming::Header);
                LinkEvent::Full(FullResync { id, offset: position, checked, branch_offset })
            }
            Some(b"+CONTINUE") => {
                out.log(
                    Level::Notice,
                    format_args!(
                        "Successful partial resynchronization with master; no dataset reload needed"
                    ),
                );
                self.start_streaming(conn, now);
                LinkEvent::Continue(words.next().and_then(ReplicationId::parse))
            }
            _ => {
                // A restarted primary may have waited only for this handshake, and holds back its
                // writes until a replica has reconnected.
                if line.starts_with(b"-LOADING") && !core::mem::replace(&mut self.loading, true) {
                    self.delays.failed = FIRST_RETRY;
                }
                let primary = line.starts_with(b"-ERR PSYNC FAILOVER can't be sent to a master");
                self.refused("Master is currently unable to PSYNC", line, now, out);
                LinkEvent::Rejected(primary)
            }
        }
    }

    fn refused<'b>(
        &mut self,
        what: &str,
        line: &[u8],
        now: Instant,
        out: &mut Out,
    ) -> LinkEvent<'b> {
        let line = String::from_utf8_lossy(line).to_string();
        self.bad(&format!("{what}: {line}"), now, out)
    }

    fn bad<'b>(&mut self, what: &str, now: Instant, out: &mut Out) -> LinkEvent<'b> {
        out.log(Level::Warning, format_args!("{what}"));
        self.drop_link(now, out);
        LinkEvent::Down
    }
}
