//! The proxy's record of one client.

use super::reply_queue::ReplyQueue;
use super::transaction::Transaction;
use crate::relay::lanes::Lane;
use crate::relay::links::{LinkId, Links};
use crate::relay::login::{Login, LoginId, Mode};
use crate::relay::notifications::Notifications;
use crate::relay::request::{ClientId, RequestId};
use machine::{Instant, Out};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Initial limit of unanswered requests per client. It is small because reply sizes are unknown,
/// and doubles each time the client keeps up with the replies.
pub(super) const INITIAL_WINDOW: u16 = 32;

/// The proxy's per-client state, in addition to the [`session::Session`].
pub(crate) struct Client {
    pub(crate) id: ClientId,
    pub(crate) front: u16,
    pub(crate) login: LoginId,
    pub(crate) replies: ReplyQueue,
    /// Further requests wait until all pending ones are answered.
    pub(crate) waits: bool,
    /// The output buffer is over its limit.
    pub(super) is_full: bool,
    /// Paused for the cutover of its pool to a cluster.
    pub(crate) is_paused: bool,
    /// The cluster's nodes have been asked whether it needs a password.
    pub(crate) is_probed: bool,
    /// Its unanswered requests have gone to replicas.
    pub(crate) reads_replicas: bool,
    /// The lane of its unanswered requests.
    pub(crate) lane: Lane,
    /// Its only unanswered request blocks, on connections that are lent for it.
    pub(crate) is_blocked: bool,
    /// The replies to its reads are logged, because it pipelines writes behind reads.
    pub(crate) logs_reads: bool,
    /// It may have an unanswered read whose reply is not logged.
    pub(super) has_unlogged_reads: bool,
    /// Invalidations that must not overtake the replies which they may concern.
    pub(crate) invalidations: Vec<u8>,
    /// When it was last told to move.
    pub(crate) notified_at: Option<Instant>,
    /// The last reply is a protocol error.
    pub(crate) has_protocol_error: bool,
    /// Maximum number of unanswered requests.
    pub(super) window: u16,
    /// The backend's version when the oldest unanswered request was sent.
    pub(super) version: u32,
    /// Slots with a multi-key request sent since all requests were last answered. During slot
    /// migration such a request may be rejected and retried, and must not be overtaken.
    pub(super) fenced: BTreeSet<u16>,
    /// A request to dispatch when the client resumes: a large one, or one that may be retried.
    pub(crate) held: Option<Vec<Arc<[u8]>>>,
    /// Its XREAD, while the proxy asks for the last entries of the streams.
    pub(crate) tail_read: Option<Box<HeldRead>>,
    /// The commands queued since MULTI.
    pub(crate) transaction: Option<Box<Transaction>>,
    /// Its server connection for blocking commands and WATCH.
    pub(crate) dedicated: Option<LinkId>,
    pub(crate) watched: Option<Watched>,
    /// Its pub/sub connections to servers.
    pub(crate) pubsub_links: Vec<LinkId>,
    /// Present once it has subscribed to the keyspace notifications of a cluster.
    pub(crate) notifications: Option<Box<Notifications>>,
    pub(crate) pending_auth: Option<Box<PendingAuth>>,
    pub(crate) checks: Checks,
}

/// A request that is sent when the query with its ID has been answered.
pub(crate) struct HeldRead {
    pub(crate) id: RequestId,
    pub(crate) shard: u16,
    pub(crate) request: Vec<u8>,
}

/// The keys that a client watches.
#[derive(Clone, Copy)]
pub(crate) struct Watched {
    /// Their shard, or `None` if the pool has been migrated since.
    pub(crate) shard: Option<u16>,
    /// The connection that received the first WATCH.
    pub(crate) link: Option<LinkId>,
}

/// Credentials that a server is verifying.
pub(crate) struct PendingAuth {
    pub(crate) login: LoginId,
    /// The HELLO request without its credentials, to be run once they are accepted.
    pub(crate) hello: Option<Vec<Vec<u8>>>,
}

/// The state of a client's permission checks.
#[derive(Default)]
pub(crate) struct Checks {
    /// The answer for the held request: the node's error if it has denied it.
    pub(crate) verdict: Option<Result<(), String>>,
    /// A node has run that request. Without that, the verdict only means that none has denied it.
    pub(crate) is_confirmed: bool,
    /// The connection on which a node checks the commands of its transaction.
    pub(crate) link: Option<LinkId>,
    /// The `part` of the check whose answer counts. It changes when a check ends or is given up.
    pub(crate) serial: u32,
    /// How many nodes its checks have moved on from, because they were silent.
    pub(crate) skipped_nodes: u16,
    /// How often that has happened for the held request.
    pub(crate) repeats: u8,
}

impl Client {
    pub(super) fn new(id: ClientId, front: u16, login: LoginId) -> Self {
        Client {
            id,
            front,
            login,
            replies: ReplyQueue::default(),
            waits: false,
            is_full: false,
            is_paused: false,
            is_probed: false,
            reads_replicas: false,
            lane: Lane::QUICK,
            is_blocked: false,
            logs_reads: false,
            has_unlogged_reads: false,
            invalidations: Vec::new(),
            notified_at: None,
            has_protocol_error: false,
            window: INITIAL_WINDOW,
            version: 0,
            fenced: BTreeSet::new(),
            held: None,
            tail_read: None,
            transaction: None,
            dedicated: None,
            watched: None,
            pubsub_links: Vec::new(),
            notifications: None,
            pending_auth: None,
            checks: Checks::default(),
        }
    }

    /// Whether all earlier requests are answered. If not, the client waits until they are.
    #[inline]
    pub(crate) fn is_answered(&mut self) -> bool {
        self.wait_for_replies();
        self.replies.is_empty()
    }

    /// Makes further requests wait until all pending ones are answered.
    #[inline]
    pub(crate) fn wait_for_replies(&mut self) {
        self.waits |= !self.replies.is_empty();
    }

    /// Whether a request may be sent to a deployment now. A write must not overtake a read whose
    /// reply is not logged, because a failover might then repeat that read after the write.
    #[inline]
    pub(crate) fn may_send(&mut self, writes: bool) -> bool {
        if !writes {
            self.has_unlogged_reads |= !self.logs_reads;
            return true;
        }
        let must_wait = std::mem::take(&mut self.has_unlogged_reads) && !self.is_answered();
        self.logs_reads |= must_wait;
        !must_wait
    }

    /// Changes the login with which the client's requests are sent.
    pub(crate) fn set_login(&mut self, login: &Login, links: &mut Links, now: Instant) {
        let old = std::mem::replace(&mut self.login, links.logins().acquire(login));
        links.release_login(old, now);
    }

    /// Changes what the nodes are told about the client's connections. Returns false if it has to
    /// wait, because later requests would overtake earlier ones.
    pub(crate) fn set_mode(&mut self, mode: Mode, links: &mut Links, now: Instant) -> bool {
        let login = links.login(self.login);
        if login.mode != mode {
            if !self.is_answered() {
                return false;
            }
            self.set_login(&Login { mode, ..login.clone() }, links, now);
        }
        true
    }

    /// Returns the client's dedicated connection, which replaces one to another server.
    pub(crate) fn dedicate(&mut self, server: u32, links: &mut Links, out: &mut Out) -> LinkId {
        links.close(self.dedicated.take_if(|id| links.server(*id) != Some(server)), out);
        *self.dedicated.get_or_insert_with(|| links.acquire(server, self.login, self.id, out))
    }

    /// Releases the dedicated connection after a reply, unless keys are watched on it.
    #[cold]
    pub(crate) fn release_dedicated(&mut self, is_refused: bool, links: &mut Links, now: Instant) {
        // The first WATCH has failed.
        self.watched.take_if(|watched| is_refused && watched.link.is_none());
        if let Some(watched) = &mut self.watched {
            watched.link = watched.link.or(self.dedicated);
        } else if let Some(id) = self.dedicated.take() {
            links.release(id, now);
        }
    }

    /// Closes the client's connections that other clients do not share.
    pub(crate) fn close_links(&mut self, links: &mut Links, out: &mut Out) {
        links.close(self.pubsub_links.drain(..), out);
        links.close(self.dedicated.take(), out);
        links.close(self.checks.link.take(), out);
        if self.is_blocked {
            links.close_blocked(self.id, out);
        }
    }

    /// Moves the client from a pool to the frontend of a cluster, whose shards differ.
    pub(crate) fn move_to(&mut self, front: u16) {
        self.front = front;
        if let Some(transaction) = &mut self.transaction {
            transaction.clear_shard();
        }
        if let Some(watched) = &mut self.watched {
            watched.shard = None;
        }
    }

    /// Stops waiting for a permission check, so that the held request can be dispatched again.
    pub(crate) fn end_check(&mut self) {
        self.replies.take_back();
        self.checks.serial = self.checks.serial.wrapping_add(1);
    }
}
