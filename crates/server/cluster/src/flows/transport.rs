//! Switches the bus between plaintext and TLS while the cluster runs.
//!
//! Nodes are switched one at a time. A link that has the previous transport is *outdated*: it stays
//! in use until the peer accepts a connection with the new one. A packet lists first the client
//! port that has the transport of its link, so both ends agree on the ports meanwhile.

use crate::NodeId;
use crate::bus::Probe;
use crate::cluster::Cluster;
use crate::members::{Member, MemberKey, NodeAddress};
use alloc::vec::Vec;
use core::mem::swap;
use machine::{ConnId, Now, Out};
use wire::bus::{Body, Packet};

impl Cluster {
    /// Applies a change of `tls-cluster`.
    pub(crate) fn switch_transport(&mut self) {
        for key in self.members.keys() {
            let Some(member) = self.members.get_mut(key) else { continue };
            let mut address = member.address().clone();
            swap(&mut address.port, &mut address.other_port);
            member.set_address(address);
        }
        self.links.abandon_attempts(None);
        self.view.dirty = true;
    }

    pub(crate) fn is_outdated(&self, conn: ConnId) -> bool {
        self.links.get(conn).is_some_and(|link| link.tls != self.config.transport.tls)
    }

    /// Tries the new transport with each member whose outbound link is outdated, and closes the
    /// links that have been replaced.
    pub(crate) fn replace_outdated_links(&mut self, now: Now, out: &mut Out) {
        let outdated = self.links.iter().filter(|(conn, _)| self.is_outdated(*conn));
        let outbound = outdated.filter_map(|(conn, link)| Some((conn, link.to?)));
        for (conn, key) in outbound.collect::<Vec<_>>() {
            match self.members.get(key).and_then(Member::conn) {
                Some(current) if current == conn => {
                    self.links.abandon_attempts(Some((key, Probe::Replacement)));
                    self.probe(key, Probe::Replacement, out);
                }
                Some(current) if self.lease.awaits(current) => {}
                Some(_) => {
                    // The peer has answered on the new link, so it cannot take this for a crash.
                    self.lease.keep_after_close(conn);
                    self.drop_conn(now, conn, out);
                }
                None => self.drop_conn(now, conn, out),
            }
        }
    }

    /// Handles a member that has accepted the new transport. Returns whether the connection is
    /// still needed. The outdated link stays open for now: closing it would void its lease grant.
    pub(crate) fn accept_replacement(&mut self, now: Now, key: MemberKey, out: &mut Out) -> bool {
        let Some(member) = self.members.get(key) else { return false };
        let is_needed = member.conn().is_some_and(|conn| self.is_outdated(conn));
        if is_needed && member.boot.is_none() {
            // Redis and Valkey keep their outbound links when they switch.
            self.close_links(now, member.id(), (false, true), out);
        }
        is_needed
    }

    /// This node's primary, with the port that `tls-replication` selects.
    pub(crate) fn replication_target(&self) -> Option<(NodeId, NodeAddress)> {
        let (_, primary) = self.members.my_primary()?;
        let (tcp, tls) = primary.address().ports(self.config.transport.tls);
        let port = if self.config.transport.tls_replication { tls } else { tcp };
        Some((primary.id(), NodeAddress { port, other_port: 0, ..primary.address().clone() }))
    }
}

/// Converts a packet between the port order of an outdated link and that of this node.
pub(crate) fn swap_client_ports(packet: &mut Packet) {
    swap(&mut packet.header.port, &mut packet.header.plain_port);
    if let Body::Touch { gossip, .. } = &mut packet.body {
        for entry in gossip.iter_mut() {
            swap(&mut entry.port, &mut entry.plain_port);
        }
    }
}
