//! Migration of a pool into a cluster: the PROXY command and the cutover. [`MigrationMarkers`]
//! describes how the outcome is decided.

use super::backend::{Backend, RETRY_DELAY};
use super::dispatch::OutgoingRequest;
use super::link::{Link, LinkState as LinkStage, PendingRequest, Recipient};
use super::login::Login;
use super::reply_queue::RequestId;
use super::{BackendConfig, ClientContext, Frontend, Relay, Seeds};
use crate::MigrationMarkers;
use crate::pools::Pool;
use machine::{Action, ConnId, Instant, Level, Now, Out, Span};
use wire::request::encode;
use wire::slot::slot;

/// Migration state of a pool whose configuration names a cluster.
pub(super) struct Migration {
    name: String,
    /// The cluster's frontend, which has no listeners.
    to: u16,
    stage: MigrationState,
    /// Whether a failed check of the marker keys has been logged during this pause.
    warned: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum MigrationState {
    /// The pool's servers serve the clients.
    Before,
    /// Clients are paused by PROXY HOLD, which is answered once no request is in flight.
    Held { by: RequestId, told: bool, until: Instant },
    /// Clients wait for the marker keys to be checked: at this time, or `None` if in progress.
    Asking(Option<Instant>),
    /// The cluster serves the clients. While the configuration still lists servers, to which a
    /// restarted proxy would return, the marker is set again at this time: FLUSHALL or eviction may
    /// have removed it.
    Moved(Option<Instant>),
}

/// An importer that pauses clients for longer than this is considered dead.
const HOLD_TIMEOUT: Span = Span::secs(30);
const RENEWAL: Span = Span::millis(200);
/// A blocking request without a reply for this long is considered blocked.
const BLOCKED: Span = Span::millis(100);

impl Migration {
    pub(super) fn deadline(&self) -> Option<Instant> {
        match self.stage {
            MigrationState::Held { until, .. } => Some(until),
            MigrationState::Asking(due) | MigrationState::Moved(due) => due,
            MigrationState::Before => None,
        }
    }
}

impl Relay {
    /// Returns the frontend that serves this frontend's clients, and whether they are paused.
    pub(super) fn effective_frontend(&self, front: u16) -> (u16, bool) {
        match self.migrations.get(&front) {
            Some(Migration { stage: MigrationState::Moved(_), to, .. }) => (*to, false),
            Some(Migration { stage, .. }) => (front, *stage != MigrationState::Before),
            None => (front, false),
        }
    }

    /// Applies a pool's `cluster` directive. A `new` pool may already have been migrated.
    pub(super) fn configure_migration(
        &mut self,
        front: u16,
        pool: &Pool,
        new: bool,
        out: &mut Out,
    ) {
        let (was_at, _) = self.effective_frontend(front);
        if pool.cluster.is_empty() {
            if let Some(old) = self.migrations.remove(&front) {
                if let MigrationState::Held { by, .. } = old.stage {
                    out.close(by.conn);
                }
                self.set_seeds(old.to, Seeds::default());
            }
            return self.move_clients(was_at, front, out);
        }
        if !self.migrations.contains_key(&front) {
            let (to, servers) =
                (self.backends.len() as u16, BackendConfig::Cluster(Seeds::default()));
            self.open(Frontend::new(Vec::new(), 0, servers), out);
            let stage =
                if new { MigrationState::Asking(Some(Instant(0))) } else { MigrationState::Before };
            if new && !pool.servers.is_empty() {
                let name = &pool.name;
                let text = format_args!("{name}: pausing clients to check the migration state");
                out.log(Level::Notice, text);
            }
            self.migrations
                .insert(front, Migration { name: pool.name.clone(), to, stage, warned: false });
        }
        // The pool's limit and filter hold for its clients after the switch too.
        let max_clients = self.admission(front).max_clients;
        let cluster = &mut self.setup.frontends[usize::from(self.migrations[&front].to)];
        (cluster.admission.max_clients, cluster.filters_commands) =
            (max_clients, pool.listen.filter_commands);
        let credentials = Login::of_pool(pool).credentials;
        self.set_seeds(
            self.migrations[&front].to,
            Seeds { nodes: pool.cluster.clone(), credentials },
        );
        if pool.servers.is_empty() {
            self.conclude(front, MigrationState::Moved(None), out);
        }
    }

    fn set_seeds(&mut self, front: u16, seeds: Seeds) {
        if let Backend::Cluster(cluster) = &mut self.backends[usize::from(front)]
            && let Some(login) = cluster.set_seeds(seeds)
        {
            self.logins.release(login);
        }
    }

    /// Handles PROXY POOL, PROXY TICKET and PROXY HOLD, which `holdfast cluster import` sends.
    #[cold]
    pub(super) fn proxy_command(&mut self, args: &[&[u8]], cx: &mut ClientContext<'_>) {
        let front = cx.client.front;
        let Backend::Pool(members) = &self.backends[usize::from(front)] else {
            return cx.reply_error(
                "ERR PROXY applies only to a twemproxy pool; this port already serves a cluster",
            );
        };
        let Some(moving) = self.migrations.get_mut(&front) else {
            let advice = "add 'cluster: HOST:PORT' to it, and send SIGHUP";
            return cx.reply_error(&format!("ERR This pool names no cluster: {advice}"));
        };
        let word = if let [_, word] = args { word.to_ascii_lowercase() } else { Vec::new() };
        let (conn, birth, now) = (cx.session.conn, cx.client.replies.generation, cx.now.mono);
        let mut request_id =
            || RequestId { conn, generation: birth, number: cx.client.replies.expect(), part: 0 };
        match &word[..] {
            b"pool" => {
                let (pool, mut encoded) = (&members.pool, Vec::new());
                let (servers, db) = (pool.servers.len().to_string(), pool.redis_db.to_string());
                encode(&[&pool.name, &servers, &db, &pool.layout()], &mut encoded);
                cx.reply(&encoded);
            }
            // Reading the ticket proves that the proxy can access the same cluster as the importer.
            b"ticket" => {
                let (ticket, mut request) = (MigrationMarkers::of(&moving.name).ticket, Vec::new());
                encode(&["GET", &ticket], &mut request);
                self.ask_cluster(front, Recipient::Client(request_id()), &request, 0, now, cx.out);
            }
            b"hold" if members.has_ejected() => {
                cx.reply_error("ERR A server of the pool is ejected, and its keys map to others");
            }
            b"hold" => {
                moving.stage = MigrationState::Held {
                    by: request_id(),
                    told: false,
                    until: now + HOLD_TIMEOUT,
                };
                let name = &moving.name;
                let text =
                    format_args!("{name}: pausing reads and writes to switch to the cluster");
                cx.out.log(Level::Warning, text);
                let others = self.clients.iter_mut().flatten().filter(|other| other.front == front);
                others.for_each(|other| other.paused = true);
                cx.client.paused = true;
            }
            _ => cx.reply_error("ERR PROXY takes one of POOL, TICKET and HOLD"),
        }
    }

    /// Sends requests for a pool's marker keys, skipping the first `passed` replies.
    fn ask_cluster(
        &mut self,
        front: u16,
        recipient: Recipient,
        request: &[u8],
        passed: u32,
        now: Instant,
        out: &mut Out,
    ) {
        let Migration { name, to, .. } = &self.migrations[&front];
        let (marker_slot, to) = (slot(MigrationMarkers::of(name).ticket.as_bytes()), *to);
        let Backend::Cluster(cluster) = &mut self.backends[usize::from(to)] else { return };
        let login = cluster.login(&mut self.logins);
        let expected = PendingRequest::new(
            recipient,
            &OutgoingRequest { shard: marker_slot, writes: false, request },
            now,
        );
        self.send(
            to,
            login,
            PendingRequest { skip_replies: passed, ..expected },
            request,
            now,
            out,
        );
    }

    /// Advances all migrations in progress.
    pub(super) fn advance_migrations(&mut self, now: Now, out: &mut Out) {
        let under_way = self.migrations.iter().filter(|(_, moving)| moving.deadline().is_some());
        let under_way: Vec<_> = under_way.map(|(front, moving)| (*front, moving.stage)).collect();
        for (front, stage) in under_way {
            match stage {
                MigrationState::Held { by, told, until } => {
                    let there = self
                        .client_mut(by.conn)
                        .is_some_and(|c| c.replies.generation == by.generation);
                    if !there || until <= now.mono {
                        if there {
                            out.close(by.conn);
                        }
                        self.check_markers(front, now.mono, out);
                    } else if !told && self.is_drained(front, now.mono) {
                        self.set_stage(front, MigrationState::Held { by, told: true, until });
                        self.deliver(by, b"+OK\r\n", now, out);
                    }
                }
                MigrationState::Asking(Some(due)) if due <= now.mono => {
                    self.check_markers(front, now.mono, out);
                }
                MigrationState::Moved(Some(due)) if due <= now.mono => {
                    let (marks, mut request) =
                        (MigrationMarkers::of(&self.migrations[&front].name), Vec::new());
                    encode(&["SET", &marks.moved, "again", "NX"], &mut request);
                    self.set_stage(front, MigrationState::Moved(Some(now.mono + RENEWAL)));
                    self.ask_cluster(
                        front,
                        Recipient::Migration(front),
                        &request,
                        0,
                        now.mono,
                        out,
                    );
                }
                _ => {}
            }
        }
    }

    /// Returns whether a pool's servers have no requests in flight, other than blocked ones.
    fn is_drained(&self, front: u16, now: Instant) -> bool {
        let rests = |link: &Link| {
            link.pending.front().is_none_or(|first| {
                first.blocks
                    && matches!(link.stage, LinkStage::Ready(_))
                    && now.since(first.sent) >= BLOCKED
            })
        };
        self.links.iter().filter(|link| self.servers[link.server as usize].1 == front).all(rests)
    }

    fn check_markers(&mut self, front: u16, now: Instant, out: &mut Out) {
        let (marks, mut requests) =
            (MigrationMarkers::of(&self.migrations[&front].name), Vec::new());
        encode(&["DEL", &marks.ticket], &mut requests);
        encode(&["EXISTS", &marks.moved], &mut requests);
        self.set_stage(front, MigrationState::Asking(None));
        self.ask_cluster(front, Recipient::Migration(front), &requests, 1, now, out);
    }

    /// Handles the reply, or the error, to the check of a pool's marker keys.
    #[cold]
    pub(super) fn markers_checked(
        &mut self,
        front: u16,
        reply: &[u8],
        now: Instant,
        out: &mut Out,
    ) {
        let Some(Migration { stage: MigrationState::Asking(None), to, name, warned }) =
            self.migrations.get_mut(&front)
        else {
            return;
        };
        match reply {
            b":0\r\n" => self.conclude(front, MigrationState::Before, out),
            b":1\r\n" => self.conclude(front, MigrationState::Moved(Some(now + RENEWAL)), out),
            _ => {
                if !std::mem::replace(warned, true) {
                    let cause = String::from_utf8_lossy(reply);
                    out.log(
                        Level::Warning,
                        format_args!(
                            "{name}: reads and writes stay paused until the cluster reports \
                             whether the import has finished: {}",
                            cause.trim_end()
                        ),
                    );
                }
                if let Backend::Cluster(cluster) = &mut self.backends[usize::from(*to)] {
                    cluster.refresh_soon(now);
                }
                self.set_stage(front, MigrationState::Asking(Some(now + RETRY_DELAY)));
            }
        }
    }

    fn set_stage(&mut self, front: u16, stage: MigrationState) {
        self.migrations.entry(front).and_modify(|moving| moving.stage = stage);
    }

    fn conclude(&mut self, front: u16, stage: MigrationState, out: &mut Out) {
        self.migrations
            .entry(front)
            .and_modify(|moving| (moving.stage, moving.warned) = (stage, false));
        let backend =
            if stage == MigrationState::Before { "the pool's servers" } else { "the cluster" };
        out.log(
            Level::Notice,
            format_args!("{}: routing to {backend}", self.migrations[&front].name),
        );
        self.move_clients(front, self.effective_frontend(front).0, out);
    }

    /// Unpauses the clients of frontend `from` and moves them to `to`, which may be the same.
    fn move_clients(&mut self, from: u16, to: u16, out: &mut Out) {
        for conn in (0..self.clients.len() as u32).map(ConnId) {
            let Some(client) = self.client_mut(conn).filter(|c| c.front == from) else { continue };
            if std::mem::take(&mut client.paused) {
                out.act(Action::ResumeReads { conn });
            }
            if from == to {
                continue;
            }
            // Subscribed and blocked clients must reconnect, as after a failover. So must clients
            // that return to a pool, which has not checked their password.
            let bound = !client.replies.is_empty() || !client.pubsub_links.is_empty();
            if bound || matches!(self.backends[usize::from(to)], Backend::Pool(_)) {
                self.close_client_links(conn, out);
                out.close_after_flush(conn);
            } else {
                self.enter_cluster(conn, to, out);
            }
        }
    }

    /// Moves a client to the cluster, discarding its state on the pool's servers.
    fn enter_cluster(&mut self, conn: ConnId, to: u16, out: &mut Out) {
        self.close_client_links(conn, out);
        let client = self.clients[conn.0 as usize].as_deref_mut();
        let (Some(client), Some(session)) = (client, self.sessions.get_mut(conn)) else { return };
        if let Backend::Pool(members) = &mut self.backends[usize::from(client.front)] {
            members.counts.client_connections -= 1;
        }
        client.front = to;
        client.transaction.iter_mut().for_each(|queue| queue.shard = None);
        client.watched.iter_mut().for_each(|watched| watched.shard = None);
        // From now on the nodes ask for the password.
        let mut login = Login { db: 0, ..self.logins.get(client.login) };
        login.credentials.take_if(|_| !session.is_authenticated());
        let old = std::mem::replace(&mut client.login, self.logins.acquire(&login));
        self.logins.release(old);
    }
}
