//! Authenticates the links of a deployment's nodes, and refuses the packets of all other peers.

use crate::NodeId;
use crate::admission::{Handshake, Unproven};
use crate::bus::Link;
use crate::cluster::Cluster;
use crate::members::NodeAddress;
use crate::message::ToNode;
use alloc::string::ToString;
use alloc::vec::Vec;
use machine::{ConnId, Level, Now, Out};
use wire::bus::{Authentication, Body, Header, Packet, own_flag};
use wire::release::TOO_OLD;

impl Cluster {
    /// Processes a packet of `len` bytes if its link is admitted. Otherwise the packet waits for
    /// the link's handshake, or ends the link.
    pub(crate) fn admit_packet(
        &mut self,
        now: Now,
        conn: ConnId,
        packet: Packet,
        len: usize,
        out: &mut Out,
    ) {
        let sender = NodeId(packet.header.sender);
        if let Body::Authentication(step) = &packet.body {
            return self.advance_handshake(now, conn, sender, step, out);
        } else if self.links.is_scout(conn) {
            return self.drop_conn(now, conn, out);
        } else if is_from_older_release(&packet.header) {
            return self.refuse_release(now, conn, &packet.header, out);
        }
        if let Some(link) = self.links.open.get_mut(&conn) {
            link.can_authenticate = packet.header.has_own_flag(own_flag::AUTHENTICATES);
        }
        if self.config.is_declared || packet.header.has_own_flag(own_flag::DECLARED) {
            self.challenge(conn, out);
        }
        let is_admitted = self.admits(conn, Some(sender));
        let Some(link) = self.links.open.get_mut(&conn) else { return };
        if matches!(link.handshake, Handshake::Complete) {
            // Again with each packet, because the report of its previous process may arrive late.
            self.admission.end_exemption(sender);
        }
        if is_admitted {
            self.handle_packet(now, conn, packet, out);
        } else if matches!(link.handshake, Handshake::Idle) || !link.held.push(packet, len) {
            self.refuse_link(now, conn, Some(sender), out);
        }
    }

    /// Whether the peer of a link, which claims this node ID, may send and receive messages.
    pub(crate) fn admits(&self, conn: ConnId, peer: Option<NodeId>) -> bool {
        let Some(link) = self.links.get(conn) else { return false };
        if !self.config.is_declared || matches!(link.handshake, Handshake::Complete) {
            return true;
        }
        let is_known = link.to.is_some() || peer.is_some_and(|id| self.members.key(id).is_some());
        is_known && self.admission.awaits_adoption()
            || peer.is_some_and(|id| self.admission.is_exempt(id))
    }

    /// Begins the handshake of an inbound link, unless it has begun or the peer knows none.
    fn challenge(&mut self, conn: ConnId, out: &mut Out) {
        if let Some(link) = self.links.open.get_mut(&conn)
            && link.can_authenticate
            && !link.is_opened_here()
            && matches!(link.handshake, Handshake::Idle)
        {
            let challenge = self.admission.challenge(&mut link.handshake, self.announcer.boot);
            self.send(conn, &self.packet(Body::Authentication(challenge)), out);
        }
    }

    fn advance_handshake(
        &mut self,
        now: Now,
        conn: ConnId,
        sender: NodeId,
        step: &Authentication,
        out: &mut Out,
    ) {
        let Some(link) = self.links.open.get_mut(&conn) else { return };
        let (is_opener, boot) = (link.is_opened_here(), self.announcer.boot);
        let result = self.admission.advance(&mut link.handshake, step, is_opener, boot);
        let is_complete = matches!(link.handshake, Handshake::Complete);
        let held = is_complete.then(|| link.held.take());
        if is_complete {
            self.admission.end_exemption(sender);
        }
        match result {
            Ok(Some(answer)) => self.send(conn, &self.packet(Body::Authentication(answer)), out),
            Ok(None) => {}
            // The next packet repeats the handshake, in case a password has been corrected.
            Err(Unproven) if self.admits(conn, Some(sender)) => {}
            Err(Unproven) => self.refuse_link(now, conn, Some(sender), out),
        }
        for packet in held.into_iter().flatten() {
            if self.owns_conn(conn) {
                self.admit_packet(now, conn, packet, 0, out);
            }
        }
    }

    /// Authenticates the links of a running node that has been given the `deployment-*` directives.
    /// They would be closed when it joins.
    pub(crate) fn authenticate_open_links(&mut self, now: Now, out: &mut Out) {
        // Its flag makes the peers challenge the outbound links.
        self.broadcast_pong(now, out);
        for conn in self.links.open.keys().copied().collect::<Vec<_>>() {
            self.challenge(conn, out);
        }
    }

    /// Closes the link of a Holdfast node that lacks features on which the others rely.
    fn refuse_release(&mut self, now: Now, conn: ConnId, header: &Header, out: &mut Out) {
        if self.admission.take_release_log_turn(now.mono) {
            let NodeAddress { ip, port, .. } = self.sender_address(conn, header);
            out.log(
                Level::Warning,
                format_args!("Closing the cluster bus link with {ip}:{port}, which {TOO_OLD}"),
            );
        }
        self.drop_conn(now, conn, out);
    }

    /// Closes the link of a peer that is not admitted.
    pub(crate) fn refuse_link(
        &mut self,
        now: Now,
        conn: ConnId,
        peer: Option<NodeId>,
        out: &mut Out,
    ) {
        let Some(Link { remote, .. }) = self.links.get(conn) else { return };
        let address = remote.map(|ip| ip.to_string()).unwrap_or_default();
        let is_known = peer.is_some_and(|id| self.members.key(id).is_some());
        if is_known && self.admission.take_survey_turn(now.mono) {
            self.send_to_data_plane(ToNode::RefusedNode, out);
        }
        if self.admission.take_log_turn(now.mono) {
            let text = format_args!(
                "Closing the cluster bus link with {address}, which has not authenticated as a \
                 server of this deployment. If it is one, check its requirepass and masterauth"
            );
            out.log(Level::Warning, text);
        }
        self.drop_conn(now, conn, out);
    }
}

/// Whether the sender is a Holdfast node of release 0.2 or earlier. The packets of 0.3 look like
/// those of 0.4, so only a deployment can refuse that release, by its report.
fn is_from_older_release(header: &Header) -> bool {
    // UPGRADE(0.4): it lacks the flag AUTHENTICATES, which every later release sets.
    let is_previous = header.has_own_flag(own_flag::WITNESS_FAILOVER);
    header.holdfast.is_some() && !header.has_own_flag(own_flag::AUTHENTICATES) && !is_previous
}
