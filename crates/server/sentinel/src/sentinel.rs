//! The Sentinel state machine: its state and event dispatch.

use crate::acl::submit;
use crate::address::Address;
use crate::checks::Checks;
use crate::config_rewrite::StateFile;
use crate::group::{Group, Member};
use crate::info_command::Stats;
use crate::link::{Connections, Link, Owner, Request};
use crate::periods::Periods;
use crate::proxy_routes::Routes;
use crate::scripts::Scripts;
use crate::settings::Settings;
use crate::timer::{TiltChange, Timer};
use core::net::IpAddr;
use machine::{
    Action, CloseReason, ConnId, Detail, Event, Instant, Level, ListenOn, Machine, NetError, Now,
    Out, Peer as Ends, Signal, Span, Status, Token,
};
use session::acl::AclState;
use session::{Sessions, Subscriptions};
use std::collections::BTreeMap;
use wire::request::encode;
use wire::sentinel::HELLO_CHANNEL;
use wire::value::{self, Value};

/// The settings that a Sentinel shares with a server: listeners, admission and identity.
#[derive(Clone, Default, Debug)]
pub struct ServerConfig {
    /// The listen addresses, and whether each is required. Others may be unavailable on this host.
    pub listen: Vec<(ListenOn, bool)>,
    /// Length of the accept queue.
    pub backlog: u32,
    /// The port that is announced to peers.
    pub port: u16,
    /// Present if any link uses TLS.
    pub tls: Option<crate::Tls>,
    /// The source address of outbound connections, if configured.
    pub source: Option<IpAddr>,
    /// Which clients are accepted. Its password is also sent to peer Sentinels if no other is set.
    pub admission: session::Admission,
    /// A lower `maxclients` that leaves file descriptors for proxy ports, while there are any.
    pub clients_with_proxy: Option<u32>,
    /// `run_id` in INFO.
    pub run_id: String,
    /// The Redis version to report.
    pub version: &'static str,
    /// The path of sentinel.conf.
    pub path: String,
    /// The file of the event history. Without one, a restart clears the history.
    pub history_path: Option<String>,
    /// The forwarder that serves proxy ports and receives the primaries' addresses.
    pub forwarder: Option<machine::Address>,
}

/// The arguments of [`Sentinel::new`].
pub struct Setup {
    /// The lines that begin with `sentinel`.
    pub settings: Settings,
    /// The other directives.
    pub server: ServerConfig,
    /// The RNG seed. Must differ between Sentinels.
    pub seed: u64,
}

/// A peer Sentinel's address and link, shared by all groups.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) address: Address,
    pub(crate) link: Link,
}

/// A Sentinel, which monitors groups of servers and fails them over.
pub struct Sentinel {
    pub(crate) server_config: ServerConfig,
    pub(crate) settings: Settings,
    pub(crate) periods: Periods,
    pub(crate) groups: BTreeMap<String, Group>,
    pub(crate) peers: BTreeMap<String, Peer>,
    pub(crate) acl: AclState,
    pub(crate) connections: Connections,
    pub(crate) state: StateFile,
    pub(crate) scripts: Scripts,
    pub(crate) checks: Checks,
    pub(crate) sessions: Sessions,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) timer: Timer,
    pub(crate) stats: Stats,
    pub(crate) routes: Routes,
    /// Set by SIGTERM and SIGINT.
    pub(crate) exit_by: Option<Instant>,
}

/// How long a manual failover may delay the exit.
const EXIT_DELAY: Span = Span::secs(1);

/// Tokens of listeners are at least this.
const LISTENERS: u64 = 1 << 60;

impl Sentinel {
    /// Creates a Sentinel. It does nothing until it is started.
    pub fn new(setup: Setup) -> Self {
        Sentinel {
            state: StateFile::new(setup.server.path.clone()),
            server_config: setup.server,
            settings: setup.settings,
            periods: Periods::default(),
            groups: BTreeMap::new(),
            peers: BTreeMap::new(),
            acl: AclState::new(&setup.seed.to_le_bytes(), submit),
            connections: Connections::default(),
            scripts: Scripts::default(),
            checks: Checks::default(),
            sessions: Sessions::default(),
            subscriptions: Subscriptions::default(),
            timer: Timer::new(setup.seed),
            stats: Stats::default(),
            routes: Routes::default(),
            exit_by: None,
        }
    }

    /// Runs `work` on a group, which is removed from `self.groups` meanwhile.
    pub(crate) fn with_group<T>(
        &mut self,
        name: &str,
        work: impl FnOnce(&mut Self, &mut Group) -> T,
    ) -> Option<T> {
        let (name, mut group) = self.groups.remove_entry(name)?;
        let result = work(self, &mut group);
        self.groups.insert(name, group);
        Some(result)
    }

    pub(crate) fn soon(&mut self, now: Instant) -> Instant {
        self.timer.soon(now)
    }

    /// Exits the process for SENTINEL SIMULATE-FAILURE.
    pub(crate) fn crash(&self, out: &mut Out) {
        let text = format_args!("Sentinel CRASH because of SENTINEL simulate-failure");
        out.log(Level::Warning, text);
        out.act(Action::Exit { status: 99 });
    }

    fn start(&mut self, now: Instant, out: &mut Out) {
        out.keep_half_open();
        self.stats.since = now;
        self.begin(now);
        self.open_history(out);
        if self.settings.id.is_empty() {
            self.settings.id = self.timer.id();
            self.state.save();
        }
        out.log(Level::Warning, format_args!("Sentinel ID is {}", self.settings.id));
        for name in self.groups.keys().cloned().collect::<Vec<String>>() {
            self.with_group(&name, |sentinel, group| sentinel.emit_monitor_event(group, out));
        }
        for (token, (on, _)) in (LISTENERS..).zip(&self.server_config.listen) {
            let (token, on, backlog) = (Token(token), on.clone(), self.server_config.backlog);
            out.act(Action::Listen { token, on, backlog });
        }
    }

    /// Emits `+monitor` for a group.
    pub(crate) fn emit_monitor_event(&mut self, group: &Group, out: &mut Out) {
        let more = format!(" quorum {}", group.quorum);
        self.event(Level::Warning, "+monitor", group, crate::events::PRIMARY, &more, out);
    }

    fn listen_failed(&mut self, token: Token, why: NetError, out: &mut Out) {
        let index = token.0.saturating_sub(LISTENERS) as usize;
        let must = self.server_config.listen.get(index).is_some_and(|(_, must)| *must);
        let missing = matches!(why, NetError::AddressNotAvailable | NetError::Other(_));
        if must || !missing {
            let port = self.server_config.port;
            let text = format_args!("Failed listening on port {port} (tcp): {why}, aborting.");
            out.log(Level::Warning, text);
            out.act(Action::Exit { status: 1 });
        }
    }

    /// Exits after a signal. A manual failover is completed first: no peer would take it over.
    fn exit_if_due(&mut self, now: Instant, out: &mut Out) {
        let Some(deadline) = self.exit_by else { return };
        let mut failovers = self.groups.values().filter_map(|group| group.failover.as_ref());
        if deadline <= now || !failovers.any(|failover| failover.forced) {
            out.act(Action::Exit { status: 0 });
        }
    }

    fn tick(&mut self, now: Instant, out: &mut Out) {
        match self.timer.tick(&self.periods, now) {
            Some(TiltChange::Entered) => {
                self.publish_event(Level::Warning, "+tilt", "#tilt mode entered", out)
            }
            Some(TiltChange::Exited) => {
                self.publish_event(Level::Warning, "-tilt", "#tilt mode exited", out)
            }
            None => {}
        }
        if let Some(tls) = &mut self.server_config.tls {
            tls.refresh(now, out);
        }
        self.poll_peers(now, out);
        for name in self.groups.keys().cloned().collect::<Vec<String>>() {
            self.with_group(&name, |sentinel, group| sentinel.monitor_group(group, now, out));
        }
        if self.groups.values().any(|group| group.is_urgent(now)) {
            self.timer.hurry(now);
        }
        self.run_scripts(now, out);
    }
}

/// Outbound connections.
impl Sentinel {
    /// Runs `work` on a link, if its owner still exists.
    fn link<T>(
        &mut self,
        owner: &Owner,
        work: impl FnOnce(&mut Link, &mut Connections) -> T,
    ) -> Option<T> {
        let link = match owner {
            Owner::Server(name, member) => {
                let group = self.groups.get_mut(name)?;
                &mut group.settings_and_server(member)?.1.link
            }
            Owner::Peer(id) => &mut self.peers.get_mut(id)?.link,
        };
        Some(work(link, &mut self.connections))
    }

    /// The first commands on a new connection, and those of them that precede any SUBSCRIBE.
    fn greeting(&self, owner: &Owner, channel: bool) -> (Vec<u8>, Vec<Request>) {
        let mut bytes = Vec::new();
        let settings = match owner {
            Owner::Server(name, _) => self.groups.get(name).map(|group| &group.settings),
            Owner::Peer(_) => None,
        };
        let name = |command| settings.map_or(command, |settings| settings.name(command));
        let login = match settings {
            Some(settings) => settings.login.clone(),
            None if self.settings.login.password.is_empty() => {
                let (user, password) =
                    (Vec::new(), self.server_config.admission.acl.requirepass().into());
                crate::group::Credentials { user, password }
            }
            None => self.settings.login.clone(),
        };
        let mut requests =
            Vec::from_iter(login.encode(name("AUTH"), &mut bytes).then_some(Request::Auth));
        if let Some(expectation) = self.expectation(owner) {
            encode(&[name("CLIENT"), "SETNAME", &expectation], &mut bytes);
            requests.push(Request::Expectation);
        }
        let client_name = wire::sentinel::client_name(&self.settings.id, channel);
        encode(&[name("CLIENT"), "SETNAME", &client_name], &mut bytes);
        if channel {
            encode(&[name("SUBSCRIBE"), HELLO_CHANNEL], &mut bytes);
        }
        requests.push(Request::Ignored);
        (bytes, requests)
    }

    fn connected(&mut self, conn: ConnId, token: Token, ends: &Ends, now: Instant, out: &mut Out) {
        let Some((owner, channel)) = self.connections.settle(token) else { return out.close(conn) };
        if let Ends::Tcp { remote, .. } = ends
            && !channel
        {
            self.note_address(&owner, remote.ip());
        }
        let (bytes, requests) = self.greeting(&owner, channel);
        let ping = match &owner {
            Owner::Server(name, _) => {
                self.groups.get(name).map(|group| group.settings.name("PING"))
            }
            Owner::Peer(_) => None,
        };
        let ping = String::from(ping.unwrap_or("PING"));
        let stands = self.link(&owner.clone(), |link, wires| {
            link.established((conn, owner, channel), (&bytes, &requests), now, (wires, out));
            if !channel {
                if let Ends::Tcp { local, .. } = ends {
                    link.local = Some(local.ip());
                }
                link.ping(&ping, now, out);
            }
        });
        if stands.is_none() {
            out.close(conn);
        }
    }

    /// Records which address of a host name has accepted the connection.
    fn note_address(&mut self, owner: &Owner, ip: IpAddr) {
        let address = match owner {
            Owner::Server(name, member) => {
                let server =
                    self.groups.get_mut(name).and_then(|group| group.settings_and_server(member));
                server.map(|(_, server)| &mut server.address)
            }
            Owner::Peer(id) => self.peers.get_mut(id).map(|peer| &mut peer.address),
        };
        if let Some(address) = address.filter(|at| at.is_hostname() && at.ip != ip.to_string()) {
            address.ip = ip.to_string();
            self.state.save();
        }
    }

    fn failed(&mut self, token: Token, why: NetError) {
        if let Some((owner, channel)) = self.connections.settle(token) {
            self.link(&owner, |link, _| {
                link.lost(channel);
                if why == NetError::Refused {
                    link.refused();
                }
            });
        }
    }

    /// Decodes and handles replies from a server or peer.
    fn handle_replies(
        &mut self,
        conn: ConnId,
        owner: Owner,
        channel: bool,
        bytes: &[u8],
        now: Instant,
        out: &mut Out,
    ) {
        let mut at = 0;
        loop {
            match value::decode(&bytes[at..]) {
                Ok(Some((reply, len))) => {
                    at += len;
                    self.reply(&owner, channel, &reply, now, out);
                }
                Ok(None) => break,
                Err(_) => {
                    out.close(conn);
                    at = bytes.len();
                    break;
                }
            }
            // Handling the reply may have closed the link.
            if self.connections.owner(conn).is_none() {
                at = bytes.len();
                break;
            }
        }
        out.consumed(at);
    }

    fn reply(&mut self, owner: &Owner, channel: bool, reply: &Value, now: Instant, out: &mut Out) {
        self.log_missing_permission(owner, reply, now, out);
        match owner {
            // A rejected SUBSCRIBE (wrong password or no permission) counts as a link failure.
            Owner::Server(_, _) if channel && is_refusal(reply) => {
                self.link(owner, |link, wires| link.close_connection(true, wires, out));
            }
            Owner::Server(_, _) if channel => {
                self.link(owner, |link, _| link.last_message = now);
                if let Value::Array(parts) = reply
                    && let [Value::Bulk(kind), _, Value::Bulk(text)] = &parts[..]
                    && kind == b"message"
                {
                    self.handle_notice(owner, text, now, out);
                    self.handle_hello(text, now, out);
                }
            }
            Owner::Server(name, member) => {
                let member: &Member = member;
                self.with_group(name, |sentinel, group| {
                    sentinel.handle_server_reply(group, member, reply, now, out);
                });
            }
            Owner::Peer(id) => self.handle_peer_reply(id, reply, now, out),
        }
    }

    fn closed(&mut self, conn: ConnId, why: CloseReason, now: Instant) {
        if let Some((owner, channel)) = self.connections.ended(conn) {
            let period = self.periods.ping;
            self.link(&owner, |link, _| link.broke(channel, why, period, now));
            if let Owner::Server(name, _) = &owner
                && self.groups.get(name).is_some_and(|group| group.is_urgent(now))
            {
                self.timer.hurry(now);
            }
        } else if let Some(mut session) = self.sessions.close(conn) {
            self.subscriptions.forget(&mut session);
            self.state.forget(conn);
            self.checks.forget(conn);
            self.acl.files.forget(conn);
        }
    }
}

fn is_refusal(reply: &Value) -> bool {
    let words = [&b"NOAUTH"[..], b"NOPERM"];
    matches!(reply, Value::Error(text) if words.iter().any(|word| text.starts_with(word)))
}

impl Machine for Sentinel {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        let mono = now.mono;
        self.state.history.now = now;
        match event {
            Event::Started => {
                if let Some(tls) = &self.server_config.tls {
                    tls.certificates.log_warnings(now, out);
                }
                self.start(mono, out);
            }
            Event::Listening { .. } if !self.stats.ready => {
                self.stats.ready = true;
                out.act(Action::Ready);
            }
            Event::ListenFailed { token, why } => self.listen_failed(token, why, out),
            Event::Accepted { conn, peer, .. } => self.accepted(conn, peer, mono, out),
            Event::Connected { conn, token, peer } => self.connected(conn, token, peer, mono, out),
            Event::ConnectFailed { token, why } => self.failed(token, why),
            Event::Resolved { token, addresses } => self.resolved(token, addresses, mono, out),
            Event::Received { conn, bytes } => match self.connections.owner(conn) {
                Some((owner, channel)) => {
                    self.handle_replies(conn, owner, channel, bytes, mono, out)
                }
                None => self.requests(conn, bytes, now, out),
            },
            Event::HalfClosed { conn } => self.half_closed(conn, out),
            Event::Closed { conn, why } => self.closed(conn, why, mono),
            Event::JobDone { ticket, result } => {
                if let Some(tls) = &mut self.server_config.tls {
                    tls.certificates.finish(ticket, result, now, out);
                }
            }
            Event::FileDone { ticket, result } => {
                self.acl.files.file_done(ticket, &result, out);
                self.state.history.log.file_done(ticket, &result, mono, out);
                self.file_done(ticket, result, mono, out);
            }
            Event::Program { ticket, course } => {
                self.handle_script_event(ticket, course, mono, out)
            }
            Event::ProcessMetrics(metrics) => self.stats.metrics = metrics.clone(),
            Event::Signal(signal) => {
                let name = if signal == Signal::Interrupt { "SIGINT" } else { "SIGTERM" };
                out.log(Level::Warning, format_args!("Received {name}, exiting..."));
                // A second signal does not wait.
                self.exit_by = Some(self.exit_by.map_or(mono + EXIT_DELAY, |_| mono));
            }
            _ => {}
        }
        if self.timer.next() <= mono {
            self.tick(mono, out);
        }
        self.advance_acl_file(out);
        self.send_routes(out);
        self.state.begin(mono, out);
        self.state.history.log.save(mono, out);
        self.send_messages(out);
        self.exit_if_due(mono, out);
    }

    fn status(&mut self, now: Now, detail: Detail, _: &mut Out) -> Status {
        self.report_status(now, detail)
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.timer.next())
    }
}
