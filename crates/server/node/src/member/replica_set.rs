//! A replica set: its members replicate from the elected primary, and route their clients to it.

use super::resumable::retire;
use crate::node::Node;
use crate::proxy_route::Destination;
use crate::shared_settings::proxy_credentials;
use cluster::NodeId;
use connector::{ReplicaSetRoute, RouteTls};
use deployment::Report;
use lossless::Address;
use machine::{ConnId, Instant, Level, Now, Out};
use replication::Target;
use session::tls::CertificateUser;
use session::{Awaited, Session, Topic};
use wire::sentinel::FAILOVER_NOTICE;

/// The channel on which Sentinel clients learn of a new primary.
const SWITCH_CHANNEL: &[u8] = b"+switch-master";
/// How long a manual failover may pause writes. The proxy ports hold their requests for longer.
const HANDOVER_TIMEOUT_MS: &[u8] = b"800";

/// The primary, as far as this server knows.
struct Primary {
    id: NodeId,
    address: Address,
    term: u64,
    /// It has reported that it is serving, and not just been named by a record.
    is_serving: bool,
}

/// Roles.
impl Node {
    /// Starts as the replica of the record's primary, so that the data is loaded as a replica's.
    pub(super) fn start_in_replica_set(&mut self, now: Now, out: &mut Out) {
        if let Some(primary) = self.other_primary(now.mono)
            && self.clustering.is_none()
        {
            self.recovery.start_as_replica();
            self.replicate_from_node(primary.id, primary.address.target(), now, out);
        }
    }

    pub(super) fn advance_replica_set(&mut self, now: Now, out: &mut Out) {
        self.follow_replica_set(false, now, out);
        self.route_clients(now, out);
    }

    /// The primary with the latest term. A server whose witnesses have all been replaced while it
    /// was away learns of that primary only from the reports.
    fn current_primary(&self, now: Instant) -> Option<Primary> {
        let deployment = Some(self.member.membership()?.deployment);
        let polled = self.member.get().manager.reports().map(|(_, report)| report);
        let members = polled.chain(self.member.get().manager.announced(now));
        let mut members = members.filter(|member| member.deployment == deployment);
        let record = self.member.record();
        let recorded = record.map(|record| &record.primary().identity);
        let recorded_id = recorded.and_then(|identity| identity.node_id.as_ref());
        let is_current = |member: &Report| {
            let Some(record) = record else { return true };
            let is_recorded =
                recorded_id == Some(&member.node) && member.lossless.term == record.term.number;
            member.lossless.shard == Some(record.shard)
                && (member.lossless.term > record.term.number || is_recorded)
        };
        let serving =
            members.clone().filter(|member| member.lossless.is_serving && is_current(member));
        let serving = serving.max_by_key(|member| member.lossless.term);
        let id = serving.map(|member| &member.node).or(recorded_id)?;
        let report = serving.or_else(|| members.find(|member| member.node == *id));
        let reported_address = report.and_then(|report| report.address.as_ref());
        let address = reported_address.or(recorded.map(|identity| &identity.address))?.clone();
        let term = serving
            .map(|member| member.lossless.term)
            .or(record.map(|record| record.term.number))?;
        let id = NodeId::parse(id.as_bytes())?;
        Some(Primary { id, address, term, is_serving: serving.is_some() })
    }

    /// The current primary, unless it is this server.
    fn other_primary(&self, now: Instant) -> Option<Primary> {
        self.current_primary(now).filter(|primary| primary.id != self.member.get().profile.id())
    }

    /// Makes a server that has a copy replicate from the primary. `is_replaced`: the witnesses
    /// report that the record's primary holds the lease.
    pub(super) fn follow_replica_set(&mut self, is_replaced: bool, now: Now, out: &mut Out) {
        let Some(Primary { id, address, is_serving, .. }) = self.other_primary(now.mono) else {
            return;
        };
        let is_idle = self.member.get().lossless.protocol().electing().is_none()
            && !self.is_superseded()
            && !self.recovery.is_closing()
            && self.scripting.paused().is_none();
        let may_follow = if self.role.is_replica() {
            // A replica with a tenure is about to be promoted.
            is_serving || !self.member.is_elected()
        } else {
            self.member.is_enrolled() && (is_serving || is_replaced)
        };
        let target = address.target();
        let is_following = self.role.is_replica()
            && self.member.get().lossless.upstream().name() == id.as_str()
            && (self.primary_link.is_up() || self.primary_link.target() == Some(&target));
        if is_idle && may_follow && !is_following {
            out.log(
                Level::Notice,
                format_args!("{address} is the primary of the replica set: replicating from it"),
            );
            self.cancel_failover("another node has become the primary", out);
            self.replicate_from_node(id, target, now, out);
        }
    }

    /// The node ID of the in-sync replica of this replica set that has this address.
    pub(crate) fn member_at(&self, target: &Target) -> Option<NodeId> {
        let record = self.member.record().filter(|_| self.is_member())?;
        let mut replicas = record.members[1..].iter().map(|member| &member.identity);
        let replica = replicas.find(|replica| replica.address.target() == *target)?;
        NodeId::parse(replica.node_id.as_ref()?.as_bytes())
    }
}

/// Clients.
impl Node {
    /// Points `proxy-port` and Sentinel clients to the primary.
    fn route_clients(&mut self, now: Now, out: &mut Out) {
        let primary = self.primary_for_clients(now.mono);
        let port = self.config.cluster.ports.proxy;
        let uses_tls = self.config.tls.replication && self.config.tls.port > 0;
        if port != 0 {
            let read_port = self.config.cluster.ports.proxy_read;
            let (replica, tls) = (self.nearest_replica(now.mono), self.route_tls(uses_tls));
            let is_tls_optional = self.config.is_tls_optional();
            let route = ReplicaSetRoute {
                read_port,
                prefers_replica: false,
                replica,
                tls,
                is_tls_optional,
            };
            self.member.get_mut().proxy_route.describe(route, out);
        }
        let name = &self.config.deployment.name;
        let private_only = self.config.admission.is_private_only();
        let destination = Destination { primary, private_only };
        let old = self.member.get_mut().proxy_route.set(destination, name, port, out);
        if let Some((old, new)) = old.zip(self.member.get().proxy_route.primary()) {
            let text =
                format!("{name} {} {} {} {}", old.host(), old.port(), new.host(), new.port());
            self.subscriptions.publish(Topic::Channel, SWITCH_CHANNEL, text.as_bytes(), false);
        }
    }

    fn route_tls(&self, uses_tls: bool) -> RouteTls {
        if !uses_tls {
            RouteTls::Off
        } else if self.config.admission.certificate_user == CertificateUser::Off {
            RouteTls::Decrypt
        } else {
            RouteTls::DecryptWithUsers(proxy_credentials(&self.config))
        }
    }

    /// The in-sync replica for the reads of this server's proxy ports: this server, or else one on
    /// its host or in its zone.
    fn nearest_replica(&self, now: Instant) -> Option<Target> {
        let own = self.identity()?.address;
        if self.is_in_sync_replica(now) {
            return Some(own.target());
        }
        let (host, zone) = (&self.config.deployment.host, &self.config.cluster.announce.zone);
        let replicas = self.readable_peers(own.clone());
        let distance = |(address, peer): &(&Address, &Report)| {
            let is_same_host =
                address.host() == own.host() || !host.is_empty() && peer.directives.host == *host;
            // Servers that are equally far from the replicas choose different ones.
            (!is_same_host, peer.directives.zone != *zone, **address < own)
        };
        replicas.min_by_key(distance).map(|(address, _)| address.target())
    }

    /// The replicas that can answer reads, other than the server at `own`.
    fn readable_peers(&self, own: Address) -> impl Iterator<Item = (&Address, &Report)> {
        self.peer_reports().filter(move |(address, peer)| {
            let is_fit = peer.lossless.is_in_sync
                && peer.replication.is_linked
                && peer.lossless.sickness.is_none();
            peer.replication.is_replica && is_fit && **address != own
        })
    }

    /// The same including this server, each with its availability zone. Only for a replica set.
    pub(super) fn readable_replicas(&self, now: Instant) -> impl Iterator<Item = (Address, &str)> {
        let own = self.identity().filter(|_| self.clustering.is_none()).map(|own| own.address);
        let peers = own.clone().into_iter().flat_map(|own| self.readable_peers(own));
        let peers = peers.map(|(address, peer)| (address.clone(), peer.directives.zone.as_str()));
        let own = own.filter(|_| self.is_in_sync_replica(now));
        peers.chain(own.map(|own| (own, self.config.cluster.announce.zone.as_str())))
    }

    /// Where this server's proxy port leads, and that primary's term.
    pub(super) fn routed_primary(&self, now: Instant) -> Option<(Address, u64)> {
        let address = self.primary_for_clients(now).filter(|_| self.clustering.is_none())?;
        Some((address, self.current_primary(now).map_or(0, |primary| primary.term)))
    }

    fn primary_for_clients(&self, now: Instant) -> Option<Address> {
        if self.is_superseded() {
            None
        } else if self.is_member() {
            self.verified_primary(now)
        } else if !self.serves_until_adopted() {
            None
        } else if let Some(target) = self.primary_link.target() {
            Address::new(&target.host, target.port)
        } else {
            self.identity().map(|identity| identity.address)
        }
    }

    /// The primary's address, unless another server may have taken that address.
    fn verified_primary(&self, now: Instant) -> Option<Address> {
        let deployment = self.member.membership().map(|membership| membership.deployment);
        let primary = self.current_primary(now);
        let last_known = self.member.get().proxy_route.primary();
        let address = primary.as_ref().map(|primary| &primary.address).or(last_known)?;
        let reports_itself = primary.as_ref().is_some_and(|primary| primary.is_serving);
        // A primary that is too busy to report keeps its lease.
        let is_served = reports_itself
            || self.member.get().lossless.protocol().is_served(now)
            || self.member.get().manager.reports().any(|(_, peer)| {
                peer.deployment == deployment && peer.lossless.service.is_served()
            });
        let at_address =
            self.member.get().manager.all_reports().find(|(polled_at, _)| *polled_at == address);
        let is_there = match (at_address, &primary) {
            (Some((_, peer)), Some(primary)) => peer.node == primary.id.as_str(),
            (Some((_, peer)), None) => {
                is_served && peer.lossless.shard.is_some() && peer.deployment == deployment
            }
            // An old record may name an address that a server of another deployment has by now.
            (None, _) => {
                let is_own = primary
                    .as_ref()
                    .is_some_and(|primary| primary.id == self.member.get().profile.id());
                let is_linked = self.primary_link.is_up()
                    && self.primary_link.target() == Some(&address.target());
                is_served && (reports_itself || is_own || is_linked || last_known == Some(address))
            }
        };
        is_there.then(|| address.clone())
    }

    /// Closes a client's connection after its error if the other servers may have replaced this
    /// primary. A Sentinel client looks for the new primary only after a disconnect.
    pub(crate) fn disconnect_if_cut_off(&self, session: &mut Session, now: Instant) {
        let is_cut_off = self.hides_failovers()
            && self.role.is_primary()
            && self.member.is_enrolled()
            && !self.member.is_serving()
            && !self.member.has_witness_majority(now);
        // A proxy finds the new primary by itself.
        session.closing |= is_cut_off && !session.modes.is_proxied && !session.modes.replica;
    }

    /// Disconnects the clients of a server that is no longer the primary, so that they look for the
    /// new one. A Sentinel would do that with CLIENT KILL.
    pub(crate) fn disconnect_clients(&mut self, out: &mut Out) {
        let subscribers: Vec<u64> = self.subscriptions.subscribers(SWITCH_CHANNEL).collect();
        let stays = |session: &Session| {
            session.modes.is_observer
                || session.modes.replica
                || session.waiting.is_for(Awaited::Save)
                || subscribers.contains(&session.id)
        };
        let clients =
            self.sessions.iter().filter(|session| session.resumable.is_some() || !stays(session));
        for conn in Vec::from_iter(clients.map(|session| session.conn)) {
            self.retire_client(conn, out);
        }
    }

    /// Ends a connection in such a way that a proxy continues its client on another.
    pub(crate) fn retire_client(&mut self, conn: ConnId, out: &mut Out) {
        if let Some(session) = self.sessions.get_mut(conn) {
            retire(session);
            // PUBLISH must not count a subscriber that has moved to the new primary.
            self.subscriptions.leave(session);
        }
        // Job workers reconnect after a disconnect, but exit after an error.
        self.blocking.forget(conn);
        self.waits.forget(conn);
        // The replies that a client has been sent are final, unless they wait for a commit.
        if out.awaits_commit(conn) {
            out.close(conn);
        } else {
            out.close_after_flush(conn);
        }
    }
}

/// Manual failovers.
impl Node {
    /// The best in-sync replica that `accepts` accepts, and that may be promoted.
    pub(crate) fn successor(&self, accepts: impl Fn(&Address) -> bool) -> Option<Address> {
        let is_unfit = |address: &Address| {
            self.member.get().manager.reports().any(|(_, peer)| {
                peer.address.as_ref() == Some(address)
                    && (!peer.replication.is_electable || peer.activity.is_busy)
            })
        };
        self.member
            .get()
            .lossless
            .find_replica(|address| accepts(address) && !is_unfit(address))
            .cloned()
    }

    /// Has all proxy ports hold their requests, and then runs FAILOVER. Workers that it will
    /// disconnect first get the time to record the jobs that they have popped.
    pub(crate) fn hand_over(&mut self, to: Address, now: Now, out: &mut Out) {
        out.log(Level::Notice, format_args!("Handing the primary role over to {to}"));
        let is_worker = |session: &Session| {
            let last = session.activity.last.map(wire::command::get);
            session.resumable.is_none() && last.is_some_and(connector::is_blocking_pop)
        };
        if self.sessions.iter().any(is_worker) {
            self.member.get_mut().proxy_route.begin_drain(to, now.mono);
            self.postpone_waiters();
        } else {
            self.announce_handover(to, now, out);
        }
    }

    fn announce_handover(&mut self, to: Address, now: Now, out: &mut Out) {
        self.member.get_mut().proxy_route.begin_handover(to, now.mono);
        self.member.get().proxy_route.hold(out);
        // Without a Sentinel's ID, so that the Sentinels hold their proxy ports and start nothing.
        self.notify_sentinels(FAILOVER_NOTICE);
        self.send_push_messages(out);
        self.member.get_mut().manager.set_leaving(true, now.mono);
    }

    pub(super) fn advance_handover(&mut self, now: Now, out: &mut Out) {
        if !self.member.is_handing_over() {
            return;
        }
        if let Some(to) = self.member.get_mut().proxy_route.take_drained(now.mono) {
            return self.announce_handover(to, now, out);
        }
        if self.member.get().manager.is_surveyed() {
            self.member.get_mut().proxy_route.on_handover_announced(now.mono);
        }
        if let Some(to) = self.member.get_mut().proxy_route.take_due_handover(now.mono) {
            let port = to.port().to_string();
            let words =
                [b"TO", to.host().as_bytes(), port.as_bytes(), b"TIMEOUT", HANDOVER_TIMEOUT_MS];
            if let Err(why) = self.begin_failover(&words, now, out) {
                out.log(Level::Warning, format_args!("Cannot fail over to {to}: {why}"));
            }
        }
        if self.member.get_mut().proxy_route.end_handover() {
            self.member.get_mut().manager.set_leaving(false, now.mono);
        }
    }
}
