//! Messages between the node and the cluster's control plane.

use crate::blocked::hold;
use crate::clustering::{ClusterState, ReplicationContext, common_slot};

use crate::node::Node;
use crate::recovery::Purpose;
use authority::access::Operation;
use authority::discard::Proof;
use authority::mode::Requirement;
use authority::restart::StartupData;
use cluster::message::{ExternalElection, Lineage, PacketFilter, Promotion, ToCluster, ToNode};
use cluster::topology::Lease;
use cluster::{NodeId, Topology};
use machine::{AnyMessage, Now, Out, Span};
use replication::{Link, Target};
use session::Topic;
use std::sync::Arc;
use store::events::Event;
use wire::slot::slot;

/// How long writes wait for the lease after a promotion or startup. Otherwise clients would get
/// CLUSTERDOWN in every failover, and at startup while CLUSTER INFO already reports `ok`.
const LEASE_WAIT_TIMEOUT: Span = Span::millis(3000);

impl Node {
    /// Handles a message from the control plane.
    pub(crate) fn on_control_message(&mut self, payload: AnyMessage, now: Now, out: &mut Out) {
        let Ok(message) = payload.downcast::<ToNode>() else { return };
        if self.scripting.paused().is_some() && self.awaits_script(&message) {
            // The message needs a consistent dataset, so it waits until the script has ended.
            return self.scripting.defer_message(*message);
        }
        let Some(clustering) = &mut self.clustering else { return };
        match *message {
            ToNode::Topology(topology) => self.apply_topology(topology, now, out),
            ToNode::Lease(lease) => self.take_lease(lease, now),
            ToNode::Freeze { epoch, to_the_end } => self.begin_freeze(epoch, to_the_end, now, out),
            ToNode::RequestElection { is_manual } => self.ask_witnesses(is_manual, now),
            ToNode::Thaw => self.thaw(out),
            ToNode::PauseWrites => self.pause_for_failover(out),
            ToNode::ResumeWrites => {
                // A primary that was not replaced has to acquire its lease again.
                if self.role.is_primary() {
                    self.await_lease(now);
                }
                self.pause.hold(hold::MANUAL, false);
            }
            ToNode::ReportState => self.report_replication_state(now, out),
            ToNode::ReplicateFrom { id, ip, port, is_new_shard, lineage } => {
                self.set_primary(id, Target { host: ip, port }, lineage, now, out);
                if is_new_shard {
                    self.primary_link.change_shard();
                }
            }
            ToNode::CopyFromReplica => self.copy_from_replica(now, out),
            ToNode::RetryCopies => self.recovery.retry_copies(),
            ToNode::Promote(promotion) => self.replace_primary(&promotion, now, out),
            ToNode::FailoverAborted { reason } => self.record_aborted_failover(&reason, now, out),
            ToNode::Leave => {
                self.leave_shard("CLUSTER RESET or REPLICATE NO ONE", Proof::by_command(), now, out)
            }
            ToNode::GivenUp(nodes) => {
                clustering.set_given_up(nodes);
                self.member.wake_shard();
            }
            ToNode::RefusedNode => {
                clustering.on_refused_node(now.mono);
                self.member.wake_manager();
            }
            ToNode::Message(published) => {
                let topic = if published.sharded { Topic::Shard } else { Topic::Channel };
                self.subscriptions.publish(topic, &published.channel, &published.message, false);
                clustering.delivered(&published, out);
            }
            ToNode::Forwarded { bytes, queued } => clustering.forwarded(bytes, queued),
            ToNode::ResumeGive(job) => self.slot_markers.resume(*job),
            ToNode::MigrationApplied { number, is_saved, epoch } => {
                self.slot_markers.on_applied(number, is_saved, epoch)
            }
            ToNode::Claimed { number, is_decided } => self.on_claimed(number, is_decided, now, out),
            ToNode::Note { number, text } => clustering.queue_note(number, text),
            ToNode::Reply { number, reply } => {
                self.migrations.open_slot(number);
                clustering.on_reply(number, &reply, &mut self.sessions, out);
            }
        }
    }

    /// Whether a message has to wait for the script that has yielded. Once one message waits, the
    /// script holds everything, so the later ones keep their order.
    fn awaits_script(&self, message: &ToNode) -> bool {
        let is_harmless = match message {
            ToNode::Lease(_) | ToNode::ReportState => return false,
            ToNode::Message(_) | ToNode::Forwarded { .. } => true,
            ToNode::Topology(new) => {
                self.clustering.as_ref().is_some_and(|own| own.routes_like(new))
            }
            _ => false,
        };
        !is_harmless || self.scripting.holds_everything()
    }

    /// Stops the writes for a manual failover, and reports the offset that the replica must reach.
    fn pause_for_failover(&mut self, out: &mut Out) {
        self.pause.hold(hold::MANUAL, true);
        self.end_write_group();
        if let Some(clustering) = &self.clustering {
            let offset = self.stream.end();
            clustering.send_to_control_plane(ToCluster::PausedAt { offset }, out);
        }
    }

    /// Whether this replica is the last choice for a failover.
    pub(crate) fn is_unfit(&self) -> bool {
        self.member.sickness().is_some() || self.is_short_of_memory()
    }

    fn replace_primary(&mut self, promotion: &Promotion, now: Now, out: &mut Out) {
        self.record_cluster_promotion(promotion, now);
        self.await_lease(now);
        self.become_primary("cluster failover", now, out);
        self.report_replication_state(now, out);
    }

    /// Becomes an empty primary. Like FLUSHALL, this also empties the replicas.
    pub(crate) fn leave_shard(&mut self, why: &str, proof: Proof, now: Now, out: &mut Out) {
        self.give_up_copy(now, out);
        self.become_primary(why, now, out);
        self.end_all_markers(now, out);
        self.data.clear(&proof);
        self.data.effects.notify(Event::FLUSHED, 0, b"");
        self.data.effects.command(1, &[b"FLUSHALL"]);
        if self.is_member() {
            // A spare that has functions, or loads its old keys again, would not count as empty.
            if !self.data.keyspace.functions.is_empty() {
                self.data.keyspace.functions.clear();
                self.data.effects.command(1, &[b"FUNCTION", b"FLUSH"]);
            }
            self.write_empty_dump(None, now, out);
        }
        self.commit(0, &[], b"");
        self.report_replication_state(now, out);
    }

    fn set_primary(
        &mut self,
        id: NodeId,
        target: Target,
        lineage: Lineage,
        now: Now,
        out: &mut Out,
    ) {
        self.pause.lease_settled();
        self.thaw(out);
        let is_failover = lineage == Lineage::SameShard && self.has_shard_data();
        // After a slot migration, the keys are gone or have a marker. While the files are loading,
        // they may have keys.
        let has_keys = !self.data.keyspace.is_empty() || self.files.is_loading();
        if lineage == Lineage::Displaced && has_keys && self.slot_markers.is_empty() {
            self.rescue.request(Purpose::LostSlots);
        }
        self.replicate_from_node(id, target, now, out);
        if is_failover {
            self.protect_shard_data();
        }
    }

    fn become_primary(&mut self, reason: &str, now: Now, out: &mut Out) {
        self.thaw(out);
        self.promote(reason, now, out);
    }

    /// Applies a new topology.
    fn apply_topology(&mut self, topology: Arc<Topology>, now: Now, out: &mut Out) {
        let Some(clustering) = &mut self.clustering else { return };
        let generation = topology.generation;
        let first = clustering.topology().is_none();
        if first && topology.me().primary.is_some() {
            self.recovery.start_as_replica();
        }
        let before = clustering.topology().cloned();
        if before.as_ref().is_some_and(|before| !Arc::ptr_eq(&before.owners, &topology.owners)) {
            self.slot_stats.reset_foreign(&topology);
        }
        let (served, serves) = clustering.set_topology(topology, self.sessions.last_id());
        if before.as_ref().is_none_or(|before| before.generation != generation) {
            clustering.send_to_control_plane(ToCluster::Applied { generation }, out);
        }
        clustering.send_proxy_slots(&self.config, out);
        if self.requirement() == Requirement::Shard {
            self.member.wake_shard();
        }
        if serves && !served {
            self.await_lease(now);
        } else if served && !serves {
            self.pause.lease_settled();
        }
        if first {
            self.listeners.listen(&self.config, out);
        }
        if !self.slot_markers.is_empty() {
            self.update_slot_pause(now);
        }
        self.advance_recovery(now, out);
        self.redirect_blocked(out);
        self.unsubscribe_moved_channels(before.as_deref(), out);
    }

    /// Unsubscribes clients from shard channels whose slot has a new owner, or whose shard this
    /// replica has left.
    fn unsubscribe_moved_channels(&mut self, before: Option<&Topology>, out: &mut Out) {
        let Some(after) = self.clustering.as_ref().and_then(ClusterState::topology) else { return };
        let is_different = |before: &&Topology| {
            !Arc::ptr_eq(&before.owners, &after.owners) || before.me().primary != after.me().primary
        };
        let Some(before) = before.filter(is_different) else { return };
        let left = before.shard_slots().without(&after.shard_slots());
        let owner = |topology: &Topology, slot| topology.owner(slot).map(|owner| owner.id);
        let is_lost = |name: &[u8]| {
            let slot = slot(name);
            left.contains(slot) || owner(before, slot) != owner(after, slot)
        };
        self.subscriptions.drop_shard_channels(is_lost, &mut self.sessions, out);
    }

    /// Redirects clients blocked on keys that this node no longer serves. They stay blocked until
    /// the slot has its new owner: the command that pushes elements checks the write lease and the
    /// migration state.
    fn redirect_blocked(&mut self, out: &mut Out) {
        let Some(clustering) = &self.clustering else { return };
        let mut moved = Vec::new();
        for (conn, requests) in self.blocking.waiters() {
            let (spec, args, _) = requests.get(0);
            let Some(session) = self.sessions.get(conn) else { continue };
            let Ok(Some(slot)) = common_slot(spec, &args) else { continue };
            if let Err(why) = clustering.may_stay_blocked(spec, slot, session, &self.config.cluster)
            {
                moved.push((conn, format!("-{why}\r\n").into_bytes()));
            }
        }
        for (conn, answer) in moved {
            let answering = (&mut self.sessions, &mut self.statistics);
            self.blocking.unblock(conn, Some(&answer), answering, out);
        }
    }
}

/// The lease.
impl Node {
    /// Makes writes wait for the lease, if this node has none.
    fn await_lease(&mut self, now: Now) {
        if !self.may(Operation::WriteSlot(now.mono)) {
            self.pause.await_lease(now.mono + LEASE_WAIT_TIMEOUT);
        }
    }

    /// Applies a lease update and resumes waiting writes. If the lease was withdrawn (nodes that
    /// have just met reconnect, which resets it), writes wait for the next one.
    fn take_lease(&mut self, lease: Lease, now: Now) {
        let Some(clustering) = &mut self.clustering else { return };
        let served = clustering.set_lease(lease, now.mono);
        if lease.allows(now.mono) {
            self.pause.lease_settled();
        } else if served {
            self.await_lease(now);
        }
    }
}

/// Freezing the replication offset for an election.
impl Node {
    /// Freezes the offset now, or with `to_the_end` when an open link has been drained.
    fn begin_freeze(&mut self, epoch: u64, to_the_end: bool, now: Now, out: &mut Out) {
        // A peer that is still in the handshake has restarted, or has sent no data yet.
        let streams = |link: &Link| link.is_streaming() || link.is_syncing();
        let is_open = self.primary_link.link().is_some_and(streams);
        match &mut self.clustering {
            Some(clustering) if to_the_end && is_open && !clustering.is_frozen() => {
                clustering.drain(epoch);
            }
            _ => self.freeze(epoch, now, out),
        }
    }

    /// Stops applying the primary's stream and reports the offset reached.
    fn freeze(&mut self, epoch: u64, now: Now, out: &mut Out) {
        let data_age_ms = self.data_age(now);
        let is_foreign = data_age_ms.is_none() && self.primary_link.has_changed_shard();
        let offset = if is_foreign { 0 } else { self.stream.confirmed() };
        self.primary_link.stop_reading(out);
        if let Some(clustering) = &mut self.clustering {
            clustering.freeze();
            clustering.send_to_control_plane(ToCluster::Frozen { epoch, offset, data_age_ms }, out);
        }
    }

    /// Completes a pending freeze once the link has closed and its stream is drained.
    pub(super) fn stream_drained(&mut self, now: Now, out: &mut Out) {
        if let Some(epoch) = self.clustering.as_ref().and_then(ClusterState::draining) {
            self.freeze(epoch, now, out);
        }
    }

    fn thaw(&mut self, out: &mut Out) {
        if self.clustering.as_mut().is_some_and(ClusterState::unfreeze) {
            self.primary_link.resume_reading(out);
        }
    }

    /// Returns the age of the replicated data in ms, or `None` if there is none.
    fn data_age(&self, now: Now) -> Option<u64> {
        let copy = self.role.is_replicating() && self.stream.is_synced();
        let since = self.primary_link.last_primary_contact().filter(|_| copy)?;
        Some(now.mono.since(since).as_millis())
    }
}

/// Messages to the control plane.
impl Node {
    /// Reports the replication state to the control plane.
    pub(crate) fn report_replication_state(&mut self, now: Now, out: &mut Out) {
        if let Some(clustering) = &mut self.clustering {
            clustering.forget_reported_state();
        }
        self.refresh_replication_state(now, out);
    }

    /// The same, but an unchanged state does not wake the control plane.
    pub(crate) fn refresh_replication_state(&mut self, now: Now, out: &mut Out) {
        let data_age_ms = self.data_age(now);
        let is_unfit = self.is_unfit();
        let Some(clustering) = &mut self.clustering else { return };
        if self.files.is_loading() || self.recovery.is_copying() {
            return clustering.send_state(ToCluster::Loading, out);
        }
        // A replica with data only from a file is no candidate, so others must not wait for it.
        let replica = self.role.is_replicating();
        let lossless = self.member.standing();
        let is_candidate = data_age_ms.is_some() && lossless != ExternalElection::Ineligible;
        let offset = if replica && !is_candidate { 0 } else { self.stream.confirmed() };
        let aside = self.primary_link.diskless_load_state() == Some(false);
        let state = ToCluster::State {
            offset,
            linked: self.primary_link.is_up(),
            data_age_ms,
            loading: replica && (!self.stream.can_partial_resync() || aside),
            external_election: lossless,
            is_last_choice: is_unfit && lossless == ExternalElection::Eligible,
            external_lease_end: self.member.lease_end(),
        };
        clustering.send_state(state, out);
        let mut report = self.recovery.report(self.config.is_persistent());
        if lossless != ExternalElection::Off {
            // The data is complete exactly if the witnesses have elected this node.
            report = report.filter(|_| self.member.is_elected());
            if let Some(report) = &mut report {
                report.start = StartupData::Clean;
            }
        }
        if let Some(report) = report.filter(|_| clustering.is_recovering()) {
            clustering.send_to_control_plane(ToCluster::Recovery(report), out);
        }
    }

    /// Sends the changed configuration to the control plane and the proxy.
    pub(super) fn send_settings(&mut self, out: &mut Out) {
        // The keys come first, because a node that becomes declared uses them at once.
        self.send_bus_access(out);
        if let Some(clustering) = &self.clustering {
            let config = config::cluster::control(&self.config);
            clustering.send_to_control_plane(ToCluster::Settings(Box::new(config)), out);
            clustering.send_proxy_settings(&self.config, out);
        }
    }

    /// Tells the control plane who may use the cluster bus, if that has changed.
    pub(crate) fn send_bus_access(&mut self, out: &mut Out) {
        let awaits_adoption = !self.is_member() && !self.member.is_reading();
        if let Some(clustering) = &mut self.clustering {
            clustering.send_bus_access(&self.config, awaits_adoption, out);
        }
    }

    /// Tells the control plane which bus packets to drop, for DEBUG.
    pub(crate) fn send_packet_filter(&self, filter: PacketFilter, out: &mut Out) {
        if let Some(clustering) = &self.clustering {
            clustering.send_to_control_plane(ToCluster::Filter(filter), out);
        }
    }

    /// Replicates notes for the replicas' control planes, and releases replies that waited for
    /// them.
    pub(crate) fn advance_notes(&mut self, now: Now, out: &mut Out) {
        let in_sync_set = self.in_sync_set(now);
        let Some(clustering) = &mut self.clustering else { return };
        let to = ReplicationContext {
            stream: &mut self.stream,
            replica_links: &mut self.replica_links,
            replica: self.role.is_replicating() || self.member.awaits_first_term(),
            paused: self.pause.is_on(),
            node_timeout: Span::millis(self.config.cluster.node_timeout),
            in_sync_set,
        };
        clustering.advance_notes(to, &self.sessions, now.mono, out);
    }
}
