//! What this server reports about itself: to the manager, and in INFO.

use crate::clustering::ClusterState;
use crate::node::Node;
use crate::statistics::Field;
use authority::mode::Supersession;
use cluster::{NodeId, Topology};
use deployment::{Report, Slots, State, report};
use lossless::{Address, Member, ShardId, Tenure, WitnessId, WitnessRef};
use machine::{Instant, Now, Span};
use replication::ReplicaState;
use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A replica acknowledges every second. This is less than the time for which a poll is reported,
/// so a removed replica that falls silent is always reported in one of the two ways.
const MAX_ACK_INTERVAL: Span = Span::secs(2);

/// The checksum of an entry of `deployment-peers`.
fn checksum(entry: &str) -> u64 {
    entry.bytes().fold(0, |sum: u64, byte| (sum ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

impl Node {
    /// The reply to DEPLOYMENT REPORT, unless the server is asynchronous. For the simulator.
    pub fn report(&self, now: Now) -> Option<Report> {
        (!self.member.is_absent()).then(|| self.own_report(now))
    }

    /// The reply to DEPLOYMENT REPORT.
    pub(super) fn own_report(&self, now: Now) -> Report {
        let (config, membership) = (&self.config, self.member.membership());
        let address = self.identity().map(|identity| identity.address);
        let ids = self.stream.identity();
        let replication_ids = [Some(ids.id), ids.previous.map(|(id, _)| id)].into_iter().flatten();
        // The witness file of a clone is an outdated copy of its original's.
        let is_clone = self.member.mode().supersession() == Some(Supersession::Duplicate);
        let is_starting = self.recovery.is_loading()
            || self.member.get().witness.id().is_none()
            || address.is_none();
        let mut report = Report {
            name: config.deployment.name.clone(),
            deployment: membership.map(|membership| membership.deployment),
            former_ids: self.member.get().lossless.saved_former_ids().to_vec(),
            is_superseded: self.is_superseded(),
            node: self.member.get().profile.id().to_string(),
            run: self.run_id.clone(),
            clock: now.mono.since(self.started).as_millis(),
            address,
            hostname: self.member.setup.hostname.clone(),
            activity: report::Activity {
                is_starting,
                vote: self.member.get().manager.vote().map(String::from),
                is_busy: self.is_busy(),
                lifecycle: self.lifecycle(),
                expects_removal: self.member.get().profile.expects_removal(config.shape()),
                holds_pops: self.member.holds_pops(),
                ..Default::default()
            },
            directives: report::Directives {
                host: config.deployment.host.clone(),
                zone: config.cluster.announce.zone.clone(),
                shape: config.shape(),
                peers: config.deployment.peers.split(' ').map(checksum).collect(),
                is_witness_only: config.deployment.is_witness_only,
                is_paused: config.deployment.is_paused,
                may_take_over: config.lossless.auto_takeover,
            },
            replication: report::Replication {
                has_data: self.data.has_data(),
                is_replica: self.role.is_replica(),
                is_linked: self.primary_link.is_up(),
                is_electable: config.takeover_priority() != 0,
                replication_ids: replication_ids.map(|id| id.to_string()).collect(),
                offset: self.stream.confirmed(),
                has_lost_files: self.recovery.has_lost_files(),
                ..Default::default()
            },
            lossless: report::Lossless {
                needed_copies: self.needed_copies(),
                sickness: self.member.sickness(),
                ..Default::default()
            },
            memory: report::Memory {
                max_memory: self.reported_memory_limit(),
                used_memory: self.memory.counted(),
                has_evicted: self.memory.evicted_keys() > 0,
                has_raised_limit: self.memory.raised_limit() != 0,
            },
            as_witness: report::AsWitness {
                witness: self.member.get().witness.id().filter(|_| !is_clone),
                has_records: self.member.get().witness.has_replicated_shard(),
                ..Default::default()
            },
            cluster: report::Cluster {
                balanced_for: membership.map_or(0, |membership| membership.balanced_for),
                authenticates_bus: true,
                ..Default::default()
            },
            shared: report::Shared {
                may_be_superseded: self.member.get().manager.may_be_superseded(),
                pollers: self.unknown_pollers(now.mono),
                has_silent_replica: self.has_silent_replica(now.mono),
                ..Default::default()
            },
            ..Report::default()
        };
        self.shared.describe(config, &mut report);
        self.member.get().libraries.describe(&self.data.keyspace.functions, &mut report, now.mono);
        report.search.index_digest = Some(self.member.get().indexes.get().into());
        self.describe_shard(&mut report, now.mono);
        self.describe_cluster(&mut report);
        report
    }

    fn lifecycle(&self) -> report::Lifecycle {
        let is_stopping = self.shutdown.departure().is_some() || self.is_exiting();
        if !is_stopping {
            report::Lifecycle::Running
        } else if self.shutdown.is_retained() {
            report::Lifecycle::Retained
        } else {
            report::Lifecycle::Stopping
        }
    }

    /// See [`deployment::report::Lossless::needed_copies`].
    fn needed_copies(&self) -> u16 {
        let is_persistent = self.config.aof.on || !self.config.save.is_empty();
        let replicas = self.min_replicas().max(usize::from(!is_persistent));
        u16::try_from(replicas + 1).unwrap_or(u16::MAX)
    }

    /// See [`deployment::report::Shared::pollers`].
    fn unknown_pollers(&self, now: Instant) -> Vec<String> {
        let pollers = self.member.get().manager.pollers.recent(now).into_iter();
        let mut unknown: BTreeSet<NodeId> =
            pollers.filter_map(|node| NodeId::parse(node.as_bytes())).collect();
        let topology = self.clustering.as_ref().and_then(ClusterState::topology);
        for node in topology.into_iter().flat_map(|topology| &topology.nodes) {
            unknown.remove(&node.id);
        }
        unknown.iter().map(ToString::to_string).collect()
    }

    /// See [`deployment::report::Shared::has_silent_replica`].
    fn has_silent_replica(&self, now: Instant) -> bool {
        self.replica_links.replicas().iter().any(|(_, replica)| {
            replica.handshake.copy.is_some()
                && replica.stage == ReplicaState::Online
                && now.since(replica.last_seen) > MAX_ACK_INTERVAL
        })
    }

    /// See [`deployment::report::Activity::is_busy`].
    fn is_busy(&self) -> bool {
        self.is_migrating_slots()
            || self.failover.is_on()
            || self.member.is_handing_over()
            || self.pause.is_failover()
            || self.rescue.is_running()
            || self.shutdown.is_in_progress()
    }

    fn describe_shard(&self, report: &mut Report, now: Instant) {
        let protocol = self.member.get().lossless.protocol();
        let Some(record) = protocol.record() else {
            let unidentified = |address| WitnessRef { id: WitnessId(0), address };
            report.lossless.witnesses =
                self.config.lossless.addresses().into_iter().map(unidentified).collect();
            return;
        };
        let data_term = self.stream.term().and_then(|data_term| data_term.in_shard(record.shard));
        report.lossless.shard = Some(record.shard);
        report.lossless.term = record.term.number;
        report.lossless.data_term = data_term.map_or(0, |term| term.number);
        report.lossless.is_serving = self.member.is_serving() && !self.role.is_replica();
        report.activity.is_leader = report.lossless.is_serving && self.is_member();
        report.lossless.is_in_sync = self.member.is_in_sync();
        if protocol.is_served(now) {
            report.lossless.service = report::Service::Served;
        } else if protocol.is_vacant()
            && !report.lossless.is_in_sync
            && !report.activity.is_starting
        {
            report.lossless.service = report::Service::Lost;
        }
        report.lossless.copies =
            record.members.iter().map(|member| member.identity.name()).collect();
        report.lossless.witnesses = record.witnesses().to_vec();
        report.lossless.current_witnesses =
            self.member.get().lossless.current_witnesses(now).to_vec();
        report.lossless.is_changing_witnesses =
            protocol.tenure().is_some_and(Tenure::is_changing_witnesses);
    }

    fn describe_cluster(&self, report: &mut Report) {
        let Some(clustering) = &self.clustering else { return };
        let topology = ClusterState::topology(clustering).map(Arc::as_ref);
        report.as_witness.slotless_shards = self.slotless_shards(topology);
        let Some(topology) = topology else {
            report.activity.is_starting = true;
            report.activity.is_leader = false;
            return;
        };
        let me = topology.me();
        report.node = me.id.to_string();
        report.replication.primary = me.primary.map(|id| id.to_string());
        report.replication.is_replica = me.primary.is_some();
        report.cluster.slots = Slots::from_runs(topology.ranges(me.id)).unwrap_or_default();
        // A node without slots may have yet to claim the ones that it has imported.
        let may_claim =
            me.primary.is_none() && report.cluster.slots.is_empty() && self.has_slot_jobs();
        if topology.moving.is_some() || may_claim {
            report.activity.is_busy = true;
        }
        let others = topology.nodes.iter().filter(|node| !node.myself && !node.handshake);
        report.cluster.known_nodes = u16::try_from(others.clone().count() + 1).unwrap_or(u16::MAX);
        let neighbour = others.clone().min_by_key(|node| node.fail || node.pfail);
        report.cluster.neighbour = neighbour.map(|node| node.id.to_string());
        let failed = others.filter(|node| node.fail || node.pfail || node.no_address);
        report.cluster.failed_nodes = failed.map(|node| node.id.to_string()).collect();
        report.cluster.cluster_ports = vec![me.at.port, me.at.bus_port];
        if !topology.runs.first().is_some_and(|lowest| topology.is_mine(lowest.first)) {
            report.activity.is_leader = false;
        }
    }

    /// See [`deployment::report::AsWitness::slotless_shards`].
    fn slotless_shards(&self, topology: Option<&Topology>) -> Vec<ShardId> {
        let with_slots = LazyCell::new(|| topology.map(Topology::owners_and_replicas));
        let has_slots = |member: &Member| {
            let id = member.identity.node_id.as_ref().and_then(|id| NodeId::parse(id.as_bytes()));
            id.zip(with_slots.as_ref()).is_some_and(|(id, nodes)| nodes.contains(&id))
        };
        let records = self.member.get().witness.live_records();
        let slotless = records.filter(|record| !record.members.iter().any(has_slots));
        slotless.map(|record| record.shard).collect()
    }

    /// The next step or the problem, unless the deployment is as declared.
    pub fn deployment_state(&self, now: Now) -> Option<String> {
        if self.member.is_absent() {
            return None;
        }
        let (state, text) = self.deployment_status(now);
        (state != State::Ok).then(|| text.into())
    }

    /// The manager's status, unless this node still answers CLUSTERDOWN, as it does for a moment
    /// after the founding. Scripts begin to write when they see the state `ok`.
    fn deployment_status(&self, now: Now) -> (State, &str) {
        let status = self.member.get().manager.status(now.mono);
        let topology = self.clustering.as_ref().and_then(ClusterState::topology);
        if status.state == State::Ok && topology.is_some_and(|topology| !topology.ok) {
            return (State::Changing, "Waiting for this node's cluster_state to become ok");
        }
        (status.state, &status.text)
    }

    /// The `deployment` section of INFO.
    pub(crate) fn deployment_section(&self, now: Now, field: &mut Field<'_>) {
        let own = self.own_report(now);
        field("deployment_name", &own.name);
        if let Some(id) = own.deployment {
            field("deployment_id", &id);
        }
        // Unsaved ones too: without them, a tool would take the new ID for another deployment's.
        if let Some(member) = self.member.membership().filter(|own| !own.former_ids.is_empty()) {
            let ids: Vec<String> = member.former_ids.iter().map(ToString::to_string).collect();
            field("deployment_former_ids", &ids.join(","));
        }
        field("deployment_node", &own.node);
        if !own.directives.host.is_empty() {
            field("deployment_host", &own.directives.host);
        }
        field("deployment_role", &role_name(&own));
        field("deployment_ready", &u8::from(!self.awaits_place() && !own.is_superseded));
        let manager = if self.member.get().manager.is_managing() {
            Some(&own)
        } else {
            self.member.get().manager.announced(now.mono)
        };
        if let Some(address) = manager.and_then(|manager| manager.address.as_ref()) {
            field("deployment_manager", address);
        }
        field("deployment_state", &self.deployment_status(now).0.name());
        if let Some(text) = self.deployment_state(now) {
            field("deployment_step", &text);
        }
        if let Some(peer) = self.member.get().manager.rejected_by() {
            field("deployment_rejected_by", peer);
        }
        if self.has_deployment_settings() {
            self.settings_fields(field);
        }
        // A cluster lists its nodes in CLUSTER NODES.
        if self.clustering.is_none() {
            for (index, peer) in self.related_servers(&own).into_iter().enumerate() {
                let (ip, port) = (peer.host(), peer.port());
                field(&format!("deployment_member{index}"), &format_args!("ip={ip},port={port}"));
            }
        }
    }

    fn settings_fields(&self, field: &mut Field<'_>) {
        /// The most names in `deployment_settings_differing`.
        const MAX_NAMES: usize = 10;
        let settings = self.shared.get();
        field("deployment_settings", &settings.entries().len());
        field("deployment_settings_version", &settings.stamp().version.number);
        let differing =
            self.shared.list(&self.config).filter(|(.., source)| *source != "deployment");
        let names: Vec<String> =
            differing.take(MAX_NAMES).map(|(key, ..)| key.to_string()).collect();
        if !names.is_empty() {
            field("deployment_settings_differing", &names.join(", "));
        }
        let (logs, bytes) = self.member.get().reply_table.size();
        field("deployment_reply_logs", &logs);
        field("deployment_reply_log_bytes", &bytes);
        field("deployment_hash_seed", &if self.has_shared_hash_seed() { "shared" } else { "own" });
    }

    /// The servers of this deployment in any generation, so that a tool finds them all from one.
    fn related_servers<'n>(&'n self, own: &Report) -> BTreeSet<&'n Address> {
        let is_related = |peer: &&Report| {
            own.shares_deployment(peer) || own.supersedes(peer) || peer.supersedes(own)
        };
        let reports =
            self.member.get().manager.all_reports().map(|(_, report)| report).filter(is_related);
        let related = reports.filter_map(|peer| peer.address.as_ref());
        related.chain(self.peer_reports().map(|(address, _)| address)).collect()
    }
}

fn role_name(own: &Report) -> &'static str {
    if own.deployment.is_none() {
        "none"
    } else if own.replication.is_replica {
        "replica"
    } else if own.lossless.shard.is_some() || !own.cluster.slots.is_empty() {
        "primary"
    } else {
        "spare"
    }
}
