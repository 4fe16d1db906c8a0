//! Cluster bus connections: listening, connecting, framing and sending.

use super::transport::swap_client_ports;
use crate::NodeId;
use crate::bus::{ConnectAttempt, LISTENER, Link, Probe, TOKENS};
use crate::cluster::Cluster;
use crate::detection::Busy;
use crate::members::{LinkState, MemberKey};
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use machine::{Action, CloseReason, ConnId, Instant, Level, NetError, Now, Out, Peer, Span, Token};
use wire::bus::{
    Body, BusError, Header, HeartbeatKind, Packet, decode, encode, flag, frame, is_light,
    packet_flag, packet_type,
};

const BACKLOG: u32 = 511;
/// The maximum packet size in bytes; only Pub/Sub messages get this large.
const MAX_PACKET: usize = 64 << 20;
/// The maximum packet size from an unknown node: a header and thousands of gossip entries.
const MAX_UNKNOWN_PEER_PACKET: usize = 512 << 10;
/// The maximum number of open connections from unknown nodes.
const MAX_UNKNOWN_PEERS: usize = 256;

/// Event routing for a state machine that contains both planes.
impl Cluster {
    /// Whether events of this connection are the control plane's.
    pub fn owns_conn(&self, conn: ConnId) -> bool {
        self.links.open.contains_key(&conn)
    }

    /// Whether a listener or connection attempt belongs to the control plane.
    pub fn owns_token(token: Token) -> bool {
        token.0 >= TOKENS
    }
}

impl Cluster {
    pub(crate) fn listen(&self, out: &mut Out) {
        let at = SocketAddr::new(self.config.bind, self.config.bus_port);
        let on = self.config.tls_mode().at(at);
        out.act(Action::Listen { token: LISTENER, on, backlog: BACKLOG });
    }

    pub(crate) fn listen_failed(&self, token: Token, why: NetError, out: &mut Out) {
        if token == LISTENER {
            let port = self.config.bus_port;
            out.log(
                Level::Warning,
                format_args!("Failed listening on port {port} (cluster): {why}, aborting."),
            );
            out.act(Action::Exit { status: 1 });
        }
    }

    pub(crate) fn accepted(
        &mut self,
        now: Now,
        conn: ConnId,
        listener: Token,
        peer: &Peer,
        out: &mut Out,
    ) {
        if listener != LISTENER {
            return;
        }
        let mut unknown = core::mem::take(&mut self.links.unidentified);
        unknown.retain(|other| {
            *other != conn && self.owns_conn(*other) && self.is_unknown_peer(*other)
        });
        self.links.unidentified = unknown;
        if self.links.unidentified.len() >= MAX_UNKNOWN_PEERS {
            return out.close(conn);
        }
        self.links.unidentified.push(conn);
        let uses_tls = out.chose_tls().unwrap_or(self.config.transport.tls);
        self.links.open.insert(conn, Link::new(now, None, peer, uses_tls));
    }

    /// Records the peer of an inbound link. On a PING, closes that peer's older inbound links: they
    /// are left over from a host crash, and would hide that its links have ended. A MEET may arrive
    /// on a second link, which its sender closes.
    pub(crate) fn set_peer_id(
        &mut self,
        now: Now,
        conn: ConnId,
        header: &Header,
        body: &Body,
        out: &mut Out,
    ) {
        let id = NodeId(header.sender);
        let ping = matches!(body, Body::Touch { touch: HeartbeatKind::Ping, .. });
        if !self.links.set_peer_id(conn, id) || !ping {
            return;
        }
        // The peer closes an outdated link itself, once its replacement works.
        let of_it = self.links.iter().filter(|(_, link)| link.from == Some(id));
        let of_it = of_it.filter(|(other, _)| self.is_outdated(*other) == self.is_outdated(conn));
        let mut of_it: Vec<(Instant, ConnId)> =
            of_it.map(|(conn, link)| (link.established, conn)).collect();
        of_it.sort();
        of_it.pop();
        for (_, conn) in &of_it {
            self.drop_conn(now, *conn, out);
        }
        self.check_link_after_restart(now, header, !of_it.is_empty(), out);
    }

    /// Pings a member that has restarted, as its boot ID or a leftover link shows. After a host
    /// crash the link to it is left over too, and only a packet draws the reset. That must not be a
    /// vote or a message, and gossip can postpone the regular PING indefinitely.
    fn check_link_after_restart(
        &mut self,
        now: Now,
        header: &Header,
        had_leftover: bool,
        out: &mut Out,
    ) {
        let key = self.members.key(NodeId(header.sender));
        let Some(member) = key.and_then(|key| self.members.get(key)) else { return };
        let boot = header.holdfast.map(|own| own.boot_id);
        if (had_leftover || member.boot.is_some() && member.boot != boot)
            && let (Some(conn), None) = (member.conn(), member.times.ping_sent)
        {
            self.send_heartbeat(now, conn, HeartbeatKind::Ping, 0, out);
        }
    }

    /// Whether a connection is an inbound link from an unknown node.
    fn is_unknown_peer(&self, conn: ConnId) -> bool {
        let Some(link) = self.links.get(conn) else { return true };
        let known = |id| self.members.key(id).is_some();
        link.to.is_none() && !link.from.is_some_and(known)
    }

    /// Closes inbound links whose peer has not identified itself as a member in time.
    pub(crate) fn close_unidentified_links(&mut self, now: Now, out: &mut Out) {
        let timeout = self.config.timeout().max(Span::millis(1000));
        let old = |link: &Link| now.mono.since(link.established) > timeout;
        let silent = |(conn, link): &(&ConnId, &Link)| old(link) && self.is_unknown_peer(**conn);
        let conns: Vec<ConnId> =
            self.links.open.iter().filter(silent).map(|(conn, _)| *conn).collect();
        for conn in conns {
            self.drop_conn(now, conn, out);
        }
    }

    pub(crate) fn connected(
        &mut self,
        now: Now,
        conn: ConnId,
        token: Token,
        peer: &Peer,
        out: &mut Out,
    ) {
        let call = self.links.attempts.remove(&token);
        if let Some(ConnectAttempt { to: key, port: Probe::Name }) = call {
            return self.scout(now, conn, key, peer, out);
        }
        let Some(ConnectAttempt { to: key, port: port @ (Probe::Bus | Probe::Replacement) }) = call
        else {
            // An abandoned attempt, or a successful probe of the client port.
            if Self::owns_token(token) {
                out.close(conn);
            }
            return call.map_or((), |call| self.exits.on_connected(call.to));
        };
        if port == Probe::Replacement && !self.accept_replacement(now, key, out) {
            return out.close(conn);
        }
        self.exits.on_connected(key);
        let Some(member) = self.members.get_mut(key) else { return out.close(conn) };
        member.link = LinkState::Up(conn, now.mono);
        // A MEET may be lost with its link, so it is repeated until the handshake has ended.
        let meet = member.is(flag::MEET);
        let pending = (member.times.ping_sent, member.times.ping_wall);
        self.links.open.insert(conn, Link::new(now, Some(key), peer, self.config.transport.tls));
        self.send_heartbeat(
            now,
            conn,
            if meet { HeartbeatKind::Meet } else { HeartbeatKind::Ping },
            0,
            out,
        );
        if let Some(member) = self.members.get_mut(key)
            && pending.0.is_some()
        {
            // Keep the time of a PING that was lost with the previous link.
            (member.times.ping_sent, member.times.ping_wall) = pending;
        }
        self.send_mfstart(now, out);
        self.view.dirty = true;
    }

    pub(crate) fn connect_failed(&mut self, now: Now, token: Token, why: NetError, out: &mut Out) {
        let Some(ConnectAttempt { to: key, port }) = self.links.attempts.remove(&token) else {
            return;
        };
        if port == Probe::Bus
            && let Some(member) = self.members.get_mut(key)
        {
            member.link = LinkState::None;
            member.await_pong(now);
        }
        self.probe_failed(now, key, port, why, out);
    }

    pub(crate) fn closed(&mut self, now: Now, conn: ConnId, why: CloseReason, out: &mut Out) {
        let Some(Link { to, from, .. }) = self.links.open.remove(&conn) else { return };
        if let Some(key) = to {
            self.unlinked(now, conn, key);
        }
        if let Some(key) = to.or(from.and_then(|id| self.members.key(id))) {
            self.link_ended(now, key, to.is_some(), why, out);
        }
    }

    fn unlinked(&mut self, now: Now, conn: ConnId, key: MemberKey) {
        self.lease.on_closed(conn, key, &self.rules);
        let Some(member) = self.members.get_mut(key) else { return };
        if member.conn() == Some(conn) {
            member.link = LinkState::None;
            member.await_pong(now);
            self.view.dirty = true;
        }
    }

    /// Closes the outbound link to a member; the cron reconnects.
    pub(crate) fn unlink(&mut self, key: MemberKey, out: &mut Out) {
        let Some(member) = self.members.get_mut(key) else { return };
        if let Some(conn) = member.conn() {
            member.link = LinkState::None;
            self.links.open.remove(&conn);
            self.lease.on_closed(conn, key, &self.rules);
            out.close(conn);
        }
    }

    /// Closes a member's outbound link (`to`), inbound link (`from`), or both.
    pub(crate) fn close_links(
        &mut self,
        now: Now,
        id: NodeId,
        (to, from): (bool, bool),
        out: &mut Out,
    ) {
        let Some(key) = self.members.key(id) else { return };
        let cut = |(_, link): &(ConnId, &Link)| {
            (to && link.to == Some(key)) || (from && link.to.is_none() && link.from == Some(id))
        };
        let conns: Vec<ConnId> = self.links.iter().filter(cut).map(|(conn, _)| conn).collect();
        for conn in conns {
            self.drop_conn(now, conn, out);
        }
    }

    /// Starts connecting to a member's bus port.
    pub(crate) fn connect(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        self.links.abandon_attempts(Some((key, Probe::Bus)));
        if !self.probe(key, Probe::Bus, out) {
            // A member whose name does not resolve times out like any other.
            let named = self.members.get_mut(key).filter(|member| member.address().is_name());
            if let Some(member) = named {
                member.await_pong(now);
            }
            return;
        }
        if let Some(member) = self.members.get_mut(key) {
            member.link = LinkState::Connecting(now.mono);
            // Count the attempt as a PING, so that an unreachable node times out.
            member.await_pong(now);
        }
    }

    /// Starts connecting to one of a member's ports. Returns false if it has no valid address.
    pub(crate) fn probe(&mut self, key: MemberKey, port: Probe, out: &mut Out) -> bool {
        let Some(member) = self.members.get(key) else { return false };
        let address = member.address();
        let resolved = member.resolved.filter(|_| address.is_name());
        let Some(ip) = address.ip.parse::<IpAddr>().ok().or(resolved) else { return false };
        let number = match port {
            Probe::Clients if address.port == 0 => address.other_port,
            Probe::Clients => address.port,
            Probe::Bus | Probe::Replacement | Probe::Name => address.bus_port,
        };
        self.begin_attempt(key, port, SocketAddr::new(ip, number), out);
        true
    }

    pub(crate) fn begin_attempt(
        &mut self,
        key: MemberKey,
        port: Probe,
        to: SocketAddr,
        out: &mut Out,
    ) {
        let (token, from) = (self.links.token(key, port), self.config.transport.source);
        // A probe of the client port only asks whether the connection is refused.
        out.act(if self.config.transport.tls && port != Probe::Clients {
            Action::ConnectTls { token, to: alloc::vec![to], from, server_name: None }
        } else {
            Action::Connect { token, to, from }
        });
    }

    /// Closes the link to a removed member and cancels its connection attempts.
    pub(crate) fn disconnect_member(&mut self, key: MemberKey, out: &mut Out) {
        self.unlink(key, out);
        self.links.attempts.retain(|_, call| call.to != key);
        // An outdated link may still be open in addition to its replacement.
        for (conn, _) in self.links.open.extract_if(.., |_, link| link.to == Some(key)) {
            self.lease.on_closed(conn, key, &self.rules);
            out.close(conn);
        }
    }

    pub(crate) fn received(&mut self, now: Now, conn: ConnId, bytes: &[u8], out: &mut Out) {
        let mut at = 0;
        while self.links.open.contains_key(&conn) {
            let limit =
                if self.is_unknown_peer(conn) { MAX_UNKNOWN_PEER_PACKET } else { MAX_PACKET };
            match frame(&bytes[at..], limit) {
                Ok(Some(length)) if bytes.len() - at >= length => {
                    self.links.traffic.received(&bytes[at..at + length]);
                    let kind = packet_type(&bytes[at..at + length]);
                    let filter = self.links.filter;
                    let is_dropped = filter.drops_all || filter.packet_type == Some(kind);
                    let packet = &bytes[at..at + length];
                    at += length;
                    if is_light(packet) && !is_dropped {
                        self.handle_light_packet(now, conn, packet, out);
                        continue;
                    }
                    let packet = decode(packet);
                    match packet {
                        Ok(_) if is_dropped => {
                            self.drop_packet(now, conn, kind, out);
                        }
                        Ok(mut packet) => {
                            if self.is_outdated(conn) {
                                swap_client_ports(&mut packet);
                            }
                            self.admit_packet(now, conn, packet, length, out);
                        }
                        Err(error) => self.log_invalid_packet(conn, error, out),
                    }
                }
                Ok(_) => break,
                Err(error) => {
                    out.log(
                        Level::Warning,
                        format_args!("Bad message length or signature received: {error}"),
                    );
                    at = bytes.len();
                    self.drop_conn(now, conn, out);
                }
            }
        }
        out.consumed(at);
    }

    /// Drops a packet that matches the DEBUG filter.
    fn drop_packet(&mut self, now: Now, conn: ConnId, kind: u16, out: &mut Out) {
        out.log(Level::Warning, format_args!("Packet that matches debug drop filter"));
        if self.links.filter.closes {
            self.drop_conn(now, conn, out);
            let text = "Closing link for matching packet type";
            out.log(Level::Warning, format_args!("{text} {kind}"));
        }
    }

    /// Logs an invalid packet, once per connection to avoid flooding the log.
    pub(crate) fn log_invalid_packet(&mut self, conn: ConnId, error: BusError, out: &mut Out) {
        let Some(link) = self.links.open.get_mut(&conn) else { return };
        if !core::mem::replace(&mut link.logged_invalid, true) {
            out.log(Level::Warning, format_args!("Received invalid packet: {error}"));
        }
    }

    pub(crate) fn drop_conn(&mut self, now: Now, conn: ConnId, out: &mut Out) {
        self.closed(now, conn, CloseReason::Local, out);
        out.close(conn);
    }

    /// The link to a member, or else the latest one from it.
    pub(crate) fn link_with(&self, key: MemberKey) -> Option<ConnId> {
        let member = self.members.get(key)?;
        let inbound =
            || self.links.iter().filter(|(_, link)| link.from == Some(member.id())).last();
        member.conn().or_else(|| Some(inbound()?.0))
    }

    /// Queues a packet.
    pub(crate) fn send(&mut self, conn: ConnId, packet: &Packet, out: &mut Out) {
        let mut bytes = Vec::new();
        if self.is_outdated(conn) {
            let mut packet = packet.clone();
            swap_client_ports(&mut packet);
            encode(&packet, &mut bytes);
        } else {
            encode(packet, &mut bytes);
        }
        self.send_encoded(conn, &bytes, out);
    }

    /// Queues an encoded packet.
    pub(crate) fn send_encoded(&mut self, conn: ConnId, bytes: &[u8], out: &mut Out) {
        if self.health.busy() == Busy::Stuck || self.is_given_up() {
            return;
        }
        let waiting = out.queued(conn) as u64;
        let limit = self.config.send_buffer_limit();
        if waiting > limit {
            out.log(
                Level::Warning,
                format_args!(
                    "Freeing outbound cluster link: {waiting} bytes are queued, the limit is \
                     {limit} bytes (cluster-link-sendbuf-limit)"
                ),
            );
            self.links.traffic.overfull();
            return match self.links.get(conn).and_then(|link| link.to) {
                Some(key) => self.unlink(key, out),
                None => out.close(conn),
            };
        }
        self.links.traffic.sent(bytes);
        out.queue(conn, bytes);
    }

    /// Sends a packet to every connected node that has completed its handshake.
    pub(crate) fn broadcast(&mut self, packet: &Packet, out: &mut Out) {
        for conn in self.members.links().collect::<Vec<_>>() {
            self.send(conn, packet, out);
        }
    }

    /// Sends a PING, PONG or MEET with gossip.
    pub(crate) fn send_heartbeat(
        &mut self,
        now: Now,
        conn: ConnId,
        touch: HeartbeatKind,
        own_flags: u32,
        out: &mut Out,
    ) {
        if self.health.busy() == Busy::Stuck || self.is_given_up() {
            return;
        }
        let to = self.links.get(conn).and_then(|link| link.to);
        if touch != HeartbeatKind::Pong
            && let Some(member) = to.and_then(|key| self.members.get_mut(key))
        {
            member.times.ping_sent = Some(now.mono);
            member.times.ping_wall = now.wall;
            self.lease.on_ping(conn, now.mono);
        }
        let caller = self.links.get(conn).and_then(|link| link.from);
        let known = to.or(caller.and_then(|id| self.members.key(id)));
        // Voters ping each other for their leases, and a PONG on an outbound link announces a
        // change. With full gossip, that traffic would grow with the square of the cluster's size.
        let peer =
            known.and_then(|key| self.members.get(key)).filter(|member| member.boot.is_some());
        let is_announcement = to.is_some() && touch == HeartbeatKind::Pong;
        let is_brief = peer.is_some_and(|member| {
            is_announcement || member.is_voter() && self.members.me().is_voter()
        });
        let gossip = self.gossip(now, to, is_brief);
        let extensions = self.extensions(now, conn, known);
        let body = Body::Touch { touch, gossip, extensions };
        let mut header = self.header(own_flags);
        // Set even without extensions, to announce support for them.
        header.packet_flags[0] |= packet_flag::EXTENSIONS;
        let packet = Packet { header, body };
        self.send(conn, &packet, out);
    }

    pub(crate) fn ping_all(&mut self, now: Now, links: Vec<ConnId>, out: &mut Out) {
        for conn in links {
            self.send_heartbeat(now, conn, HeartbeatKind::Ping, 0, out);
        }
    }

    /// Pings every voter that is linked.
    pub(crate) fn ping_voters(&mut self, now: Now, out: &mut Out) {
        let voters = self.members.others().filter(|(_, member)| member.is_voter());
        self.ping_all(now, voters.filter_map(|(_, member)| member.conn()).collect(), out);
    }

    /// Sends a PONG with this node's current state to every connected node.
    pub(crate) fn broadcast_pong(&mut self, now: Now, out: &mut Out) {
        let conns: Vec<ConnId> =
            self.members.others().filter_map(|(_, member)| member.conn()).collect();
        for conn in conns {
            self.send_heartbeat(now, conn, HeartbeatKind::Pong, 0, out);
        }
    }
}
