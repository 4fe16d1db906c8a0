//! The `deployment-*` directives: joining, and driving the [manager](deployment::Manager).

mod replica_set;
mod report;

use crate::clustering::ClusterState;
use crate::config::{Change, Config};
use crate::member::Standing;
use crate::node::Node;
use cluster::NodeId;
use cluster::message::ToCluster;
use deployment::{ClusterNode, Manager, Report, Situation};
use lossless::{Address, DeploymentId, Membership};
use machine::{Event, Instant, Level, Now, Out};
use session::event_log::Entry;

/// Membership.
impl Node {
    /// Whether this server has joined a deployment.
    #[inline]
    pub(crate) fn is_member(&self) -> bool {
        self.lossless.membership().is_some()
    }

    /// Whether this server of a replica set has no shard, and therefore no data to serve.
    #[inline]
    pub(crate) fn withholds_data(&self) -> bool {
        self.member.is_active()
            && self.clustering.is_none()
            && self.member.standing() != Standing::InUse
            && !self.lossless.is_enrolled()
            && !self.role.is_replica()
    }

    /// Whether a rolling update has to wait for this server.
    pub(crate) fn awaits_place(&self) -> bool {
        self.member.is_active() && !self.serves_until_adopted() && !self.manager.is_confirmed()
    }

    /// Whether clients may be led to this server's data before it has joined. Of several primaries
    /// with data, all but one will be emptied. Those of a shard that it has left were given up.
    fn serves_until_adopted(&self) -> bool {
        let forgotten = self.lossless.protocol().forgotten();
        let is_given_up = |it: &Report| it.shard.is_some_and(|shard| forgotten.contains(&shard));
        let is_primary =
            |it: &&Report| it.has_data && !it.is_replica && it.slots.is_empty() && !is_given_up(it);
        let reports = self.manager.reports().map(|(_, report)| report);
        let peers = reports.filter(|it| it.name == self.config.deployment.name).filter(is_primary);
        // An empty primary counts itself, because its clients would give it data.
        let own = (self.role.is_primary() && self.clustering.is_none()).then_some(&self.run_id);
        let mut primaries = peers.map(|it| &it.run).chain(own);
        self.member.standing() == Standing::InUse
            && primaries.next().is_none_or(|first| primaries.all(|run| run == first))
    }

    /// The error for a data command on a server that [withholds data](Node::withholds_data).
    pub(crate) fn deployment_error(&self, now: Instant) -> String {
        let (_, text) = self.manager.state(now);
        let why = match self.member.primary().filter(|_| self.is_member()) {
            Some(primary) => format!("This server is a spare. The primary is {primary}"),
            None => format!("This server has no place in its deployment yet. {text}"),
        };
        format!("MASTERDOWN {}", wire::words::one_line(&why))
    }

    /// Checks a CONFIG SET against the deployment.
    ///
    /// # Errors
    /// Why it is rejected.
    pub(crate) fn check_declaration(
        &self,
        config: &mut Config,
        changes: &[Change],
    ) -> Result<(), &'static str> {
        let changes = |start: &str| changes.iter().any(|(it, _)| it.name.starts_with(start));
        if !config.is_declared() && !changes("deployment") {
            return Ok(());
        }
        // An earlier CONFIG SET does not contradict a later one.
        config.lossless.is_declined &= changes("lossless");
        if self.is_member() && config.deployment.name != self.config.deployment.name {
            Err("this server has joined its deployment. Send LOSSLESS FORGET to leave it")
        } else if self.is_member() && config.lossless.witnesses != self.config.lossless.witnesses {
            Err("the deployment chooses its witnesses")
        } else {
            config.check_deployment()
        }
    }

    /// Applies the directives. `is_running`: they come from CONFIG SET.
    pub(crate) fn configure_deployment(&mut self, is_running: bool, out: &mut Out) {
        let is_declared = self.config.is_declared();
        if !self.member.set_active(is_declared) && is_running {
            self.member.set_standing(Standing::InUse);
        }
        if is_declared {
            self.manager.configure(self.config.declaration(), self.config.witness_link_options());
            self.lossless.wake();
        } else {
            self.manager.stop(out);
            self.disconnect_proxy_clients(out);
            self.member.close_route(out);
        }
    }

    /// The state file has been read, and says whether this server has joined, and in which role.
    pub(crate) fn resume_membership(&mut self, now: Now, out: &mut Out) {
        let Some(Membership { node, .. }) = self.lossless.membership().cloned() else {
            if self.config.is_replica_set() {
                self.apply_replicaof(now, out);
            }
            return;
        };
        if let Some(id) = NodeId::parse(node.as_bytes()) {
            self.member.set_id(id);
        }
        self.member.set_standing(Standing::Waiting);
        self.config.lossless.on = true;
        self.start_in_replica_set(now, out);
    }

    /// Takes this server out of its deployment, with its data. A spare goes on rejecting writes,
    /// as a new server does: they would start a second dataset.
    pub(crate) fn leave_deployment(&mut self) {
        if self.is_member() {
            let standing = if self.withholds_data() { Standing::Unknown } else { Standing::InUse };
            self.lossless.set_membership(None);
            self.member.set_standing(standing);
            self.manager.leave();
        }
    }

    /// Whether this node is in a cluster that has no member of a deployment. Joining that would
    /// merge two clusters, and one would lose its slots and keys.
    pub(crate) fn is_in_other_cluster(&self, deployment: DeploymentId) -> bool {
        let nodes = self.cluster_nodes();
        let is_known_member = |peer: &Report| {
            peer.deployment == Some(deployment) && nodes.iter().any(|node| node.id == peer.node)
        };
        (!nodes.is_empty() || self.clustering.as_ref().is_some_and(ClusterState::holds_slots))
            && !self.manager.reports().any(|(_, peer)| is_known_member(peer))
    }

    /// Decides whether a server that has not joined goes on serving what it has.
    fn update_standing(&mut self, own: &Report) {
        let has_history =
            own.has_data || own.is_replica || own.shard.is_some() || !own.slots.is_empty();
        // It polls itself too, and that report may be from before LOSSLESS FORGET.
        let is_ours =
            |it: &Report| it.deployment.is_some() && it.name == own.name && it.run != own.run;
        // Beside a deployment, its writes would be lost.
        let is_beside = self.manager.reports().any(|(_, peer)| is_ours(peer) && peer.is_serving);
        self.member.set_standing(match self.member.standing() {
            Standing::Founder if own.shard.is_some() => Standing::Waiting,
            standing if self.is_member() || own.is_starting => standing,
            _ if is_beside => Standing::Waiting,
            Standing::Unknown if self.manager.is_surveyed() && has_history => Standing::InUse,
            standing => standing,
        });
    }
}

/// The manager.
impl Node {
    /// Handles an event if it belongs to the manager or the role check. Returns whether it does.
    #[inline]
    pub(crate) fn offer_to_surveys(&mut self, event: &Event<'_>, now: Now, out: &mut Out) -> bool {
        match *event {
            Event::Closed { conn, .. } if self.manager.owns(conn) => {
                self.manager.handle(event, now.mono, out)
            }
            Event::Connected { token, .. }
            | Event::ConnectFailed { token, .. }
            | Event::Resolved { token, .. }
                if Manager::owns_token(token) =>
            {
                self.manager.handle(event, now.mono, out)
            }
            _ if self.recovery.role_check().owns(event) => {
                self.recovery.role_check_mut().handle(event, &self.run_id, out)
            }
            _ => return false,
        }
        true
    }

    /// The lossless protocol has taken a step.
    pub(crate) fn on_shard_change(&mut self, now: Now, out: &mut Out) {
        let term = self.lossless.protocol().record().map_or(0, |record| record.term.number);
        if self.member.note_role((self.lossless.is_serving(), self.role.is_replica(), term))
            || self.lossless.has_unknown_replica()
        {
            self.manager.wake();
        }
        if self.config.is_replica_set() {
            self.advance_replica_set(now, out);
        }
    }

    /// Advances the manager if that is due.
    #[inline]
    pub(crate) fn advance_deployment(&mut self, now: Now, out: &mut Out) {
        if self.member.is_active() {
            if self.manager.deadline() <= now.mono {
                self.run_manager(now, out);
            }
            self.advance_handover(now, out);
        }
    }

    #[cold]
    fn run_manager(&mut self, now: Now, out: &mut Out) {
        self.witness.prepare(now.mono, out);
        let (own, cluster) = (self.own_report(now), self.cluster_nodes());
        let members = self.lossless.protocol().record().into_iter().flat_map(|it| &it.members);
        let others = members.map(|member| member.identity.address.clone());
        let others = others.chain(cluster.iter().filter_map(|node| node.address.clone()));
        let announced = self.manager.announced(now.mono).and_then(|it| it.address.clone());
        let others: Vec<Address> = others.chain(announced).collect();
        let is_isolated = own.shard.is_some()
            && !self.lossless.protocol().has_witness_majority(now.mono)
            || self.clustering.as_ref().and_then(ClusterState::topology).is_some_and(|it| !it.ok)
            || self.lossless.has_unknown_replica();
        let situation = Situation { own: &own, cluster: &cluster, others: &others, is_isolated };
        if let Some(step) = self.manager.advance(situation, now.mono, out) {
            out.log(Level::Notice, format_args!("Deployment '{}': {step}", own.name));
            self.event_log.record(Entry::new("deployment-step", now).with("step", step));
            self.save_history(now, out);
        }
        self.update_standing(&own);
        match self.clustering {
            Some(_) => self.introduce_members(&own, out),
            None => self.advance_replica_set(now, out),
        }
        self.update_gates();
    }

    fn cluster_nodes(&self) -> Vec<ClusterNode> {
        let topology = self.clustering.as_ref().and_then(ClusterState::topology);
        let Some(topology) = topology else { return Vec::new() };
        let mut has_slots = vec![false; topology.nodes.len()];
        for run in topology.owners.chunk_by(u16::eq) {
            has_slots.get_mut(usize::from(run[0])).into_iter().for_each(|has| *has = true);
        }
        let others =
            topology.nodes.iter().zip(has_slots).filter(|(it, _)| !it.myself && !it.handshake);
        let describe = |(node, has_slots): (&cluster::NodeView, bool)| ClusterNode {
            id: node.id.to_string(),
            address: Address::new(&node.at.ip, node.at.node_port(self.config.tls.replication)),
            has_slots,
        };
        others.map(describe).collect()
    }

    /// Tells the control plane of the members that it does not know, or knows at another address.
    fn introduce_members(&self, own: &Report, out: &mut Out) {
        let Some(clustering) = self.clustering.as_ref().filter(|_| self.is_member()) else {
            return;
        };
        let Some(topology) = clustering.topology() else { return };
        for (_, peer) in self.manager.reports().filter(|(_, it)| it.deployment == own.deployment) {
            let (Some(id), Some(address), &[port, bus_port]) =
                (NodeId::parse(peer.node.as_bytes()), &peer.address, &peer.cluster_ports[..])
            else {
                continue;
            };
            let is_known = |it: &cluster::NodeView| {
                it.myself
                    || it.at.ip == address.host() && it.at.bus_port == bus_port
                    || it.linked && !it.pfail && !it.fail
            };
            if !topology.node(id).is_some_and(is_known) {
                let (ip, ports) = (address.host().into(), (port, bus_port));
                clustering.send_to_control_plane(ToCluster::Introduce { id, ip, ports }, out);
            }
        }
    }
}
