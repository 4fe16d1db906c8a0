//! Processing of received bus packets.

use crate::NodeId;
use crate::cluster::Cluster;
use crate::members::{Member, MemberKey, NodeAddress};
use crate::message::Message;
use crate::rule::Rule;
use crate::topology::Progress;
use machine::{ConnId, Level, Now, Out, Span};
use wire::bus::{
    Body, Gossip, Handoff, Header, HeartbeatKind, Packet, decode_light, flag, own_flag,
};

/// Whether the sender has just started and does not know whether its data is its shard's.
fn is_recovering(header: &Header) -> bool {
    header.has_own_flag(own_flag::RECOVERING)
}

/// An epoch further ahead than this indicates corruption or an attack.
const MAX_EPOCH_JUMP: u64 = 1 << 32;
/// How long a member has to answer a PING before a new process at another address replaces it.
const CLONE_CHECK: Span = Span::secs(1);

impl Cluster {
    pub(crate) fn handle_packet(&mut self, now: Now, conn: ConnId, packet: Packet, out: &mut Out) {
        let Packet { header, body } = packet;
        if self.intercept_given_up(now, conn, (&header, &body), out)
            || self.intercept_clone(now, conn, &header, out)
        {
            return;
        }
        let sender = self.sender(conn, &header);
        if header.current_epoch > self.epochs.current.saturating_add(MAX_EPOCH_JUMP) {
            let (id, epoch) = (NodeId(header.sender), header.current_epoch);
            return out.log(
                Level::Warning,
                format_args!("Refusing epoch {epoch} of node {id}: too far ahead, packet ignored"),
            );
        }
        if let Some(link) = self.links.open.get_mut(&conn) {
            link.is_holdfast = header.holdfast.is_some();
        }
        self.set_peer_id(now, conn, &header, &body, out);
        if let Some(key) = sender {
            self.process_header(now, conn, key, &header, out);
            self.pause_seen(now, key, &header, out);
        }
        match (body, sender) {
            (Body::Touch { touch, gossip, extensions }, _) => {
                if let Some(key) = sender.filter(|key| self.is_named(*key, &header)) {
                    self.process_extensions(now, key, &header, &extensions, out);
                }
                // The extensions may have removed the sender.
                let sender = sender.filter(|key| self.members.get(*key).is_some());
                self.handle_heartbeat(now, conn, sender, &header, touch, &gossip, out);
            }
            (Body::Fail(name), Some(_)) => {
                self.handle_fail(now, NodeId(header.sender), NodeId(name), out)
            }
            (Body::Fail(name), None) => {
                let (from, about) = (NodeId(header.sender), NodeId(name));
                let text = "Ignoring FAIL message from unknown node";
                out.log(Level::Notice, format_args!("{text} {from} about {about}"));
            }
            (Body::AuthRequest, Some(key)) => self.handle_vote_request(now, key, &header, out),
            (Body::AuthAck, Some(key)) => {
                self.with_election(now, out, |election, cx| election.on_vote(key, &header, cx))
            }
            (Body::ManualStart, Some(key)) => self.handle_mfstart(now, key, out),
            (Body::Update { config_epoch, name, slots }, Some(_)) => {
                self.handle_update(now, NodeId(name), config_epoch, &slots, out);
            }
            (Body::Handoff { step: Handoff::Inheritance, config_epoch, slots }, Some(_)) => {
                self.handle_inheritance(now, config_epoch, &slots, out);
            }
            (Body::Handoff { step, config_epoch, slots }, Some(key))
                if self.is_valid_handoff(key, &header, config_epoch) =>
            {
                if step != Handoff::Request {
                    self.epochs.observe(config_epoch);
                }
                self.handle_handoff(now, key, &header, step, &slots, out);
            }
            (Body::Unknown(kind), _) => {
                out.log(Level::Warning, format_args!("Received unknown packet type: {kind}"));
            }
            (Body::Publish { sharded, channel, message }, Some(_)) => {
                self.handle_published(Message { sharded, channel, message }, out);
            }
            // Outdated handoffs and other packets from unknown nodes are ignored.
            _ => {}
        }
    }

    /// Closes the link of a process that has a running member's ID on another host or port. Its
    /// packets would look like that member's restart. Returns whether the sender is such a process.
    fn intercept_clone(&mut self, now: Now, conn: ConnId, header: &Header, out: &mut Out) -> bool {
        let Some(key) = self.members.key(NodeId(header.sender)) else { return false };
        let member = self.members.known(key);
        let (Some(original), Some(boot), Some(own)) = (member.conn(), member.boot, header.holdfast)
        else {
            return false;
        };
        let host = |conn| self.links.get(conn).and_then(|link| link.remote);
        let has_moved =
            host(conn) != host(original) || header.bus_port != member.address().bus_port;
        let is_other = own.boot_id != boot && conn != original && has_moved;
        let is_silent = member.times.ping_sent.is_some_and(|at| now.mono.since(at) > CLONE_CHECK);
        if !is_other || is_silent || !self.rules.applies(Rule::OneProcess) {
            return false;
        }
        if member.times.ping_sent.is_none() {
            let text = "Ignoring a new process while the earlier one is connected: node";
            out.log(Level::Verbose, format_args!("{text} {}", member.id()));
            self.send_heartbeat(now, original, HeartbeatKind::Ping, 0, out);
        }
        // This may be the link to another member, whose address the process has taken.
        self.drop_conn(now, conn, out);
        true
    }

    fn is_valid_handoff(&self, key: MemberKey, header: &Header, config_epoch: u64) -> bool {
        let newest = self.epochs.current.saturating_add(MAX_EPOCH_JUMP);
        // Another slot's handoff may have changed the sender's claim since.
        header.current_epoch >= self.members.known(key).announced_epoch
            && config_epoch <= newest
            && self.members.me().is_primary()
            && !self.is_recovering()
    }

    /// Handles a light packet. It has no full header, so the link identifies the sender.
    pub(crate) fn handle_light_packet(
        &mut self,
        now: Now,
        conn: ConnId,
        packet: &[u8],
        out: &mut Out,
    ) {
        let link = self.links.get(conn);
        let key = link.and_then(|link| link.to.or(link.from.and_then(|id| self.members.key(id))));
        let peer = key.and_then(|key| self.members.get(key)).map(Member::id);
        if !self.admits(conn, peer) {
            return self.refuse_link(now, conn, peer, out);
        }
        let member = key.and_then(|key| self.members.get_mut(key));
        let Some(member) = member.filter(|member| !member.is(flag::HANDSHAKE)) else {
            let text = "Closing a cluster link: Pub/Sub message received from an unknown node";
            out.log(Level::Notice, format_args!("{text}"));
            return self.drop_conn(now, conn, out);
        };
        member.times.last_received = Some(now.mono);
        match decode_light(packet) {
            Ok(Body::Publish { sharded, channel, message }) => {
                self.handle_published(Message { sharded, channel, message }, out);
            }
            Ok(_) => {}
            Err(error) => self.log_invalid_packet(conn, error, out),
        }
    }

    /// Whether no newer packet has arrived from the sender; its two links are not ordered.
    fn is_current(&self, sender: &Member, header: &Header) -> bool {
        let is_superseded = header.holdfast.is_some_and(|own| {
            sender.boot == Some(own.boot_id) && own.announcement < sender.announcement
        });
        header.current_epoch >= sender.announced_epoch && !is_superseded
            || !self.rules.applies(Rule::PacketOrder)
    }

    /// Whether the header's sender ID is that of member `key`.
    fn is_named(&self, key: MemberKey, header: &Header) -> bool {
        self.members.get(key).is_some_and(|member| member.id().0 == header.sender)
    }

    /// The sender of a packet: the peer of an outbound link after the handshake, otherwise the
    /// member that the header names.
    fn sender(&self, conn: ConnId, header: &Header) -> Option<MemberKey> {
        let called = self.links.get(conn).and_then(|link| link.to);
        let named = self.members.key(NodeId(header.sender));
        let known = called
            .filter(|key| self.members.get(*key).is_some_and(|member| !member.is(flag::HANDSHAKE)));
        known.or(named).filter(|key| *key != self.members.my_key())
    }

    fn process_header(
        &mut self,
        now: Now,
        conn: ConnId,
        key: MemberKey,
        header: &Header,
        out: &mut Out,
    ) {
        let member = self.members.known_mut(key);
        if member.is(flag::HANDSHAKE) {
            member.times.last_received = Some(now.mono);
            return;
        }
        if member.id().0 != header.sender {
            return;
        }
        if is_recovering(header) {
            // A recovering process does not count as a sign of life from its predecessor.
            self.handle_recovering_peer(now, key, out);
        } else {
            member.times.last_received = Some(now.mono);
            // PONGs sent during its recovery did not count, so ping it again.
            if member.conn().is_some_and(|conn| !self.lease.awaits(conn)) {
                member.times.ping_sent = None;
            }
            let is_outbound = self.links.get(conn).is_some_and(|link| link.to.is_some());
            self.exits.on_packet(key, member, is_outbound, now.mono);
        }
        if self.is_current(self.members.known(key), header) {
            self.record_header(now, key, header);
        }
    }

    /// Records what a current header says about its sender, other than its role and slots.
    fn record_header(&mut self, now: Now, key: MemberKey, header: &Header) {
        let member = self.members.known_mut(key);
        self.rules.assert(Rule::PacketOrder, || member.announced_epoch <= header.current_epoch);
        member.announcement = header.holdfast.map_or(0, |own| own.announcement);
        member.announced_epoch = header.current_epoch;
        member.boot = header.holdfast.map(|own| own.boot_id);
        member.status.grant_duration = self.config.stated_duration(header);
        member.status.is_foreign = header.holdfast.is_none();
        member.status.is_elected_externally = header.has_own_flag(own_flag::ELECTED_EXTERNALLY);
        member.status.awaits_restart = header.has_own_flag(own_flag::AWAITS_RESTART);
        let is_ahead = header.has_own_flag(own_flag::LOADING) || header.offset > self.data.offset;
        member.times.restarted_ahead = (is_recovering(header) && is_ahead).then_some(now.mono);
        member.light = header.flags & flag::LIGHT != 0;
        let offset = header.offset;
        // Redis and Valkey send offset 0 while loading.
        let loading = header.holdfast.map_or(offset == 0, |own| own.flags & own_flag::LOADING != 0);
        let data = Progress { offset, loading: loading && header.primary.is_some() };
        self.view.dirty |= member.data.loading != data.loading;
        member.data = data;
        // A recovering node's slots are ignored, and its epoch would make them look up to date.
        if header.config_epoch > member.config_epoch() && !is_recovering(header) {
            member.set_config_epoch(header.config_epoch);
        }
        self.epochs.observe(header.current_epoch);
        if header.has_own_flag(own_flag::WITHDRAWN) {
            self.grantor.votes_mut().on_withdrawn(
                key,
                header.current_epoch,
                &self.members,
                &self.rules,
            );
        }
    }

    #[allow(clippy::too_many_arguments)]
    fn handle_heartbeat(
        &mut self,
        now: Now,
        conn: ConnId,
        sender: Option<MemberKey>,
        header: &Header,
        touch: HeartbeatKind,
        gossip: &[Gossip],
        out: &mut Out,
    ) {
        let asks = touch != HeartbeatKind::Pong;
        if asks {
            self.learn_own_address(conn, touch, out);
            if sender.is_none() && touch == HeartbeatKind::Meet {
                self.handle_meet(now, conn, header);
            }
        }
        let go_on = self.verify_sender(now, conn, sender, header, out);
        // A handshake that ended just now made the sender known.
        let sender = sender.or_else(|| self.sender(conn, header));
        if go_on && let Some(key) = sender {
            if touch == HeartbeatKind::Ping {
                let address = self.sender_address(conn, header);
                let outgoing = self.links.get(conn).is_some_and(|link| link.to.is_some());
                if !outgoing && self.members.get(key).is_some_and(|m| !m.is(flag::HANDSHAKE)) {
                    self.update_address(key, address, out);
                }
            }
            if self.members.get(key).is_some_and(|member| self.is_current(member, header)) {
                self.process_role(now, key, header, out);
                self.process_claims(now, key, header, out);
                if header.has_own_flag(own_flag::FENCED) {
                    self.grantor.on_fenced(key);
                }
                self.finish_stepdowns(now);
                self.follow_new_primary(now, (!is_recovering(header)).then_some(key), out);
            }
            self.process_gossip(now, key, gossip, out);
        }
        if touch == HeartbeatKind::Pong {
            self.handle_pong(now, conn, header, out);
        } else if self.owns_conn(conn) {
            let flags = self.pong_flags(now, sender, header);
            self.send_heartbeat(now, conn, HeartbeatKind::Pong, flags, out);
        }
    }

    /// The sender's address: the announced IP, or else that of the connection.
    pub(crate) fn sender_address(&self, conn: ConnId, header: &Header) -> NodeAddress {
        let seen = self.links.get(conn).and_then(|link| link.remote);
        let ip = match seen {
            Some(ip) if header.ip.is_empty() => alloc::format!("{ip}"),
            _ => header.ip.clone(),
        };
        NodeAddress {
            ip,
            port: header.port,
            bus_port: header.bus_port,
            other_port: header.plain_port,
        }
    }
}
