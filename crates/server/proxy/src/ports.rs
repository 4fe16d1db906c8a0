//! The forwarder's listening ports and their routes.

use connector::Route;
use core::net::{IpAddr, SocketAddr};
use machine::{Action, Instant, ListenOn, NetError, Out, Span, Token};
use std::collections::{BTreeMap, BTreeSet};

/// The routes and their listening sockets.
pub(crate) struct Ports {
    /// Addresses to listen on, and whether each is required to exist on this host.
    bind: Vec<(IpAddr, bool)>,
    backlog: u32,
    routes: BTreeMap<String, Route>,
    /// Route name, address and required flag of each listener.
    listeners: BTreeMap<Token, (String, IpAddr, bool)>,
    /// Listeners that failed and are retried at `again`.
    missing: Vec<(String, IpAddr, bool)>,
    again: Option<Instant>,
    /// Routes whose listen failure has already been logged.
    warned: BTreeSet<String>,
    count: u64,
}

/// Delay before a failed listen is retried.
const RETRY_DELAY: Span = Span::secs(1);

/// Tokens of listeners are at least this.
const LISTENERS: u64 = 1 << 60;

impl Ports {
    pub(crate) fn new(bind: Vec<(IpAddr, bool)>, backlog: u32) -> Self {
        Ports {
            bind,
            backlog,
            routes: BTreeMap::new(),
            listeners: BTreeMap::new(),
            missing: Vec::new(),
            again: None,
            warned: BTreeSet::new(),
            count: LISTENERS,
        }
    }

    /// Returns the name of a listener's route.
    pub(crate) fn name(&self, listener: Token) -> Option<&str> {
        self.listeners.get(&listener).map(|(name, ..)| name.as_str())
    }

    /// Returns the name of the route that has this port.
    pub(crate) fn name_at(&self, port: u16) -> Option<&str> {
        self.routes.values().find(|route| route.port == port).map(|route| route.name.as_str())
    }

    pub(crate) fn route(&self, name: &str) -> Option<&Route> {
        self.routes.get(name)
    }

    /// The routes whose ports are open.
    pub(crate) fn open_routes(&self) -> impl Iterator<Item = &Route> {
        let is_missing = |route: &Route| self.missing.iter().any(|(name, ..)| *name == route.name);
        self.routes.values().filter(move |route| !is_missing(route))
    }

    /// Applies a route. Returns whether its target changed or it was removed.
    pub(crate) fn change(&mut self, route: Route, out: &mut Out) -> bool {
        let old = self.routes.remove(&route.name);
        if old.as_ref().map_or(0, |old| old.port) != route.port {
            self.drop_listeners(&route.name, out);
            if route.port > 0 {
                for (ip, must) in self.bind.clone() {
                    self.listen(&route, ip, must, out);
                }
            }
        }
        let moved = old.is_some_and(|old| old.target != route.target) || route.port == 0;
        if route.port > 0 {
            self.routes.insert(route.name.clone(), route);
        }
        moved
    }

    /// Closes a route's listeners.
    pub(crate) fn drop_listeners(&mut self, name: &str, out: &mut Out) {
        for (token, _) in self.listeners.extract_if(.., |_, (of, ..)| of == name) {
            out.act(Action::Unlisten { token });
        }
        self.missing.retain(|(of, ..)| of != name);
    }

    fn listen(&mut self, route: &Route, ip: IpAddr, must: bool, out: &mut Out) {
        self.count += 1;
        let token = Token(self.count);
        self.listeners.insert(token, (route.name.clone(), ip, must));
        let on = ListenOn::Tcp(SocketAddr::new(ip, route.port));
        out.act(Action::Listen { token, on, backlog: self.backlog });
    }

    /// Returns when failed listeners are retried.
    pub(crate) fn again(&self) -> Option<Instant> {
        self.again
    }

    /// Retries the failed listeners if they are due.
    pub(crate) fn retry_failed(&mut self, now: Instant, out: &mut Out) {
        if self.again.take_if(|again| *again <= now).is_none() {
            return;
        }
        for (name, ip, must) in std::mem::take(&mut self.missing) {
            if let Some(route) = self.routes.get(&name).cloned() {
                self.warned.insert(name);
                self.listen(&route, ip, must, out);
            }
        }
    }

    /// Schedules a retry of a failed listener. Returns the warning to log, the first time only.
    pub(crate) fn failed(&mut self, token: Token, why: NetError, now: Instant) -> Option<String> {
        let (name, ip, must) = self.listeners.remove(&token)?;
        let port = self.routes.get(&name)?.port;
        let missing = matches!(why, NetError::AddressNotAvailable | NetError::Other(_));
        if !must && missing {
            return None;
        }
        self.missing.push((name.clone(), ip, must));
        self.again = Some(now + RETRY_DELAY);
        (!self.warned.remove(&name)).then(|| {
            format!(
                "Failed listening on port {port} (tcp): {why}. Clients are not forwarded to the \
                 primary of '{name}'. Free the port, or configure another one as the proxy port"
            )
        })
    }
}
