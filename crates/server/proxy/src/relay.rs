//! The request-level proxy: routes each request to the server that holds its keys.

mod accept;
mod auth;
mod backend;
mod cluster;
mod dedicated;
mod defer;
mod dispatch;
mod frontends;
mod keyless;
mod large;
mod link;
mod links;
mod login;
mod merge;
mod migration;
mod parse;
mod permission;
mod probe;
mod pubsub;
mod redirect;
mod replies;
mod reply_queue;
mod reply_writer;
mod requests;
mod resend_buffer;
mod retry;
mod shutdown;
mod split;
mod statistics;
mod status;
mod timeouts;
mod transaction;
mod unknown_commands;

use crate::pools::Pool;
use backend::Backend;
use connector::{SlotMap, Target};
use defer::Deferred;
use frontends::Listener;
use links::{LinkId, Links};
use login::{LoginId, Logins};
use machine::{
    AnyMessage, CloseReason, ConnId, Detail, Event, Instant, ListenOn, Machine, Now, Out, Status,
    Token,
};
use migration::Migration;
use reply_queue::{ReplyQueue, RequestId};
use reply_writer::ReplyWriter;
use retry::Retries;
use session::acl::Acl;
use session::{Admission, Allowed, Renames, Session, Sessions};
use statistics::ProcessCounters;
use std::collections::BTreeMap;
use unknown_commands::UnknownCommand;

pub use cluster::Seeds;

/// Configuration of a [`Relay`].
pub struct Setup {
    /// The frontends that accept clients.
    pub frontends: Vec<Frontend>,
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
pub struct Frontend {
    /// Addresses to listen on, and whether each is required to exist on this host.
    pub listen: Vec<(ListenOn, bool)>,
    /// Length of the accept queue.
    pub backlog: u32,
    /// Which clients and requests are accepted. Without a password here, a cluster's nodes decide.
    pub admission: Admission,
    /// Rejects the commands that nutcracker rejects.
    pub filters_commands: bool,
    /// The backend.
    pub servers: BackendConfig,
}

impl Frontend {
    /// Creates a frontend of a standalone proxy, which does not know the servers' configuration.
    pub fn new(listen: Vec<(ListenOn, bool)>, backlog: u32, servers: BackendConfig) -> Self {
        let password = match &servers {
            BackendConfig::Pool(pool) => pool.redis_auth.clone().unwrap_or_default(),
            BackendConfig::Cluster(_) => Vec::new(),
        };
        let admission = Admission {
            acl: Acl::with_password(&password),
            protected_mode: false,
            // The servers may take every client of a proxy on their host for a local one.
            debug_command: Allowed::Local,
            protected_configs: Allowed::Local,
            ..Admission::default()
        };
        let filters_commands =
            matches!(&servers, BackendConfig::Pool(pool) if pool.listen.filter_commands);
        Frontend { listen, backlog, admission, filters_commands, servers }
    }
}

/// Configuration of a frontend's backend.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BackendConfig {
    /// A twemproxy pool of independent servers.
    Pool(Pool),
    /// A cluster.
    Cluster(Seeds),
}

/// State machine that routes requests to backend servers and returns replies in request order.
///
/// A message of type `Result<Vec<Front>, String>` replaces the [`Frontend`]s without disconnecting
/// clients; an `Err` is logged. A node with an embedded relay sends it its [`Admission`],
/// [`connector::ProxyTransport`] and [`SlotMap`] whenever they change.
pub struct Relay {
    setup: Setup,
    /// The backend of each frontend, by frontend index.
    backends: Vec<Backend>,
    listeners: BTreeMap<Token, Listener>,
    /// Migration state of the pools that name a cluster, by frontend index.
    migrations: BTreeMap<u16, Migration>,
    sessions: Sessions,
    clients: Vec<Option<Box<Client>>>,
    /// Address and frontend of every server seen so far, by server index.
    servers: Vec<(Target, u16)>,
    links: Links,
    logins: Logins,
    retries: Retries,
    /// Cached COMMAND INFO results for commands not in the table, by frontend and name.
    foreign: BTreeMap<(u16, Vec<u8>), UnknownCommand>,
    deferred: Deferred,
    /// Time of the last timeout check.
    last_timeout_check: Instant,
    reply_writer: ReplyWriter,
    counters: ProcessCounters,
    shutdown: Option<shutdown::Shutdown>,
}

/// The proxy's per-client state, in addition to the [`Session`].
struct Client {
    replies: ReplyQueue,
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
    /// Maximum number of unanswered requests.
    window: u16,
    /// A request to dispatch when the client resumes: a large one, or one that may be retried.
    held: Option<Vec<std::sync::Arc<[u8]>>>,
    /// The commands queued since MULTI.
    transaction: Option<Box<transaction::Transaction>>,
    /// Its dedicated server connection, and the keys watched on it.
    dedicated: Option<LinkId>,
    watched: Option<transaction::Watched>,
    /// Its pub/sub connections to servers.
    pubsub_links: Vec<LinkId>,
    pending_auth: Option<Box<auth::PendingAuth>>,
    checks: permission::Checks,
}

/// The context in which one client's requests are dispatched.
struct ClientContext<'v> {
    session: &'v mut Session,
    client: &'v mut Client,
    /// The input that is being decoded.
    input: &'v [u8],
    now: Now,
    out: &'v mut Out,
}

impl ClientContext<'_> {
    /// Whether all earlier requests are answered. If not, the client waits until they are.
    fn is_answered(&mut self) -> bool {
        self.client.waits |= !self.client.replies.is_empty();
        self.client.replies.is_empty()
    }

    /// Whether a request for these slots may follow the earlier ones. If not, the client waits.
    #[inline]
    fn may_follow(&mut self, slots: &[u16]) -> bool {
        let line = &mut self.client.replies;
        if line.fenced.is_empty() {
            return true;
        }
        if line.is_empty() {
            line.fenced.clear();
        }
        !slots.iter().any(|slot| line.fenced.contains(slot)) || self.is_answered()
    }

    /// Reserves the place of a server's reply.
    #[inline]
    fn expect(&mut self) -> RequestId {
        let replies = &mut self.client.replies;
        let (conn, generation) = (self.session.conn, replies.generation);
        RequestId { conn, generation, number: replies.expect(), part: 0 }
    }

    /// Saves a request in case it has to be dispatched again.
    fn hold(&mut self, args: &[&[u8]]) {
        self.client.held = Some(args.iter().map(|arg| (*arg).into()).collect());
    }

    /// Answers a request with a reply from the proxy itself.
    fn reply(&mut self, reply: &[u8]) {
        self.client.replies.push_local(self.session.conn, reply, self.out);
    }

    /// Answers with an error.
    fn reply_error(&mut self, text: &str) {
        let mut reply = Vec::new();
        wire::reply::Reply::new(&mut reply, self.session.protocol).error(text);
        self.reply(&reply);
    }
}

impl Relay {
    /// Creates a relay, which starts listening on [`Event::Started`].
    pub fn new(setup: Setup) -> Self {
        Relay {
            backends: Vec::new(),
            listeners: BTreeMap::new(),
            migrations: BTreeMap::new(),
            sessions: Sessions::default(),
            clients: Vec::new(),
            servers: Vec::new(),
            links: Links::default(),
            logins: Logins::default(),
            retries: Retries::default(),
            foreign: BTreeMap::new(),
            deferred: Deferred::default(),
            last_timeout_check: Instant(0),
            reply_writer: ReplyWriter::default(),
            counters: ProcessCounters::default(),
            shutdown: None,
            setup,
        }
    }

    /// Sets whether connections to servers use TLS.
    #[must_use]
    pub fn with_tls_to_servers(mut self, tls: bool) -> Self {
        self.links.tls = tls;
        self
    }

    fn admission(&self, front: u16) -> &Admission {
        &self.setup.frontends[usize::from(front)].admission
    }

    /// Returns the `rename-command` table that applies to a server.
    fn renames_at(&self, server: u32) -> &Renames {
        &self.admission(self.servers[server as usize].1).renames
    }

    /// Whether there is a file descriptor for one more connection.
    fn has_files(&self) -> bool {
        self.sessions.len() + self.links.len() < self.setup.files
    }

    fn on_message(
        &mut self,
        from: machine::Address,
        message: AnyMessage,
        now: Instant,
        out: &mut Out,
    ) {
        if let Some(admission) = message.downcast_ref::<Admission>() {
            self.setup.frontends[0].admission = admission.for_proxy();
        } else if let Some(transport) = message.downcast_ref() {
            self.set_transport(*transport, out);
        } else if let Some(map) = message.downcast_ref::<SlotMap>() {
            if let Backend::Cluster(cluster) = &mut self.backends[0] {
                cluster.own_map = Some(map.reply.clone());
                self.links.own_node = links::OwnNode::of(map, &cluster.seeds.nodes, from);
            }
            self.refresh_slots(0, now, out);
        } else {
            if let Ok(settings) = message.downcast::<Result<Vec<Frontend>, String>>() {
                self.reload(*settings, out);
            }
            return;
        }
        // The node frees what it has allocated, because `used_memory` is counted by thread.
        out.send_message(from, message);
    }

    /// Returns the client, unless its connection ID has been reused.
    fn client_of(&mut self, conn: ConnId, generation: u32) -> Option<&mut Client> {
        self.client_mut(conn).filter(|client| client.replies.generation == generation)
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
                self.counters.began = Some(mono);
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
                None => self.client_closed(conn, why, mono, out),
            },
            Event::HalfClosed { conn } => self.finished(conn, out),
            Event::Drained { conn } if self.links.at(conn).is_some() => {
                out.act(machine::Action::HalfClose { conn });
            }
            Event::Drained { conn } => self.drained(conn, out),
            Event::ListenFailed { token, why } => self.listen_failed(token, why, out),
            Event::Message { message, .. } if message.is::<crate::CloseClients>() => {
                self.close_clients(now, out);
            }
            Event::Message { from, message } => self.on_message(from, message, mono, out),
            Event::Signal(_) => self.exit_soon(now, out),
            Event::Wake => self.wake(now, out),
            Event::TurnEnd { .. } => {
                self.advance_migrations(now, out);
                self.links.send(out);
                self.advance_shutdown(mono, out);
            }
            _ => {}
        }
    }

    fn status(&mut self, _: Now, detail: Detail, _: &mut Out) -> Status {
        self.report_status(detail)
    }

    fn deadline(&self) -> Option<Instant> {
        let questions = self.backends.iter().filter_map(|backend| match backend {
            Backend::Cluster(cluster) => Some(cluster.deadline()),
            Backend::Pool(members) => members.next_restore,
        });
        let own = [
            self.retries.next(),
            self.deferred.next(),
            self.links.sweep,
            self.next_timeout_check(),
            self.shutdown.as_ref().and_then(|shutdown| shutdown.exit_by),
        ];
        questions
            .chain(self.migrations.values().filter_map(Migration::deadline))
            .chain(own.into_iter().flatten())
            .min()
    }
}
