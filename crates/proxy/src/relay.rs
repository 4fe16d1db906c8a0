//! The machine that passes requests on, one by one, to the servers that hold their keys.

mod accept;
mod behind;
mod cluster;
mod defer;
mod dispatch;
mod elsewhere;
mod everywhere;
mod fronts;
mod greet;
mod intake;
mod join;
mod kept;
mod line;
mod link;
mod links;
mod login;
mod moving;
mod own;
mod pen;
mod queue;
mod replies;
mod silence;
mod split;
mod statistics;
mod streams;

use crate::pools::Pool;
use behind::Behind;
use client::Target;
use defer::Deferred;
use elsewhere::Parked;
use front::{Session, Sessions};
use fronts::Listener;
use line::Line;
use links::{LinkId, Links};
use login::{LoginId, Logins};
use machine::{CloseReason, ConnId, Event, Instant, ListenOn, Machine, Now, Out, Token};
use moving::Move;
use pen::Pen;
use statistics::Counted;
use std::collections::BTreeMap;

pub use cluster::Seeds;

/// What a relay is made from.
pub struct Setup {
    /// Where clients come in.
    pub fronts: Vec<Front>,
    /// The most clients at a time.
    pub clients: usize,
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
    /// Whether clients of other hosts may come in.
    pub strangers: bool,
    /// What is behind it.
    pub servers: Servers,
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
/// no client loses its connection. One that says why there are none is logged.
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
    parked: Parked,
    deferred: Deferred,
    /// When connections without use are closed.
    sweep: Option<Instant>,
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
    /// What was known of the cluster when the oldest request in its line was sent.
    version: u32,
    /// Its next requests wait until its line is empty.
    waits: bool,
    /// It does not take what was sent to it.
    full: bool,
    /// Its pool is about to be switched.
    paused: bool,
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
            parked: Parked::default(),
            deferred: Deferred::default(),
            sweep: None,
            looked: Instant(0),
            pen: Pen::default(),
            counted: Counted::default(),
            setup,
        }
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
            Event::Mail { letter, .. } => {
                if let Ok(settings) = letter.downcast::<Result<Vec<Front>, String>>() {
                    self.change(*settings, out);
                }
            }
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
            Behind::Cluster(cluster) => Some(cluster.question.due),
            Behind::Pool(members) => members.again,
        });
        let own = [self.parked.next(), self.deferred.next(), self.sweep, self.next_look()];
        questions
            .chain(self.moves.values().filter_map(Move::deadline))
            .chain(own.into_iter().flatten())
            .min()
    }
}
