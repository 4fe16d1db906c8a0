//! The addresses of host names.
//!
//! Look-ups are independent of connection attempts: a result is used however late it arrives, and a
//! name that stops resolving keeps its last addresses. A DNS outage is thus not a server outage.

use crate::address::{Address, parse_ip};
use crate::group::Group;
use crate::sentinel::Sentinel;
use core::net::IpAddr;
use machine::{Action, Instant, Level, Out, Span, Token};
use std::collections::BTreeMap;

/// The shortest time between look-ups of one name.
const INTERVAL: Span = Span::secs(1);
/// Clients and hello messages can mention any number of names.
const MAX_NAMES: usize = 1024;
/// Tokens of look-ups are at least this.
const LOOKUPS: u64 = 1 << 59;

/// The names that have been looked up, in lower case.
#[derive(Default, Debug)]
pub(crate) struct DnsCache {
    all: BTreeMap<String, DnsEntry>,
    count: u64,
}

#[derive(Default, Debug)]
struct DnsEntry {
    /// The result of the last successful look-up.
    addresses: Vec<IpAddr>,
    running: Option<Token>,
    finished: Option<Instant>,
    failed: bool,
}

impl DnsCache {
    /// Looks a host up, unless it is an IP address or was looked up a moment ago.
    pub(crate) fn refresh(&mut self, host: &str, now: Instant, out: &mut Out) {
        let finished = self.get(host).and_then(|name| name.finished);
        if parse_ip(host).is_none() && finished.is_none_or(|at| now.since(at) >= INTERVAL) {
            self.look_up(host, out);
        }
    }

    /// Starts a look-up unless one is running; whether one is running now.
    pub(crate) fn look_up(&mut self, host: &str, out: &mut Out) -> bool {
        if self.get(host).is_none() && self.all.len() >= MAX_NAMES {
            // Monitored servers keep their last address themselves.
            self.all.retain(|_, name| name.running.is_some());
            if self.all.len() >= MAX_NAMES {
                return false;
            }
        }
        let name = self.all.entry(host.to_ascii_lowercase()).or_default();
        if name.running.is_none() {
            self.count += 1;
            let token = *name.running.insert(Token(LOOKUPS + self.count));
            out.act(Action::Resolve { token, host: host.into() });
        }
        true
    }

    fn get(&self, host: &str) -> Option<&DnsEntry> {
        self.all.get(&host.to_ascii_lowercase())
    }

    /// The last known addresses of a name.
    pub(crate) fn addresses(&self, host: &str) -> &[IpAddr] {
        self.get(host).map_or(&[], |name| &name.addresses)
    }

    /// Whether the first look-up of a name is still running.
    pub(crate) fn is_pending(&self, host: &str) -> bool {
        self.get(host).is_some_and(|name| name.finished.is_none())
    }

    /// Where to connect for a server, the address that it last had first.
    pub(crate) fn candidates(&self, address: &Address) -> Vec<IpAddr> {
        let last = parse_ip(&address.ip);
        let mut candidates = self.addresses(&address.host).to_vec();
        candidates.sort_by_key(|ip| Some(*ip) != last);
        if candidates.is_empty() {
            candidates.extend(last);
        }
        candidates
    }

    /// Whether `host` and `port` refer to this server.
    pub(crate) fn refers_to(&self, host: &str, port: u16, server: &Address) -> bool {
        let resolved = parse_ip(&server.ip).is_some_and(|ip| self.addresses(host).contains(&ip));
        server.is(host, port) || port == server.port && resolved
    }

    /// `host` and `port` with an IP address, if one is known. Of several, it is the one that a
    /// server of the group has.
    pub(crate) fn locate(&self, host: &str, port: u16, group: &Group) -> Address {
        let mut address = Address::new(host, port);
        if address.is_hostname() {
            let mut servers = group.servers().map(|server| &server.address);
            let known = servers.find(|server| self.refers_to(host, port, server));
            let first = self.addresses(host).first().map(IpAddr::to_string);
            address.ip = known.map(|server| server.ip.clone()).or(first).unwrap_or_default();
        }
        address
    }

    /// Records the result of a look-up; its name, and whether it was the first for that name.
    fn finish(
        &mut self,
        token: Token,
        found: &[IpAddr],
        now: Instant,
        out: &mut Out,
    ) -> Option<(String, bool)> {
        let (host, name) = self.all.iter_mut().find(|(_, name)| name.running == Some(token))?;
        if !found.is_empty() {
            name.addresses = found.into();
        } else if !name.failed {
            let fallback = match name.addresses.first() {
                Some(ip) => format!("using its last address {ip}"),
                None => String::from("check the name and the DNS configuration"),
            };
            let text = format_args!("Failed to resolve hostname '{host}': {fallback}");
            out.log(Level::Warning, text);
        }
        (name.running, name.failed) = (None, found.is_empty());
        Some((host.clone(), name.finished.replace(now).is_none()))
    }
}

impl Sentinel {
    /// A look-up has ended.
    pub(crate) fn resolved(&mut self, token: Token, found: &[IpAddr], now: Instant, out: &mut Out) {
        let Some((host, is_first)) = self.connections.names.finish(token, found, now, out) else {
            return;
        };
        let servers = self.groups.values_mut().flat_map(Group::servers_mut);
        let servers = servers.map(|server| (&mut server.address, &mut server.link));
        let peers = self.peers.values_mut().map(|peer| (&mut peer.address, &mut peer.link));
        for (address, link) in servers.chain(peers) {
            if !address.host.eq_ignore_ascii_case(&host) || link.is_connected() {
                continue;
            }
            if is_first && address.ip.is_empty() {
                // The wait for the name server was not the server's silence.
                link.restart_timeout(now);
            }
            let is_current = parse_ip(&address.ip).is_some_and(|ip| found.contains(&ip));
            if let Some(ip) = found.first().filter(|_| !is_current) {
                address.ip = ip.to_string();
                link.reconnect(&mut self.connections, out);
                self.state.save();
            }
        }
        for name in self.groups.keys().cloned().collect::<Vec<String>>() {
            self.with_group(&name, |sentinel, group| {
                sentinel.locate_upstreams(group);
                sentinel.discover_replicas(group, now, out);
            });
        }
        self.finish_monitor_requests(&host, !found.is_empty(), now, out);
    }
}
