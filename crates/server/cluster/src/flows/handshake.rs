//! Adding nodes by handshake (CLUSTER MEET), and removing them.

use crate::NodeId;
use crate::cluster::Cluster;
use crate::members::{Member, MemberKey, NodeAddress};
use core::net::IpAddr;
use machine::{ConnId, Level, Now, Out};
use wire::bus::{Header, HeartbeatKind, flag};

/// The maximum number of concurrent handshakes started by incoming MEET packets.
const MAX_INBOUND_HANDSHAKES: usize = 128;

impl Cluster {
    /// Starts a handshake with an address, unless one is in progress.
    pub(crate) fn start_handshake(&mut self, now: Now, ip: IpAddr, port: u16, bus_port: u16) {
        let address = NodeAddress { ip: alloc::format!("{ip}"), port, bus_port, other_port: 0 };
        self.add_handshake_node(now, address, flag::MEET);
    }

    fn add_handshake_node(&mut self, now: Now, address: NodeAddress, flags: u16) {
        let busy = self.members.others().any(|(_, member)| {
            let same =
                member.address().ip == address.ip && member.address().bus_port == address.bus_port;
            same && member.is(flag::HANDSHAKE)
        });
        if busy {
            return;
        }
        let id = NodeId::random(|| self.rng.next_u64());
        let mut member = Member::new(id, flag::HANDSHAKE | flags, now.mono);
        member.set_address(address);
        self.members.add(member);
    }

    /// Handles a MEET from an unknown node: starts a handshake to verify its address.
    pub(crate) fn handle_meet(&mut self, now: Now, conn: ConnId, header: &Header) {
        let greeted = |member: &Member| member.is(flag::HANDSHAKE) && !member.is(flag::MEET);
        if self.members.others().filter(|(_, member)| greeted(member)).count()
            >= MAX_INBOUND_HANDSHAKES
        {
            return;
        }
        let address = self.sender_address(conn, header);
        self.add_handshake_node(now, address, 0);
    }

    /// Learns this node's IP from the local address of an inbound link.
    pub(crate) fn learn_own_address(&mut self, conn: ConnId, touch: HeartbeatKind, out: &mut Out) {
        let local = self.links.get(conn).and_then(|link| link.local);
        let me = self.members.me_mut();
        // The address in nodes.conf may be from before a move. A local peer does not show it.
        let is_first = local.is_some_and(|ip| !ip.to_canonical().is_loopback())
            && !core::mem::replace(&mut self.links.has_seen_own_address, true);
        let wanted = touch == HeartbeatKind::Meet || me.address().ip.is_empty() || is_first;
        if let Some(ip) = local
            && wanted
            && self.config.announce.ip.is_none()
        {
            let ip = alloc::format!("{ip}");
            if me.address().ip != ip {
                out.log(Level::Warning, format_args!("IP address for this node updated to {ip}"));
                me.set_address(NodeAddress { ip, ..me.address().clone() });
            }
        }
    }

    /// Checks the sender's ID on an outbound link, and completes a handshake. Returns whether to
    /// process the packet.
    pub(crate) fn verify_sender(
        &mut self,
        now: Now,
        conn: ConnId,
        sender: Option<MemberKey>,
        header: &Header,
        out: &mut Out,
    ) -> bool {
        let Some(key) = self.links.get(conn).and_then(|link| link.to) else { return true };
        let id = NodeId(header.sender);
        let ourselves = id == self.members.me().id();
        let Some(member) = self.members.get_mut(key) else { return false };
        if member.is(flag::HANDSHAKE) {
            if sender.is_some() || ourselves {
                // The node is already known, or is this node.
                let address = self.sender_address(conn, header);
                self.drop_member(key, out);
                if let Some(known) = sender {
                    self.update_address(known, address, out);
                }
                return false;
            }
            member.set(flag::HANDSHAKE | flag::MEET, false);
            member.set(header.flags & (flag::PRIMARY | flag::REPLICA), true);
            member.times.last_received = Some(now.mono);
            self.members.rename(key, id);
            self.readmit(now, id, out);
            out.log(Level::Debug, format_args!("Handshake with node {id} completed."));
            self.refresh_known_peer(now, key, header);
            return true;
        }
        if member.id() != id {
            // Another node answers there now. A name may yet resolve to the right one.
            member.resolved = None;
            if !member.address().is_name() {
                member.set(flag::NO_ADDRESS, true);
                member.set_address(NodeAddress::default());
            }
            self.unlink(key, out);
            self.displaced(now, key, out);
            return false;
        }
        true
    }

    /// Lifts the ban of a new member, on all nodes at once: a replica that some do not know could
    /// not replace its primary.
    pub(crate) fn readmit(&mut self, now: Now, id: NodeId, out: &mut Out) {
        if self.forgotten.readmit(id) {
            self.broadcast_pong(now, out);
        }
    }

    fn refresh_known_peer(&mut self, now: Now, key: MemberKey, header: &Header) {
        if let Some(member) = self.members.get_mut(key) {
            member.times.last_received = Some(now.mono);
            member.set_config_epoch(member.config_epoch().max(header.config_epoch));
        }
        self.epochs.observe(header.current_epoch);
    }

    /// Removes a member with its link and slots.
    pub(crate) fn drop_member(&mut self, key: MemberKey, out: &mut Out) {
        self.disconnect_member(key, out);
        if let Some(member) = self.members.get(key) {
            self.admission.end_exemption(member.id());
        }
        self.slots.forget(key, &mut self.members);
        self.reports.forget(key);
        self.exits.forget(key);
        self.grantor.forget(key);
        self.members.remove(key);
    }
}
