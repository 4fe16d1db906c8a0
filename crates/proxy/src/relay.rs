//! The request-level proxy: routes each request to the server that holds its keys.

mod accept;
mod behind;
mod cluster;
mod defer;
mod dispatch;
mod elsewhere;
mod everywhere;
mod foreign;
mod fronts;
mod greet;
mod intake;
mod join;
mod kept;
mod large;
mod line;
mod link;
mod links;
mod login;
mod moving;
mod own;
mod parse;
mod pen;
mod probe;
mod queue;
mod replies;
mod retry;
mod silence;
mod split;
mod statistics;
mod streams;

use crate::pools::Pool;
use behind::Behind;
use client::{SlotMap, Target};
use defer::Deferred;
use foreign::Foreign;
use front::{Admission, Allowed, Renames, Session, Sessions};
use fronts::Listener;
use line::Line;
use links::{LinkId, Links};
use login::{LoginId, Logins};
use machine::{CloseReason, ConnId, Event, Instant, Letter, ListenOn, Machine, Now, Out, Token};
use moving::Move;
use pen::Pen;
use retry::Retries;
use statistics::Counted;
use std::collections::BTreeMap;

pub use cluster::Seeds;

/// Configuration of a [`Relay`].
pub struct Setup {
    /// The frontends that accept clients.
    pub fronts: Vec<Front>,
    /// Maximum number of connections, client and server connections combined.
    pub files: usize,
    /// The version reported to clients.
    pub version: &'static str,
    /// Address of the nutcracker-compatible stats port.
    pub statistics: Option<ListenOn>,
    /// The host name reported on the stats port.
    pub host: String,
}

/// A frontend: a set of listening addresses and the backend that serves them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Front {
    /// Addresses to listen on, and whether each is required to exist on this host.
    pub listen: Vec<(ListenOn, bool)>,
    /// Length of the accept queue.
    pub backlog: u32,
    /// Which clients and requests are accepted. Without a password here, a cluster's nodes decide.
    pub admission: Admission,
    /// Rejects the commands that nutcracker rejects.
    pub filters_commands: bool,
    /// The backend.
    pub servers: Servers,
}

impl Front {
    /// Creates a frontend of a standalone proxy, which does not know the servers' configuration.
    pub fn new(listen: Vec<(ListenOn, bool)>, backlog: u32, servers: Servers) -> Self {
        let password = match &servers {
            Servers::Pool(pool) => pool.redis_auth.clone().unwrap_or_default(),
            Servers::Cluster(_) => Vec::new(),
        };
        let admission = Admission {
            password,
            protected_mode: false,
            // The servers may take every client of a proxy on their host for a local one.
            debug_command: Allowed::Local,
            protected_configs: Allowed::Local,
            ..Admission::default()
        };
        let filters_commands =
            matches!(&servers, Servers::Pool(pool) if pool.listen.filter_commands);
        Front { listen, backlog, admission, filters_commands, servers }
    }
}

/// Configuration of a frontend's backend.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Servers {
    /// A twemproxy pool of independent servers.
    Pool(Pool),
    /// A cluster.
    Cluster(Seeds),
}

/// State machine that routes requests to backend servers and returns replies in request order.
///
/// A message of type `Result<Vec<Front>, String>` replaces the [`Front`]s without disconnecting
/// clients; an `Err` is logged. A node with an embedded relay sends it its [`Admission`] and
/// [`SlotMap`] whenever they change.
pub struct Relay {
    setup: Setup,
    /// The backend of each frontend, by frontend index.
    behind: Vec<Behind>,
    listeners: BTreeMap<Token, Listener>,
    /// Migration state of the pools that name a cluster, by frontend index.
    moves: BTreeMap<u16, Move>,
    sessions: Sessions,
    clients: Vec<Option<Box<Client>>>,
    /// Address and frontend of every server seen so far, by server index.
    servers: Vec<(Target, u16)>,
    links: Links,
    logins: Logins,
    retries: Retries,
    /// Cached COMMAND INFO results for commands not in the table, by frontend and name.
    foreign: BTreeMap<(u16, Vec<u8>), Foreign>,
    deferred: Deferred,
    /// Time of the last timeout check.
    looked: Instant,
    pen: Pen,
    counted: Counted,
}

/// The proxy's per-client state, in addition to the [`Session`].
struct Client {
    line: Line,
    front: u16,
    login: LoginId,
    /// Further requests wait until all pending ones are answered.
    waits: bool,
    /// The output buffer is over its limit.
    full: bool,
    /// Paused for the cutover of its pool to a cluster.
    paused: bool,
    /// The cluster's nodes have been asked whether it needs a password.
    probed: bool,
    /// It has caused a protocol error.
    garbled: bool,
    /// Maximum number of unanswered requests.
    window: u16,
    /// A request to dispatch when the client resumes: a large one, or one that may be retried.
    held: Option<Vec<std::sync::Arc<[u8]>>>,
    /// The commands queued since MULTI.
    queue: Option<Box<queue::Queue>>,
    /// Its dedicated server connection, and the keys watched on it.
    own: Option<LinkId>,
    watched: Option<queue::Watched>,
    /// Its pub/sub connections to servers.
    streams: Vec<LinkId>,
    trial: Option<Box<greet::Trial>>,
}

/// The context in which one client's requests are dispatched.
struct Visit<'v> {
    session: &'v mut Session,
    client: &'v mut Client,
    now: Now,
    out: &'v mut Out,
}

impl Visit<'_> {
    /// Whether all earlier requests are answered. If not, the client waits until they are.
    fn is_answered(&mut self) -> bool {
        self.client.waits |= !self.client.line.is_empty();
        self.client.line.is_empty()
    }

    /// Whether a request for these slots may follow the earlier ones. If not, the client waits.
    #[inline]
    fn may_follow(&mut self, slots: &[u16]) -> bool {
        let line = &mut self.client.line;
        if line.fenced.is_empty() {
            return true;
        }
        if line.is_empty() {
            line.fenced.clear();
        }
        !slots.iter().any(|slot| line.fenced.contains(slot)) || self.is_answered()
    }

    /// Saves a request in case it has to be dispatched again.
    fn hold(&mut self, args: &[&[u8]]) {
        self.client.held = Some(args.iter().map(|arg| (*arg).into()).collect());
    }

    /// Answers a request with a reply from the proxy itself.
    fn say(&mut self, reply: &[u8]) {
        self.client.line.say(self.session.conn, reply, self.out);
    }

    /// Answers with an error.
    fn refuse(&mut self, text: &str) {
        let mut reply = Vec::new();
        wire::reply::Reply::new(&mut reply, self.session.protocol).error(text);
        self.say(&reply);
    }
}

impl Relay {
    /// Creates a relay, which starts listening on [`Event::Started`].
    pub fn new(setup: Setup) -> Self {
        Relay {
            behind: Vec::new(),
            listeners: BTreeMap::new(),
            moves: BTreeMap::new(),
            sessions: Sessions::default(),
            clients: Vec::new(),
            servers: Vec::new(),
            links: Links::default(),
            logins: Logins::default(),
            retries: Retries::default(),
            foreign: BTreeMap::new(),
            deferred: Deferred::default(),
            looked: Instant(0),
            pen: Pen::default(),
            counted: Counted::default(),
            setup,
        }
    }

    fn admission(&self, front: u16) -> &Admission {
        &self.setup.fronts[usize::from(front)].admission
    }

    /// Returns the `rename-command` table that applies to a server.
    fn renames_at(&self, server: u32) -> &Renames {
        &self.admission(self.servers[server as usize].1).renames
    }

    /// Whether there is a file descriptor for one more connection.
    fn has_files(&self) -> bool {
        self.sessions.len() + self.links.len() < self.setup.files
    }

    fn mail(&mut self, from: machine::Address, letter: Letter, now: Instant, out: &mut Out) {
        if let Some(admission) = letter.downcast_ref::<Admission>() {
            self.setup.fronts[0].admission = admission.clone();
        } else if let Some(SlotMap(map)) = letter.downcast_ref() {
            if let Behind::Cluster(cluster) = &mut self.behind[0] {
                cluster.own_map = Some(map.clone());
            }
            self.question(0, now, out);
        } else {
            if let Ok(settings) = letter.downcast::<Result<Vec<Front>, String>>() {
                self.change(*settings, out);
            }
            return;
        }
        // The node frees what it has allocated, because `used_memory` is counted by thread.
        out.mail(from, letter);
    }

    /// Returns the client, unless its connection ID has been reused.
    fn client_of(&mut self, conn: ConnId, birth: u32) -> Option<&mut Client> {
        self.client_mut(conn).filter(|client| client.line.birth == birth)
    }

    fn client_mut(&mut self, conn: ConnId) -> Option<&mut Client> {
        self.clients.get_mut(conn.0 as usize)?.as_deref_mut()
    }
}

impl Machine for Relay {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        let mono = now.mono;
        match event {
            Event::Received { conn, bytes } => match self.links.at(conn) {
                Some(link) => self.replies(link, bytes, now, out),
                None => self.requests(conn, bytes, now, out),
            },
            Event::Body { conn, body } => {
                if let Some(session) = self.sessions.get_mut(conn) {
                    session.decoder.body(body);
                } else if let Some(link) = self.links.at(conn) {
                    self.large_reply(link, body, now, out);
                }
            }
            Event::Started => {
                self.counted.began = Some(mono);
                self.begin(out);
            }
            Event::Accepted { conn, listener, peer } => {
                self.accepted(conn, listener, peer, now, out);
            }
            Event::Connected { conn, token, .. } => self.connected(conn, token, out),
            Event::ConnectFailed { token, why } => {
                if let Some(link) = self.links.attempt(token) {
                    self.lost(link, Some(why), now, out);
                }
            }
            Event::Resolved { token, addresses } => self.resolved(token, addresses, now, out),
            Event::Closed { conn, why } => match self.links.at(conn) {
                Some(link) => {
                    let why = if let CloseReason::Error(why) = why { Some(why) } else { None };
                    self.lost(link, why, now, out);
                }
                None => self.departed(conn, why, mono, out),
            },
            Event::Finished { conn } => self.finished(conn, out),
            Event::Drained { conn } => self.drained(conn, out),
            Event::ListenFailed { token, why } => self.not_listening(token, why, out),
            Event::Mail { from, letter } => self.mail(from, letter, mono, out),
            Event::Signal(_) => out.act(machine::Action::Exit { status: 0 }),
            Event::Wake => self.wake(now, out),
            Event::TurnEnd { .. } => {
                self.go_on_moving(now, out);
                self.links.send(out);
            }
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let questions = self.behind.iter().filter_map(|behind| match behind {
            Behind::Cluster(cluster) => Some(cluster.deadline()),
            Behind::Pool(members) => members.again,
        });
        let own = [self.retries.next(), self.deferred.next(), self.links.sweep, self.next_look()];
        questions
            .chain(self.moves.values().filter_map(Move::deadline))
            .chain(own.into_iter().flatten())
            .min()
    }
}
