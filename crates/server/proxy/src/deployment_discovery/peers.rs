//! Resolves the names of a deployment's servers, and keeps the latest answer of each server.

use super::DeploymentConfig;
use crate::poller::Poller;
use connector::{Credentials, Target};
use core::net::IpAddr;
use machine::{Action, Event, Instant, Level, Out, Span, Token};
use wire::proxied::{HOLD_POPS, RouteReply};
use wire::value::Value;

/// How often a name is resolved again.
const RESOLVE_INTERVAL: Span = Span::secs(1);
/// The token of a name's lookup is this plus its index.
const LOOKUPS: u64 = 1 << 60;

/// An entry of `--deployment`.
struct Name {
    target: Target,
    /// `None` until the first lookup has ended. A failed lookup keeps the earlier addresses.
    addresses: Option<Vec<IpAddr>>,
    is_resolving: bool,
}

struct Server {
    poller: Poller,
    route: Option<RouteReply>,
    /// The failure that was logged last.
    logged: String,
}

pub(super) struct Peers {
    names: Vec<Name>,
    next_lookup: Instant,
    /// The servers that the others have named. They are polled even if no entry leads to them.
    members: Vec<Target>,
    servers: Vec<Server>,
    credentials: Option<Credentials>,
    tls: bool,
    tokens: u64,
}

pub(super) fn show(Target { host, port }: &Target) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

impl Peers {
    pub(super) fn new(config: &DeploymentConfig) -> Self {
        let name = |target: &Target| Name {
            target: target.clone(),
            addresses: target.host.parse().ok().map(|ip| vec![ip]),
            is_resolving: false,
        };
        Peers {
            names: config.peers.iter().map(name).collect(),
            next_lookup: Instant(0),
            members: Vec::new(),
            servers: Vec::new(),
            credentials: config.credentials.clone(),
            tls: config.connects_with_tls,
            tokens: 0,
        }
    }

    /// Whether every server has answered or failed at least once.
    pub(super) fn has_asked_all(&self) -> bool {
        self.names.iter().all(|name| name.addresses.is_some())
            && self.servers.iter().all(|server| server.poller.outcome.is_some())
    }

    /// Whether no server has answered, and at least one has refused the credentials.
    pub(super) fn reject_credentials(&self) -> bool {
        let rejects = |server: &Server| match &server.poller.outcome {
            Some(Ok(Value::Error(text))) => {
                text.starts_with(b"WRONGPASS") || text.starts_with(b"NOAUTH")
            }
            _ => false,
        };
        self.answers().next().is_none() && self.servers.iter().any(rejects)
    }

    pub(super) fn answers(&self) -> impl Iterator<Item = (&Target, &RouteReply)> {
        self.servers
            .iter()
            .filter_map(|server| Some((&server.poller.target, server.route.as_ref()?)))
    }

    /// Takes the members from the answer that names the latest primary. That primary is polled
    /// even when it is down, to notice another server at its address.
    pub(super) fn set_members(&mut self, route: &RouteReply, out: &mut Out) {
        let target = |(host, port): &(String, u16)| Target { host: host.clone(), port: *port };
        let members = Vec::from_iter(route.primary.iter().chain(&route.members).map(target));
        if members != self.members {
            self.members = members;
            self.update_servers(out);
        }
    }

    /// Makes each poll ask the primary to hold its blocking pops.
    pub(super) fn request_pop_hold(&mut self, now: Instant, out: &mut Out) {
        for server in &mut self.servers {
            server.poller.set_request(&["DEPLOYMENT", "ROUTE", HOLD_POPS], now, out);
        }
    }

    pub(super) fn deadline(&self) -> Instant {
        self.servers.iter().map(|server| server.poller.next).fold(self.next_lookup, Instant::min)
    }

    /// Handles an event if it concerns a lookup, a poll or a timer, and returns whether it did.
    pub(super) fn handle(&mut self, event: &Event<'_>, now: Instant, out: &mut Out) -> bool {
        match *event {
            Event::Resolved { token: Token(token @ LOOKUPS..), addresses } => {
                self.resolved((token - LOOKUPS) as usize, addresses, out);
            }
            Event::Wake => self.wake(now, out),
            _ if self.servers.iter_mut().any(|server| server.poller.handle(event, now, out)) => {}
            _ => return false,
        }
        self.servers.iter_mut().for_each(|server| server.read_outcome(out));
        true
    }

    fn wake(&mut self, now: Instant, out: &mut Out) {
        if self.next_lookup <= now {
            self.next_lookup = now + RESOLVE_INTERVAL;
            for (name, token) in self.names.iter_mut().zip(LOOKUPS..) {
                let host = name.target.host.clone();
                if host.parse::<IpAddr>().is_err()
                    && !std::mem::replace(&mut name.is_resolving, true)
                {
                    out.act(Action::Resolve { token: Token(token), host });
                }
            }
            self.update_servers(out);
        }
        for server in &mut self.servers {
            server.poller.wake(&mut self.tokens, now, out);
        }
    }

    fn resolved(&mut self, index: usize, addresses: &[IpAddr], out: &mut Out) {
        let Some(name) = self.names.get_mut(index) else { return };
        name.is_resolving = false;
        if name.addresses.is_none() && addresses.is_empty() {
            let host = &name.target.host;
            out.log(Level::Warning, format_args!("Cannot resolve '{host}'. Check --deployment"));
        }
        if name.addresses.is_none() || !addresses.is_empty() {
            name.addresses = Some(addresses.to_vec());
            self.update_servers(out);
        }
    }

    fn update_servers(&mut self, out: &mut Out) {
        let mut wanted = self.members.clone();
        for Name { target, addresses, .. } in &self.names {
            let at = |ip: &IpAddr| Target { host: ip.to_string(), port: target.port };
            wanted.extend(addresses.iter().flatten().map(at));
        }
        for mut server in self.servers.extract_if(.., |own| !wanted.contains(&own.poller.target)) {
            server.poller.close(out);
        }
        for target in wanted {
            if self.servers.iter().all(|server| server.poller.target != target) {
                let words = ["DEPLOYMENT", "ROUTE"];
                let poller = Poller::new(target, self.credentials.as_ref(), self.tls, &words);
                self.servers.push(Server { poller, route: None, logged: String::new() });
            }
        }
    }
}

impl Server {
    /// Reads its latest answer, and logs a failure once.
    fn read_outcome(&mut self, out: &mut Out) {
        let route = match &self.poller.outcome {
            None => return,
            Some(Ok(Value::Error(error))) => Err(explain(&String::from_utf8_lossy(error))),
            Some(Ok(value)) => {
                RouteReply::read(value).ok_or_else(|| "is no Holdfast server".into())
            }
            Some(Err(why)) => Err(why.clone()),
        };
        let why = route.as_ref().err().cloned().unwrap_or_default();
        if why != self.logged && !why.is_empty() {
            out.log(Level::Warning, format_args!("Server {} {why}", show(&self.poller.target)));
        }
        (self.route, self.logged) = (route.ok(), why);
    }
}

/// What an error reply to DEPLOYMENT ROUTE means, with the next step.
fn explain(error: &str) -> String {
    if error.starts_with("NOAUTH") {
        "requires a password. Set REDISCLI_AUTH, or use --pass and --user".into()
    } else if error.starts_with("WRONGPASS") {
        format!("answers: {error} Restart this proxy with a current password in REDISCLI_AUTH")
    } else if error.starts_with("ERR unknown subcommand") {
        wire::release::TOO_OLD.into()
    } else if error.starts_with("ERR unknown") || error.contains("in no deployment") {
        "is in no deployment. Use --cluster or --sentinel for it".into()
    } else {
        format!("answers: {error}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deployment_without_the_subcommand_has_to_be_upgraded() {
        assert_eq!(explain("ERR unknown subcommand 'ROUTE'"), wire::release::TOO_OLD);
        assert!(explain("ERR unknown command 'DEPLOYMENT'").starts_with("is in no deployment"));
    }
}
