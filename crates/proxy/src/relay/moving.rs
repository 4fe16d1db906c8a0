//! Migration of a pool into a cluster: the PROXY command and the cutover. [`Marks`] describes how
//! the outcome is decided.

use super::behind::{Behind, PAUSE};
use super::dispatch::Sending;
use super::line::Place;
use super::link::{Expected, Link, Stage as LinkStage, Whom};
use super::login::Login;
use super::{Front, Relay, Seeds, Servers, Visit};
use crate::Marks;
use crate::pools::Pool;
use machine::{Action, ConnId, Instant, Level, Now, Out, Span};
use wire::request::encode;
use wire::slot::slot;

/// Migration state of a pool whose configuration names a cluster.
pub(super) struct Move {
    name: String,
    /// The cluster's frontend, which has no listeners.
    to: u16,
    stage: Stage,
    /// Whether a failed check of the marker keys has been logged during this pause.
    warned: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The pool's servers serve the clients.
    Before,
    /// Clients are paused by PROXY HOLD, which is answered once no request is in flight.
    Held { by: Place, told: bool, until: Instant },
    /// Clients wait for the marker keys to be checked: at this time, or `None` if in progress.
    Asking(Option<Instant>),
    /// The cluster serves the clients. While the configuration still lists servers, to which a
    /// restarted proxy would return, the marker is set again at this time: FLUSHALL or eviction may
    /// have removed it.
    Moved(Option<Instant>),
}

/// An importer that pauses clients for longer than this is considered dead.
const LONGEST_HOLD: Span = Span::secs(30);
const RENEWAL: Span = Span::millis(200);
/// A blocking request without a reply for this long is considered blocked.
const BLOCKED: Span = Span::millis(100);

impl Move {
    pub(super) fn deadline(&self) -> Option<Instant> {
        match self.stage {
            Stage::Held { until, .. } => Some(until),
            Stage::Asking(due) | Stage::Moved(due) => due,
            Stage::Before => None,
        }
    }
}

impl Relay {
    /// Returns the frontend that serves this frontend's clients, and whether they are paused.
    pub(super) fn leads_to(&self, front: u16) -> (u16, bool) {
        match self.moves.get(&front) {
            Some(Move { stage: Stage::Moved(_), to, .. }) => (*to, false),
            Some(Move { stage, .. }) => (front, *stage != Stage::Before),
            None => (front, false),
        }
    }

    /// Applies a pool's `cluster` directive. A `new` pool may already have been migrated.
    pub(super) fn plan_move(&mut self, front: u16, pool: &Pool, new: bool, out: &mut Out) {
        let (was_at, _) = self.leads_to(front);
        if pool.cluster.is_empty() {
            if let Some(old) = self.moves.remove(&front) {
                if let Stage::Held { by, .. } = old.stage {
                    out.close(by.conn);
                }
                self.set_seeds(old.to, Seeds::default());
            }
            return self.lead_clients(was_at, front, out);
        }
        if !self.moves.contains_key(&front) {
            let (to, servers) = (self.behind.len() as u16, Servers::Cluster(Seeds::default()));
            self.open(Front::new(Vec::new(), 0, servers), out);
            let stage = if new { Stage::Asking(Some(Instant(0))) } else { Stage::Before };
            if new && !pool.servers.is_empty() {
                let name = &pool.name;
                let text = format_args!("{name}: pausing clients to check the migration state");
                out.log(Level::Notice, text);
            }
            self.moves.insert(front, Move { name: pool.name.clone(), to, stage, warned: false });
        }
        // The pool's limit and filter hold for its clients after the switch too.
        let max_clients = self.admission(front).max_clients;
        let cluster = &mut self.setup.fronts[usize::from(self.moves[&front].to)];
        (cluster.admission.max_clients, cluster.filters_commands) =
            (max_clients, pool.listen.filter_commands);
        let credentials = Login::of_pool(pool).credentials;
        self.set_seeds(self.moves[&front].to, Seeds { nodes: pool.cluster.clone(), credentials });
        if pool.servers.is_empty() {
            self.conclude(front, Stage::Moved(None), out);
        }
    }

    fn set_seeds(&mut self, front: u16, seeds: Seeds) {
        if let Behind::Cluster(cluster) = &mut self.behind[usize::from(front)]
            && let Some(login) = cluster.begin_anew(seeds)
        {
            self.logins.leave(login);
        }
    }

    /// Handles PROXY POOL, PROXY TICKET and PROXY HOLD, which `holdfast cluster import` sends.
    #[cold]
    pub(super) fn proxy_command(&mut self, args: &[&[u8]], visit: &mut Visit<'_>) {
        let front = visit.client.front;
        let Behind::Pool(members) = &self.behind[usize::from(front)] else {
            return visit.refuse("ERR A cluster serves this port already");
        };
        let Some(moving) = self.moves.get_mut(&front) else {
            let advice = "add 'cluster: HOST:PORT' to it, and send SIGHUP";
            return visit.refuse(&format!("ERR This pool names no cluster: {advice}"));
        };
        let word = if let [_, word] = args { word.to_ascii_lowercase() } else { Vec::new() };
        let (conn, birth, now) = (visit.session.conn, visit.client.line.birth, visit.now.mono);
        let mut place = || Place { conn, birth, number: visit.client.line.expect(), part: 0 };
        match &word[..] {
            b"pool" => {
                let (pool, mut said) = (&members.pool, Vec::new());
                let (servers, db) = (pool.servers.len().to_string(), pool.redis_db.to_string());
                encode(&[&pool.name, &servers, &db, &pool.layout()], &mut said);
                visit.say(&said);
            }
            // Reading the ticket proves that the proxy can access the same cluster as the importer.
            b"ticket" => {
                let (ticket, mut request) = (Marks::of(&moving.name).ticket, Vec::new());
                encode(&["GET", &ticket], &mut request);
                self.ask_cluster(front, Whom::Client(place()), (&request, 0), now, visit.out);
            }
            b"hold" if members.lacks_servers() => {
                visit.refuse("ERR A server of the pool is ejected, and its keys map to others");
            }
            b"hold" => {
                moving.stage = Stage::Held { by: place(), told: false, until: now + LONGEST_HOLD };
                let name = &moving.name;
                let text =
                    format_args!("{name}: pausing reads and writes to switch to the cluster");
                visit.out.log(Level::Warning, text);
                let others = self.clients.iter_mut().flatten().filter(|other| other.front == front);
                others.for_each(|other| other.paused = true);
                visit.client.paused = true;
            }
            _ => visit.refuse("ERR PROXY takes one of POOL, TICKET and HOLD"),
        }
    }

    /// Sends requests for a pool's marker keys, skipping the first `passed` replies.
    fn ask_cluster(
        &mut self,
        front: u16,
        whom: Whom,
        (request, passed): (&[u8], u32),
        now: Instant,
        out: &mut Out,
    ) {
        let Move { name, to, .. } = &self.moves[&front];
        let (spot, to) = (slot(Marks::of(name).ticket.as_bytes()), *to);
        let Behind::Cluster(cluster) = &mut self.behind[usize::from(to)] else { return };
        let login = cluster.login(&mut self.logins);
        let expected = Expected::new(whom, &Sending { spot, writes: false, request }, now);
        self.send((to, login), Expected { passed, ..expected }, request, now, out);
    }

    /// Advances all migrations in progress.
    pub(super) fn go_on_moving(&mut self, now: Now, out: &mut Out) {
        let under_way = self.moves.iter().filter(|(_, moving)| moving.deadline().is_some());
        let under_way: Vec<_> = under_way.map(|(front, moving)| (*front, moving.stage)).collect();
        for (front, stage) in under_way {
            match stage {
                Stage::Held { by, told, until } => {
                    let there = self.client_mut(by.conn).is_some_and(|c| c.line.birth == by.birth);
                    if !there || until <= now.mono {
                        if there {
                            out.close(by.conn);
                        }
                        self.ask_verdict(front, now.mono, out);
                    } else if !told && self.is_at_rest(front, now.mono) {
                        self.set_stage(front, Stage::Held { by, told: true, until });
                        self.deliver(by, b"+OK\r\n", now, out);
                    }
                }
                Stage::Asking(Some(due)) if due <= now.mono => {
                    self.ask_verdict(front, now.mono, out);
                }
                Stage::Moved(Some(due)) if due <= now.mono => {
                    let (marks, mut request) = (Marks::of(&self.moves[&front].name), Vec::new());
                    encode(&["SET", &marks.moved, "again", "NX"], &mut request);
                    self.set_stage(front, Stage::Moved(Some(now.mono + RENEWAL)));
                    self.ask_cluster(front, Whom::Move(front), (&request, 0), now.mono, out);
                }
                _ => {}
            }
        }
    }

    /// Returns whether a pool's servers have no requests in flight, other than blocked ones.
    fn is_at_rest(&self, front: u16, now: Instant) -> bool {
        let rests = |link: &Link| {
            link.expected.front().is_none_or(|first| {
                first.blocks
                    && matches!(link.stage, LinkStage::Ready(_))
                    && now.since(first.sent) >= BLOCKED
            })
        };
        self.links.iter().filter(|link| self.servers[link.server as usize].1 == front).all(rests)
    }

    fn ask_verdict(&mut self, front: u16, now: Instant, out: &mut Out) {
        let (marks, mut requests) = (Marks::of(&self.moves[&front].name), Vec::new());
        encode(&["DEL", &marks.ticket], &mut requests);
        encode(&["EXISTS", &marks.moved], &mut requests);
        self.set_stage(front, Stage::Asking(None));
        self.ask_cluster(front, Whom::Move(front), (&requests, 1), now, out);
    }

    /// Handles the reply, or the error, to the check of a pool's marker keys.
    #[cold]
    pub(super) fn verdict(&mut self, front: u16, reply: &[u8], now: Instant, out: &mut Out) {
        let Some(Move { stage: Stage::Asking(None), to, name, warned }) =
            self.moves.get_mut(&front)
        else {
            return;
        };
        match reply {
            b":0\r\n" => self.conclude(front, Stage::Before, out),
            b":1\r\n" => self.conclude(front, Stage::Moved(Some(now + RENEWAL)), out),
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
                if let Behind::Cluster(cluster) = &mut self.behind[usize::from(*to)] {
                    cluster.doubt(now);
                }
                self.set_stage(front, Stage::Asking(Some(now + PAUSE)));
            }
        }
    }

    fn set_stage(&mut self, front: u16, stage: Stage) {
        self.moves.entry(front).and_modify(|moving| moving.stage = stage);
    }

    fn conclude(&mut self, front: u16, stage: Stage, out: &mut Out) {
        self.moves.entry(front).and_modify(|moving| (moving.stage, moving.warned) = (stage, false));
        let backend = if stage == Stage::Before { "the pool's servers" } else { "the cluster" };
        out.log(Level::Notice, format_args!("{}: routing to {backend}", self.moves[&front].name));
        self.lead_clients(front, self.leads_to(front).0, out);
    }

    /// Unpauses the clients of frontend `from` and moves them to `to`, which may be the same.
    fn lead_clients(&mut self, from: u16, to: u16, out: &mut Out) {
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
            let bound = !client.line.is_empty() || !client.streams.is_empty();
            if bound || matches!(self.behind[usize::from(to)], Behind::Pool(_)) {
                self.let_go(conn, out);
                out.close_after_flush(conn);
            } else {
                self.enter_cluster(conn, to, out);
            }
        }
    }

    /// Moves a client to the cluster, discarding its state on the pool's servers.
    fn enter_cluster(&mut self, conn: ConnId, to: u16, out: &mut Out) {
        self.let_go(conn, out);
        let client = self.clients[conn.0 as usize].as_deref_mut();
        let (Some(client), Some(session)) = (client, self.sessions.get_mut(conn)) else { return };
        if let Behind::Pool(members) = &mut self.behind[usize::from(client.front)] {
            members.counts.client_connections -= 1;
        }
        client.front = to;
        client.queue.iter_mut().for_each(|queue| queue.spot = None);
        client.watched.iter_mut().for_each(|watched| watched.spot = None);
        // From now on the nodes ask for the password.
        let mut login = Login { db: 0, ..self.logins.get(client.login) };
        login.credentials.take_if(|_| !session.is_authenticated());
        let old = std::mem::replace(&mut client.login, self.logins.join(&login));
        self.logins.leave(old);
    }
}
