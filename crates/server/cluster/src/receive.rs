//! Processing of received bus packets.

use crate::NodeId;
use crate::cluster::Cluster;
use crate::lease::LeaseReply;
use crate::members::{Member, MemberKey, NodeAddress};
use crate::message::Message;
use crate::topology::Progress;
use core::cmp::Ordering;
use machine::{ConnId, Level, Now, Out};
use wire::bus::{
    Body, Gossip, Handoff, Header, HeartbeatKind, Packet, SlotSet, decode_light, flag, own_flag,
};

/// Whether the sender has just started and does not know whether its data is its shard's.
pub(crate) fn is_recovering(header: &Header) -> bool {
    has_own_flag(header, own_flag::RECOVERING)
}

/// Whether a header has one of Holdfast's own flags.
fn has_own_flag(header: &Header, flag: u16) -> bool {
    header.holdfast.is_some_and(|own| own.flags & flag != 0)
}

/// Whether no newer packet has arrived from the sender; its two links are not ordered.
fn is_current(sender: &Member, header: &Header) -> bool {
    let is_superseded = header.holdfast.is_some_and(|own| {
        sender.boot == Some(own.boot_id) && own.announcement < sender.announcement
    });
    header.current_epoch >= sender.announced_epoch && !is_superseded
}

/// An epoch further ahead than this indicates corruption or an attack.
const MAX_EPOCH_JUMP: u64 = 1 << 32;

impl Cluster {
    pub(crate) fn handle_packet(&mut self, now: Now, conn: ConnId, packet: Packet, out: &mut Out) {
        let Packet { header, body } = packet;
        let sender = self.sender(conn, &header);
        if header.current_epoch > self.config_store.epochs.current.saturating_add(MAX_EPOCH_JUMP) {
            let id = NodeId(header.sender);
            let epoch = header.current_epoch;
            out.log(
                Level::Warning,
                format_args!("Refusing epoch {epoch} of node {id}: too far ahead, packet ignored"),
            );
            return;
        }
        self.set_peer_id(conn, NodeId(header.sender), &body, out);
        if let Some(key) = sender {
            self.process_header(now, conn, key, &header, out);
            self.pause_seen(now, key, &header, out);
        }
        match (body, sender) {
            (Body::Touch { touch, gossip, extensions }, _) => {
                if let Some(key) = sender.filter(|key| self.is_named(*key, &header)) {
                    self.process_extensions(now, key, &header, &extensions, out);
                }
                self.handle_heartbeat(now, conn, sender, &header, touch, &gossip, out);
            }
            (Body::Fail(name), Some(_)) => self.handle_fail(now, &header, NodeId(name), out),
            (Body::Fail(name), None) => {
                let (from, about) = (NodeId(header.sender), NodeId(name));
                let text = "Ignoring FAIL message from unknown node";
                out.log(Level::Notice, format_args!("{text} {from} about {about}"));
            }
            (Body::AuthRequest, Some(key)) => self.handle_vote_request(now, key, &header, out),
            (Body::AuthAck, Some(key)) => self.handle_vote(now, key, &header),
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
                self.handle_handoff(now, key, (step, config_epoch), (&slots, &header.slots), out);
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

    fn is_valid_handoff(&self, key: MemberKey, header: &Header, config_epoch: u64) -> bool {
        let newest = self.config_store.epochs.current.saturating_add(MAX_EPOCH_JUMP);
        // Another slot's handoff may have changed the sender's claim since.
        let is_valid = |sender: &Member| header.current_epoch >= sender.announced_epoch;
        self.members.get(key).is_some_and(is_valid) && config_epoch <= newest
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
        let Some(member) = self.members.get_mut(key) else { return };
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
            if member.conn().is_some_and(|conn| !self.grants.awaits(conn)) {
                member.times.ping_sent = None;
            }
            self.clear_exit_evidence(now, conn, key);
        }
        let Some(member) = self.members.get_mut(key) else { return };
        if !is_current(member, header) {
            return;
        }
        member.announcement = header.holdfast.map_or(0, |own| own.announcement);
        member.announced_epoch = header.current_epoch;
        member.boot = header.holdfast.map(|own| own.boot_id);
        member.failover.supports_handoff = has_own_flag(header, own_flag::HANDOFF);
        member.failover.lacks_atomic_migration = !has_own_flag(header, own_flag::ATOMIC_MIGRATION);
        member.failover.is_lossless = has_own_flag(header, own_flag::LOSSLESS);
        member.failover.awaits_restart = has_own_flag(header, own_flag::AWAITS_RESTART);
        let is_ahead = has_own_flag(header, own_flag::LOADING) || header.offset > self.data.offset;
        member.times.restarted_ahead = (is_recovering(header) && is_ahead).then_some(now.mono);
        member.light = header.flags & flag::LIGHT != 0;
        let offset = header.offset;
        // Redis and Valkey send offset 0 while loading.
        let loading = header.holdfast.map_or(offset == 0, |own| own.flags & own_flag::LOADING != 0);
        let data = Progress { offset, loading: loading && header.primary.is_some() };
        self.cluster_view.dirty |= member.data.loading != data.loading;
        member.data = data;
        // A recovering node's slots are ignored, and its epoch would make them look up to date.
        if header.config_epoch > member.config_epoch() && !is_recovering(header) {
            member.set_config_epoch(header.config_epoch);
        }
        if header.current_epoch > self.config_store.epochs.current {
            self.config_store.epochs.current = header.current_epoch;
        }
        if has_own_flag(header, own_flag::WITHDRAWN) {
            self.candidate_withdrew(key, header.current_epoch);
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
            if self.members.get(key).is_some_and(|member| is_current(member, header)) {
                self.process_role(now, key, header, out);
                self.process_claims(now, key, header, out);
                self.finish_stepdowns(now);
                self.follow_successor(now, out);
                if !is_recovering(header) {
                    self.follow_newer_primary(now, key, out);
                }
                // Its new primary's claim may have arrived first, while it still seemed this node's
                // primary.
                self.leave_sub_replica(now, out);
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

    /// A PONG on an outbound link answers the oldest PING.
    fn handle_pong(&mut self, now: Now, conn: ConnId, header: &Header, out: &mut Out) {
        let Some(key) = self.links.get(conn).and_then(|link| link.to) else { return };
        let leaving = has_own_flag(header, own_flag::LEAVING);
        self.members.get_mut(key).into_iter().for_each(|member| member.failover.leaving = leaving);
        if leaving {
            return self.grants.keep_after_exit(conn);
        }
        let answer = match header.holdfast {
            _ if has_own_flag(header, own_flag::WITHHELD) => LeaseReply::Withheld,
            Some(own) if own.flags & own_flag::INHERITED == 0 => LeaseReply::Granted,
            // A Redis or Valkey voter grants every lease, so waiting for more protects nothing.
            _ => LeaseReply::GrantedToSuccessor,
        };
        let asked = self.grants.pong_received(conn, key, (answer, self.stated_duration(header)));
        if !is_recovering(header) {
            self.mark_reachable(
                now,
                key,
                asked.filter(|_| has_own_flag(header, own_flag::LEASED)),
                out,
            );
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

    fn process_role(&mut self, now: Now, key: MemberKey, header: &Header, out: &mut Out) {
        let Some(member) = self.members.get_mut(key) else { return };
        let no_failover = header.flags & flag::NO_FAILOVER != 0;
        member.set(flag::NO_FAILOVER, no_failover);
        // Redis and Valkey save their role before they announce it.
        member.failover.has_conceded =
            header.holdfast.is_none() || has_own_flag(header, own_flag::CONCEDED);
        match header.primary.map(NodeId) {
            None => {
                member.failover.stepping_down = None;
                self.turned_primary(key);
            }
            Some(primary) => self.handle_replica_role(now, key, primary, out),
        }
    }

    fn turned_primary(&mut self, key: MemberKey) {
        let Some(member) = self.members.get_mut(key) else { return };
        let old = member.primary();
        if member.become_primary() {
            let old = old.and_then(|id| self.members.key(id));
            if let Some(member) = self.members.get_mut(key) {
                member.failover.successor_of = old;
                member.failover.replaces = old;
                self.grants.successors = true;
                member.set(flag::MIGRATE_TO, old.is_some());
            }
        }
    }

    /// Reconciles the sender's slot claim with the local slot table.
    fn process_claims(&mut self, now: Now, key: MemberKey, header: &Header, out: &mut Out) {
        let member = self.members.get(key).filter(|member| member.failover.stepping_down.is_none());
        let Some(member) = member else { return };
        let primary = member.is_primary();
        let owner =
            if primary { Some(key) } else { member.primary().and_then(|id| self.members.key(id)) };
        let Some(owner) = owner else { return };
        if primary {
            self.finish_claimed_migrations(key, &header.slots);
        }
        if self.slots.owns_exactly(owner, &header.slots) {
            if primary {
                self.slots.claimed_by(key);
            }
        } else {
            // A recovering node's claim comes from nodes.conf; newer owners may not have claimed
            // yet.
            if primary && !is_recovering(header) {
                let taken = self.claim(now, key, header.config_epoch, &header.slots, out);
                if taken {
                    self.clear_fail_after_takeover(key, out);
                }
            }
            self.send_update_if_stale(key, header, out);
        }
        if !primary {
            self.send_missed_slots(key, header, out);
        }
        if primary && !is_recovering(header) {
            self.follow_giving(now, key, has_own_flag(header, own_flag::GIVING), out);
        }
        if primary && self.must_resolve_collision(now, key, header) {
            self.resolve_collision(NodeId(header.sender), out);
        }
    }

    /// Whether this node has to take a new epoch to resolve a config epoch collision.
    fn must_resolve_collision(&self, now: Now, sender: MemberKey, header: &Header) -> bool {
        let mine = self.members.me();
        let collides = mine.is_primary() && header.config_epoch == mine.config_epoch();
        let me = self.members.my_key();
        // A migration target bumps its epoch without consensus, possibly just as it is replaced.
        let yields = self.members.succeeds(sender, me)
            || self.members.succeeds(me, sender) && mine.failover.provisional.is_some();
        let is_own_turn = header.sender > mine.id().0 || self.members.succeeds(me, sender);
        // A new epoch would let a replaced primary win over its successor. Only a dispute over a
        // slot cannot wait for the lease, because it is what the lease is withheld for.
        let disputed = || header.slots.iter().any(|slot| self.slots.owner(slot) == Some(me));
        let safe =
            || !self.is_recovering() && !self.may_have_successor(now) && !self.may_be_deposed(now);
        collides && !yields && is_own_turn && (safe() || disputed())
    }

    /// Sends an UPDATE to a node whose claim is stale.
    fn send_update_if_stale(&mut self, key: MemberKey, header: &Header, out: &mut Out) {
        let newer = self.slots.foreign(key, &header.slots).iter().find_map(|slot| {
            let owner = self.slots.claimant(slot).filter(|owner| *owner != key)?;
            let member = self.members.get(owner)?;
            (member.config_epoch() > header.config_epoch).then_some(owner)
        });
        let Some(owner) = newer else { return };
        let (Some(member), Some(conn)) =
            (self.members.get(owner), self.members.get(key).and_then(|member| member.conn()))
        else {
            return;
        };
        // This node announces only a claim that is applied and saved.
        let claim = match owner == self.members.my_key() {
            true => self.announcer.claim(),
            false => Some((member.config_epoch(), self.slots.claimed(owner))),
        };
        let newer = claim.filter(|(epoch, _)| *epoch > header.config_epoch);
        let Some((config_epoch, slots)) = newer else { return };
        let body = Body::Update { config_epoch, name: member.id().0, slots };
        out.log(
            Level::Verbose,
            format_args!(
                "Node {} has old slots configuration, sending an UPDATE message about {}",
                NodeId(header.sender),
                member.id()
            ),
        );
        let packet = self.packet(body);
        self.send(conn, &packet, out);
    }

    fn resolve_collision(&mut self, other: NodeId, out: &mut Out) {
        self.config_store.epochs.current += 1;
        let epoch = self.config_store.epochs.current;
        self.members.me_mut().set_config_epoch(epoch);
        out.log(
            Level::Verbose,
            format_args!(
                "WARNING: configEpoch collision with node {other}. configEpoch set to {epoch}"
            ),
        );
    }

    fn handle_fail(&mut self, now: Now, header: &Header, about: NodeId, out: &mut Out) {
        let Some(key) = self.members.key(about) else { return };
        let known = self.members.get(key).is_some_and(|m| m.is(flag::FAIL | flag::MYSELF));
        if !known {
            let from = NodeId(header.sender);
            out.log(Level::Notice, format_args!("FAIL message received from {from} about {about}"));
            self.mark_failed(now, key);
        }
    }

    fn handle_update(&mut self, now: Now, id: NodeId, epoch: u64, slots: &SlotSet, out: &mut Out) {
        let Some(key) = self.members.key(id) else { return };
        let Some(known) = self.members.get(key).map(Member::config_epoch) else { return };
        match epoch.cmp(&known) {
            Ordering::Less => return,
            Ordering::Equal => return self.handle_missed_slots(now, key, slots, out),
            Ordering::Greater => {}
        }
        if key != self.members.my_key() {
            self.turned_primary(key);
        }
        if let Some(member) = self.members.get_mut(key) {
            member.set_config_epoch(epoch);
            // Its own packets from before that epoch may still be on their way.
            member.announced_epoch = member.announced_epoch.max(epoch);
        }
        let is_own_primary = self.members.my_primary().is_some_and(|(own, _)| own == key);
        if self.claim(now, key, epoch, slots, out) && is_own_primary {
            self.restart_election(now);
        }
    }
}
