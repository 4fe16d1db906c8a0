//! Opens frontends at startup and reconfigures them on reload.

use super::backend::{Backend, PoolState};
use super::cluster::Cluster;
use super::login::{Login, LoginId};
use super::statistics::STATISTICS;
use super::{BackendConfig, Frontend, Relay};
use crate::pools::{Pool, PoolAddress};
use connector::{ProxyTransport, Target};
use machine::{Action, Level, ListenOn, NetError, Out, Token};

/// A listening socket of a frontend.
pub(super) struct Listener {
    pub(super) front: u16,
    on: ListenOn,
    /// Whether the address is required to exist on this host.
    must: bool,
    /// If created by a reload: the frontend's previous addresses, to fall back to.
    before: Option<Vec<(ListenOn, bool)>>,
}

impl Relay {
    /// Opens the configured frontends and the stats port.
    pub(super) fn begin(&mut self, out: &mut Out) {
        out.hold_writes(true);
        out.keep_half_open();
        for front in std::mem::take(&mut self.setup.frontends) {
            self.open(front, out);
        }
        if let Some(on) = self.setup.statistics.clone() {
            out.act(Action::Listen { token: STATISTICS, on, backlog: 511 });
        }
    }

    pub(super) fn open(&mut self, front: Frontend, out: &mut Out) {
        let number = self.backends.len() as u16;
        let backend = match &front.servers {
            BackendConfig::Cluster(seeds) => {
                Backend::Cluster(Box::new(Cluster::new(seeds.clone())))
            }
            BackendConfig::Pool(pool) => {
                let first = self.number_servers(pool, number, None);
                Backend::Pool(Box::new(PoolState::new(pool.clone(), first)))
            }
        };
        self.backends.push(backend);
        self.listen(number, &front, out);
        self.preconnect(number, out);
        self.setup.frontends.push(front.clone());
        if let BackendConfig::Pool(pool) = &front.servers {
            self.configure_migration(number, pool, true, out);
        }
    }

    /// Returns the first server index of each server of a pool. Existing servers keep theirs.
    fn number_servers(&mut self, pool: &Pool, front: u16, old: Option<&PoolState>) -> Vec<u32> {
        let mut first = Vec::new();
        for server in &pool.servers {
            let same = old.filter(|old| old.pool.server_connections == pool.server_connections);
            let known = same.and_then(|old| {
                let mut servers = old.pool.servers.iter();
                Some(old.first[servers.position(|other| other.endpoint == server.endpoint)?])
            });
            first.push(known.unwrap_or(self.servers.len() as u32));
            if known.is_none() {
                let target = match &server.endpoint {
                    PoolAddress::Tcp(target) => target.clone(),
                    PoolAddress::Unix(path) => Target { host: path.clone(), port: 0 },
                };
                for _ in 0..pool.server_connections.max(1) {
                    self.servers.push((target.clone(), front));
                }
            }
        }
        first
    }

    fn listen(&mut self, number: u16, front: &Frontend, out: &mut Out) {
        for (on, must) in &front.listen {
            self.counters.listeners += 1;
            let token = Token(self.counters.listeners);
            out.act(Action::Listen { token, on: on.clone(), backlog: front.backlog });
            self.listeners.insert(
                token,
                Listener { front: number, on: on.clone(), must: *must, before: None },
            );
        }
    }

    pub(super) fn unlisten(&mut self, number: u16, out: &mut Out) {
        for (token, _) in self.listeners.extract_if(.., |_, listener| listener.front == number) {
            out.act(Action::Unlisten { token });
        }
    }

    /// Connects to the servers of a pool that has `preconnect` set.
    fn preconnect(&mut self, number: u16, out: &mut Out) {
        let Backend::Pool(members) = &self.backends[usize::from(number)] else { return };
        if !members.pool.preconnect {
            return;
        }
        let login = self.logins.acquire(&Login::of_pool(&members.pool));
        for first in members.first.clone() {
            if self.links.shared(first, login).is_none() {
                let target = &self.servers[first as usize].0;
                self.links.open_shared(first, target, login, out);
            }
        }
    }

    /// Applies a reloaded configuration. Clients stay connected; those of a removed frontend are
    /// served until they disconnect.
    pub(super) fn reload(&mut self, settings: Result<Vec<Frontend>, String>, out: &mut Out) {
        let fronts = match settings {
            Ok(fronts) => fronts,
            Err(why) => {
                let text = format_args!("{why}. Keeping the previous configuration");
                return out.log(Level::Warning, text);
            }
        };
        let (old, known) = (self.setup.frontends.clone(), self.counters.listeners);
        let gone = |front: &Frontend| !fronts.iter().any(|new| new.name() == front.name());
        for (front, number) in old.iter().zip(0..) {
            if gone(front) {
                self.unlisten(number, out);
            }
        }
        for front in fronts {
            match old.iter().position(|old| old.name() == front.name()) {
                None => self.open(front, out),
                Some(number) => self.replace(number as u16, front, out),
            }
        }
        for (_, new) in self.listeners.range_mut(Token(known + 1)..) {
            let old = old.get(usize::from(new.front));
            new.before = Some(old.map(|front| front.listen.clone()).unwrap_or_default());
        }
        out.log(Level::Notice, format_args!("Configuration reloaded"));
    }

    /// Follows a change of TLS on the node that embeds this proxy. Connections stay open.
    pub(super) fn set_transport(&mut self, transport: ProxyTransport, out: &mut Out) {
        self.links.tls = transport.connects_with_tls;
        if let Backend::Cluster(cluster) = &mut self.backends[0] {
            cluster.seeds.nodes.iter_mut().for_each(|node| node.port = transport.node_port);
        }
        let mut front = self.setup.frontends[0].clone();
        let listen_on = if transport.listens_with_tls { ListenOn::Tls } else { ListenOn::Tcp };
        for (on, _) in &mut front.listen {
            if let ListenOn::Tcp(address) | ListenOn::Tls(address) = *on {
                *on = listen_on(address);
            }
        }
        self.replace(0, front, out);
    }

    fn replace(&mut self, number: u16, front: Frontend, out: &mut Out) {
        let old = self.setup.frontends[usize::from(number)].clone();
        let listens = self.listeners.values().any(|listener| listener.front == number);
        if !listens || old.listen != front.listen || old.backlog != front.backlog {
            self.unlisten(number, out);
            self.listen(number, &front, out);
        }
        if old.servers != front.servers
            && let BackendConfig::Pool(pool) = &front.servers
        {
            self.replace_pool(number, pool.clone());
            self.configure_migration(number, pool, false, out);
            self.preconnect(number, out);
        }
        self.setup.frontends[usize::from(number)] = front;
    }

    fn replace_pool(&mut self, number: u16, pool: Pool) {
        let no_backend = Backend::Cluster(Box::new(Cluster::new(super::Seeds::default())));
        let at = usize::from(number);
        let Backend::Pool(old) = std::mem::replace(&mut self.backends[at], no_backend) else {
            return;
        };
        let first = self.number_servers(&pool, number, Some(&old));
        let mut members = PoolState::new(pool, first);
        members.version = old.version + 1;
        members.take_counts(&old);
        let login = Login::of_pool(&members.pool);
        self.backends[at] = Backend::Pool(Box::new(members));
        let clients = self.clients.iter_mut().flatten().filter(|client| client.front == number);
        let logins: Vec<(&mut LoginId, _)> = clients
            .map(|client| {
                let protocol = self.logins.get(client.login).protocol;
                (&mut client.login, protocol)
            })
            .collect();
        for (own, protocol) in logins {
            let new = self.logins.acquire(&Login { protocol, ..login.clone() });
            self.logins.release(std::mem::replace(own, new));
        }
    }

    pub(super) fn listen_failed(&mut self, token: Token, why: NetError, out: &mut Out) {
        if token == STATISTICS {
            let text = format_args!("Listening on the stats port failed: {why}");
            out.log(Level::Warning, text);
            return out.act(Action::Exit { status: 1 });
        }
        let Some(listener) = self.listeners.remove(&token) else { return };
        let missing = matches!(why, NetError::AddressNotAvailable | NetError::Other(_));
        if listener.must || !missing {
            let on = match listener.on {
                ListenOn::Tcp(at) | ListenOn::Tls(at) | ListenOn::Metrics(at) => at.to_string(),
                ListenOn::Unix { path, .. } => path,
            };
            out.log(Level::Warning, format_args!("Listening on {on} failed: {why}"));
            match listener.before {
                Some(before) => self.listen_as_before(listener.front, before, out),
                None => out.act(Action::Exit { status: 1 }),
            }
        }
    }

    /// Falls back to the previous addresses after a failed reload. A failure of these is not fatal.
    fn listen_as_before(&mut self, number: u16, before: Vec<(ListenOn, bool)>, out: &mut Out) {
        self.setup.frontends[usize::from(number)].listen = before;
        self.listen(number, &self.setup.frontends[usize::from(number)].clone(), out);
        let own = self.listeners.values_mut().filter(|listener| listener.front == number);
        own.for_each(|listener| listener.before = Some(Vec::new()));
    }
}

impl Frontend {
    /// Returns the name that identifies the frontend across reloads.
    fn name(&self) -> &str {
        match &self.servers {
            BackendConfig::Pool(pool) => &pool.name,
            BackendConfig::Cluster(_) => "",
        }
    }
}
