//! Listening sockets (`bind`, `port`, `tls-port`, `metrics-port`, `unixsocket`): opened at startup,
//! and rebound by CONFIG SET.

use config::{Change, Config, ConfigSet};
use core::net::{IpAddr, SocketAddr};
use machine::{Action, ConnId, Level, ListenOn, NetError, Out, TlsMode, Token};
use std::collections::{BTreeMap, BTreeSet};

/// How a failure to bind is handled.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BindPolicy {
    /// Startup or CONFIG SET fails.
    Required,
    /// Ignored if this host does not have the address.
    Optional,
    /// Only logged: the socket is being reopened after a failed CONFIG SET.
    Reopen,
}

/// An address to listen on.
#[derive(Clone, PartialEq, Eq)]
enum BindAddress {
    Unix,
    At(SocketAddr),
    /// A host name and a port. The name's first address is used.
    Named(String, u16),
}

/// What a socket serves.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Service {
    Clients(TlsMode),
    Metrics,
}

impl Listener {
    /// Whether one socket can serve as both, because they differ at most in their use of TLS.
    fn shares_socket(&self, other: &Listener) -> bool {
        self.address == other.address
            && (self.service == Service::Metrics) == (other.service == Service::Metrics)
    }
}

/// One listening socket.
#[derive(Clone)]
struct Listener {
    address: BindAddress,
    service: Service,
    need: BindPolicy,
    is_listening: bool,
}

/// The lowest listener token. Tokens also identify DNS lookups, so the range must be distinct.
const TOKENS: u64 = 1 << 60;

/// All listening sockets, by token.
#[derive(Default)]
pub(crate) struct Listeners {
    by_token: BTreeMap<u64, Listener>,
    next: u64,
    /// A required socket has failed, so the process exits.
    failed: bool,
    /// Readiness has been reported to the parent process or supervisor.
    announced: bool,
    rebind: Option<Rebind>,
}

/// A CONFIG SET of `bind` or `port` in progress.
struct Rebind {
    /// The client and its changes. Only the changes are kept, because other clients may change
    /// settings meanwhile.
    conn: ConnId,
    changes: Vec<Change>,
    /// The directive that an error names.
    directive: &'static str,
    /// The sockets closed for this change.
    closed: Vec<Listener>,
    /// The sockets opened for this change. `waiting` holds those with no result yet.
    opened: Vec<Token>,
    waiting: BTreeSet<u64>,
    failed: bool,
}

impl Listeners {
    /// Whether clients can connect.
    pub(crate) fn is_listening(&self) -> bool {
        self.by_token
            .values()
            .any(|listener| listener.is_listening && listener.service != Service::Metrics)
    }

    /// Whether a DNS lookup belongs to a listener.
    pub(crate) fn owns_token(&self, token: Token) -> bool {
        self.by_token.contains_key(&token.0)
    }

    /// Whether a listener's clients use TLS.
    pub(crate) fn uses_tls(&self, token: Token) -> bool {
        self.by_token
            .get(&token.0)
            .is_some_and(|listener| listener.service == Service::Clients(TlsMode::Required))
    }

    /// Whether a CONFIG SET waits for sockets.
    pub(crate) fn is_rebinding(&self) -> bool {
        self.rebind.is_some()
    }

    fn add(&mut self, listener: Listener) -> Token {
        let token = TOKENS + self.next;
        self.next += 1;
        self.by_token.insert(token, listener);
        Token(token)
    }
}

/// Returns the sockets that `bind` and the ports specify.
fn configured_listeners(config: &Config) -> Vec<Listener> {
    let on_port = |(port, service)| {
        config::cluster::bound(&config.bind).map(move |(word, must)| {
            let need = if must { BindPolicy::Required } else { BindPolicy::Optional };
            let place = match config::cluster::address(word) {
                Some(ip) => BindAddress::At(SocketAddr::new(ip, port)),
                None => BindAddress::Named(word.into(), port),
            };
            Listener { address: place, service, need, is_listening: false }
        })
    };
    let is_optional = config.is_tls_optional();
    // The metrics port is first, so that the server does not report readiness before it fails.
    let ports = [
        (config.process.system.metrics_port, Service::Metrics),
        (config.port, Service::Clients(if is_optional { TlsMode::Optional } else { TlsMode::Off })),
        (if is_optional { 0 } else { config.tls.port }, Service::Clients(TlsMode::Required)),
    ];
    ports.into_iter().filter(|(port, _)| *port > 0).flat_map(on_port).collect()
}

fn listen_on(address: SocketAddr, service: Service) -> ListenOn {
    match service {
        Service::Clients(mode) => mode.at(address),
        Service::Metrics => ListenOn::Metrics(address),
    }
}

/// The outcome of a listener event, for the node to act on.
pub(crate) enum ListenOutcome {
    /// Nothing to do.
    Pending,
    /// Clients can connect.
    Listening,
    /// The server cannot listen and must exit.
    Fatal,
    /// A CONFIG SET has succeeded or failed.
    Rebound(RebindResult),
}

/// The result of a CONFIG SET of `bind` or `port`.
pub(crate) struct RebindResult {
    /// The client that sent it.
    pub(crate) conn: ConnId,
    /// The changes to apply, or the error reply.
    pub(crate) result: Result<Vec<Change>, String>,
}

impl Listeners {
    /// Opens the configured sockets.
    pub(crate) fn listen(&mut self, config: &Config, out: &mut Out) {
        if !config.process.unixsocket.is_empty() {
            let listener = Listener {
                address: BindAddress::Unix,
                service: Service::Clients(TlsMode::Off),
                need: BindPolicy::Required,
                is_listening: false,
            };
            self.open(listener, config, out);
        }
        for listener in configured_listeners(config) {
            self.open(listener, config, out);
        }
    }

    fn open(&mut self, listener: Listener, config: &Config, out: &mut Out) -> Token {
        let (address, service) = (listener.address.clone(), listener.service);
        let token = self.add(Listener { is_listening: false, ..listener });
        let process = &config.process;
        let on = match address {
            BindAddress::At(at) => listen_on(at, service),
            BindAddress::Named(host, _) => {
                out.act(Action::Resolve { token, host });
                return token;
            }
            BindAddress::Unix => {
                let mode = u32::from_str_radix(&process.unixsocketperm, 8).unwrap_or(0);
                ListenOn::Unix { path: process.unixsocket.clone(), mode }
            }
        };
        out.act(Action::Listen { token, on, backlog: process.tcp_backlog });
        token
    }

    /// Handles the DNS result for a name in `bind`. IPv4 is preferred: Redis uses IPv6 only for
    /// literal addresses.
    pub(crate) fn resolved(
        &mut self,
        token: Token,
        found: &[IpAddr],
        config: &Config,
        out: &mut Out,
    ) -> ListenOutcome {
        let listener = self.by_token.get(&token.0);
        let Some(&Listener { address: BindAddress::Named(_, port), service, .. }) = listener else {
            return ListenOutcome::Pending;
        };
        let best = found.iter().find(|ip| ip.is_ipv4()).or(found.first());
        let Some(ip) = best else { return self.failed(token, NetError::NotFound, config, out) };
        let on = listen_on(SocketAddr::new(*ip, port), service);
        out.act(Action::Listen { token, on, backlog: config.process.tcp_backlog });
        ListenOutcome::Pending
    }

    /// Handles a socket that has started listening.
    pub(crate) fn on_listening(
        &mut self,
        token: Token,
        config: &Config,
        out: &mut Out,
    ) -> ListenOutcome {
        let first = !self.is_listening();
        if let Some(listener) = self.by_token.get_mut(&token.0) {
            listener.is_listening = true;
        }
        if first && self.is_listening() && !self.failed && !self.announced {
            out.log(
                Level::Notice,
                format_args!("Server initialized, listening on port {}", config.main_port()),
            );
            if config.port > 0 || config.tls.port == 0 {
                out.log(Level::Notice, format_args!("Ready to accept connections tcp"));
            }
            if config.tls.port > 0 {
                out.log(Level::Notice, format_args!("Ready to accept connections tls"));
            }
        }
        self.advance_rebind(token, true, config, out)
            .map_or(ListenOutcome::Listening, ListenOutcome::Rebound)
    }

    /// Handles a socket that failed to open.
    pub(crate) fn failed(
        &mut self,
        token: Token,
        why: NetError,
        config: &Config,
        out: &mut Out,
    ) -> ListenOutcome {
        let Some(listener) = self.by_token.remove(&token.0) else { return ListenOutcome::Pending };
        let missing = matches!(why, NetError::AddressNotAvailable | NetError::Other(_));
        if listener.need == BindPolicy::Optional && missing {
            if let Some(moved) = self.advance_rebind(token, true, config, out) {
                return ListenOutcome::Rebound(moved);
            }
            if self.by_token.is_empty() && self.rebind.is_none() {
                let text = format_args!("Configured to not listen anywhere, exiting.");
                out.log(Level::Warning, text);
                return ListenOutcome::Fatal;
            }
            return ListenOutcome::Pending;
        }
        out.log(
            Level::Warning,
            format_args!("{}", bind_error_message(&listener.address, why, config)),
        );
        if self.rebind.is_some() || listener.need == BindPolicy::Reopen {
            return self
                .advance_rebind(token, false, config, out)
                .map_or(ListenOutcome::Pending, ListenOutcome::Rebound);
        }
        self.failed = true;
        if let BindAddress::At(_) | BindAddress::Named(..) = listener.address {
            let (port, kind) = match listener.service {
                Service::Clients(TlsMode::Required) => (config.tls.port, "tls"),
                Service::Clients(_) => (config.port, "tcp"),
                Service::Metrics => (config.process.system.metrics_port, "metrics-port"),
            };
            let text = format_args!("Failed listening on port {port} ({kind}), aborting.");
            out.log(Level::Warning, text);
        }
        ListenOutcome::Fatal
    }

    /// Returns true once, when the server is first listening.
    pub(crate) fn announce(&mut self) -> bool {
        self.is_listening() && !self.failed && !std::mem::replace(&mut self.announced, true)
    }
}

/// CONFIG SET of `bind` and `port`.
impl Listeners {
    /// Rebinds to the addresses in `config`. Returns whether the result is still pending. The
    /// settings apply, and the client gets its reply, once all sockets are open; a failure restores
    /// the old ones.
    ///
    /// # Errors
    /// Another rebind is in progress.
    pub(crate) fn start_rebind(
        &mut self,
        config: &Config,
        old: &Config,
        (conn, changes): ConfigSet,
        out: &mut Out,
    ) -> Result<bool, String> {
        let directive = rebound_directive(config, old).unwrap_or("bind");
        if self.rebind.is_some() {
            return Err(rebind_error(directive));
        }
        let wanted = configured_listeners(config);
        let mut closed = Vec::new();
        let gone = |listener: &Listener| {
            let stays = wanted.iter().any(|other| other.shares_socket(listener));
            !stays && listener.address != BindAddress::Unix
        };
        // Close first: a wildcard address would keep specific addresses from being bound.
        self.by_token.retain(|token, listener| {
            if gone(listener) {
                out.act(Action::Unlisten { token: Token(*token) });
                closed.push(listener.clone());
            }
            !gone(listener)
        });
        let mut new = wanted;
        new.retain(|listener| !self.by_token.values().any(|open| open.shares_socket(listener)));
        let opened: Vec<Token> = new.into_iter().map(|new| self.open(new, old, out)).collect();
        if opened.is_empty() {
            return Ok(false);
        }
        let waiting = opened.iter().map(|token| token.0).collect();
        let failed = false;
        self.rebind = Some(Rebind { conn, changes, directive, closed, opened, waiting, failed });
        Ok(true)
    }

    /// Applies a change of TLS to the sockets that have stayed open.
    pub(crate) fn set_tls_modes(&mut self, config: &Config, out: &mut Out) {
        for wanted in configured_listeners(config) {
            let Service::Clients(mode) = wanted.service else { continue };
            for (token, open) in &mut self.by_token {
                if open.shares_socket(&wanted) && open.service != wanted.service {
                    open.service = wanted.service;
                    out.act(Action::SetTlsMode { token: Token(*token), mode });
                }
            }
        }
    }

    /// Records one socket's result. Returns the result of the rebind if no more are pending.
    fn advance_rebind(
        &mut self,
        token: Token,
        stands: bool,
        config: &Config,
        out: &mut Out,
    ) -> Option<RebindResult> {
        let moving = self.rebind.as_mut()?;
        moving.failed |= moving.waiting.remove(&token.0) && !stands;
        let Rebind { conn, changes, directive, closed, opened, failed, .. } =
            self.rebind.take_if(|moving| moving.waiting.is_empty())?;
        if !failed {
            return Some(RebindResult { conn, result: Ok(changes) });
        }
        for token in opened {
            if self.by_token.remove(&token.0).is_some() {
                out.act(Action::Unlisten { token });
            }
        }
        for listener in closed {
            self.open(Listener { need: BindPolicy::Reopen, ..listener }, config, out);
        }
        Some(RebindResult { conn, result: Err(rebind_error(directive)) })
    }

    /// Detaches a disconnected client, whose connection ID may be reused before the reply.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        if let Some(moving) = self.rebind.as_mut().filter(|moving| moving.conn == conn) {
            moving.conn = ConnId(u32::MAX);
        }
    }
}

/// What went wrong with a listener, and which directive to look at.
fn bind_error_message(address: &BindAddress, why: NetError, config: &Config) -> String {
    let (host, port) = match address {
        BindAddress::Unix => {
            let path = &config.process.unixsocket;
            let why = match why {
                NetError::NotFound => String::from(
                    "No such file or directory: 'unixsocket' must be in an existing directory",
                ),
                NetError::AddressInUse => {
                    String::from("another server is listening there: choose another 'unixsocket'")
                }
                why => why.to_string(),
            };
            return format!("Failed opening Unix socket: {path}: {why}");
        }
        BindAddress::At(at) if at.ip().is_unspecified() => (String::from("*"), at.port()),
        BindAddress::At(at) => (at.ip().to_string(), at.port()),
        BindAddress::Named(host, port) => (host.clone(), *port),
    };
    let advice = match why {
        NetError::AddressNotAvailable => ": 'bind' names an address this host does not have",
        NetError::NotFound => ": 'bind' names a host that cannot be resolved",
        _ => "",
    };
    format!("Warning: Could not create server TCP listening socket {host}:{port}: {why}{advice}")
}

/// The directive whose change requires other sockets, if there is one.
pub(crate) fn rebound_directive(new: &Config, old: &Config) -> Option<&'static str> {
    let changes = [
        ("port", new.port != old.port),
        ("tls-port", new.tls.port != old.tls.port),
        ("metrics-port", new.process.system.metrics_port != old.process.system.metrics_port),
        ("bind", new.bind != old.bind),
    ];
    changes.into_iter().find(|(_, changed)| *changed).map(|(name, _)| name)
}

/// Returns the error reply for a failed rebind.
pub(crate) fn rebind_error(name: &str) -> String {
    let why = match name {
        "bind" => "Failed to bind to specified addresses.",
        _ => "Unable to listen on this port. Check server logs.",
    };
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}")
}
