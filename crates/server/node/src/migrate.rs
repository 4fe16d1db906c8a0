//! MIGRATE: moves keys to another server without blocking the event loop.
//!
//! Redis blocks until the target replies. Here only the calling client waits, along with clients
//! that would modify the keys. The invariants:
//!
//! - *A key is on the target before it is deleted here.* A write in between would be lost, so
//!   writes to the command's keys, and writes without keys (FLUSHALL, SWAPDB), are delayed until it
//!   ends. They are then processed as new requests, and in a cluster are redirected.
//! - *Reads continue.* No client is redirected until the key is deleted, so the local value is
//!   current.
//! - *A key may expire or be evicted meanwhile.* Then there is nothing to delete; the target has
//!   the TTL and expires it too.
//! - *The node may lose its authority meanwhile.* Only a primary deletes keys, and in a cluster
//!   only under its lease. Otherwise the keys stay, the client gets an error, and a retry needs
//!   REPLACE.
//! - *A pause freezes the replication offset*, so keys are deleted after it ends.
//! - *Without a reply* it is unknown whether the target has the key, as in Redis, and the key
//!   stays.
//! - A slot that SETSLOT reassigns is *closed* from when its keys are counted until the control
//!   plane replies. Writes to it are delayed in the same way.
//!
//! COPY deletes nothing, so it delays nothing.
//!
//! Keys are encoded one at a time, as fast as the target reads them. Buffered data is bounded by
//! [`job::MAX_QUEUED`] plus one value, whose long strings are shared with the keyspace. Large
//! collections are encoded on a background thread.

mod connection;
mod delayed_writes;
mod job;
mod options;

pub(crate) use job::MigrateJob;
pub(crate) use options::{MigrateOptions, is_secret};

use crate::delayed_request::DelayedRequest;
use connection::IdleConnection;
use machine::{ConnId, Instant, Out, Span, Token};
use std::sync::Arc;

/// Tokens of connections to targets are at least this.
const TOKEN_BASE: u64 = 1 << 62;
/// How long a connection to a target is kept for the next command.
const IDLE_TIMEOUT: Span = Span::secs(10);
/// The maximum number of cached connections.
const MAX_IDLE: usize = 64;

/// The running MIGRATE commands, cached connections and delayed requests.
#[derive(Default)]
pub(crate) struct Migrations {
    jobs: Vec<MigrateJob>,
    idle: Vec<IdleConnection>,
    /// Closed slots, each with the number of the pending control plane command.
    closed: Vec<(u64, u16)>,
    /// Delayed requests.
    held: Vec<DelayedRequest>,
    /// A migration or slot assignment has finished since the delayed requests were last retried.
    over: bool,
    tokens: u64,
}

/// The result of a finished MIGRATE.
pub(crate) struct MigrateResult {
    /// The client to reply to; `None` if it has disconnected.
    pub(crate) client: Option<ConnId>,
    /// The reply for the client.
    pub(crate) reply: String,
    pub(crate) db: u32,
    /// The keys that the target now has, to be deleted locally.
    pub(crate) moved: Vec<Arc<[u8]>>,
}

impl Migrations {
    /// Whether a connection leads to a target.
    pub(crate) fn owns(&self, conn: ConnId) -> bool {
        self.idle.iter().any(|idle| idle.conn == conn) || self.job_of(conn).is_some()
    }

    /// Whether a DNS lookup or connection attempt belongs to MIGRATE.
    pub(crate) fn owns_token(token: Token) -> bool {
        token.0 >= TOKEN_BASE
    }

    /// Delays writes to `slot` until the control plane has answered command `number`.
    pub(crate) fn close_slot(&mut self, number: u64, slot: u16) {
        self.closed.push((number, slot));
    }

    /// Whether writes to a slot are waiting for the control plane.
    pub(crate) fn is_closed(&self, slot: u16) -> bool {
        self.closed.iter().any(|(_, closed)| *closed == slot)
    }

    /// Reopens the slots closed for command `number`.
    pub(crate) fn open_slot(&mut self, number: u64) {
        let before = self.closed.len();
        self.closed.retain(|(of, _)| *of != number);
        self.over |= self.closed.len() < before;
    }

    /// Takes the result of the next finished command.
    pub(crate) fn take_result(&mut self) -> Option<MigrateResult> {
        let at = self.jobs.iter().position(MigrateJob::is_finished)?;
        self.over = true;
        Some(self.jobs.remove(at).into_result())
    }

    /// Detaches a closed connection. Its MIGRATE still completes.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.held.retain(|held| held.conn != conn);
        for job in self.jobs.iter_mut().filter(|job| job.client == Some(conn)) {
            job.client = None;
        }
    }

    /// Returns the earliest target timeout.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.jobs.iter().filter_map(MigrateJob::deadline).min()
    }

    /// `migrate_cached_sockets`.
    pub(crate) fn connections(&self) -> usize {
        self.idle.len() + self.jobs.iter().filter(|job| job.conn().is_some()).count()
    }

    /// Returns the number of blocked clients.
    pub(crate) fn waiting(&self) -> usize {
        self.held.len() + self.jobs.iter().filter(|job| job.client.is_some()).count()
    }

    /// Closes connections that were not used for a while.
    pub(crate) fn drop_idle(&mut self, now: Instant, out: &mut Out) {
        let due = |idle: &IdleConnection| now.since(idle.since) > IDLE_TIMEOUT;
        self.idle.iter().filter(|idle| due(idle)).for_each(|idle| out.close(idle.conn));
        self.idle.retain(|idle| !due(idle));
    }

    fn job_of(&self, conn: ConnId) -> Option<usize> {
        self.jobs.iter().position(|job| job.conn() == Some(conn))
    }

    fn token(&mut self) -> Token {
        self.tokens += 1;
        Token(TOKEN_BASE + self.tokens)
    }
}
