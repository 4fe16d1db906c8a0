//! Cluster mode in the data plane: serves requests according to the topology and write lease that
//! the control plane publishes.
//!
//! - [`redirect`] decides between executing a request and MOVED, ASK or CLUSTERDOWN.
//! - [`pending_commands`] forwards CLUSTER commands to the control plane.
//! - [`slot_notes`] replicates slot migration state.
//! - [`late_keys`] rejects delayed keys of an abandoned MIGRATE.
//! - [`topology_replies`] formats CLUSTER NODES, SLOTS and SHARDS.

mod args;
mod bus_access;
mod late_keys;
mod pending_commands;
mod proxy;
mod pubsub;
mod redirect;
mod slot_notes;
mod takeover;
pub(crate) mod topology_replies;

pub(crate) use args::{
    assigned_slot, continues_setslot_run, is_change, parse_slot, slot_number, without_timeout,
};
pub(crate) use late_keys::LATE_KEY;
pub(crate) use redirect::{RouteContext, RouteError, common_slot};
pub(crate) use slot_notes::ReplicationContext;
pub(crate) use takeover::takeover_request;

use authority::commit::migration::{Commits, Outcome};
use bus_access::BusAccessFeed;
use cluster::message::{ExternalElection, ToCluster};
use cluster::topology::{Lease, SlotMigrations};
use cluster::{NodeId, Topology};
use config::Config;
use machine::{Address, ConnId, Instant, Level, Out, Span};
use pending_commands::PendingCommand;
use proxy::ProxyFeed;
use pubsub::BusMessages;
use std::collections::BTreeMap;
use std::sync::Arc;
use wire::bus::SlotSet;

/// After an event-loop iteration longer than this, the lease is checked again before replies are
/// sent.
const LONG_TURN: Span = Span::millis(100);

/// The data plane's cluster state.
pub(crate) struct ClusterState {
    /// The control plane.
    address: Address,
    /// The current topology; `None` until the control plane has sent one.
    topology: Option<Arc<Topology>>,
    lease: Lease,
    /// Slots whose requests need no further routing checks; see [`ClusterState::is_fast_path`].
    fast_slots: SlotSet,
    /// This node serves some slots.
    serves: bool,
    /// It owns or imports some, even if the cluster is down.
    has_slots: bool,
    /// Its own slots or, on a replica, its primary's.
    shard_slots: SlotSet,
    /// On a replica, the targets of the slots that its primary is migrating. The topology shows
    /// them later, possibly after the first keys have been deleted.
    noted_targets: BTreeMap<u16, NodeId>,
    /// On a replica, the slots that its shard has lost, until the topology shows that.
    passed_on: SlotSet,
    /// CLUSTER commands that the control plane is processing, in order for each client.
    pending_commands: Vec<PendingCommand>,
    numbers: u64,
    /// Slot state changes to replicate.
    notes: Vec<slot_notes::SlotNote>,
    /// The replication offset at which the last list of all open slots ends.
    open_slots_end: u64,
    commits: Commits,
    /// The commit that covers the last deletion by MIGRATE.
    last_migrated: u64,
    last_imports: BTreeMap<u16, late_keys::LastImport>,
    /// The highest client ID at the time when a failover replaced the source of each slot.
    replaced_sources: BTreeMap<u16, u64>,
    is_report_due: bool,
    /// The offset, link, loading state and standing in the last replication status report.
    last_report: Option<(u64, bool, bool, ExternalElection)>,
    /// Nothing more of the primary's stream may be applied.
    frozen: bool,
    /// The election for which the stream is being read to its end.
    draining: Option<u64>,
    /// Clients that have written in this event-loop iteration.
    writers: Vec<ConnId>,
    messages: BusMessages,
    bus_access: BusAccessFeed,
    proxy: Option<ProxyFeed>,
    /// The nodes that recoveries have given up, as nodes.conf has them.
    given_up: Vec<NodeId>,
}

impl ClusterState {
    /// Creates the state, without a topology, for the control plane at `address`.
    pub(crate) fn new(address: Address, proxy: Option<Address>) -> Self {
        ClusterState {
            address,
            topology: None,
            lease: Lease::default(),
            fast_slots: SlotSet::default(),
            serves: false,
            has_slots: false,
            shard_slots: SlotSet::default(),
            noted_targets: BTreeMap::new(),
            passed_on: SlotSet::default(),
            open_slots_end: 0,
            pending_commands: Vec::new(),
            numbers: 0,
            notes: Vec::new(),
            commits: Commits::default(),
            last_migrated: 0,
            last_imports: BTreeMap::new(),
            replaced_sources: BTreeMap::new(),
            is_report_due: false,
            last_report: None,
            frozen: false,
            draining: None,
            writers: Vec::new(),
            given_up: Vec::new(),
            messages: BusMessages::default(),
            bus_access: BusAccessFeed::default(),
            proxy: proxy.map(ProxyFeed::new),
        }
    }

    pub(crate) fn set_proxy(&mut self, proxy: Address) {
        self.proxy = Some(ProxyFeed::new(proxy));
    }

    /// Sends changed settings to this node's proxy.
    pub(crate) fn send_proxy_settings(&self, config: &Config, out: &mut Out) {
        if let Some(proxy) = &self.proxy {
            proxy.send_settings(config, out);
        }
    }

    /// Sends a changed slot map to this node's proxy.
    pub(crate) fn send_proxy_slots(&mut self, config: &Config, out: &mut Out) {
        if let (Some(proxy), Some(topology)) = (&mut self.proxy, &self.topology) {
            proxy.send_slots(topology, config, out);
        }
    }

    /// Tells this node's proxy whether the node is in a deployment.
    pub(crate) fn set_in_deployment(&mut self, is_member: bool, config: &Config, out: &mut Out) {
        if self.proxy.as_mut().is_some_and(|proxy| proxy.set_in_deployment(is_member)) {
            self.send_proxy_slots(config, out);
        }
    }

    /// Tells the control plane who may use the bus, if that has changed.
    pub(crate) fn send_bus_access(
        &mut self,
        config: &Config,
        awaits_adoption: bool,
        out: &mut Out,
    ) {
        if let Some(access) = self.bus_access.update(config, awaits_adoption) {
            self.send_to_control_plane(ToCluster::Access(access), out);
        }
    }

    /// See [`BusAccessFeed::on_refused_node`].
    pub(crate) fn on_refused_node(&mut self, now: Instant) {
        self.bus_access.on_refused_node(now);
    }

    /// See [`BusAccessFeed::wants_survey`].
    pub(crate) fn wants_survey(&self, now: Instant) -> bool {
        self.bus_access.wants_survey(now)
    }

    /// Sends a message to the control plane.
    pub(crate) fn send_to_control_plane(&self, message: ToCluster, out: &mut Out) {
        out.send_message(self.address, Box::new(message));
    }

    /// Sends a replication status report. The control plane is woken only if it has news.
    pub(crate) fn send_state(&mut self, report: ToCluster, out: &mut Out) {
        let state = match report {
            ToCluster::State { offset, linked, loading, external_election, .. } => {
                Some((offset, linked, loading, external_election))
            }
            _ => None,
        };
        if std::mem::replace(&mut self.last_report, state) == state && state.is_some() {
            out.send_lazy_message(self.address, Box::new(report));
        } else {
            self.send_to_control_plane(report, out);
        }
    }

    /// Makes the next report count as news.
    pub(crate) fn forget_reported_state(&mut self) {
        self.last_report = None;
    }

    /// Schedules a replication status report for the end of this event-loop iteration.
    pub(crate) fn request_report(&mut self) {
        self.is_report_due = true;
    }

    /// Returns whether a report is due, and clears the flag.
    pub(crate) fn take_report_due(&mut self) -> bool {
        std::mem::take(&mut self.is_report_due)
    }
}

/// Topology and write lease.
impl ClusterState {
    /// Returns the current topology; `None` until the control plane has sent one.
    pub(crate) fn topology(&self) -> Option<&Arc<Topology>> {
        self.topology.as_ref()
    }

    /// Returns the migrating and importing slots.
    #[inline]
    fn moving(&self) -> Option<&SlotMigrations> {
        self.topology.as_ref()?.moving.as_deref()
    }

    /// Whether this node's data may be stale after a restart, so that no replica may sync from it.
    pub(crate) fn is_recovering(&self) -> bool {
        self.topology.as_ref().is_none_or(|topology| topology.recovering)
    }

    /// Whether a new topology leaves this node its role and every slot its state.
    pub(crate) fn routes_like(&self, new: &Topology) -> bool {
        self.topology.as_ref().is_some_and(|old| {
            Arc::ptr_eq(&old.owners, &new.owners)
                && (old.ok, old.recovering) == (new.ok, new.recovering)
                && (&old.moving, &old.released) == (&new.moving, &new.released)
                && old.me().primary == new.me().primary
        })
    }

    /// Installs a new topology. Returns whether this node served slots before, and whether it does
    /// now.
    pub(crate) fn set_topology(
        &mut self,
        topology: Arc<Topology>,
        last_client: u64,
    ) -> (bool, bool) {
        let before = self.serves;
        if !self.routes_like(&topology) {
            self.note_replaced_sources(&topology, last_client);
            self.fast_slots = topology.stable_slots();
            let imports = topology.moving.as_ref().is_some_and(|moving| !moving.from.is_empty());
            self.has_slots = imports || topology.owners.contains(&0);
            (self.serves, self.shard_slots) = (topology.serves(), topology.shard_slots());
            let (is_replica, slots) = (topology.me().primary.is_some(), &self.shard_slots);
            self.noted_targets.retain(|slot, _| is_replica && slots.contains(*slot));
            self.passed_on =
                if is_replica { self.passed_on.intersection(slots) } else { SlotSet::default() };
        }
        self.topology = Some(topology);
        (before, self.serves)
    }

    /// Whether this node owns any slots, even if the cluster is down.
    pub(crate) fn owns_slots(&self) -> bool {
        self.topology.as_ref().is_some_and(|topology| !topology.ranges(topology.me().id).is_empty())
    }

    /// Whether this node owns or imports any slots.
    pub(crate) fn holds_slots(&self) -> bool {
        self.has_slots
    }

    /// The slots of this node or, on a replica, of its primary.
    pub(crate) fn shard_slots(&self) -> &SlotSet {
        &self.shard_slots
    }

    /// Records the slots that the replication stream takes from this replica's shard, and those
    /// that it adds.
    pub(crate) fn note_ownership(&mut self, passed_on: &SlotSet, taken: &SlotSet) {
        self.passed_on = self.passed_on.union(passed_on).without(taken);
    }

    pub(crate) fn has_passed_on(&self, slot: u16) -> bool {
        self.passed_on.contains(slot)
    }

    /// When the write lease ends. Without one, that is in the past.
    #[inline]
    pub(crate) fn lease_end(&self) -> Instant {
        self.lease.0.unwrap_or_default()
    }

    /// Whether this node serves slots and has no lease to write to them.
    pub(crate) fn lacks_lease(&self, now: Instant) -> bool {
        self.serves && !self.lease.allows(now)
    }

    /// Installs a new lease. Returns whether this node was serving slots under a valid one.
    pub(crate) fn set_lease(&mut self, lease: Lease, now: Instant) -> bool {
        let served = self.lease.allows(now) && self.serves;
        self.lease = lease;
        served
    }

    /// Records that a client has written in this event-loop iteration. A node without slots
    /// accepts writes, such as FUNCTION LOAD, without a lease.
    #[inline]
    pub(crate) fn note_writer(&mut self, conn: ConnId) {
        if self.has_slots && self.writers.last() != Some(&conn) {
            self.writers.push(conn);
        }
    }

    /// Checks the lease before replies are sent. If it expired during a long event-loop iteration,
    /// another node may have taken over before the writes ran, so their clients are disconnected
    /// without a reply.
    pub(crate) fn check_lease(&mut self, began: Instant, now: Instant, out: &mut Out) {
        let late = now.since(began) > LONG_TURN;
        if self.writers.is_empty() || !late || self.lease.allows(now) {
            return self.writers.clear();
        }
        let writers = std::mem::take(&mut self.writers);
        out.log(
            Level::Warning,
            format_args!(
                "Write lease expired during a slow event-loop iteration: disconnecting {} clients \
                 without acknowledging their writes",
                writers.len()
            ),
        );
        for conn in writers {
            out.close(conn);
        }
    }
}

/// The commits that replies wait for during a slot migration.
impl ClusterState {
    /// The commit for what has been written so far.
    pub(crate) fn request_commit(&mut self) -> u64 {
        self.commits.request()
    }

    /// Whether a commit has been requested and not started.
    pub(crate) fn is_commit_requested(&self) -> bool {
        self.commits.is_requested()
    }

    /// How a commit has ended; `None` while it is pending.
    pub(crate) fn commit_outcome(&self, commit: u64) -> Option<Outcome> {
        self.commits.outcome(commit)
    }

    /// Whether a commit is pending.
    pub(crate) fn awaits_commit(&self) -> bool {
        !self.commits.is_idle()
    }

    /// MIGRATE has deleted keys; returns the commit for that.
    pub(crate) fn keys_migrated(&mut self) -> u64 {
        self.last_migrated = self.commits.request();
        self.last_migrated
    }

    /// Returns the commit that must end before an ASK redirect is sent. Otherwise a promoted
    /// replica that still had the key could overwrite what the client writes on the target.
    pub(crate) fn commit_for_ask(&self) -> u64 {
        self.last_migrated
    }
}

/// Freezing the replication offset for an election.
impl ClusterState {
    /// Whether nothing more of the primary's stream may be applied.
    pub(crate) fn is_frozen(&self) -> bool {
        self.frozen
    }

    /// Starts reading the replication stream to its end for the election in `epoch`.
    pub(crate) fn drain(&mut self, epoch: u64) {
        self.draining = Some(epoch);
    }

    /// Returns the epoch of the election for which the stream is being drained.
    pub(crate) fn draining(&self) -> Option<u64> {
        self.draining
    }

    /// Stops applying the replication stream.
    pub(crate) fn freeze(&mut self) {
        self.frozen = true;
        self.draining = None;
    }

    /// Resumes applying the replication stream. Returns whether it was frozen.
    pub(crate) fn unfreeze(&mut self) -> bool {
        self.draining = None;
        std::mem::take(&mut self.frozen)
    }
}

/// The nodes that recoveries have given up.
impl ClusterState {
    pub(crate) fn given_up(&self) -> &[NodeId] {
        &self.given_up
    }

    pub(crate) fn set_given_up(&mut self, nodes: Vec<NodeId>) {
        self.given_up = nodes;
    }

    /// Whether this node is among them.
    pub(crate) fn is_given_up(&self) -> bool {
        self.topology.as_ref().is_some_and(|topology| self.given_up.contains(&topology.me().id))
    }
}
