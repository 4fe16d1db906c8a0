//! What this server reports about itself: to the manager, and in INFO.

use crate::clustering::ClusterState;
use crate::node::Node;
use crate::statistics::Field;
use cluster::topology::UNASSIGNED;
use deployment::{Report, Slots, State};
use lossless::{Tenure, WitnessId, WitnessRef};
use machine::{Instant, Now};

impl Node {
    /// The reply to DEPLOYMENT REPORT.
    pub fn own_report(&self, now: Now) -> Report {
        let (config, membership) = (&self.config, self.lossless.membership());
        let ids = self.stream.identity();
        let checksum = |sum: u64, byte| (sum ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        let mut report = Report {
            name: config.deployment.name.clone(),
            deployment: membership.map(|it| it.deployment),
            node: self.member.id().to_string(),
            run: self.run_id.clone(),
            clock: now.mono.since(self.started).as_millis(),
            address: self.identity().map(|identity| identity.address),
            hostname: self.member.hostname().into(),
            host: config.deployment.host.clone(),
            zone: config.cluster.announce.zone.clone(),
            shape: config.shape(),
            peers: config
                .deployment
                .peers
                .split(' ')
                .map(|it| it.bytes().fold(0, checksum))
                .collect(),
            is_witness_only: config.deployment.is_witness_only,
            is_paused: config.deployment.is_paused,
            vote: self.manager.vote().map(String::from),
            is_starting: self.recovery.is_loading() || self.witness.id().is_none(),
            is_busy: self.is_migrating_slots()
                || self.failover.is_on()
                || self.member.is_handing_over()
                || self.pause.is_failover()
                || self.rescue.is_running()
                || self.shutdown.is_in_progress(),
            has_data: self.data.has_data(),
            is_replica: self.role.is_replica(),
            is_linked: self.primary_link.is_up(),
            is_electable: config.takeover_priority() != 0,
            replication_ids: [Some(ids.id), ids.previous.map(|it| it.0)]
                .iter()
                .flatten()
                .map(|it| it.to_string())
                .collect(),
            offset: self.stream.confirmed(),
            forgotten: self.lossless.protocol().forgotten().to_vec(),
            max_memory: config.memory.limit,
            used_memory: self.memory.counted(),
            has_evicted: self.memory.evicted_keys() > 0,
            has_raised_limit: self.memory.raised_limit() != 0,
            has_lost_files: self.recovery.has_lost_files(),
            may_take_over: config.lossless.auto_takeover,
            witness: self.witness.id(),
            has_records: self.witness.has_replicated_shard(),
            balanced_for: membership.map_or(0, |it| it.balanced_for),
            ..Report::default()
        };
        report.is_starting |= report.address.is_none();
        self.describe_shard(&mut report, now.mono);
        self.describe_cluster(&mut report);
        report
    }

    fn describe_shard(&self, report: &mut Report, now: Instant) {
        let protocol = self.lossless.protocol();
        let Some(record) = protocol.record() else {
            let unidentified = |address| WitnessRef { id: WitnessId(0), address };
            report.witnesses =
                self.config.lossless.addresses().into_iter().map(unidentified).collect();
            return;
        };
        (report.shard, report.term) = (Some(record.shard), record.term.number);
        let data_term = self.stream.term().and_then(|it| it.in_shard(record.shard));
        report.data_term = data_term.map_or(0, |term| term.number);
        report.is_serving = self.lossless.is_serving() && !self.role.is_replica();
        report.is_leader = report.is_serving && self.is_member();
        report.is_in_sync = self.lossless.is_in_sync();
        report.is_served = protocol.is_served(now);
        report.is_lost = protocol.is_vacant() && !report.is_in_sync && !report.is_starting;
        report.copies = record.members.iter().map(|member| member.identity.name()).collect();
        report.witnesses = record.witnesses().to_vec();
        report.is_changing_witnesses = protocol.tenure().is_some_and(Tenure::is_changing_witnesses);
    }

    fn describe_cluster(&self, report: &mut Report) {
        let Some(clustering) = &self.clustering else { return };
        let Some(topology) = ClusterState::topology(clustering) else {
            return (report.is_starting, report.is_leader) = (true, false);
        };
        let me = topology.me();
        (report.node, report.primary) = (me.id.to_string(), me.primary.map(|id| id.to_string()));
        report.is_replica = me.primary.is_some();
        report.is_busy |= topology.moving.is_some();
        report.slots = Slots::from_runs(topology.ranges(me.id)).unwrap_or_default();
        // A node without slots may have yet to claim the ones that it has imported.
        report.is_busy |= me.primary.is_none() && report.slots.is_empty() && self.has_slot_jobs();
        let neighbour = topology.nodes.iter().filter(|it| !it.myself && !it.handshake);
        report.neighbour =
            neighbour.min_by_key(|it| it.fail || it.pfail).map(|it| it.id.to_string());
        report.cluster_ports = vec![me.at.port, me.at.bus_port];
        let lowest = topology.owners.iter().position(|owner| *owner != UNASSIGNED);
        report.is_leader &= lowest.is_some_and(|slot| topology.is_mine(slot as u16));
    }

    /// The next step or the problem, unless the deployment is as declared.
    pub fn deployment_state(&self, now: Now) -> Option<String> {
        let (state, text) = self.manager.state(now.mono);
        (state != State::Ok).then(|| text.into())
    }

    /// The `deployment` section of INFO.
    pub(crate) fn deployment_section(&self, now: Now, field: &mut Field<'_>) {
        let (own, (state, _)) = (self.own_report(now), self.manager.state(now.mono));
        field("deployment_name", &own.name);
        own.deployment.iter().for_each(|id| field("deployment_id", id));
        field("deployment_node", &own.node);
        Some(&own.host)
            .filter(|it| !it.is_empty())
            .iter()
            .for_each(|it| field("deployment_host", it));
        let role = match own.deployment {
            None => "none",
            _ if own.is_replica => "replica",
            _ if own.shard.is_some() || !own.slots.is_empty() => "primary",
            _ => "spare",
        };
        field("deployment_role", &role);
        field("deployment_ready", &u8::from(!self.awaits_place()));
        let manager =
            self.manager.is_managing().then_some(&own).or(self.manager.announced(now.mono));
        manager
            .and_then(|it| it.address.as_ref())
            .iter()
            .for_each(|it| field("deployment_manager", it));
        field("deployment_state", &state.name());
        self.deployment_state(now).iter().for_each(|text| field("deployment_step", text));
        // A cluster lists its nodes in CLUSTER NODES.
        for (index, (peer, _)) in
            self.peer_reports().filter(|_| self.clustering.is_none()).enumerate()
        {
            let (ip, port) = (peer.host(), peer.port());
            field(&format!("deployment_member{index}"), &format_args!("ip={ip},port={port}"));
        }
    }
}
