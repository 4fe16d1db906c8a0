//! Finds members whose addresses have changed: by their announced names, or by the deployment.

use crate::NodeId;
use crate::bus::{ConnectAttempt, Link, Probe};
use crate::cluster::Cluster;
use crate::members::{LinkState, Member, MemberKey, NodeAddress};
use alloc::string::String;
use core::net::{IpAddr, SocketAddr};
use machine::{Action, ConnId, Now, Out, Peer, Span, Token};
use wire::bus::{HeartbeatKind, flag};

/// The interval between lookups of the name of a member that has no link.
const LOOKUP_PERIOD: Span = Span::secs(1);

impl Cluster {
    /// Adds a member, or corrects its address. Unlike MEET, this cannot bring in a node of another
    /// cluster that has taken the address, because the link verifies the ID.
    pub(crate) fn introduce(
        &mut self,
        now: Now,
        id: NodeId,
        ip: String,
        (port, bus_port): (u16, u16),
        out: &mut Out,
    ) {
        let address = NodeAddress { ip, port, bus_port, other_port: 0 };
        match self.members.key(id) {
            Some(key) if key == self.members.my_key() => {}
            Some(key) => self.update_address(key, address, out),
            None if self.forgotten.given_up().contains(&id) => {}
            None => {
                let mut member = Member::new(id, flag::PRIMARY, now.mono);
                member.set_address(address);
                self.members.add(member);
                self.readmit(now, id, out);
                self.view.dirty = true;
            }
        }
    }

    /// Looks up the name of a member that has not answered for a while, or has no other address.
    pub(crate) fn look_up(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        let member = self.members.known_mut(key);
        let ip = &member.address().ip;
        let is_name = member.address().is_name();
        let name = if is_name { ip } else { &member.label().hostname };
        let is_silent = member.times.ping_sent.is_some_and(|at| now.mono.since(at) > LOOKUP_PERIOD);
        let is_due = member.times.looked_up.is_none_or(|at| now.mono.since(at) > LOOKUP_PERIOD);
        if name.is_empty() || !is_due || !(is_name || is_silent || ip.is_empty()) {
            return;
        }
        let host = name.clone();
        member.times.looked_up = Some(now.mono);
        self.links.abandon_attempts(Some((key, Probe::Name)));
        let scouts = self.links.iter().filter(|(_, link)| link.scouts_for == Some(key));
        scouts.for_each(|(conn, _)| out.close(conn));
        out.act(Action::Resolve { token: self.links.token(key, Probe::Name), host });
    }

    pub(crate) fn resolved(&mut self, now: Now, token: Token, found: &[IpAddr], out: &mut Out) {
        let Some(ConnectAttempt { to: key, .. }) = self.links.attempts.remove(&token) else {
            return;
        };
        let (Some(member), Some(&ip)) = (self.members.get_mut(key), found.first()) else { return };
        let own = &member.address().ip;
        if member.address().is_name() {
            let has_moved = member.resolved.replace(ip) != Some(ip);
            if has_moved && !matches!(member.link, LinkState::Up(..)) {
                self.connect(now, key, out);
            }
        } else if !found.iter().any(|ip| own.parse() == Ok(*ip)) {
            // A member whose address another node has taken has no port either.
            let port = Some(member.address().bus_port).filter(|port| *port != 0);
            let to = SocketAddr::new(ip, port.unwrap_or(self.config.bus_port));
            self.begin_attempt(key, Probe::Name, to, out);
        }
    }

    /// Sends one PING to the address of a member's host name. If that is the member, it learns this
    /// node's address from it and connects back. The name may also be that of a load balancer, so
    /// it never replaces the member's address by itself.
    pub(crate) fn scout(
        &mut self,
        now: Now,
        conn: ConnId,
        key: MemberKey,
        peer: &Peer,
        out: &mut Out,
    ) {
        let link = Link::new(now, None, peer, self.config.transport.tls);
        self.links.open.insert(conn, Link { scouts_for: Some(key), ..link });
        self.send_heartbeat(now, conn, HeartbeatKind::Ping, 0, out);
    }
}

impl NodeAddress {
    /// Whether `cluster-announce-ip` has given it a host name in place of an IP address.
    pub(crate) fn is_name(&self) -> bool {
        !self.ip.is_empty() && self.ip.parse::<IpAddr>().is_err()
    }
}
