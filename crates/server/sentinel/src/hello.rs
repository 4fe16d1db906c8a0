//! Hello messages, by which Sentinels discover each other and spread the primary's address. They
//! are sent every two seconds, on the servers' hello channel and directly to peers.

use crate::address::Address;
use crate::events::{PRIMARY, Subject};
use crate::failover::FailoverStage;
use crate::group::{Group, PeerState};
use crate::link::Link;
use crate::sentinel::{Peer, Sentinel};
use crate::vote::EPOCH_LIMIT;
use core::net::IpAddr;
use machine::{Instant, Level, Out};

/// The maximum number of addresses tracked for this Sentinel's own ID.
const MAX_OWN_ADDRESSES: usize = 64;

/// A parsed hello message.
struct Hello<'a> {
    /// The sender's ID and address.
    id: &'a str,
    at: (&'a str, u16),
    epoch: u64,
    /// The group's name, its primary and its config epoch.
    group: &'a str,
    primary: (&'a str, u16),
    config_epoch: u64,
}

impl<'a> Hello<'a> {
    fn read(text: &'a str) -> Option<Self> {
        let words: Vec<&str> = text.split(',').collect();
        let [ip, port, id, epoch, group, host, primary_port, config_epoch] = words[..] else {
            return None;
        };
        Some(Hello {
            id,
            at: (ip, port.parse().ok()?),
            epoch: epoch.parse().ok().filter(|epoch| *epoch < EPOCH_LIMIT)?,
            group,
            primary: (host, primary_port.parse().ok()?),
            config_epoch: config_epoch.parse().ok().filter(|epoch| *epoch < EPOCH_LIMIT)?,
        })
    }
}

impl Sentinel {
    /// Formats the hello for a group. `local` is the local address of the link.
    pub(crate) fn hello(&mut self, group: &Group, local: Option<IpAddr>) -> String {
        let settings = &self.settings;
        let ip = match (settings.announce_ip.as_str(), local) {
            ("", Some(local)) => local.to_canonical().to_string(),
            (ip, _) => ip.into(),
        };
        let port = if settings.announce_port > 0 {
            settings.announce_port
        } else {
            self.server_config.port
        };
        let (id, epoch) = (&settings.id, settings.epoch);
        let primary = group.address();
        let (host, name) = (primary.announced_host(settings.announce_names), &group.name);
        let known = (ip.clone(), port);
        let text = format!(
            "{ip},{port},{id},{epoch},{name},{host},{},{}",
            primary.port, group.config_epoch
        );
        self.connections.known_as.insert(known);
        text
    }

    /// Handles a hello message. The channel also returns this Sentinel's own.
    pub(crate) fn handle_hello(&mut self, text: &[u8], now: Instant, out: &mut Out) {
        let text = String::from_utf8_lossy(text);
        let Some(hello) = Hello::read(&text) else { return };
        if hello.id == self.settings.id {
            return self.warn_duplicate_id(hello.at, out);
        }
        self.with_group(hello.group, |sentinel, group| {
            sentinel.process_hello(&hello, group, now, out)
        });
    }

    /// Warns if another Sentinel uses this one's ID: the two would count as one voter.
    fn warn_duplicate_id(&mut self, (ip, port): (&str, u16), out: &mut Out) {
        if self.connections.known_as.len() < MAX_OWN_ADDRESSES
            && self.connections.known_as.insert((ip.into(), port))
        {
            let text = format_args!(
                "The Sentinel at {ip}:{port} has the same ID as this one, so both count as one \
                 voter: its sentinel.conf was copied from a Sentinel in use. Stop it, remove the \
                 'sentinel myid' line from its file, and restart it"
            );
            out.log(Level::Warning, text);
        }
    }

    fn process_hello(&mut self, hello: &Hello<'_>, group: &mut Group, now: Instant, out: &mut Out) {
        let (host, port) = hello.at;
        let names = self.settings.resolve_names;
        let Some(address) = Address::accept(host, port, names) else { return };
        let is_known = group.peers.contains_key(hello.id)
            && self.peers.get(hello.id).is_some_and(|peer| peer.address.is_same(&address));
        if !is_known {
            self.add_peer(hello.id, address.clone(), group, now, out);
        }
        self.adopt_epoch(hello.epoch, group, out);
        let (host, port) = hello.primary;
        if Address::accept(host, port, names).is_some() {
            self.connections.names.refresh(host, now, out);
            let primary = self.connections.names.locate(host, port, group);
            let from = Subject::Peer(hello.id, &address);
            if group.config_epoch < hello.config_epoch {
                group.config_epoch = hello.config_epoch;
                self.state.save();
                self.adopt_primary(primary, from, group, now, out);
            } else if group.config_epoch == hello.config_epoch {
                self.settle_tie(primary, from, group, now, out);
            }
        }
        if let Some(sender) = group.peers.get_mut(hello.id) {
            sender.hello_received = now;
            sender.has_sent_hello = true;
        }
        for peer in group.peers.values_mut() {
            peer.predecessors.retain(|id| id != hello.id);
        }
    }

    /// Adopts the primary that another Sentinel announces.
    fn adopt_primary(
        &mut self,
        primary: Address,
        from: Subject<'_>,
        group: &mut Group,
        now: Instant,
        out: &mut Out,
    ) {
        // A later failover has overtaken this one, and may have promoted the old primary again.
        if let Some(failover) = group.failover.as_mut().filter(|ours| ours.is_decided()) {
            failover.stage = FailoverStage::Over;
            self.switch_if_finished(group, now, out);
        }
        if !group.primary.address.is_same(&primary) {
            self.event(Level::Warning, "+config-update-from", group, from, "", out);
            self.follow_switch(group, primary, now, out);
        }
    }

    /// Resolves two failovers with the same epoch, which can happen because SENTINEL FAILOVER needs
    /// no votes and may run across a partition. The primary with the higher address wins.
    fn settle_tie(
        &mut self,
        announced: Address,
        from: Subject<'_>,
        group: &mut Group,
        now: Instant,
        out: &mut Out,
    ) {
        let socket_address =
            |address: &Address| Some((address.ip.parse::<IpAddr>().ok()?, address.port));
        let (Some(other), Some(own)) =
            (socket_address(&announced), socket_address(group.address()))
        else {
            return;
        };
        // In epoch 0 the difference comes from an operator configuring one Sentinel at a time.
        if group.config_epoch == 0 || other == own || announced.is_same(group.address()) {
            return;
        }
        if other > own {
            return self.adopt_primary(announced, from, group, now, out);
        }
        // Redis Sentinel yields only to a higher epoch.
        self.adopt_epoch(self.settings.epoch + 1, group, out);
        group.config_epoch = self.settings.epoch;
        self.state.save();
        group.hurry_hello();
    }

    /// Records a Sentinel that is new or has changed its address.
    fn add_peer(
        &mut self,
        id: &str,
        address: Address,
        group: &mut Group,
        now: Instant,
        out: &mut Out,
    ) {
        let (host, port) = (address.host.as_str(), address.port);
        let moved = group.peers.remove(id).is_some();
        let there = |(other, peer): (&String, &Peer)| {
            (other != id && peer.address.is_same(&address)).then(|| other.clone())
        };
        let replaced = self.peers.iter().find_map(there);
        let has_replaced = replaced.is_some();
        if moved {
            let more = format!(" ip {host} port {port} for {id}");
            self.event(Level::Notice, "+sentinel-address-switch", group, PRIMARY, &more, out);
        } else if let Some(other) = replaced {
            // The Sentinel that had this address is gone.
            let about = Subject::Peer(&other, &address);
            self.event(Level::Notice, "+sentinel-invalid-addr", group, about, "", out);
            group.peers.remove(&other);
            self.groups.values_mut().for_each(|group| drop(group.peers.remove(&other)));
            self.drop_unused_peers(&[other], group, out);
        }
        match self.peers.get_mut(id) {
            Some(peer) if peer.address.is_same(&address) => {}
            Some(peer) => {
                peer.address = address.clone();
                peer.link.close(&mut self.connections, out);
            }
            None => {
                let peer = Peer { address: address.clone(), link: Link::new(false, now) };
                self.peers.insert(id.into(), peer);
            }
        }
        let is_additional = !moved && !has_replaced;
        let predecessors = if is_additional { self.missing_peers(group, now) } else { Vec::new() };
        group.peers.insert(id.into(), PeerState { predecessors, ..PeerState::new(now) });
        let about = Subject::Peer(id, &address);
        let others = self.groups.values().filter(|group| group.peers.contains_key(id)).count();
        if !moved {
            self.event(Level::Notice, "+sentinel", group, about, "", out);
        } else if others > 0 {
            let more = format!(" {others} additional matching instances");
            self.event(Level::Notice, "+sentinel-address-update", group, about, &more, out);
        }
        self.state.save();
    }

    /// The peers that do not seem to run, although they need not count as down yet. One that fails
    /// only after another has joined is not replaced, or a minority could become a majority.
    fn missing_peers(&self, group: &Group, now: Instant) -> Vec<String> {
        let is_silent =
            |peer: &Peer| peer.link.has_exited() || peer.link.silence(now) > self.periods.ping;
        let missing = group.peers.iter().filter(|(id, state)| {
            !state.has_sent_hello || self.peers.get(*id).is_some_and(is_silent)
        });
        missing.map(|(id, _)| id.clone()).collect()
    }

    /// Forgets a peer that is down, if another has joined while it was missing. Replaced Sentinels
    /// would otherwise count as voters until no majority is left. One that returns joins again.
    pub(crate) fn forget_replaced_peer(&mut self, group: &mut Group, out: &mut Out) {
        let (down, up): (Vec<_>, Vec<_>) =
            group.peers.iter().partition(|(_, peer)| peer.sdown.now.is_some());
        let pair = down.iter().find_map(|(old, _)| {
            let (new, _) = up.iter().find(|(_, newer)| newer.predecessors.contains(old))?;
            Some(((*old).clone(), (*new).clone()))
        });
        let Some((old, new)) = pair else { return };
        group.peers.remove(&old);
        group.peers.entry(new.clone()).and_modify(|peer| peer.predecessors.clear());
        let text =
            format_args!("Forgetting Sentinel {old} of '{}', which {new} has replaced", group.name);
        out.log(Level::Notice, text);
        self.drop_unused_peers(&[old], group, out);
        self.state.save();
    }

    /// Closes the links to those of `ids` that share no group with this Sentinel any more. `group`
    /// is temporarily outside `self.groups`.
    pub(crate) fn drop_unused_peers(&mut self, ids: &[String], group: &Group, out: &mut Out) {
        for id in ids {
            let watches = |group: &Group| group.peers.contains_key(id);
            if watches(group) || self.groups.values().any(watches) {
                continue;
            }
            if let Some(mut peer) = self.peers.remove(id) {
                peer.link.close(&mut self.connections, out);
            }
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::sentinel::{ServerConfig, Setup};
    use crate::settings::{Settings, Words};
    use machine::Stopwatch;

    /// A Sentinel with this configuration and no connections.
    pub(crate) fn sentinel(text: &str) -> Sentinel {
        let words = |line: &str| line.split(' ').map(|word| word.into()).collect();
        let lines: Vec<Words> = text.lines().map(words).collect();
        let socket_address = ServerConfig { port: 26379, ..ServerConfig::default() };
        let settings = Settings::read(&lines, &|_| true).expect("settings");
        let mut sentinel = Sentinel::new(Setup { settings, server: socket_address, seed: 7 });
        sentinel.begin(Instant(0));
        sentinel
    }

    #[test]
    fn a_sentinel_still_in_a_failover_accepts_the_next_one() {
        let mut sentinel = sentinel("monitor db 10.0.0.1 1 2\nknown-replica db 10.0.0.2 1");
        let (now, mut out) = (Instant(0), Out::new(Stopwatch::Virtual(0)));
        let word = "10.0.0.2:1";
        sentinel.with_group("db", |sentinel, group| {
            sentinel.start_failover(group, true, now, &mut out);
            if let Some(failover) = &mut group.failover {
                failover.promoted = Some(word.into());
            }
            sentinel.promoted(group, now, &mut out);
        });
        assert_eq!(sentinel.groups["db"].address().host, "10.0.0.2");
        // By now the old primary is back, and has been made the primary again.
        let id = "f".repeat(40);
        let hello = format!("10.0.0.9,26379,{id},2,db,10.0.0.1,1,2");
        sentinel.handle_hello(hello.as_bytes(), now, &mut out);
        let db = &sentinel.groups["db"];
        assert_eq!((db.address().host.as_str(), db.config_epoch), ("10.0.0.1", 2));
        assert!(db.failover.is_none() && db.replicas.contains_key(word));
    }

    #[test]
    fn two_primaries_of_one_epoch_converge_to_one() {
        let (now, mut out) = (Instant(0), Out::new(Stopwatch::Virtual(0)));
        let hello = |id: &str, primary: &str, epoch: u64| {
            format!("10.0.0.9,26379,{},{epoch},db,{primary},1,{epoch}", id.repeat(40))
        };
        for (own, named, epoch) in [("10.0.0.3", "10.0.0.3", 6), ("10.0.0.1", "10.0.0.2", 5)] {
            let mut sentinel = sentinel(&format!("monitor db {own} 1 2\nconfig-epoch db 5"));
            sentinel.handle_hello(hello("f", "10.0.0.2", 5).as_bytes(), now, &mut out);
            let db = &sentinel.groups["db"];
            assert_eq!((db.address().host.as_str(), db.config_epoch), (named, epoch));
        }
        // Addresses configured by an operator are left alone.
        let mut sentinel = sentinel("monitor db 10.0.0.1 1 2");
        sentinel.handle_hello(hello("f", "10.0.0.2", 0).as_bytes(), now, &mut out);
        assert_eq!(sentinel.groups["db"].address().host, "10.0.0.1");
    }
}
