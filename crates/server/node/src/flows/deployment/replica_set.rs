//! A replica set: its members follow the elected primary, and lead their clients to it.

use crate::node::Node;
use cluster::NodeId;
use lossless::Address;
use machine::{ConnId, Instant, Level, Now, Out, Peer};
use replication::Target;
use session::{Session, Topic};

/// The channel on which Sentinel clients learn of a new primary.
const SWITCH_CHANNEL: &[u8] = b"+switch-master";
/// How long a manual failover may pause writes. The proxy ports hold their requests for longer.
const HANDOVER_TIMEOUT_MS: &[u8] = b"800";

/// The primary, as far as this server knows.
struct Primary {
    id: NodeId,
    address: Address,
    /// It has reported that it is serving, and not just been named by a record.
    is_serving: bool,
}

/// Roles.
impl Node {
    /// Starts as the replica of the record's primary, so that the data is loaded as a replica's.
    pub(super) fn start_in_replica_set(&mut self, now: Now, out: &mut Out) {
        let primary = self.current_primary(now.mono).filter(|it| it.id != self.member.id());
        if let Some(Primary { id, address, .. }) = primary.filter(|_| self.clustering.is_none()) {
            self.recovery.start_as_replica();
            self.replicate_from_node(id, address.target(), now, out);
        }
    }

    pub(super) fn advance_replica_set(&mut self, now: Now, out: &mut Out) {
        self.follow_replica_set(false, now, out);
        self.route_clients(now, out);
    }

    /// The primary with the latest term. A server whose witnesses have all been replaced while it
    /// was away learns of it only from the reports.
    fn current_primary(&self, now: Instant) -> Option<Primary> {
        let deployment = Some(self.lossless.membership()?.deployment);
        let record = self.lossless.protocol().record();
        let polled = self.manager.reports().map(|(_, report)| report);
        let reports =
            polled.chain(self.manager.announced(now)).filter(|it| it.deployment == deployment);
        let named = record.and_then(|record| record.primary().identity.node_id.as_ref());
        let is_current = |report: &&deployment::Report| match record {
            Some(record) if report.shard == Some(record.shard) => {
                report.term > record.term.number
                    || named == Some(&report.node) && report.term == record.term.number
            }
            Some(_) => false,
            None => true,
        };
        let serving =
            reports.clone().filter(|it| it.is_serving).filter(is_current).max_by_key(|it| it.term);
        let id = serving.map(|report| &report.node).or(named)?;
        let reported = serving.or(reports.clone().find(|report| report.node == *id));
        let recorded = record.map(|record| &record.primary().identity.address);
        let address = reported.and_then(|report| report.address.as_ref()).or(recorded)?.clone();
        Some(Primary { id: NodeId::parse(id.as_bytes())?, address, is_serving: serving.is_some() })
    }

    /// Makes a server that has a copy replicate from the primary. `is_replaced`: the witnesses
    /// report that this one holds the lease.
    pub(crate) fn follow_replica_set(&mut self, is_replaced: bool, now: Now, out: &mut Out) {
        let primary = self.current_primary(now.mono).filter(|it| it.id != self.member.id());
        let Some(Primary { id, address, is_serving }) = primary else { return };
        let is_idle = self.lossless.protocol().electing().is_none()
            && !self.recovery.is_closing()
            && self.scripting.paused().is_none();
        let may_follow = match self.role.is_replica() {
            // With a tenure, it is about to be promoted.
            true => is_serving || self.lossless.tenure().is_none(),
            false => self.lossless.is_enrolled() && (is_serving || is_replaced),
        };
        let target = address.target();
        let is_following = self.role.is_replica()
            && self.lossless.upstream().name() == id.as_str()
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

    /// The node ID of the member of this replica set's in-sync set that has this address.
    pub(crate) fn member_at(&self, target: &Target) -> Option<NodeId> {
        let members = &self.lossless.protocol().record().filter(|_| self.is_member())?.members;
        let member = members[1..].iter().find(|it| it.identity.address.target() == *target)?;
        NodeId::parse(member.identity.node_id.as_ref()?.as_bytes())
    }
}

/// Clients.
impl Node {
    /// Points `proxy-port` and Sentinel clients to the primary.
    fn route_clients(&mut self, now: Now, out: &mut Out) {
        let primary = match self.primary_link.target() {
            _ if self.is_member() => self.verified_primary(now.mono),
            _ if !self.serves_until_adopted() => None,
            Some(target) => Address::new(&target.host, target.port),
            None => self.identity().map(|identity| identity.address),
        };
        let port = self.config.cluster.ports.proxy;
        let is_own = port != 0
            && !self.role.is_replica()
            && self.identity().is_some_and(|it| Some(&it.address) == primary.as_ref());
        let uses_tls = self.config.replication_port() != self.config.port;
        let listener = self.listeners.for_clients(uses_tls).filter(|_| is_own);
        if listener.is_none() {
            self.disconnect_proxy_clients(out);
        }
        let name = &self.config.deployment.name;
        let old = self.member.set_primary((primary, listener), (name, port), out);
        if let Some((old, new)) = old.zip(self.member.primary()) {
            let text =
                format!("{name} {} {} {} {}", old.host(), old.port(), new.host(), new.port());
            self.subscriptions.publish(Topic::Channel, SWITCH_CHANNEL, text.as_bytes(), false);
        }
    }

    /// Whether a client has connected to `proxy-port`, and been passed to this server.
    pub(crate) fn is_proxy_client(&self, peer: &Peer) -> bool {
        matches!(peer, Peer::Tcp { local, .. } if local.port() == self.config.cluster.ports.proxy)
    }

    /// Disconnects those clients before the route leads elsewhere, as the proxy does with its own.
    pub(super) fn disconnect_proxy_clients(&mut self, out: &mut Out) {
        if self.member.is_own_route() {
            let clients = self.sessions.iter().filter(|it| self.is_proxy_client(&it.peer));
            self.disconnect_all(clients.map(|session| session.conn).collect(), out);
        }
    }

    /// The primary's address, unless another server may have taken that.
    fn verified_primary(&self, now: Instant) -> Option<Address> {
        let deployment = self.lossless.membership().map(|it| it.deployment);
        let mut reports = self.manager.reports();
        let primary = self.current_primary(now);
        // A primary that is too busy to report keeps its lease.
        let is_served = primary.as_ref().is_some_and(|it| it.is_serving)
            || self.lossless.protocol().is_served(now)
            || reports.clone().any(|(_, it)| it.deployment == deployment && it.is_served);
        let address = primary.as_ref().map(|it| &it.address).or(self.member.primary())?;
        // An old record may name an address that a server of another deployment has by now.
        let is_linked =
            self.primary_link.is_up() && self.primary_link.target() == Some(&address.target());
        let is_known = is_linked
            || primary.as_ref().is_some_and(|it| it.is_serving || it.id == self.member.id());
        let is_there = match reports.find(|(at, _)| *at == address) {
            Some((_, report)) => primary
                .as_ref()
                .map_or(is_served && report.shard.is_some(), |it| report.node == it.id.as_str()),
            None => is_served && (is_known || self.member.primary() == Some(address)),
        };
        is_there.then(|| address.clone())
    }

    /// Disconnects the clients of a server that is no longer the primary, so that they look for the
    /// new one. A Sentinel would do that with CLIENT KILL.
    pub(crate) fn disconnect_clients(&mut self, out: &mut Out) {
        let subscribers: Vec<u64> = self.subscriptions.subscribers(SWITCH_CHANNEL).collect();
        let stays = |it: &&Session| {
            it.modes.is_observer || it.modes.replica || subscribers.contains(&it.id)
        };
        let is_waiting = |it: &&Session| it.waiting.is_for(session::Awaited::Save);
        let clients = self.sessions.iter().filter(|it| !stays(it) && !is_waiting(it));
        self.disconnect_all(clients.map(|session| session.conn).collect(), out);
    }

    fn disconnect_all(&mut self, clients: Vec<ConnId>, out: &mut Out) {
        for conn in clients {
            // The replies that it has been sent are final, unless they wait for a commit.
            self.sessions.get_mut(conn).into_iter().for_each(|session| session.closing = true);
            match out.awaits_commit(conn) {
                true => out.close(conn),
                false => out.close_after_flush(conn),
            }
        }
    }
}

/// Manual failovers.
impl Node {
    /// The best in-sync replica that `accepts` accepts, and that may be promoted.
    pub(crate) fn successor(&self, accepts: impl Fn(&Address) -> bool) -> Option<Address> {
        let is_unfit = |address: &Address| {
            let mut reports = self.manager.reports().map(|(_, report)| report);
            reports
                .any(|it| it.address.as_ref() == Some(address) && (!it.is_electable || it.is_busy))
        };
        self.lossless.find_replica(|address| accepts(address) && !is_unfit(address)).cloned()
    }

    /// Has all proxy ports hold their requests, and then runs FAILOVER.
    pub(crate) fn hand_over(&mut self, to: Address, now: Now, out: &mut Out) {
        out.log(Level::Notice, format_args!("Handing the primary role over to {to}"));
        self.member.begin_handover(to, now.mono);
        self.member.hold_route(out);
        self.manager.set_leaving(true, now.mono);
    }

    pub(super) fn advance_handover(&mut self, now: Now, out: &mut Out) {
        if !self.member.is_handing_over() {
            return;
        }
        if let Some(to) = self.member.take_due_handover(self.manager.is_surveyed(), now.mono) {
            let port = to.port().to_string();
            let words =
                [b"TO", to.host().as_bytes(), port.as_bytes(), b"TIMEOUT", HANDOVER_TIMEOUT_MS];
            if let Err(why) = self.begin_failover(&words, now, out) {
                out.log(Level::Warning, format_args!("Cannot fail over to {to}: {why}"));
            }
        }
        if self.member.end_handover() {
            self.manager.set_leaving(false, now.mono);
        }
    }
}
