//! Enforces `timeout`, `client-output-buffer-limit` and `maxmemory-clients`.

use super::output::counted;
use super::{client_stats, kind};
use crate::primary::ReplicaLinks;
use config::{Config, OutputLimit};
use machine::{ConnId, Instant, Level, Out, Span};
use replication::ReplicaState;
use session::{Awaited, ClientType, Session, Sessions};
use std::collections::BTreeMap;

/// The lowest effective `maxmemory-clients`. Below it, no client could even correct the setting.
const MIN_MAXMEMORY_CLIENTS: u64 = 128 << 10;

/// The replication stream that a server keeps for a replica even if it is short of memory.
const LEAST_REPLICA_LIMIT: u64 = 8 << 20;

/// Soft-limit timers and disconnection counters.
#[derive(Default)]
pub(crate) struct ClientLimits {
    /// When each client exceeded its soft output limit.
    over: BTreeMap<ConnId, Instant>,
    /// `client_output_buffer_limit_disconnections`.
    overflowed: u64,
    /// `evicted_clients`.
    evicted: u64,
    /// With `maxmemory-clients`, the memory of each client when it was last measured, by
    /// connection. A client is measured whenever it grows, so their total is an upper bound.
    sizes: Vec<u64>,
    total: u64,
    /// With `timeout`, the clients that had output at the last check, and their bytes sent by then.
    receiving: BTreeMap<ConnId, u64>,
    /// When idle clients were last looked for.
    swept: Instant,
}

/// The sessions and configuration that the limits are checked against.
pub(crate) struct LimitContext<'n> {
    pub(crate) sessions: &'n mut Sessions,
    pub(crate) replica_links: &'n ReplicaLinks,
    pub(crate) config: &'n Config,
    /// The current replication offset.
    pub(crate) end: u64,
    /// The most bytes that the backlog offers to a partial resync.
    pub(crate) backlog_limit: u64,
    /// The bytes of the replication stream that do not count towards a replica's limits.
    pub(crate) exempt_bytes: u64,
    /// The kernel may soon kill this server.
    pub(crate) is_short_of_memory: bool,
}

impl LimitContext<'_> {
    fn kind(&self, session: &Session) -> ClientType {
        kind(session, self.replica_links)
    }

    /// The effective `maxmemory-clients`, if it is set.
    fn memory_limit(&self) -> u64 {
        self.config.clients.max_memory.bytes(self.config.memory.limit).max(MIN_MAXMEMORY_CLIENTS)
    }

    /// The memory of a client, or 0 if it is exempt from `maxmemory-clients`.
    fn evictable_size(&self, session: &Session, out: &Out) -> u64 {
        match self.kind(session) {
            _ if session.closing || session.modes.no_evict => 0,
            // The link of a slot import carries values of any size, like that of a primary.
            _ if session.waiting.is_for(Awaited::SlotImport) => 0,
            ClientType::Primary | ClientType::Replica => 0,
            kind => client_stats(session, kind, out).footprint(session) as u64,
        }
    }

    fn limit(&self, kind: ClientType) -> OutputLimit {
        let limits = self.config.clients.output;
        match kind {
            // Losing a replica that lags is better than losing its primary.
            ClientType::Replica if self.is_short_of_memory => {
                OutputLimit { hard: self.backlog_limit.max(LEAST_REPLICA_LIMIT), ..limits.replica }
            }
            // A limit below the backlog size would abort a partial resync that has just started.
            ClientType::Replica if limits.replica.hard > 0 => {
                OutputLimit { hard: limits.replica.hard.max(self.backlog_limit), ..limits.replica }
            }
            ClientType::Replica => limits.replica,
            ClientType::Pubsub => limits.pubsub,
            ClientType::Normal | ClientType::Primary => limits.normal,
        }
    }

    /// Returns a client's output buffer size. For a replica this is the unsent replication stream,
    /// excluding the snapshot, which is produced no faster than the replica reads it.
    fn output(&self, conn: ConnId, kind: ClientType, out: &Out) -> u64 {
        let queued = out.queued(conn) as u64;
        match self.replica_links.replicas().get(conn) {
            Some(replica) if kind == ClientType::Replica => {
                let unsent = match replica.stage {
                    ReplicaState::Online => queued + self.end.saturating_sub(replica.offset),
                    _ if replica.needs_stream() => self.end.saturating_sub(replica.offset),
                    _ => 0,
                };
                unsent.saturating_sub(self.exempt_bytes)
            }
            _ => counted(queued),
        }
    }
}

impl ClientLimits {
    /// Runs the periodic checks, a few times a second.
    pub(crate) fn check(&mut self, clients: &mut LimitContext<'_>, now: Instant, out: &mut Out) {
        self.check_outputs(clients, now, out);
        if clients.config.clients.timeout > 0 {
            self.note_receivers(clients.sessions, now, out);
        }
        if now.since(self.swept) >= Span::secs(1) {
            self.swept = now;
            check_idle(clients, now, out);
        }
    }

    /// Counts a client that is reading a long reply as active, as Redis does.
    fn note_receivers(&mut self, sessions: &mut Sessions, now: Instant, out: &Out) {
        for (conn, sent) in std::mem::take(&mut self.receiving) {
            if let Some(session) = sessions.get_mut(conn).filter(|_| out.sent(conn) != sent) {
                session.activity.active = now;
            }
        }
        let receivers =
            sessions.iter().map(|session| session.conn).filter(|conn| out.queued(*conn) > 0);
        self.receiving.extend(receivers.map(|conn| (conn, out.sent(conn))));
    }

    /// Closes clients that exceed the hard output limit, or the soft limit for too long.
    fn check_outputs(&mut self, clients: &mut LimitContext<'_>, now: Instant, out: &mut Out) {
        let mut over = Vec::new();
        for session in clients.sessions.iter().filter(|session| !session.closing) {
            let kind = clients.kind(session);
            let limit = clients.limit(kind);
            if limit == OutputLimit::default() {
                continue;
            }
            let queued = clients.output(session.conn, kind, out);
            if limit.hard > 0 && queued >= limit.hard {
                over.push(session.conn);
            } else if limit.soft > 0 && queued >= limit.soft {
                let since = *self.over.entry(session.conn).or_insert(now);
                if now.since(since) > Span::secs(limit.seconds) {
                    over.push(session.conn);
                }
            } else {
                self.over.remove(&session.conn);
            }
        }
        for conn in over {
            self.overflow(conn, clients.sessions, out);
        }
    }

    /// Closes a client right after its requests if their replies exceed the hard limit.
    #[cold]
    pub(crate) fn check_output(
        &mut self,
        conn: ConnId,
        clients: &mut LimitContext<'_>,
        out: &mut Out,
    ) {
        let Some(session) = clients.sessions.get(conn) else { return };
        let kind = clients.kind(session);
        let hard = clients.limit(kind).hard;
        let counts = matches!(kind, ClientType::Normal | ClientType::Pubsub) && hard > 0;
        if counts && counted(out.queued(conn) as u64) >= hard {
            self.overflow(conn, clients.sessions, out);
        }
    }

    /// Closes the replicas that have reached the hard limit. Between two periodic checks, a fast
    /// writer can add more than 100 MB to the replication stream.
    pub(crate) fn check_replicas(&mut self, clients: &mut LimitContext<'_>, out: &mut Out) {
        let hard = clients.limit(ClientType::Replica).hard;
        for (conn, _) in clients.replica_links.replicas().iter() {
            if hard > 0 && clients.output(conn, ClientType::Replica, out) >= hard {
                self.overflow(conn, clients.sessions, out);
            }
        }
    }

    fn overflow(&mut self, conn: ConnId, sessions: &mut Sessions, out: &mut Out) {
        let Some(session) = sessions.get(conn).filter(|session| !session.closing) else { return };
        out.log(
            Level::Warning,
            format_args!(
                "Client id={} addr={} scheduled to be closed ASAP for overcoming of output buffer \
                 limits.",
                session.id,
                session.remote()
            ),
        );
        self.overflowed += 1;
        sessions.disconnect(conn, out);
    }

    /// Updates the memory use of one client. Returns whether the total may exceed
    /// `maxmemory-clients`.
    pub(crate) fn measure(&mut self, conn: ConnId, clients: &LimitContext<'_>, out: &Out) -> bool {
        if let Some(session) = clients.sessions.get(conn) {
            self.set_size(conn, clients.evictable_size(session, out));
        }
        self.total > clients.memory_limit()
    }

    /// By how many bytes the clients exceed `maxmemory-clients`, with `session`, whose requests are
    /// running and whose reply buffer takes `replies` bytes.
    pub(crate) fn surplus(
        &self,
        session: &Session,
        replies: usize,
        clients: &LimitContext<'_>,
        out: &Out,
    ) -> u64 {
        let size = match clients.evictable_size(session, out) {
            0 => return 0,
            size => size + replies as u64,
        };
        let others = self.total - self.sizes.get(session.conn.0 as usize).unwrap_or(&0);
        (others + size).saturating_sub(clients.memory_limit())
    }

    fn set_size(&mut self, conn: ConnId, size: u64) {
        let index = conn.0 as usize;
        if index >= self.sizes.len() {
            self.sizes.resize(index + 1, 0);
        }
        self.total = self.total + size - std::mem::replace(&mut self.sizes[index], size);
    }

    /// Measures all clients, and closes the largest until the total is within `maxmemory-clients`.
    /// Returns the bytes that they used.
    pub(crate) fn evict(&mut self, clients: &mut LimitContext<'_>, out: &mut Out) -> u64 {
        let mut sizes: Vec<(u64, ConnId)> = clients
            .sessions
            .iter()
            .map(|session| (clients.evictable_size(session, out), session.conn))
            .collect();
        for (size, conn) in &sizes {
            self.set_size(*conn, *size);
        }
        let (limit, before) = (clients.memory_limit(), self.total);
        if before > limit {
            sizes.sort_unstable_by_key(|(size, _)| *size);
        }
        while self.total > limit
            && let Some((size @ 1.., conn)) = sizes.pop()
        {
            self.set_size(conn, 0);
            out.log(Level::Notice, format_args!("Evicting client of {size} bytes"));
            self.evicted += 1;
            clients.sessions.disconnect(conn, out);
        }
        before - self.total
    }

    /// `client_output_buffer_limit_disconnections` and `evicted_clients`.
    pub(crate) fn counts(&self) -> [u64; 2] {
        [self.overflowed, self.evicted]
    }

    /// Removes a closed connection.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.over.remove(&conn);
        self.receiving.remove(&conn);
        self.total -= self.sizes.get_mut(conn.0 as usize).map_or(0, std::mem::take);
    }
}

/// Closes clients that have been idle for `timeout` seconds.
fn check_idle(clients: &mut LimitContext<'_>, now: Instant, out: &mut Out) {
    let limit = clients.config.clients.timeout;
    if limit == 0 {
        return;
    }
    let idle = |session: &&Session| {
        now.since(session.activity.active) > Span::secs(limit)
            && !session.waiting.is_on()
            && !session.closing
            && !session.modes.monitor
            && clients.kind(session) == ClientType::Normal
    };
    let idle: Vec<ConnId> = clients.sessions.iter().filter(idle).map(|s| s.conn).collect();
    for conn in idle {
        out.log(Level::Verbose, format_args!("Closing idle client"));
        clients.sessions.disconnect(conn, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::{Peer, Stopwatch};

    #[test]
    fn a_client_is_active_while_it_takes_a_long_reply() {
        let (conn, mut out) = (ConnId(0), Out::new(Stopwatch::Virtual(0)));
        let (mut limits, mut sessions) = (ClientLimits::default(), Sessions::default());
        let acl = session::acl::Acl::default();
        let user = acl.default_user();
        sessions.open(conn, Peer::Unix { path: String::from("socket") }, Instant(0), user);
        out.queue(conn, &[0; 100]);
        for (now, taken, active) in [(1, 10, 0), (2, 10, 2), (3, 0, 2), (4, 80, 4), (5, 0, 4)] {
            let (output, pool) = out.output_of(conn);
            output.advance(taken, pool);
            limits.note_receivers(&mut sessions, Instant(now), &out);
            assert_eq!(sessions.get(conn).unwrap().activity.active, Instant(active));
        }
    }
}
