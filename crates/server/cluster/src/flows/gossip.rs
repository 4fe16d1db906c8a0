//! The gossip section of PING, PONG and MEET packets.

use crate::cluster::Cluster;
use crate::members::{Member, MemberKey, NodeAddress};
use crate::throttle::Throttle;
use crate::{NodeId, members::LinkState};
use alloc::vec::Vec;
use machine::{Level, Now, Out, Span, UnixMicros};
use wire::bus::{Gossip, flag, gossip_flag};

/// How far a gossiped PONG time may lie in the future (rounding, clock skew), in microseconds.
const TOLERANCE: u64 = 500_000;

/// The fewest random members in a gossip section.
const MIN_RANDOM: usize = 3;

impl Cluster {
    /// Builds a gossip section: random members, and all that are PFAIL, have exited or have been
    /// readmitted. As in Redis, a tenth of the members are chosen, unless the section `is_brief`.
    pub(crate) fn gossip(
        &mut self,
        now: Now,
        to: Option<MemberKey>,
        is_brief: bool,
    ) -> Vec<Gossip> {
        let fit = |member: &Member| {
            !member.is(flag::HANDSHAKE | flag::NO_ADDRESS | flag::PFAIL)
                && (member.conn().is_some() || member.slots() > 0)
        };
        let suspect = |member: &Member| {
            // A node without an address is not picked at random, yet its failure has to spread.
            let is_displaced =
                member.is(flag::NO_ADDRESS) && member.is(flag::FAIL) && member.is_voter();
            member.is(flag::PFAIL) && !member.is(flag::HANDSHAKE)
                || is_displaced
                || member.has_exited()
        };
        let (size, me) = (self.members.len(), self.members.my_key());
        let wanted = if is_brief { MIN_RANDOM } else { (size / 10).max(MIN_RANDOM) };
        let mut keys = self.gossip_candidates(wanted);
        keys.retain(|key| *key != me && Some(*key) != to && fit(self.members.known(*key)));
        let mut suspects = self.members.doubtful();
        suspects.retain(|key| *key != me && suspect(self.members.known(*key)));
        let wanted = wanted.min(keys.len());
        for at in 0..wanted {
            let other = at + self.rng.below((keys.len() - at) as u64) as usize;
            keys.swap(at, other);
        }
        keys.truncate(wanted);
        keys.append(&mut suspects);
        for (id, _) in self.forgotten.readmissions(now.mono) {
            let is_missing = |key: &MemberKey| Some(*key) != to && !keys.contains(key);
            keys.extend(self.members.key(id).filter(is_missing));
        }
        keys.iter().filter_map(|key| self.members.get(*key)).map(entry).collect()
    }

    /// All members or, in a large cluster, a sample of three times the `wanted` number.
    fn gossip_candidates(&mut self, wanted: usize) -> Vec<MemberKey> {
        let size = self.members.len();
        if !Throttle::applies(size) {
            return self.members.keys();
        }
        let sample =
            (0..3 * wanted).map(|_| self.members.key_at(self.rng.below(size as u64) as usize));
        let mut keys: Vec<MemberKey> = sample.collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// Processes the gossip section of a known sender.
    pub(crate) fn process_gossip(
        &mut self,
        now: Now,
        sender: MemberKey,
        all: &[Gossip],
        out: &mut Out,
    ) {
        for about in all {
            let id = NodeId(about.name);
            match self.members.key(id) {
                Some(key) if key != self.members.my_key() => {
                    self.gossip_of_known(now, sender, key, about, out);
                }
                Some(_) => {}
                None => self.gossip_of_unknown(now, about),
            }
        }
    }

    fn gossip_of_known(
        &mut self,
        now: Now,
        sender: MemberKey,
        key: MemberKey,
        about: &Gossip,
        out: &mut Out,
    ) {
        let ill = about.flags & (flag::FAIL | flag::PFAIL) != 0;
        if self.members.get(sender).is_some_and(Member::is_primary) {
            self.update_failure_report(now, sender, key, ill, out);
        }
        if self.members.me().primary() == Some(NodeId(about.name))
            && self.members.get(sender).is_some_and(|member| member.boot.is_some())
        {
            let has_exited = about.holdfast_flags & gossip_flag::GONE != 0;
            self.exits.on_report(key, sender, has_exited, now.mono);
            if has_exited && self.members.known(key).has_exited() {
                self.election.wake();
            }
        }
        let member = self.members.known_mut(key);
        if !ill && member.times.ping_sent.is_none() && !self.reports.is_reported(key) {
            let wall = u64::from(about.pong_received) * 1_000_000;
            if wall <= now.wall.0 + TOLERANCE && wall > member.times.pong_wall.0 {
                member.times.pong_wall = UnixMicros(wall);
                let age = Span::micros(now.wall.0.saturating_sub(wall));
                member.times.pong = machine::Instant(now.mono.0.saturating_sub(age.0));
            }
        }
        let known = member.is(flag::FAIL | flag::PFAIL) && !ill;
        if known
            && about.flags & flag::NO_ADDRESS == 0
            && *member.address() != gossiped_address(about)
        {
            member.set_address(gossiped_address(about));
            member.set(flag::NO_ADDRESS, false);
            self.unlink(key, out);
        }
    }

    fn gossip_of_unknown(&mut self, now: Now, about: &Gossip) {
        let id = NodeId(about.name);
        let forgotten = self.forgotten.contains(id, now.mono);
        if about.flags & (flag::NO_ADDRESS | flag::HANDSHAKE) != 0 || forgotten {
            return;
        }
        // Adopt only the role: failure flags are the sender's own view.
        let flags = about.flags & (flag::PRIMARY | flag::REPLICA | flag::NO_FAILOVER);
        let mut member = Member::new(id, flags, now.mono);
        member.set_address(gossiped_address(about));
        self.members.add(member);
    }

    /// Updates a member's address if it has changed, and reconnects if its bus has moved.
    pub(crate) fn update_address(&mut self, key: MemberKey, address: NodeAddress, out: &mut Out) {
        let member = self.members.known_mut(key);
        if *member.address() == address || address.ip.is_empty() {
            return;
        }
        // A change of a client port must not interrupt the link: while `tls-cluster` differs
        // between the two nodes, it could not be opened again.
        let has_same_bus =
            member.address().ip == address.ip && member.address().bus_port == address.bus_port;
        if has_same_bus && member.address().port == address.port {
            return member.set_address(address);
        }
        let (id, NodeAddress { ip, port, .. }) = (member.id(), &address);
        out.log(Level::Warning, format_args!("Address updated for node {id}, now {ip}:{port}"));
        member.set_address(address);
        member.set(flag::NO_ADDRESS, false);
        if !has_same_bus {
            // An attempt to reach the old address may take seconds to fail.
            if let LinkState::Connecting(_) = member.link {
                member.link = LinkState::None;
                self.links.abandon_attempts(Some((key, crate::bus::Probe::Bus)));
            }
            self.unlink(key, out);
        }
        self.view.dirty = true;
        if self.members.is_my_primary(key) {
            self.send_replication_target(out);
        }
    }
}

fn entry(member: &Member) -> Gossip {
    let address = member.address().clone();
    let ping = member.times.ping_sent.map_or(0, |_| member.times.ping_wall.secs());
    Gossip {
        name: member.id().0,
        ping_sent: ping as u32,
        pong_received: member.times.pong_wall.secs() as u32,
        ip: address.ip,
        port: address.port,
        bus_port: address.bus_port,
        flags: member.flags(),
        plain_port: address.other_port,
        holdfast_flags: if member.has_exited() { gossip_flag::GONE } else { 0 },
    }
}

fn gossiped_address(about: &Gossip) -> NodeAddress {
    NodeAddress {
        ip: about.ip.clone(),
        port: about.port,
        bus_port: about.bus_port,
        other_port: about.plain_port,
    }
}
