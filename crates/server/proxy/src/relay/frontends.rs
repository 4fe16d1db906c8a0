//! The configuration of each frontend, and its listening sockets.

use super::config::{BackendConfig, Frontend};
use machine::{Action, Level, ListenOn, NetError, Out, Peer, Token};
use session::{Admission, Handled, Mode, Renames, Session};
use std::collections::BTreeMap;
use std::ops::Index;
use wire::command::CommandId;
use wire::reply::Reply;

/// The frontends, by index. A removed frontend keeps its index, but has no listeners.
pub(crate) struct Frontends {
    all: Vec<Frontend>,
    listeners: BTreeMap<Token, Listener>,
    /// How many listeners there have been.
    total_listeners: u64,
    /// The version reported to clients.
    version: &'static str,
    /// `proxy-read-port`.
    read_port: u16,
}

/// A listening socket of a frontend.
struct Listener {
    front: u16,
    on: ListenOn,
    /// Whether the address is required to exist on this host.
    is_required: bool,
    /// If created by a reload: the frontend's previous addresses, to fall back to.
    fallback: Option<Vec<(ListenOn, bool)>>,
}

impl Index<u16> for Frontends {
    type Output = Frontend;

    #[inline]
    fn index(&self, front: u16) -> &Frontend {
        &self.all[usize::from(front)]
    }
}

impl Frontends {
    pub(crate) fn new(all: Vec<Frontend>, version: &'static str) -> Self {
        Frontends { all, listeners: BTreeMap::new(), total_listeners: 0, version, read_port: 0 }
    }

    pub(crate) fn set_read_port(&mut self, port: u16) {
        self.read_port = port;
    }

    /// Whether a client has connected to `proxy-read-port`.
    pub(crate) fn is_read_port(&self, peer: &Peer) -> bool {
        self.read_port != 0
            && matches!(peer, Peer::Tcp { local, .. } if local.port() == self.read_port)
    }

    /// Whether a frontend's client begins as if it had sent READONLY.
    pub(crate) fn begins_readonly(&self, front: u16, peer: &Peer) -> bool {
        let servers = &self[front].servers;
        self.is_read_port(peer)
            || matches!(servers, BackendConfig::Cluster(seeds) if seeds.replicas.is_default)
    }

    /// Takes the configured frontends at startup, so that they can be added one by one.
    pub(crate) fn take_configured(&mut self) -> Vec<Frontend> {
        std::mem::take(&mut self.all)
    }

    pub(crate) fn all(&self) -> &[Frontend] {
        &self.all
    }

    /// Returns the `rename-command` table that applies to a frontend's servers.
    #[inline]
    pub(crate) fn renames(&self, front: u16) -> &Renames {
        &self[front].admission.renames
    }

    pub(crate) fn of_listener(&self, token: Token) -> Option<u16> {
        Some(self.listeners.get(&token)?.front)
    }

    pub(crate) fn open_listeners(&self) -> usize {
        self.listeners.len()
    }

    pub(crate) fn total_listeners(&self) -> u64 {
        self.total_listeners
    }

    /// Adds a frontend and opens its ports.
    pub(crate) fn add(&mut self, frontend: Frontend, out: &mut Out) {
        self.listen(self.all.len() as u16, &frontend, out);
        self.all.push(frontend);
    }

    pub(crate) fn set(&mut self, front: u16, frontend: Frontend) {
        self.all[usize::from(front)] = frontend;
    }

    /// Applies the settings of the node that embeds this proxy.
    pub(crate) fn set_admission(&mut self, admission: &Admission) {
        self.all[0].admission = admission.for_proxy();
    }

    /// Gives the frontend `to` the restrictions that `from` has for its clients and their commands.
    pub(crate) fn copy_limits(&mut self, from: u16, to: u16) {
        let Frontend { ref admission, filters_commands, .. } = self[from];
        let (max_clients, private_only) = (admission.max_clients, admission.is_private_only());
        let frontend = &mut self.all[usize::from(to)];
        frontend.admission.max_clients = max_clients;
        frontend.admission.private_only = private_only;
        frontend.filters_commands = filters_commands;
    }

    /// Reopens a frontend's ports if they are closed, or differ in its `new` configuration.
    pub(crate) fn update_listeners(&mut self, front: u16, new: &Frontend, out: &mut Out) {
        let listens = self.listeners.values().any(|listener| listener.front == front);
        if !listens || self[front].listen != new.listen || self[front].backlog != new.backlog {
            self.unlisten(front, out);
            self.listen(front, new, out);
        }
    }

    /// Changes the ports of the first frontend without closing them.
    pub(crate) fn set_tls_mode(&mut self, mode: machine::TlsMode, out: &mut Out) {
        let mut frontend = self[0].clone();
        frontend.listen.iter_mut().for_each(|(on, _)| on.set_tls_mode(mode));
        if frontend.listen == self[0].listen {
            return;
        }
        self.set(0, frontend);
        for (&token, listener) in &mut self.listeners {
            listener.on.set_tls_mode(mode);
            out.act(Action::SetTlsMode { token, mode });
        }
    }

    fn listen(&mut self, front: u16, frontend: &Frontend, out: &mut Out) {
        for (on, is_required) in frontend.listen.iter().cloned() {
            self.total_listeners += 1;
            let token = Token(self.total_listeners);
            out.act(Action::Listen { token, on: on.clone(), backlog: frontend.backlog });
            self.listeners.insert(token, Listener { front, on, is_required, fallback: None });
        }
    }

    pub(crate) fn unlisten(&mut self, front: u16, out: &mut Out) {
        for (token, _) in self.listeners.extract_if(.., |_, listener| listener.front == front) {
            out.act(Action::Unlisten { token });
        }
    }

    /// Lets all listeners but the first `earlier` ones fall back to the addresses in `old`.
    pub(crate) fn set_fallbacks(&mut self, earlier: u64, old: &[Frontend]) {
        for (_, listener) in self.listeners.range_mut(Token(earlier + 1)..) {
            let addresses = old.get(usize::from(listener.front)).map(|old| old.listen.clone());
            listener.fallback = Some(addresses.unwrap_or_default());
        }
    }

    /// Ends the process, or after a reload returns to the previous addresses.
    pub(crate) fn listen_failed(&mut self, token: Token, why: NetError, out: &mut Out) {
        let Some(listener) = self.listeners.remove(&token) else { return };
        let is_missing = matches!(why, NetError::AddressNotAvailable | NetError::Other(_));
        if is_missing && !listener.is_required {
            return;
        }
        let on = match listener.on {
            ListenOn::Tcp(at)
            | ListenOn::Tls(at)
            | ListenOn::Either(at)
            | ListenOn::Metrics(at) => at.to_string(),
            ListenOn::Unix { path, .. } => path,
        };
        out.log(Level::Warning, format_args!("Listening on {on} failed: {why}"));
        let Some(fallback) = listener.fallback else { return out.act(Action::Exit { status: 1 }) };
        let front = listener.front;
        self.all[usize::from(front)].listen = fallback;
        self.listen(front, &self[front].clone(), out);
        // A failure of the previous addresses is not fatal.
        for listener in self.listeners.values_mut().filter(|listener| listener.front == front) {
            listener.fallback = Some(Vec::new());
        }
    }

    /// Runs a connection command, such as HELLO, and returns its reply. `None`: it is not one.
    pub(crate) fn run_connection_command(
        &self,
        front: u16,
        id: CommandId,
        args: &[&[u8]],
        session: &mut Session,
    ) -> Option<Vec<u8>> {
        let server = session::ServerContext {
            admission: &self[front].admission,
            // A node has to confirm any other database.
            databases: session.db + 1,
            mode: Mode::Standalone,
            role: "master",
            version: self.version,
            zone: "",
        };
        let mut encoded = Vec::new();
        let mut reply = Reply::new(&mut encoded, session.protocol);
        let handled = session::connection_command(id, args, session, server, &mut reply);
        (handled != Handled::No).then_some(encoded)
    }
}
