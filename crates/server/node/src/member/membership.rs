//! The `deployment-*` directives: joining, and driving the [manager](deployment::Manager).

use crate::clustering::ClusterState;
use crate::member_profile::ShardRole;
use crate::node::Node;
use authority::mode::{ModeChange, Requirement, Supersession};
use cluster::message::ToCluster;
use cluster::{NodeId, NodeView};
use config::{Change, Config};
use deployment::{ClusterNode, Report, Situation};
use lossless::{Address, DeploymentId, Membership};
use machine::{Action, Instant, Level, Now, Out};
use session::Awaited;
use session::event_log::Entry;

/// Membership.
impl Node {
    /// Whether this server has joined a deployment.
    #[inline]
    pub(crate) fn is_member(&self) -> bool {
        self.member.membership().is_some()
    }

    /// Whether a rolling update has to wait for this server.
    pub(crate) fn awaits_place(&self) -> bool {
        self.member.mode().is_declared()
            && !self.serves_until_adopted()
            && !(self.member.get().manager.is_confirmed()
                && self.member.get().manager.has_been_verified())
    }

    /// Whether clients may be routed to this server's data before it has joined. They may not if
    /// there are several primaries with data, because the manager adopts only one.
    pub(super) fn serves_until_adopted(&self) -> bool {
        if !self.member.mode().awaits_adoption() || self.requirement() == Requirement::Placement {
            return false;
        }
        let is_primary = |peer: &&Report| {
            let has_same_name = peer.name == self.config.deployment.name;
            has_same_name
                && peer.replication.has_data
                && !peer.replication.is_replica
                && peer.cluster.slots.is_empty()
        };
        let peers =
            self.member.get().manager.reports().map(|(_, report)| report).filter(is_primary);
        // An empty primary counts itself, because its clients would give it data.
        let own = (self.role.is_primary() && self.clustering.is_none()).then_some(&self.run_id);
        let mut runs = peers.map(|peer| &peer.run).chain(own);
        runs.next().is_none_or(|first| runs.all(|run| run == first))
    }

    /// The error for a data command on a server that has no role in its replica set.
    pub(super) fn deployment_error(&self, now: Instant) -> String {
        let status = self.member.get().manager.status(now);
        let why = match self.member.get().proxy_route.primary().filter(|_| self.is_member()) {
            Some(primary) => format!("This server is a spare. The primary is {primary}"),
            None => format!("This server has no place in its deployment yet. {}", status.text),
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
        let has_prefix =
            |prefix: &str| changes.iter().any(|(directive, _)| directive.name.starts_with(prefix));
        let is_changed = |name| changes.iter().any(|(directive, _)| directive.name == name);
        let (old, new) = (&self.config.lossless, &config.lossless);
        if is_changed("lossless") && old.on != new.on {
            return Err("to change the mode, run holdfast lossless enable or disable");
        } else if old.witnesses != new.witnesses {
            return Err("the deployment chooses its witnesses");
        } else if !config.is_declared() && !has_prefix("deployment") {
            return Ok(());
        }
        // A `lossless no` in the file does not contradict this CONFIG SET.
        config.lossless.is_declined = false;
        if (self.is_member() || self.member.is_enrolled()) && !config.is_declared() {
            Err("this server has joined its deployment. Send LOSSLESS FORGET to leave it")
        } else {
            config.check_deployment()
        }
    }

    /// Applies the directives of a starting server, and begins to read the state file.
    pub(crate) fn start_member(&mut self, out: &mut Out) {
        self.configure_deployment(false, out);
        self.member.get_mut().lossless.begin(self.file_ids.next(), &self.config, out);
    }

    /// Applies a changed configuration, which may declare a deployment.
    pub(crate) fn reconfigure_member(&mut self, out: &mut Out) {
        if self.config.is_declared() {
            self.ensure_member();
        }
        if !self.member.is_absent() {
            self.member.get_mut().configure(&self.config);
            self.configure_deployment(true, out);
        }
    }

    /// Applies the directives. `is_running`: they come from CONFIG SET.
    fn configure_deployment(&mut self, is_running: bool, out: &mut Out) {
        if !self.config.is_declared() {
            let was_declared = self.member.mode().is_declared();
            self.change_mode(ModeChange::Undeclare);
            if was_declared && !self.member.mode().is_declared() {
                self.member.get_mut().lossless.step_down();
                let requests = self.member.get_mut().lossless.take_requests(|_| true);
                self.fail_requests(requests, "this server has left its deployment", out);
                // The records would let a former member be elected, or block a later deployment.
                self.member.get_mut().witness.reset(out);
            }
            self.member.get_mut().manager.stop(out);
            self.abandon_changes(out);
            for (conn, reply) in self.member.get_mut().libraries.abandon() {
                self.sessions.reply_deferred(conn, Awaited::Settings, &reply, out);
            }
            return self.member.get_mut().proxy_route.close(out);
        }
        self.member.get_mut().lossless.change_mode(ModeChange::Declare { is_running });
        self.member
            .get_mut()
            .manager
            .configure(self.config.declaration(), self.config.witness_link_options());
        // The ID identifies the deployment, so its name may change.
        if let Some(membership) = self.member.get_mut().lossless.membership_mut() {
            membership.name.clone_from(&self.config.deployment.name);
            membership.directives = self.config.remembered_directives();
        }
        self.member.wake_shard();
    }

    /// The state file has been read, and says whether this server has joined, and in which role.
    pub(super) fn resume_membership(&mut self, now: Now, out: &mut Out) {
        let Some(Membership { node, .. }) = self.member.membership() else {
            if self.config.is_replica_set() {
                self.apply_replicaof(now, out);
            }
            return;
        };
        if let Some(id) = NodeId::parse(node.as_bytes()) {
            self.member.get_mut().profile.set_id(id);
        }
        if let Some(membership) = self.member.get_mut().lossless.membership_mut() {
            membership.directives = self.config.remembered_directives();
        }
        self.member.get_mut().manager.resume(now.mono, out);
        self.change_mode(ModeChange::Join { is_founder: false });
        self.start_in_replica_set(now, out);
    }

    /// Takes this server out of its deployment and out of lossless mode, with its data.
    pub(super) fn leave_deployment(&mut self) {
        let is_spare =
            self.clustering.is_none() && !self.member.is_enrolled() && !self.role.is_replica();
        if self.is_member() {
            self.member.get_mut().lossless.set_membership(None);
            self.member.get_mut().manager.leave();
            if self.clustering.is_none() {
                // Only a member has a node ID, and the primary is about to leave too.
                self.primary_link.expect_any_node();
            }
            self.shared.change(deployment::Settings::forget_versions);
            // No other server can vouch for its users any more.
            self.member.get_mut().verification.set_trusted(true);
        }
        self.member.get_mut().lossless.forget();
        self.change_mode(ModeChange::Forget { is_spare });
    }

    /// Whether this node is in a cluster that has no member of a deployment. Joining that
    /// deployment would merge two clusters, and one would lose its slots and keys.
    pub(super) fn is_in_other_cluster(&self, deployment: DeploymentId) -> bool {
        let nodes = self.cluster_nodes();
        let is_known_member = |peer: &Report| {
            peer.deployment == Some(deployment) && nodes.iter().any(|node| node.id == peer.node)
        };
        let holds_slots = self.clustering.as_ref().is_some_and(ClusterState::holds_slots);
        (!nodes.is_empty() || holds_slots)
            && !self.member.get().manager.reports().any(|(_, peer)| is_known_member(peer))
    }

    /// Decides whether a server that has not joined goes on serving what it has.
    fn update_placement(&mut self, own: &Report) {
        if self.is_member() || own.activity.is_starting {
            return;
        }
        // The server polls itself too, and that report may be from before LOSSLESS FORGET.
        let is_serving_member = |peer: &Report| {
            peer.deployment.is_some()
                && peer.lossless.is_serving
                && peer.name == own.name
                && peer.run != own.run
        };
        let has_history = own.replication.has_data
            || own.replication.is_replica
            || own.lossless.shard.is_some()
            || !own.cluster.slots.is_empty();
        if self.member.get().manager.reports().any(|(_, peer)| is_serving_member(peer)) {
            self.change_mode(ModeChange::MeetDeployment);
        } else if self.member.get().manager.is_surveyed() && has_history {
            self.change_mode(ModeChange::FindHistory);
        }
    }

    /// Undoes an adoption that a failover has interrupted before the shard had a second copy. As a
    /// member, this server would refuse to replicate from its successor, which has to be adopted.
    fn check_adoption(&mut self, own: &Report, now: Now, out: &mut Out) {
        let manager = &self.member.get().manager;
        let is_primary = |node: &Report| node.replication.has_data && !node.replication.is_replica;
        let peers = || manager.reports().map(|(_, peer)| peer).filter(|peer| peer.run != own.run);
        let has_no_shard = !self.member.is_enrolled() && manager.reaches_all_peers();
        // The successor does not count as reached then, because its data is not the shard's.
        let has_lost_only_copy = own.lossless.copies.len() == 1
            && !own.lossless.is_in_sync
            && self.member.get().lossless.protocol().is_deserted(now.mono);
        let is_interrupted = self.is_member()
            && self.clustering.is_none()
            && (has_no_shard || has_lost_only_copy)
            && !self.is_superseded()
            && is_primary(own)
            && peers().all(|peer| peer.deployment.is_none())
            && peers().any(is_primary);
        if is_interrupted {
            let why = "another server has become a primary during this server's adoption";
            out.log(Level::Warning, format_args!("Leaving the deployment '{}': {why}", own.name));
            self.forget_deployment(why, now, out);
        }
    }

    /// Stops a member if the reports show a later generation, or its own original.
    fn check_generation(&mut self, own: &Report, now: Now, out: &mut Out) {
        // This is saved at once, because the server may restart before it has loaded its data.
        let is_given_up =
            own.lossless.shard.is_some() && self.member.get().manager.has_found_successor();
        if !self.is_member() || own.activity.is_starting && !is_given_up {
            return;
        }
        let polled = self.member.get().manager.reports().map(|(_, report)| report);
        let peers = polled.chain(self.member.get().manager.announced(now.mono));
        let is_superseded = peers.clone().any(|peer| peer.supersedes(own))
            || self.member.get().manager.has_found_successor();
        // The witnesses find the clone of a server that is in a shard. A spare contacts none.
        let is_original =
            |peer: &Report| peer.node == own.node && peer.run != own.run && peer.clock > own.clock;
        let is_clone = own.lossless.shard.is_none()
            && self.member.get().manager.reports().any(|(_, peer)| is_original(peer));
        // A later member has to recognise the servers that were given up before it joined.
        let members = peers.filter(|peer| own.shares_deployment(peer));
        let former_ids = members.map(|peer| &peer.former_ids).max_by_key(|ids| ids.len());
        if let Some(ids) = former_ids.filter(|ids| ids.len() > own.former_ids.len()).cloned() {
            self.member.get_mut().lossless.add_former_ids(&ids);
        }
        let has_nothing = !own.directives.shape.is_cluster
            && own.lossless.shard.is_none()
            && !own.replication.has_data;
        if is_clone {
            self.supersede(Supersession::Duplicate, out);
        } else if is_superseded && has_nothing && !own.is_superseded {
            // The manager of the later generation admits it again.
            self.leave_deployment();
        } else if is_superseded {
            self.supersede(Supersession::Recovery, out);
        }
    }

    /// Ends a clone that `deployment-peers` leads to, such as a replacement host that was made from
    /// another server's volume. Its next process makes a [fresh start](crate::FreshStart).
    fn restart_declared_clone(&self, own: &Report, out: &mut Out) {
        let saved = self.member.get().lossless.saved_state().and_then(|state| state.supersession);
        let is_declared =
            || self.member.get().manager.all_reports().any(|(_, peer)| peer.run == own.run);
        if self.is_member() && saved == Some(Supersession::Duplicate) && is_declared() {
            let text = "Exiting, because this copy of another server is in deployment-peers. At \
                        its next start, it renames its files and joins as a new server";
            out.log(Level::Warning, format_args!("{text}"));
            // A supervisor restarts only a process that has failed.
            out.act(Action::Exit { status: 1 });
        }
    }
}

/// The manager.
impl Node {
    /// The lossless protocol has taken a step.
    pub(super) fn on_shard_change(&mut self, now: Now, out: &mut Out) {
        let role = ShardRole {
            is_serving: self.member.is_serving(),
            is_replica: self.role.is_replica(),
            term: self.member.record().map_or(0, |record| record.term.number),
        };
        if self.member.get_mut().profile.update_role(role)
            || self.member.get().lossless.has_unknown_replica()
        {
            self.member.wake_manager();
        }
        if self.config.is_replica_set() {
            self.advance_replica_set(now, out);
        }
    }

    /// Advances the manager if that is due.
    #[inline]
    pub(crate) fn advance_deployment(&mut self, now: Now, out: &mut Out) {
        if self.member.is_absent() {
            return;
        }
        if self.member.mode().is_declared() {
            self.notice_index_definitions();
            let is_late =
                self.member.get().changes.deadline().is_some_and(|deadline| deadline <= now.mono);
            if self.member.get().manager.deadline() <= now.mono || is_late {
                self.run_manager(now, out);
            }
            self.advance_handover(now, out);
        }
        self.run_verified(now, out);
        self.run_postponed_reads(now, out);
    }

    #[cold]
    fn run_manager(&mut self, now: Now, out: &mut Out) {
        self.member.get_mut().witness.prepare(now.mono, out);
        for settings in self.member.get_mut().manager.take_settings() {
            self.merge_settings(settings);
        }
        self.apply_settings(now, out);
        self.follow_hash_seed();
        self.member.get_mut().libraries.observe(&self.data.keyspace.functions, now.mono);
        let (mut own, cluster) = (self.own_report(now), self.cluster_nodes());
        self.hand_over_users(&mut own, now, out);
        self.advance_libraries(&own, now, out);
        self.advance_manager(&own, &cluster, now, out);
        self.begin_missing_settings(&own, &cluster, now);
        self.advance_changes(&own, &cluster, now, out);
        self.verify_sessions(now);
        self.save_trust_code(now, out);
        self.check_adoption(&own, now, out);
        self.update_placement(&own);
        self.check_generation(&own, now, out);
        self.restart_declared_clone(&own, out);
        if self.clustering.is_some() {
            self.exempt_older_peers(&own, out);
            self.send_bus_access(out);
            self.introduce_members(&own, out);
            self.update_proxy_deployment(out);
        } else {
            self.advance_replica_set(now, out);
        }
        self.check_departure(&own, now, out);
        self.update_gates();
    }

    /// Goes on polling the peers during a script, so that new clients can log in. Changes of this
    /// server's settings, functions and role wait until the script has ended.
    pub(crate) fn keep_users_verified(&mut self, now: Now, out: &mut Out) {
        if self.member.mode().is_declared() && self.member.get().manager.deadline() <= now.mono {
            self.advance_manager(&self.own_report(now), &self.cluster_nodes(), now, out);
            self.verify_sessions(now);
        }
    }

    /// Polls the peers and, if this server is the manager, begins the next step.
    fn advance_manager(&mut self, own: &Report, cluster: &[ClusterNode], now: Now, out: &mut Out) {
        let others = self.member_addresses(cluster, now.mono);
        let is_isolated = self.is_isolated(now.mono);
        let wants_pop_hold = self.shutdown.pop_hold_deadline().is_some();
        let is_urgent = self.member.get().changes.needs_reports()
            || self.member.get().libraries.has_clients()
            || self.member.get().verification.deadline().is_some()
            || self.shutdown.departure().is_some()
            || wants_pop_hold;
        let settings = self.shared.get();
        let definitions = self.data.keyspace.index_definitions();
        let index_commands = || definitions.commands().map(|(_, command)| command).collect();
        let situation = Situation {
            own,
            cluster,
            others: &others,
            is_isolated,
            has_library_update: self.member.get().libraries.is_pending(),
            index_commands: self.owns_index_definitions(own).then_some(&index_commands),
            settings,
            is_urgent,
            wants_pop_hold,
        };
        if let Some(step) = self.member.get_mut().manager.advance(situation, now.mono, out) {
            out.log(Level::Notice, format_args!("Deployment '{}': {step}", own.name));
            self.event_log.record(Entry::new("deployment-step", now).with("step", step));
            self.save_history(now, out);
        }
    }

    /// Tells a cluster's proxy whether this node has the settings of a deployment.
    fn update_proxy_deployment(&mut self, out: &mut Out) {
        let has_settings = self.has_deployment_settings();
        if let Some(clustering) = &mut self.clustering {
            clustering.set_in_deployment(has_settings, &self.config, out);
        }
    }

    /// The addresses of the members that the record, the cluster and the manager name.
    fn member_addresses(&self, cluster: &[ClusterNode], now: Instant) -> Vec<Address> {
        let mut addresses = Vec::new();
        if let Some(record) = self.member.record() {
            addresses.extend(record.members.iter().map(|member| member.identity.address.clone()));
        }
        addresses.extend(cluster.iter().filter_map(|node| node.address.clone()));
        addresses.extend(
            self.member.get().manager.announced(now).and_then(|manager| manager.address.clone()),
        );
        addresses
    }

    /// See [`Situation::is_isolated`].
    fn is_isolated(&self, now: Instant) -> bool {
        let topology = self.clustering.as_ref().and_then(ClusterState::topology);
        let lacks_witnesses = self.member.is_enrolled() && !self.member.has_witness_majority(now);
        lacks_witnesses
            || topology.is_some_and(|topology| !topology.ok)
            || self.member.get().lossless.has_unknown_replica()
            || self.clustering.as_ref().is_some_and(|clustering| clustering.wants_survey(now))
    }

    fn cluster_nodes(&self) -> Vec<ClusterNode> {
        let topology = self.clustering.as_ref().and_then(ClusterState::topology);
        let Some(topology) = topology else { return Vec::new() };
        let mut has_slots = vec![false; topology.nodes.len()];
        for run in topology.runs.iter() {
            has_slots[usize::from(run.owner)] = true;
        }
        let describe = |(node, has_slots): (&NodeView, bool)| ClusterNode {
            id: node.id.to_string(),
            address: Address::new(&node.at.ip, node.at.node_port(self.config.tls.replication)),
            has_slots,
        };
        let nodes = topology.nodes.iter().zip(has_slots);
        nodes.filter(|(node, _)| !node.myself && !node.handshake).map(describe).collect()
    }

    // UPGRADE(0.4): it does not authenticate on the cluster bus.
    /// Sends the control plane the peers whose release cannot authenticate on the cluster bus.
    fn exempt_older_peers(&self, own: &Report, out: &mut Out) {
        let Some(clustering) = &self.clustering else { return };
        for (_, peer) in self.member.get().manager.all_reports() {
            if !peer.cluster.authenticates_bus
                && (peer.name == own.name || own.shares_deployment(peer))
                && let Some(id) = NodeId::parse(peer.node.as_bytes())
            {
                clustering.send_to_control_plane(ToCluster::Exempt(id), out);
            }
        }
    }

    /// Sends the control plane the members that it does not know, or knows at another address.
    fn introduce_members(&self, own: &Report, out: &mut Out) {
        let Some(clustering) = &self.clustering else { return };
        let Some(topology) = clustering.topology() else { return };
        for (_, peer) in
            self.member.get().manager.reports().filter(|(_, peer)| own.shares_deployment(peer))
        {
            let (Some(id), Some(address), &[port, bus_port]) = (
                NodeId::parse(peer.node.as_bytes()),
                &peer.address,
                &peer.cluster.cluster_ports[..],
            ) else {
                continue;
            };
            let is_reachable = |node: &NodeView| {
                let has_address = node.at.ip == address.host() && node.at.bus_port == bus_port;
                node.myself || has_address || (node.linked && !node.pfail && !node.fail)
            };
            if !topology.node(id).is_some_and(is_reachable) {
                let (ip, ports) = (address.host().into(), (port, bus_port));
                clustering.send_to_control_plane(ToCluster::Introduce { id, ip, ports }, out);
            }
        }
    }

    /// Changes the mode, which the directive `lossless` then shows.
    pub(super) fn change_mode(&mut self, change: ModeChange) {
        self.member.get_mut().lossless.change_mode(change);
        self.show_mode();
    }

    /// Updates the directive `lossless`, for CONFIG GET and CONFIG REWRITE.
    pub(super) fn show_mode(&mut self) {
        self.config.lossless.on = self.member.mode().is_lossless();
    }
}
