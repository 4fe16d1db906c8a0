//! The state of a client connection, and the table of all sessions.

use crate::acl::User;
use crate::gate;
use crate::pubsub::Subscribed;
use crate::tracking::{TrackingMode, TrackingState};
use crate::transaction::Transaction;
use core::net::SocketAddr;
use machine::{ConnId, Instant, OpenBarriers, OutputBarrier, Peer};
use std::collections::BTreeMap;
use std::io::Write;
use std::ops::RangeInclusive;
use std::sync::Arc;
use wire::maintenance::Notifications;
use wire::number;
use wire::reply::Protocol;
use wire::request::Decoder;

/// The server's state for one client.
pub struct Session {
    /// Reads its requests.
    pub decoder: Decoder,
    /// RESP version.
    pub protocol: Protocol,
    /// Selected database.
    pub db: u32,
    /// Gates closed for this session alone (see [`gate`]).
    pub closed_gates: u32,
    /// The CLIENT ID, which increases over the server's lifetime.
    pub id: u64,
    /// Its connection.
    pub conn: ConnId,
    /// The remote and local addresses.
    pub peer: Peer,
    /// When it connected, and what it has sent since.
    pub activity: Activity,
    /// Its name and client library.
    pub label: Label,
    /// Its ACL user. [`Session::set_user`] changes it.
    pub(crate) user: Arc<User>,
    /// The offsets of its last write.
    pub written: LastWrite,
    /// Its per-connection flags.
    pub modes: Modes,
    /// Its subscriptions and tracking state.
    pub push: PushState,
    /// MULTI and WATCH.
    pub transaction: Transaction,
    /// HIMPORT PREPARE.
    pub fieldsets: Option<Box<crate::Fieldsets>>,
    /// Present if its proxy continues the client on another connection when this one ends.
    pub resumable: Option<Box<crate::Resumable>>,
    /// What blocks its next request.
    pub waiting: Waiting,
    /// No more requests are read; the connection closes when its output is written.
    pub closing: bool,
}

/// What a session may wait for before its next request is run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Awaited {
    /// WAIT or WAITAOF: enough replicas acknowledge a write.
    Replicas,
    /// The end of CLIENT PAUSE or of an internal pause.
    Pause,
    /// A save has ended: SAVE and SHUTDOWN.
    Save,
    /// The configuration file or the ACL file is written or read: CONFIG REWRITE, ACL SAVE, LOAD.
    Rewrite,
    /// CONFIG SET of `bind`, a port or TLS: the certificates are loaded and the sockets are open.
    Listeners,
    /// CONFIG SET of `appendonly` or `dir`: the directory has been tested.
    Directory,
    /// The control plane has answered: CLUSTER.
    Cluster,
    /// The memory that a snapshot retains for overwritten values has shrunk.
    Memory,
    /// The disk has caught up with the AOF.
    Disk,
    /// The control plane has caught up with the messages that clients have published.
    Bus,
    /// All clients are listed: CLIENT LIST.
    Listing,
    /// CONFIG SET of `oom-score-adj`: the score has been written.
    OomScore,
    /// MIGRATE: the target has the keys.
    MigrateTarget,
    /// The migration of the keys that a request would modify has ended.
    Keys,
    /// A blocking command such as BLPOP: a key is ready.
    Elements,
    /// EVAL or FCALL: the yielded script ends.
    Script,
    /// A read of many elements has produced its reply on another thread.
    LongRead,
    /// A write of many elements has been computed on another thread.
    LongWrite,
    /// The other clients have had their turn.
    Turn,
    /// Its user is within its `user-limits` again.
    UserLimit,
    /// Fewer replies are held for a commit in lossless mode.
    HeldReplies,
    /// The witnesses have decided an election or a change of lossless mode.
    Witnesses,
    /// This process, as a witness, has read or saved its file.
    WitnessFile,
    /// Never: the connection has become the link of a slot import, and carries no more requests.
    SlotImport,
    /// The cutover of the request's slot has ended, or the target has caught up.
    Slot,
    /// The deployment has confirmed a change of its settings or function libraries.
    Settings,
    /// This server has verified that its users are those of the deployment.
    Verification,
    /// This replica is in sync, or has learned its primary's time.
    Confirmation,
}

/// The progress that replicas and the AOF must reach to cover a session's last write.
#[derive(Clone, Copy, Default, Debug)]
pub struct LastWrite {
    /// The replication offset after the write, for WAIT. `None`: no write yet.
    pub offset: Option<u64>,
    /// The AOF batch that its replies wait for, which also covers the data it has read.
    pub batch: u64,
    /// The commit that its replies wait for during a slot migration: see
    /// [`OutputBarrier::Replicated`].
    pub commit: u64,
    /// The batch that its replies wait for in lossless mode, which also covers what it has read.
    pub lossless: u64,
    /// The last `offset` that the client has waited for.
    awaited: Option<u64>,
    /// A write has been discarded before the client waited for it. Later writes do not hide that.
    has_unreported_loss: bool,
}

impl LastWrite {
    /// The `offset` of a write that the replication stream no longer has.
    const DISCARDED: Option<u64> = Some(u64::MAX);

    /// The session's writes so far are not part of the replication stream, which reuses their
    /// offsets.
    pub fn discard(&mut self) {
        self.has_unreported_loss |= self.offset != self.awaited;
        self.offset = self.offset.and(Self::DISCARDED);
        self.awaited = self.offset;
    }

    /// WAIT and WAITAOF no longer cover the session's writes so far.
    pub fn forget(&mut self) {
        (self.offset, self.awaited, self.has_unreported_loss) = (None, None, false);
    }

    /// Whether WAIT and WAITAOF must not confirm the session's writes.
    pub fn is_discarded(&self) -> bool {
        self.has_unreported_loss || self.offset == Self::DISCARDED
    }

    /// The client has waited for its writes. Its next write can be confirmed again.
    pub fn on_wait(&mut self) {
        if core::mem::take(&mut self.has_unreported_loss) {
            self.offset = Self::DISCARDED;
        }
        self.awaited = self.offset;
    }

    /// The barriers that a reply has to wait behind. `released` is the last AOF batch whose replies
    /// may be sent.
    #[inline]
    pub fn barriers(self, released: u64, opened: OpenBarriers) -> [Option<OutputBarrier>; 3] {
        [
            (self.batch > released).then_some(OutputBarrier::Offset(self.batch)),
            (self.commit > opened.replicated).then_some(OutputBarrier::Replicated(self.commit)),
            (self.lossless > opened.committed).then_some(OutputBarrier::Committed(self.lossless)),
        ]
    }
}

/// The set of things that a session waits for. It resumes only when the set is empty, so each wait
/// can be ended independently.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Waiting {
    awaited: u32,
    /// The size of the stored request that runs when the wait ends.
    kept: Kept,
}

/// The size of a stored request.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
struct Kept {
    /// The wait that it belongs to.
    awaited: u32,
    args: usize,
    bytes: usize,
}

impl Waiting {
    /// Whether it waits for anything.
    #[inline]
    pub fn is_on(self) -> bool {
        self.awaited != 0
    }

    /// Whether it waits for this.
    pub fn is_for(self, what: Awaited) -> bool {
        self.awaited & 1 << what as u8 != 0
    }

    /// Adds a wait.
    pub fn begin(&mut self, what: Awaited) {
        self.awaited |= 1 << what as u8;
    }

    /// Adds a wait, and accounts for the request that runs when it ends.
    pub fn begin_with(&mut self, what: Awaited, args: &[&[u8]]) {
        self.begin(what);
        let bytes = args.iter().map(|arg| arg.len()).sum();
        self.kept = Kept { awaited: 1 << what as u8, args: args.len(), bytes };
    }

    /// Bytes of the arguments of the request that is kept.
    pub fn kept_bytes(self) -> usize {
        self.kept.bytes
    }

    /// Bytes of memory that the kept request accounts for, as Redis counts them.
    pub fn footprint(self) -> usize {
        self.kept.bytes + self.kept.args * size_of::<usize>()
    }

    /// Ends a wait. Returns whether none is left.
    pub fn end(&mut self, what: Awaited) -> bool {
        self.awaited &= !(1 << what as u8);
        if self.kept.awaited == 1 << what as u8 {
            self.kept = Kept::default();
        }
        self.awaited == 0
    }
}

/// Whether a peer is connected over loopback or a Unix socket.
pub fn is_local(peer: &Peer) -> bool {
    match peer {
        Peer::Tcp { remote, .. } => remote.ip().to_canonical().is_loopback(),
        Peer::Unix { .. } => true,
    }
}

/// One end of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// The client's.
    Remote,
    /// The server's.
    Local,
}

/// Appends an end of a connection as Redis writes it: see [`Session::remote`].
pub(crate) fn write_address(peer: &Peer, side: Side, text: &mut Vec<u8>) {
    let address = match (peer, side) {
        (Peer::Tcp { remote, .. }, Side::Remote) => remote,
        (Peer::Tcp { local, .. }, Side::Local) => local,
        (Peer::Unix { path }, _) => {
            text.extend_from_slice(path.as_bytes());
            return text.extend_from_slice(b":0");
        }
    };
    match address {
        SocketAddr::V4(address) => {
            for (index, part) in address.ip().octets().into_iter().enumerate() {
                if index > 0 {
                    text.push(b'.');
                }
                number::write_u64(u64::from(part), text);
            }
            text.push(b':');
            number::write_u64(u64::from(address.port()), text);
        }
        // Writing to a Vec cannot fail.
        SocketAddr::V6(address) => drop(write!(text, "{address}")),
    }
}

/// A client's connection time and traffic.
#[derive(Clone, Copy, Debug)]
pub struct Activity {
    /// When it connected.
    pub since: Instant,
    /// When its last request came.
    pub active: Instant,
    /// Bytes of its requests.
    pub input_bytes: u64,
    /// The number of commands that it has run.
    pub commands: u64,
    /// The time that they have taken, in ticks of the stopwatch.
    pub ticks: u64,
    /// The last command that it has sent.
    pub last: Option<wire::command::CommandId>,
}

/// A client's sources of push messages.
#[derive(Default, Debug)]
pub struct PushState {
    /// Its pub/sub subscriptions, if any.
    pub subscribed: Option<Box<Subscribed>>,
    /// Its tracking state, if tracking is on.
    pub tracked: Option<Box<TrackingState>>,
}

/// A client's name and library.
#[derive(Clone, Default, Debug)]
pub struct Label {
    /// CLIENT SETNAME.
    pub name: String,
    /// CLIENT SETINFO LIB-NAME and LIB-VER.
    pub library: [String; 2],
}

/// A session's per-connection flags.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Modes {
    /// Its connection has ended, and only its script or transaction is still running.
    pub has_left: bool,
    /// READONLY: a cluster replica may serve reads.
    pub readonly: bool,
    /// Which replies it wants.
    pub replies: Replies,
    /// CLIENT NO-EVICT.
    pub no_evict: bool,
    /// CLIENT NO-TOUCH.
    pub no_touch: bool,
    /// MONITOR: it receives all commands.
    pub monitor: bool,
    /// ASKING: its next command may use a slot that is being imported.
    pub asking: bool,
    /// PSYNC: it is a replica and receives the replication stream.
    pub replica: bool,
    /// The current command comes from a script.
    pub script: bool,
    /// CLIENT CAPA redirect: a replica sends it to the primary.
    pub redirect: bool,
    /// CLIENT IMPORT-SOURCE: in `import-mode`, it sees expired keys.
    pub import_source: bool,
    /// REPLAY: it may write to a standby.
    pub replays: bool,
    /// Redirects and the topology name TLS ports, as for a client that is connected with TLS.
    pub tls: bool,
    /// It is a Sentinel, and this is its last heartbeat.
    pub heartbeat: Option<wire::sentinel::Heartbeat>,
    /// It has asked for the state of the deployment, so it does not depend on this server's role.
    pub is_observer: bool,
    /// It has authenticated as the user that the servers of a deployment use for each other.
    pub is_own_user: bool,
    /// It comes through a proxy port, so it addresses the whole deployment.
    pub is_proxied: bool,
    /// A proxy sends it reads, which a replica may answer only while it is in sync.
    pub needs_in_sync: bool,
    /// It is the connection of a cluster's proxy, which reads push messages in RESP2 too.
    pub is_relayed: bool,
    /// CLIENT MAINT_NOTIFICATIONS.
    pub notifications: Notifications,
    /// It is a Sentinel that expects this group ID.
    pub expected_group: Option<core::num::NonZeroU64>,
}

/// Which replies a session wants.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum Replies {
    /// All.
    #[default]
    All,
    /// None: CLIENT REPLY OFF.
    None,
    /// CLIENT REPLY SKIP has just run: skip the next command's reply.
    SkipNext,
    /// Skip the current command's reply.
    Skip,
}

impl Session {
    fn new(id: u64, conn: ConnId, peer: Peer, now: Instant, user: &Arc<User>) -> Self {
        let mut session = Session {
            decoder: Decoder::new(),
            protocol: Protocol::Resp2,
            db: 0,
            closed_gates: 0,
            id,
            conn,
            peer,
            activity: Activity {
                since: now,
                active: now,
                input_bytes: 0,
                commands: 0,
                ticks: 0,
                last: None,
            },
            label: Label::default(),
            user: Arc::clone(user),
            written: LastWrite::default(),
            modes: Modes::default(),
            push: PushState::default(),
            transaction: Transaction::default(),
            fieldsets: None,
            resumable: None,
            waiting: Waiting::default(),
            closing: false,
        };
        session.reset(user);
        session
    }

    /// Its ACL user.
    #[inline]
    pub fn user(&self) -> &User {
        &self.user
    }

    /// What collects its replies, if its proxy has opened a reply log.
    #[inline]
    pub fn recorder(&mut self) -> Option<&mut crate::ReplyRecorder> {
        self.resumable.as_mut()?.recorder.as_mut()
    }

    /// Applies a request if it is a valid CLIENT MAINT_NOTIFICATIONS, and returns whether it is.
    /// The command is in no table, because only the clients of proxies have it.
    pub fn set_notifications(&mut self, args: &[&[u8]]) -> bool {
        let is_possible = self.protocol == Protocol::Resp3
            && self.closed_gates & (gate::AUTH | gate::QUEUED) == 0
            && self.modes.replies == Replies::All;
        let Some(wanted) = Notifications::parse(args).filter(|_| is_possible) else { return false };
        self.modes.notifications = wanted;
        true
    }

    /// Whether its requests have to be [checked](User::check).
    #[inline]
    pub fn is_restricted(&self) -> bool {
        self.closed_gates & gate::RESTRICTED != 0
    }

    pub(crate) fn set_user(&mut self, user: Arc<User>) {
        self.set_closed(gate::RESTRICTED | gate::PATTERNS, !user.is_unrestricted());
        self.user = user;
    }

    /// Whether a required password was given.
    pub fn is_authenticated(&self) -> bool {
        self.closed_gates & gate::AUTH == 0
    }

    /// Closes or opens gates of this session.
    pub fn set_closed(&mut self, gates: u32, closed: bool) {
        if closed {
            self.closed_gates |= gates;
        } else {
            self.closed_gates &= !gates;
        }
    }

    /// Whether the client is connected over loopback or a Unix socket.
    pub fn is_local(&self) -> bool {
        is_local(&self.peer)
    }

    /// The other end as Redis writes it: `127.0.0.1:50000`, or the socket's path and `:0`.
    pub fn remote(&self) -> String {
        let mut text = Vec::new();
        write_address(&self.peer, Side::Remote, &mut text);
        String::from_utf8_lossy(&text).into_owned()
    }

    /// Whether the address of that side, formatted as Redis does, equals `address`.
    pub fn is_at(&self, side: Side, address: &str) -> bool {
        // The longest IPv6 address fits, so there is at most one allocation per session.
        let mut text = Vec::with_capacity(64);
        write_address(&self.peer, side, &mut text);
        text == address.as_bytes()
    }

    /// Back to the state of a new connection, as RESET does. The caller has ended its transaction.
    pub fn reset(&mut self, default_user: &Arc<User>) {
        self.protocol = Protocol::Resp2;
        (self.db, self.fieldsets) = (0, None);
        self.label.name.clear();
        // These belong to the client library and to the connection, which RESET does not change.
        let Modes { redirect, tls, is_proxied, .. } = self.modes;
        self.modes = Modes { redirect, tls, is_proxied, ..Modes::default() };
        self.closed_gates = 0;
        self.log_out(default_user);
    }

    /// Returns to the user of a new connection.
    pub fn log_out(&mut self, default_user: &Arc<User>) {
        self.set_closed(gate::AUTH, default_user.requires_auth());
        self.set_user(Arc::clone(default_user));
    }

    /// Names the user of a proxy's client, whose permissions the servers check.
    pub fn set_user_name(&mut self, name: &[u8]) {
        if self.user.name() != name {
            self.set_user(Arc::new(User::unchecked(name)));
        }
    }

    /// Recomputes the session's gates from its modes and transaction.
    pub fn set_gates(&mut self) {
        let queueing = self.transaction.queue.is_some();
        self.set_closed(gate::QUEUED | gate::SINGLE, queueing);
        let modes = &self.modes;
        let special = modes.replies != Replies::All || modes.no_touch || modes.replica;
        let special = special || modes.needs_in_sync;
        // Tracking reads needs the slow path.
        let reads = |tracked: &TrackingState| tracked.mode != TrackingMode::Broadcast;
        let special = special || modes.asking || self.push.tracked.as_deref().is_some_and(reads);
        self.set_closed(gate::ALL, queueing || special);
        self.set_closed(gate::KEYSPACE, self.modes.monitor || self.modes.replica);
        // In RESP3, messages cannot be mistaken for replies.
        let listens = self.push.subscribed.is_some() && self.protocol == Protocol::Resp2;
        self.set_closed(gate::UNSUBSCRIBED, listens);
    }
}

/// All sessions, by connection.
#[derive(Default)]
pub struct Sessions {
    by_conn: Vec<Option<Box<Session>>>,
    by_id: BTreeMap<u64, ConnId>,
    last_id: u64,
    /// `acl_access_denied_tls_cert`: clients whose certificate has named no enabled user.
    pub unmatched_certificates: u64,
    /// Some client has sent CLIENT CAPA redirect.
    pub has_redirect_clients: bool,
}

impl Sessions {
    /// No sessions. Their IDs will follow this one.
    pub fn with_ids_after(last_id: u64) -> Self {
        Sessions { last_id, ..Sessions::default() }
    }

    /// Opens a session for a new connection.
    pub fn open(&mut self, conn: ConnId, peer: Peer, now: Instant, user: &Arc<User>) {
        self.last_id += 1;
        let session = Session::new(self.last_id, conn, peer, now, user);
        let index = conn.0 as usize;
        self.by_id.insert(session.id, conn);
        if index >= self.by_conn.len() {
            self.by_conn.resize_with(index + 1, || None);
        }
        self.by_conn[index] = Some(Box::new(session));
    }

    /// Takes the session out while its requests run; give it back with [`Sessions::put_back`].
    #[inline]
    pub fn take(&mut self, conn: ConnId) -> Option<Box<Session>> {
        self.by_conn.get_mut(conn.0 as usize)?.take()
    }

    /// Gives back what [`Sessions::take`] lent.
    #[inline]
    pub fn put_back(&mut self, session: Box<Session>) {
        let index = session.conn.0 as usize;
        self.by_conn[index] = Some(session);
    }

    /// Ends the session of a closed connection.
    pub fn close(&mut self, conn: ConnId) -> Option<Box<Session>> {
        let session = self.take(conn)?;
        self.by_id.remove(&session.id);
        Some(session)
    }

    /// A session by its connection.
    pub fn get(&self, conn: ConnId) -> Option<&Session> {
        self.by_conn.get(conn.0 as usize)?.as_deref()
    }

    /// Returns a connection's session mutably.
    pub fn get_mut(&mut self, conn: ConnId) -> Option<&mut Session> {
        self.by_conn.get_mut(conn.0 as usize)?.as_deref_mut()
    }

    /// All sessions in the order they were opened, without one that is taken out.
    pub fn iter(&self) -> impl Iterator<Item = &Session> {
        self.by_id.values().filter_map(|conn| self.by_conn.get(conn.0 as usize)?.as_deref())
    }

    /// The same in any order, mutably.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Session> {
        self.by_conn.iter_mut().flatten().map(|session| &mut **session)
    }

    /// The session of this id, if it is not taken out.
    pub fn by_id(&self, id: u64) -> Option<&Session> {
        self.get(*self.by_id.get(&id)?)
    }

    /// The connection of the session with this id, also while that is taken out.
    #[inline]
    pub fn conn(&self, id: u64) -> Option<ConnId> {
        self.by_id.get(&id).copied()
    }

    /// Iterates over the IDs in a range with their sessions; `None` for one that is taken out.
    pub fn range(&self, ids: RangeInclusive<u64>) -> impl Iterator<Item = (u64, Option<&Session>)> {
        self.by_id.range(ids).map(|(id, conn)| (*id, self.get(*conn)))
    }

    /// Returns the highest ID assigned so far.
    pub fn last_id(&self) -> u64 {
        self.last_id
    }

    /// Returns the number of sessions.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }
}
