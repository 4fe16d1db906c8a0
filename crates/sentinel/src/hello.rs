//! What Sentinels tell each other of themselves and of the primary, every two seconds: on a channel
//! of the servers, where they find each other, and directly.

use crate::address::Address;
use crate::events::{About, PRIMARY};
use crate::failover::Stage;
use crate::group::{Fellow, Group};
use crate::link::Link;
use crate::sentinel::{Peer, Sentinel};
use crate::vote::EPOCHS;
use core::net::IpAddr;
use machine::{Instant, Level, Out};

/// So many addresses under our own id are told apart.
const MOST_NAMES: usize = 64;

/// One such message.
struct Hello<'a> {
    /// Who says it, and from where.
    id: &'a str,
    at: (&'a str, u16),
    epoch: u64,
    /// The group, and its primary since an epoch.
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
            epoch: epoch.parse().ok().filter(|epoch| *epoch < EPOCHS)?,
            group,
            primary: (host, primary_port.parse().ok()?),
            config_epoch: config_epoch.parse().ok().filter(|epoch| *epoch < EPOCHS)?,
        })
    }
}

impl Sentinel {
    /// What we say of a group, to one who sees us at this address.
    pub(crate) fn hello(&mut self, group: &Group, local: Option<IpAddr>) -> String {
        let settings = &self.settings;
        let ip = match (settings.announce_ip.as_str(), local) {
            ("", Some(local)) => local.to_canonical().to_string(),
            (ip, _) => ip.into(),
        };
        let port =
            if settings.announce_port > 0 { settings.announce_port } else { self.place.port };
        let (id, epoch) = (&settings.id, settings.epoch);
        let primary = group.address();
        let (host, name) = (primary.shown(settings.announce_names), &group.name);
        let known = (ip.clone(), port);
        let text = format!(
            "{ip},{port},{id},{epoch},{name},{host},{},{}",
            primary.port, group.config_epoch
        );
        self.known_as.insert(known);
        text
    }

    /// A message of a Sentinel, or our own: we hear ourselves on the channel.
    pub(crate) fn greeted(&mut self, text: &[u8], now: Instant, out: &mut Out) {
        let text = String::from_utf8_lossy(text);
        let Some(hello) = Hello::read(&text) else { return };
        if hello.id == self.settings.id {
            return self.suspect_copy(hello.at, out);
        }
        self.with(hello.group, |sentinel, group| sentinel.hear(&hello, group, now, out));
    }

    /// Somebody has our id: both count as one, and no majority is what it seems.
    fn suspect_copy(&mut self, (ip, port): (&str, u16), out: &mut Out) {
        if self.known_as.len() < MOST_NAMES && self.known_as.insert((ip.into(), port)) {
            let text = format_args!(
                "The Sentinel at {ip}:{port} has our id: its sentinel.conf is a copy of one that \
                 was in use. Stop it, take the line 'sentinel myid' out of its file, and start it \
                 again: until then both count as one"
            );
            out.log(Level::Warning, text);
        }
    }

    fn hear(&mut self, hello: &Hello<'_>, group: &mut Group, now: Instant, out: &mut Out) {
        let (host, port) = hello.at;
        let names = self.settings.resolve_names;
        let Some(address) = Address::told(host, port, names) else { return };
        let is_known = group.fellows.contains_key(hello.id)
            && self.peers.get(hello.id).is_some_and(|peer| peer.address.is_same(&address));
        if !is_known {
            self.meet(hello.id, address.clone(), group, now, out);
        }
        self.see_epoch(hello.epoch, group, out);
        let (host, port) = hello.primary;
        if Address::told(host, port, names).is_some() {
            self.wires.names.refresh(host, now, out);
            let primary = self.wires.names.locate(host, port, group);
            let from = About::Fellow(hello.id, &address);
            if group.config_epoch < hello.config_epoch {
                group.config_epoch = hello.config_epoch;
                self.state.save();
                self.believe(primary, from, group, now, out);
            } else if group.config_epoch == hello.config_epoch {
                self.settle_tie(primary, from, group, now, out);
            }
        }
        if let Some(fellow) = group.fellows.get_mut(hello.id) {
            fellow.heard = now;
        }
    }

    /// Takes over what another Sentinel says of the primary.
    fn believe(
        &mut self,
        primary: Address,
        from: About<'_>,
        group: &mut Group,
        now: Instant,
        out: &mut Out,
    ) {
        // A failover of ours that is not quite over has been followed by another one, which may
        // have replaced the primary that we have made by the old one.
        if let Some(failover) = group.failover.as_mut().filter(|ours| ours.is_decided()) {
            failover.stage = Stage::Over;
            self.take_over_if_due(group, now, out);
        }
        if !group.primary.address.is_same(&primary) {
            self.event((Level::Warning, "+config-update-from"), (group, from), "", out);
            self.follow_switch(group, primary, now, out);
        }
    }

    /// Two failovers had the same epoch: one that a person wants needs no votes, and may be led on
    /// the other side of a cut. The primary with the higher address is the one that counts.
    fn settle_tie(
        &mut self,
        theirs: Address,
        from: About<'_>,
        group: &mut Group,
        now: Instant,
        out: &mut Out,
    ) {
        let place = |address: &Address| Some((address.ip.parse::<IpAddr>().ok()?, address.port));
        let (Some(other), Some(own)) = (place(&theirs), place(group.address())) else { return };
        // Before the first failover there is what people have set, one Sentinel after the other.
        if group.config_epoch == 0 || other == own || theirs.is_same(group.address()) {
            return;
        }
        if other > own {
            return self.believe(theirs, from, group, now, out);
        }
        // A redis-sentinel gives way to a higher epoch alone.
        self.see_epoch(self.settings.epoch + 1, group, out);
        group.config_epoch = self.settings.epoch;
        self.state.save();
        group.hurry_hello();
    }

    /// A Sentinel that we have not known, or not there.
    fn meet(&mut self, id: &str, address: Address, group: &mut Group, now: Instant, out: &mut Out) {
        let (host, port) = (address.host.as_str(), address.port);
        let moved = group.fellows.remove(id).is_some();
        let there = |(other, peer): (&String, &Peer)| {
            (other != id && peer.address.is_same(&address)).then(|| other.clone())
        };
        if moved {
            let more = format!(" ip {host} port {port} for {id}");
            self.event((Level::Notice, "+sentinel-address-switch"), (group, PRIMARY), &more, out);
        } else if let Some(other) = self.peers.iter().find_map(there) {
            // Whoever was there is not any more.
            let about = About::Fellow(&other, &address);
            self.event((Level::Notice, "+sentinel-invalid-addr"), (group, about), "", out);
            group.fellows.remove(&other);
            self.groups.values_mut().for_each(|group| drop(group.fellows.remove(&other)));
            self.leave_peers(&[other], group, out);
        }
        match self.peers.get_mut(id) {
            Some(peer) if peer.address.is_same(&address) => {}
            Some(peer) => {
                peer.address = address.clone();
                peer.link.close(&mut self.wires, out);
            }
            None => {
                let peer = Peer { address: address.clone(), link: Link::new(false, now) };
                self.peers.insert(id.into(), peer);
            }
        }
        group.fellows.insert(id.into(), Fellow::new(now));
        let about = About::Fellow(id, &address);
        let others = self.groups.values().filter(|group| group.fellows.contains_key(id)).count();
        if !moved {
            self.event((Level::Notice, "+sentinel"), (group, about), "", out);
        } else if others > 0 {
            let more = format!(" {others} additional matching instances");
            self.event((Level::Notice, "+sentinel-address-update"), (group, about), &more, out);
        }
        self.state.save();
    }

    /// Closes the links to Sentinels that watch no group any more that we watch; `group` is one
    /// that is being changed.
    pub(crate) fn leave_peers(&mut self, ids: &[String], group: &Group, out: &mut Out) {
        for id in ids {
            let watches = |group: &Group| group.fellows.contains_key(id);
            if watches(group) || self.groups.values().any(watches) {
                continue;
            }
            if let Some(mut peer) = self.peers.remove(id) {
                peer.link.close(&mut self.wires, out);
            }
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::sentinel::{Place, Setup};
    use crate::settings::{Settings, Words};
    use machine::Stopwatch;

    /// A Sentinel with this file, and nobody to talk to.
    pub(crate) fn sentinel(text: &str) -> Sentinel {
        let words = |line: &str| line.split(' ').map(|word| word.into()).collect();
        let lines: Vec<Words> = text.lines().map(words).collect();
        let place = Place { port: 26379, ..Place::default() };
        let settings = Settings::read(&lines, &|_| true).expect("settings");
        let mut sentinel = Sentinel::new(Setup { settings, place, seed: 7 });
        sentinel.begin(Instant(0));
        sentinel
    }

    #[test]
    fn who_is_not_done_with_a_failover_hears_of_the_next_one() {
        let mut sentinel = sentinel("monitor db 10.0.0.1 1 2\nknown-replica db 10.0.0.2 1");
        let (now, mut out) = (Instant(0), Out::new(Stopwatch::Virtual(0)));
        let word = "10.0.0.2:1";
        sentinel.with("db", |sentinel, group| {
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
        sentinel.greeted(hello.as_bytes(), now, &mut out);
        let db = &sentinel.groups["db"];
        assert_eq!((db.address().host.as_str(), db.config_epoch), ("10.0.0.1", 2));
        assert!(db.failover.is_none() && db.replicas.contains_key(word));
    }

    #[test]
    fn two_primaries_of_one_epoch_are_one_before_long() {
        let (now, mut out) = (Instant(0), Out::new(Stopwatch::Virtual(0)));
        let hello = |id: &str, primary: &str, epoch: u64| {
            format!("10.0.0.9,26379,{},{epoch},db,{primary},1,{epoch}", id.repeat(40))
        };
        for (own, named, epoch) in [("10.0.0.3", "10.0.0.3", 6), ("10.0.0.1", "10.0.0.2", 5)] {
            let mut sentinel = sentinel(&format!("monitor db {own} 1 2\nconfig-epoch db 5"));
            sentinel.greeted(hello("f", "10.0.0.2", 5).as_bytes(), now, &mut out);
            let db = &sentinel.groups["db"];
            assert_eq!((db.address().host.as_str(), db.config_epoch), (named, epoch));
        }
        // What people set is not argued about.
        let mut sentinel = sentinel("monitor db 10.0.0.1 1 2");
        sentinel.greeted(hello("f", "10.0.0.2", 0).as_bytes(), now, &mut out);
        assert_eq!(sentinel.groups["db"].address().host, "10.0.0.1");
    }
}
