//! The machine that passes requests on, one by one, to the servers that hold their keys.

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

/// What a relay is made from.
pub struct Setup {
    /// Where clients come in.
    pub fronts: Vec<Front>,
    /// How many connections there may be, of clients and to servers together.
    pub files: usize,
    /// The version that clients are told.
    pub version: &'static str,
    /// Where whoever connects is told what was counted, as nutcracker does it.
    pub statistics: Option<ListenOn>,
    /// The host's name, for that.
    pub host: String,
}

/// A place where clients come in, and what they reach there.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Front {
    /// Where, and whether the address must be there.
    pub listen: Vec<(ListenOn, bool)>,
    /// Length of the accept queue.
    pub backlog: u32,
    /// Which clients and requests are accepted. Without a password here, a cluster's nodes decide.
    pub admission: Admission,
    /// Whether commands are rejected that nutcracker rejects.
    pub filters_commands: bool,
    /// What is behind it.
    pub servers: Servers,
}

impl Front {
    /// A port of a proxy that is not part of a node, and does not know the servers' settings.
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

/// What clients reach.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Servers {
    /// Servers that know nothing of each other.
    Pool(Pool),
    /// A cluster.
    Cluster(Seeds),
}

/// See the module's documentation. Replies come back in the order of their requests.
///
/// A letter with other [`Front`]s (`Result<Vec<Front>, String>`) has it serve these from then on;
/// no client loses its connection. One that says why there are none is logged. The node that a
/// relay is part of sends it its [`Admission`] and its [`SlotMap`] whenever they change.
pub struct Relay {
    setup: Setup,
    /// By the number of a front: what is behind it.
    behind: Vec<Behind>,
    listeners: BTreeMap<Token, Listener>,
    /// By the number of a front: pools that name a cluster.
    moves: BTreeMap<u16, Move>,
    sessions: Sessions,
    clients: Vec<Option<Box<Client>>>,
    /// Every server there was, by number: where it is, and behind which front.
    servers: Vec<(Target, u16)>,
    links: Links,
    logins: Logins,
    retries: Retries,
    /// By front and name: what the servers have said about commands that are not in the table.
    foreign: BTreeMap<(u16, Vec<u8>), Foreign>,
    deferred: Deferred,
    /// When we last looked for servers that do not answer.
    looked: Instant,
    pen: Pen,
    counted: Counted,
}

/// A client beside its session.
struct Client {
    line: Line,
    front: u16,
    login: LoginId,
    /// Its next requests wait until its line is empty.
    waits: bool,
    /// It does not take what was sent to it.
    full: bool,
    /// Its pool is about to be switched.
    paused: bool,
    /// The cluster's nodes have been asked whether it needs a password.
    probed: bool,
    /// It has sent what is no request.
    garbled: bool,
    /// How many requests may be without an answer.
    window: u16,
    /// A request that is taken in when it goes on: a large one, or one that may be tried again.
    held: Option<Vec<std::sync::Arc<[u8]>>>,
    /// What came since MULTI.
    queue: Option<Box<queue::Queue>>,
    /// Its own connection to a server, and the keys that are watched over it.
    own: Option<LinkId>,
    watched: Option<queue::Watched>,
    /// Over which it listens.
    streams: Vec<LinkId>,
    trial: Option<Box<greet::Trial>>,
}

/// One client's requests as they are read.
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

    /// Keeps a request, in case it has to be tried again.
    fn hold(&mut self, args: &[&[u8]]) {
        self.client.held = Some(args.iter().map(|arg| (*arg).into()).collect());
    }

    /// Answers a request.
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
    /// One that has not begun to listen.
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

    /// The names of commands at a server.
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

    /// The client, if its connection's number has not been given to another.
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
