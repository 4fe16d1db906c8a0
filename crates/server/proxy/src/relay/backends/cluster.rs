//! The proxy's slot map of a cluster, and parsing of CLUSTER SLOTS and redirects.

use super::deployment::Deployment;
use crate::reads::ReplicaPreference;
use crate::relay::config::Seeds;
use crate::relay::links::Links;
use crate::relay::login::{Login, LoginId, Logins};
use crate::relay::merge::is_error;
use crate::relay::request::{PendingRequest, Recipient};
use connector::{DeploymentMap, ShardRoute, SlotMap, Target};
use machine::{Address, Instant, Level, Out, Span};
use std::collections::BTreeMap;
use wire::proxied::SCRIPT_NOT_RUN;
use wire::request::encode;
use wire::slot::SLOTS;
use wire::value::{self, Value};

/// The slot map of a cluster and its refresh state.
#[derive(Default)]
pub(crate) struct Cluster {
    front: u16,
    seeds: Seeds,
    login: Option<LoginId>,
    /// The owner of each slot, or [`NO_OWNER`] if unknown.
    owners: Vec<u32>,
    /// The servers that own slots.
    pub(super) servers: Vec<u32>,
    /// One slot of each such server, in an order that is stable across failovers.
    pub(super) shards: Vec<u16>,
    /// Incremented whenever a slot changes owner.
    pub(super) version: u32,
    /// That version, and when the timeout check first saw it.
    noticed: (u32, Instant),
    refresh: SlotRefresh,
    /// The slot map of the node that embeds this proxy. If set, no other node is queried.
    own_map: Option<Vec<u8>>,
    /// The primaries that a proxy without such a node has last logged.
    logged: Vec<u32>,
    /// Present if that node's deployment shares its settings.
    pub(super) deployment: Option<Deployment>,
}

/// State of the periodic CLUSTER SLOTS query.
#[derive(Default)]
struct SlotRefresh {
    /// When the next query is sent.
    due: Instant,
    /// When the outstanding query was sent.
    asked: Option<Instant>,
    /// Number of queries so far; used to rotate through the nodes.
    count: usize,
    /// Consecutive failed queries.
    failures: u32,
}

const NO_OWNER: u32 = u32::MAX;
/// Normal refresh interval.
const REFRESH_INTERVAL: Span = Span::secs(10);
/// Minimum delay before another refresh.
const MIN_REFRESH_DELAY: Span = Span::millis(50);
/// Timeout after which the next node is queried.
const REFRESH_TIMEOUT: Span = Span::secs(1);

impl Cluster {
    pub(super) fn new(seeds: &Seeds, front: u16) -> Self {
        Cluster { front, seeds: seeds.clone(), owners: vec![NO_OWNER; SLOTS], ..Cluster::default() }
    }

    /// For how long, at least, no slot has changed its owner.
    pub(super) fn map_age(&mut self, now: Instant) -> Span {
        if self.noticed.0 != self.version {
            self.noticed = (self.version, now);
        }
        now.since(self.noticed.1)
    }

    pub(super) fn deadline(&self) -> Instant {
        self.refresh.due
    }

    /// Resets the slot map if the seeds have changed.
    pub(crate) fn set_seeds(&mut self, seeds: Seeds, logins: &mut Logins) {
        if self.seeds != seeds {
            if let Some(login) = self.login {
                logins.release(login);
            }
            *self = Cluster { version: self.version + 1, ..Cluster::new(&seeds, self.front) };
        }
    }

    /// Follows a change of the port of the node that embeds this proxy.
    pub(crate) fn set_seed_port(&mut self, port: u16) {
        for node in &mut self.seeds.nodes {
            node.port = port;
        }
    }

    /// Keeps the slot map of the node that embeds this proxy, for all later refreshes.
    pub(crate) fn set_own_map(&mut self, map: &SlotMap, node: Address, links: &mut Links) {
        self.own_map = Some(map.reply.clone());
        links.set_own_node(map, &self.seeds.nodes, node);
        links.set_logs_replies(map.deployment.is_some());
        match map.deployment.as_ref().zip(self.seeds.nodes.first()) {
            Some((map, seed)) => {
                self.deployment.get_or_insert_default().update(map, (self.front, &seed.host), links)
            }
            None => self.deployment = None,
        }
    }

    /// Returns the servers that own slots, or the seeds while there are none.
    pub(crate) fn primaries(&self, links: &mut Links) -> Vec<u32> {
        if !self.servers.is_empty() {
            return self.servers.clone();
        }
        self.seeds.nodes.iter().map(|seed| links.server_index(seed, self.front)).collect()
    }

    /// Returns the login for the proxy's own queries.
    pub(crate) fn login(&mut self, logins: &mut Logins) -> LoginId {
        let credentials = self.seeds.credentials.clone();
        *self
            .login
            .get_or_insert_with(|| logins.acquire(&Login { credentials, ..Login::default() }))
    }

    #[inline]
    pub(crate) fn owner(&self, slot: u16) -> Option<u32> {
        self.owners.get(usize::from(slot)).copied().filter(|server| *server != NO_OWNER)
    }

    /// Schedules an early refresh because the slot map may be stale.
    pub(crate) fn refresh_soon(&mut self, now: Instant) {
        let soon =
            self.refresh.asked.map_or(now + MIN_REFRESH_DELAY, |asked| asked + REFRESH_TIMEOUT);
        self.refresh.due = self.refresh.due.min(soon);
    }

    /// Returns whether a refresh is due, and if so marks it as started.
    pub(super) fn start_refresh(&mut self, now: Instant) -> bool {
        if self.refresh.due > now {
            return false;
        }
        self.refresh.asked = Some(now);
        self.refresh.due = now + REFRESH_TIMEOUT;
        self.refresh.count += 1;
        true
    }

    /// Sends CLUSTER SLOTS to the next node in rotation, preferably one that is answering.
    pub(crate) fn refresh(&mut self, links: &mut Links, now: Instant, out: &mut Out) {
        if let (Some(map), Some(node)) = (self.own_map.clone(), self.seeds.nodes.first()) {
            let node = links.server_index(node, self.front);
            return self.slots_received(node, &map, links, now, out);
        } else if self.seeds.is_embedded {
            return;
        }
        let known = self.servers.iter().map(|server| links.target(*server));
        let mut nodes: Vec<&Target> = known.chain(&self.seeds.nodes).collect();
        let stalled = links.iter().filter(|(_, link)| link.is_stalled());
        let stalled: Vec<&Target> = stalled.map(|(_, link)| links.target(link.server)).collect();
        if nodes.iter().any(|node| !stalled.contains(node)) {
            nodes.retain(|node| !stalled.contains(node));
        }
        let Some(&target) = nodes.get(self.refresh.count % nodes.len().max(1)) else { return };
        let server = links.server_index(&target.clone(), self.front);
        let mut request = Vec::new();
        encode(&["CLUSTER", "SLOTS"], &mut request);
        let login = self.login(links.logins());
        let pending = PendingRequest::query(Recipient::SlotMap(server), &request, now);
        links.send(server, login, pending, &request, out);
    }

    /// Asks each primary of a deployment to hold its blocking pops.
    #[cold]
    pub(crate) fn request_pop_hold(&mut self, links: &mut Links, now: Instant, out: &mut Out) {
        let mut request = Vec::new();
        encode(&["DEPLOYMENT", "ROUTE", wire::proxied::HOLD_POPS], &mut request);
        let login = self.login(links.logins());
        for &server in &self.servers {
            let pending = PendingRequest::query(Recipient::PopHold, &request, now);
            links.send(server, login, pending, &request, out);
        }
    }

    /// Handles a server's reply to CLUSTER SLOTS, which is empty if the connection was lost.
    #[cold]
    pub(crate) fn slots_received(
        &mut self,
        server: u32,
        reply: &[u8],
        links: &mut Links,
        now: Instant,
        out: &mut Out,
    ) {
        let ranges = read(reply, links.target(server), &self.seeds.replicas).unwrap_or_default();
        if self.seeds.is_deployment && !ranges.is_empty() {
            let shards = ranges.iter().map(|(_, _, shard)| shard.clone()).collect();
            let map = DeploymentMap { shards, forwards_passwords: true };
            self.deployment.get_or_insert_default().update(&map, (self.front, ""), links);
            links.set_logs_replies(true);
        }
        let with_index = |(first, last, shard): SlotRange| {
            (first, last, links.server_index(&shard.primary, self.front))
        };
        let ranges: Vec<_> = ranges.into_iter().map(with_index).collect();
        if !ranges.is_empty() {
            self.set_slots(&ranges, now);
            return self.log_new_primaries(links, out);
        }
        if is_error(reply) && self.refresh.failures == 0 {
            let why = String::from_utf8_lossy(&reply[1..]);
            let why = why.trim_end();
            let advice = if why.starts_with("NOAUTH") { " Give the proxy a password." } else { "" };
            let text = format_args!("Cannot read the cluster's slot map: {why}{advice}");
            out.log(Level::Warning, text);
        }
        self.refresh.asked = None;
        self.refresh.due = now + Span(MIN_REFRESH_DELAY.0 << self.refresh.failures.min(5));
        self.refresh.failures += 1;
    }

    /// Shows a failover in the log of `holdfast proxy --deployment`.
    fn log_new_primaries(&mut self, links: &Links, out: &mut Out) {
        if !self.seeds.is_deployment || self.own_map.is_some() {
            return;
        }
        for server in self.servers.iter().filter(|server| !self.logged.contains(server)) {
            let Target { host, port } = links.target(*server);
            out.log(Level::Notice, format_args!("The primary of a shard is now {host}:{port}"));
        }
        self.logged.clone_from(&self.servers);
    }

    /// Applies a MOVED redirect.
    pub(super) fn moved(&mut self, slot: u16, server: u32) {
        if let Some(owner) = self.owners.get_mut(usize::from(slot))
            && *owner != server
        {
            *owner = server;
            self.version += 1;
            if !self.servers.contains(&server) {
                self.servers.push(server);
            }
        }
    }

    /// Replaces the slot map with these ranges and their owners.
    fn set_slots(&mut self, ranges: &[(u16, u16, u32)], now: Instant) {
        let mut owners = vec![NO_OWNER; SLOTS];
        for (first, last, server) in ranges {
            owners[usize::from(*first)..=usize::from(*last)].fill(*server);
        }
        if owners != self.owners {
            self.version += 1;
            self.owners = owners;
        }
        // Use each server's highest slot, because resharding tools migrate the lowest first.
        let mut highest = BTreeMap::new();
        for (_, last, server) in ranges {
            let slot = highest.entry(*server).or_insert(*last);
            *slot = (*slot).max(*last);
        }
        self.servers = highest.keys().copied().collect();
        self.shards = highest.into_values().collect();
        self.shards.sort_unstable();
        self.refresh.asked = None;
        self.refresh.failures = 0;
        self.refresh.due = now + REFRESH_INTERVAL;
    }
}

/// The first and the last slot of a range, and its nodes.
type SlotRange = (u16, u16, ShardRoute);

/// Parses a CLUSTER SLOTS reply. An empty host means that of `asked`.
fn read(reply: &[u8], asked: &Target, preference: &ReplicaPreference) -> Option<Vec<SlotRange>> {
    let (value, _) = value::decode(reply).ok()??;
    let Value::Array(ranges) = value.unattributed() else { return None };
    ranges.iter().map(|range| read_range(range, asked, preference)).collect()
}

fn read_range(range: &Value, asked: &Target, preference: &ReplicaPreference) -> Option<SlotRange> {
    let Value::Array(parts) = range else { return None };
    let [Value::Integer(first), Value::Integer(last), primary, replicas @ ..] = &parts[..] else {
        return None;
    };
    let slot = |slot: i64| u16::try_from(slot).ok().filter(|slot| usize::from(*slot) < SLOTS);
    let (first, last, primary) = (slot(*first)?, slot(*last)?, read_node(primary, asked)?);
    let replicas =
        replicas.iter().filter_map(|node| Some((read_node(node, asked)?, zone_of(node))));
    let replicas = preference.order(replicas.collect());
    (first <= last).then_some((first, last, ShardRoute { primary, is_failing: false, replicas }))
}

fn read_node(node: &Value, asked: &Target) -> Option<Target> {
    let [host, Value::Integer(port), ..] = node.items() else { return None };
    let host = match host.as_bytes() {
        None | Some(b"") => asked.host.clone(),
        Some(host) => String::from_utf8(host.to_vec()).ok()?,
    };
    Some(Target { host, port: u16::try_from(*port).ok()? })
}

/// The `availability-zone` among a node's metadata, which is a flat array in RESP2.
fn zone_of(node: &Value) -> String {
    let metadata = node.items().get(3).map_or(&[][..], Value::items);
    let mut pairs = metadata.as_chunks().0.iter();
    let zone = pairs.find(|[name, _]| name.as_bytes() == Some(b"availability-zone"));
    String::from_utf8_lossy(zone.and_then(|[_, zone]| zone.as_bytes()).unwrap_or_default()).into()
}

/// An error reply that calls for a retry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Redirect {
    /// MOVED: the slot has a new owner.
    Moved(u16, Target),
    /// ASK: send this request to the given node, preceded by ASKING.
    Ask(Target),
    /// A transient error: retry after a delay.
    Later,
}

/// Prefix of the error with which EXEC is rejected.
pub(crate) const DISCARDED: &str = "-EXECABORT Transaction discarded because of: ";

/// Transient errors. They must match exactly: a script may return a similar error after writing.
const TRANSIENT_ERRORS: [&str; 16] = [
    wire::proxied::NOT_IN_SYNC,
    wire::proxied::UNVERIFIED_USERS,
    wire::proxied::REJECTED_BY_PEERS,
    "TRYAGAIN Multiple keys request during rehashing of slot",
    "CLUSTERDOWN The cluster is down",
    "CLUSTERDOWN The cluster is down and only accepts read commands",
    "CLUSTERDOWN Hash slot not served",
    "LOADING Redis is loading the dataset in memory",
    "LOADING Valkey is loading the dataset in memory",
    "LOADING this primary does not know yet whether its data is current",
    "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
    "READONLY You can't write against a read only replica.",
    "ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 if a \
     replica is configured to be writable (which is not the default) writes to replicas are just \
     local and are not propagated.",
    "ERR WAITAOF cannot be used with replica instances. Please also note that writes to replicas \
     are just local and are not propagated.",
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
    // Redis 7.0 also returns this when the key has been migrated.
    "UNBLOCKED the stream key no longer exists",
];

/// Whether the node says that it has rejected a script, as only a node of a deployment does.
pub(crate) fn rejects_script(error: &[u8]) -> bool {
    error.trim_ascii_end().ends_with(SCRIPT_NOT_RUN.as_bytes())
}

/// Classifies an error reply. `None` means that it is passed to the client.
pub(crate) fn redirect(error: &[u8], asked: &Target) -> Option<Redirect> {
    let text = std::str::from_utf8(error).ok()?.trim_end();
    let text = text.strip_prefix(DISCARDED).or(text.strip_prefix('-'))?;
    let text = text.strip_suffix(SCRIPT_NOT_RUN).unwrap_or(text);
    let mut words = text.split(' ');
    match words.next()? {
        kind @ ("MOVED" | "ASK") => {
            let slot = words.next()?.parse().ok().filter(|slot| usize::from(*slot) < SLOTS)?;
            let (host, port) = words.next()?.rsplit_once(':')?;
            let host = if host.is_empty() { &asked.host } else { host };
            let target = Target { host: host.into(), port: port.parse().ok()? };
            Some(if kind == "MOVED" {
                Redirect::Moved(slot, target)
            } else {
                Redirect::Ask(target)
            })
        }
        _ => TRANSIENT_ERRORS.contains(&text).then_some(Redirect::Later),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(host: &str, port: u16) -> Target {
        Target { host: host.into(), port }
    }

    #[test]
    fn owners_are_read() {
        let read = |reply: &[u8], asked: &Target| read(reply, asked, &ReplicaPreference::default());
        let asked = target("10.0.0.9", 7000);
        let reply =
            b"*2\r\n*4\r\n:0\r\n:5460\r\n*4\r\n$8\r\n10.0.0.1\r\n:7001\r\n$2\r\nid\r\n*0\r\n\
            *3\r\n$8\r\n10.0.0.2\r\n:7002\r\n$2\r\nid\r\n\
            *3\r\n:5461\r\n:16383\r\n*3\r\n$0\r\n\r\n:7003\r\n$2\r\nid\r\n";
        let ranges = read(reply, &asked).expect("ranges");
        let (first, second) = (target("10.0.0.1", 7001), target("10.0.0.9", 7003));
        let shard = |primary, replicas| ShardRoute { primary, is_failing: false, replicas };
        let first = shard(first, vec![target("10.0.0.2", 7002)]);
        assert_eq!(ranges, [(0, 5460, first), (5461, 16383, shard(second, Vec::new()))]);
        assert_eq!(read(b"*1\r\n*3\r\n:0\r\n:16384\r\n*2\r\n$1\r\na\r\n:1\r\n", &asked), None);
        assert_eq!(read(b"-NOAUTH no\r\n", &asked), None);
    }

    #[test]
    fn redirects_are_parsed() {
        let asked = target("10.0.0.9", 7000);
        let read = |error: &str| redirect(format!("{error}\r\n").as_bytes(), &asked);
        assert_eq!(read("-MOVED 17 [::1]:7001"), Some(Redirect::Moved(17, target("[::1]", 7001))));
        assert_eq!(read("-MOVED 17 :7001"), Some(Redirect::Moved(17, target("10.0.0.9", 7001))));
        assert_eq!(read("-ASK 1 host:7001"), Some(Redirect::Ask(target("host", 7001))));
        assert_eq!(read("-CLUSTERDOWN The cluster is down"), Some(Redirect::Later));
        assert_eq!(read("-WRONGTYPE Operation against a key"), None);
        assert_eq!(read("-TRYAGAIN says a script that has counted"), None);
        assert_eq!(read("-READONLY You can't write to this document"), None);
        let discarded = format!("{DISCARDED}CLUSTERDOWN The cluster is down");
        assert_eq!(read(&discarded), Some(Redirect::Later));
    }

    #[test]
    fn only_one_slot_map_refresh_runs_at_a_time() {
        let seeds = Seeds { nodes: vec![target("a", 1)], ..Seeds::default() };
        let mut cluster = Cluster::new(&seeds, 0);
        let at = |millis| Instant(0) + Span::millis(millis);
        assert!(cluster.start_refresh(at(0)));
        cluster.refresh_soon(at(10));
        assert_eq!(cluster.refresh.due, at(1000), "nothing is due that would not be done");
        assert!(!cluster.start_refresh(at(999)));
        assert!(cluster.start_refresh(at(1000)));
        cluster.set_slots(&[(0, 16383, 4)], at(1001));
        assert_eq!((cluster.owner(16383), cluster.version), (Some(4), 1));
        cluster.moved(7, 5);
        assert_eq!(
            (cluster.owner(7), cluster.version, &cluster.servers[..]),
            (Some(5), 2, &[4, 5][..])
        );
        assert!(!cluster.start_refresh(at(2000)));
        cluster.refresh_soon(at(2000));
        assert!(!cluster.start_refresh(at(2000)));
        assert!(cluster.start_refresh(at(2050)));
    }
}
