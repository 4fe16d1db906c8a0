//! The control plane's state machine: its state, its event dispatch, and the work at the end of
//! each event-loop iteration.

use crate::NodeId;
use crate::admission::Admission;
use crate::announcer::{Announcer, Deferred};
use crate::bus::Links;
use crate::command::Command;
use crate::config::{CRON, Config, Setup};
use crate::data_plane::{ClusterView, ReplicationState};
use crate::detection::{ExitDetector, FailureReports, Health};
use crate::election::voter::ParkedRequest;
use crate::election::{Election, ManualFailover, Takeover};
use crate::epochs::Epochs;
use crate::lease::{self, Grantor, LeaseHolder};
use crate::members::{Forgotten, Member, Members, NodeAddress, NodeLabels};
use crate::message::{ToCluster, ToNode};
use crate::ownership::{Handoffs, Slots};
use crate::recovery::Recovery;
use crate::rule::{Mark, Rule, Rules};
use crate::storage::Storage;
use crate::throttle::{Round, Throttle};
use crate::version::Version;
use alloc::boxed::Box;
use machine::{Address, Event, Instant, Machine, Now, Out, Rng};
use wire::bus::flag;

/// The cluster control plane of one node.
#[derive(Debug)]
pub struct Cluster {
    pub(crate) config: Config,
    pub(crate) node: Address,
    pub(crate) rng: Rng,
    pub(crate) rules: Rules,
    pub(crate) timers: Timers,
    pub(crate) throttle: Throttle,
    /// The process is about to exit.
    pub(crate) is_leaving: bool,

    // What this node knows of the cluster.
    pub(crate) members: Members,
    pub(crate) forgotten: Forgotten,
    pub(crate) epochs: Epochs,

    // Its peers, its disk and its data plane.
    pub(crate) links: Links,
    pub(crate) admission: Admission,
    pub(crate) announcer: Announcer,
    pub(crate) storage: Storage,
    pub(crate) view: ClusterView,
    pub(crate) data: ReplicationState,

    // Detection.
    pub(crate) exits: ExitDetector,
    pub(crate) reports: FailureReports,
    pub(crate) health: Health,

    // Election.
    pub(crate) election: Election,
    pub(crate) manual: ManualFailover,
    pub(crate) takeover: Option<Takeover>,
    pub(crate) parked_request: Option<ParkedRequest>,
    pub(crate) recovery: Recovery,

    // Lease.
    pub(crate) lease: LeaseHolder,
    pub(crate) grantor: Grantor,

    // Ownership.
    pub(crate) slots: Slots,
    pub(crate) handoffs: Handoffs,
}

/// Timers for periodic work.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    /// When the cron is due; none before the configuration is read.
    pub(crate) next: Option<Instant>,
    /// A one-shot wake-up in addition to the cron.
    soon: Option<Instant>,
    pub(crate) iteration: u64,
    /// When this process started.
    pub(crate) started: Instant,
}

impl Timers {
    /// Schedules a wake-up no later than `at`.
    pub(crate) fn arm(&mut self, at: Instant) {
        self.soon = Some(self.soon.map_or(at, |soon| soon.min(at)));
    }
}

impl Cluster {
    /// A control plane that will read its configuration when it is started.
    pub fn new(setup: Setup) -> Self {
        let mut rng = Rng::new(setup.seed);
        let id = NodeId::random(|| rng.next_u64());
        let mut me = Member::new(id, flag::MYSELF | flag::PRIMARY, Instant(0));
        me.set(flag::NO_FAILOVER, setup.config.replica_no_failover);
        me.set_address(setup.config.announced_address());
        me.set_label(NodeLabels::of(&setup.config.announce));
        me.set_shard(Some(NodeId::random(|| rng.next_u64())));
        let boot = rng.next_u64() | 1;
        me.boot = Some(boot);
        Cluster {
            config: setup.config,
            node: setup.node,
            rng,
            rules: Rules::default(),
            timers: Timers::default(),
            throttle: Throttle::default(),
            is_leaving: false,
            members: Members::new(me),
            forgotten: Forgotten::default(),
            epochs: Epochs::default(),
            links: Links::default(),
            admission: Admission::default(),
            announcer: Announcer::new(boot),
            storage: Storage::default(),
            view: ClusterView::default(),
            data: ReplicationState::default(),
            exits: ExitDetector::default(),
            reports: FailureReports::default(),
            health: Health::default(),
            election: Election::default(),
            manual: ManualFailover::default(),
            takeover: None,
            parked_request: None,
            recovery: Recovery::default(),
            lease: LeaseHolder::default(),
            grantor: Grantor::default(),
            slots: Slots::new(),
            handoffs: Handoffs::default(),
        }
    }

    /// Removes a rule, for a test that shows it to be needed. A release build ignores this.
    #[must_use]
    pub fn without(mut self, rule: Option<Rule>) -> Self {
        if let Some(rule) = rule {
            self.rules.remove(rule);
        }
        self
    }

    /// The marks that have been reached since the last call.
    pub fn take_marks(&mut self) -> impl Iterator<Item = Mark> + use<> {
        self.rules.take_marks()
    }

    /// Whether nodes.conf has been loaded.
    pub(crate) fn has_begun(&self) -> bool {
        self.timers.next.is_some()
    }

    /// The version of the present configuration.
    pub(crate) fn version(&self) -> Version {
        if !self.has_begun() {
            return Version::default();
        }
        Version {
            members: self.members.version(),
            owners: self.slots.version(),
            epochs: self.epochs,
            recovering: self.is_recovering(),
            node_timeout: self.config.node_timeout,
            full_coverage: self.config.require_full_coverage,
        }
    }

    /// Sends a message to the data plane.
    pub(crate) fn send_to_data_plane(&mut self, message: ToNode, out: &mut Out) {
        out.send_message(self.node, Box::new(message));
    }

    /// Starts the bus listener and the cron once nodes.conf is loaded.
    pub(crate) fn begin(&mut self, now: Now, out: &mut Out) {
        self.timers.next = Some(now.mono + CRON);
        self.data.last_report = now.mono;
        self.health = Health::new(now.mono);
        self.lease = LeaseHolder::new(now.mono);
        let (timeout, saved) = (self.config.timeout(), self.epochs.longest_grant);
        self.grantor = Grantor::new(self.timers.started, timeout, saved, now.mono);
        lease::warn_of_timeout(timeout, out);
        self.listen(out);
        self.begin_recovery(out);
        self.announcer.begin(&self.members, &self.slots);
        if let Some(job) = self.slots.given_job().cloned() {
            self.send_to_data_plane(ToNode::ResumeGive(Box::new(job)), out);
        }
        self.publish_topology(out);
        if !self.forgotten.given_up().is_empty() {
            self.send_to_data_plane(self.given_up_message(), out);
        }
        self.send_replication_target(out);
        self.settle(now, out);
    }

    /// Ends an event-loop iteration: updates the cluster state, publishes the topology, saves
    /// nodes.conf and runs deferred actions.
    pub(crate) fn settle(&mut self, now: Now, out: &mut Out) {
        if !self.has_begun() {
            return;
        }
        self.grantor.duration_mut().expire(now.mono);
        self.epochs.longest_grant = Some(self.grantor.duration().longest());
        if self.election.take_due() {
            self.update_restart_wait(now, out);
            self.with_election(now, out, Election::advance);
        }
        self.finish_promotion(now, out);
        self.drop_given_up_members(out);
        self.advance_recovery(now, out);
        self.finish_stepdowns(now);
        // After the steps that remove voters, so that the lease below needs the same majority.
        self.confirm_takeover(now, out);
        if self.view_is_stale() {
            self.slots.retarget_open_slots(&self.members);
        }
        self.follow_next_primary(now, out);
        self.resume_waiting(now, out);
        let (acknowledged, is_announced) =
            (&mut self.epochs.acknowledged, self.announcer.is_primary());
        self.lease.confirm_claim(acknowledged, &self.members, is_announced, now.mono, &self.rules);
        self.update_health(now, out);
        self.queue_announcement();
        self.publish_and_save(now, out);
        self.run_pending(now, out);
        self.announce_released(now, out);
        self.renew_lease(now, out);
        self.report_forwarded(now.mono, out);
    }

    /// Sends a changed topology to the data plane, and saves it. Every change of this node's own
    /// role or slots has a deferred action, and so is never postponed.
    fn publish_and_save(&mut self, now: Now, out: &mut Out) {
        let has_changed = self.view_is_stale() || self.can_save();
        let is_routine = has_changed && self.announcer.pending.is_empty();
        if is_routine && !self.throttle.request(Round::Update, self.members.len(), now.mono) {
            return self.timers.arm(self.throttle.next(Round::Update));
        }
        if self.view_is_stale() {
            self.publish_topology(out);
        } else if self.view.is_refresh_due {
            self.refresh_topology(out);
        }
        self.save(out);
    }

    fn handle_message(&mut self, now: Now, message: ToCluster, out: &mut Out) {
        match message {
            ToCluster::Applied { generation } => {
                self.view.applied = self.view.applied.max(generation)
            }
            ToCluster::Frozen { epoch, offset, data_age_ms } => {
                self.data.record_report(now, offset, data_age_ms);
                self.with_election(now, out, |election, cx| election.on_frozen(epoch, cx));
            }
            ToCluster::State {
                offset,
                data_age_ms,
                linked,
                loading,
                external_election,
                is_last_choice,
                external_lease_end,
            } => {
                self.data.is_last_choice = is_last_choice;
                self.data.record_report(now, offset, data_age_ms);
                self.data.external_election = external_election;
                self.data.external_lease_end = external_lease_end;
                self.state_reported(now, linked, loading, out);
            }
            ToCluster::Elected { primary, cause } => {
                self.on_elected_externally(now, primary, cause)
            }
            ToCluster::NotElected { reason } => {
                self.with_election(now, out, |election, cx| election.on_rejected(&reason, cx))
            }
            ToCluster::Recovery(report) => self.recovery_reported(now, report),
            ToCluster::PausedAt { offset } => self.paused_at(now, offset, out),
            ToCluster::Loading => {
                self.data.last_report = now.mono;
                self.data.record_link(now, false);
                self.set_loading(now, true, out);
            }
            ToCluster::Leaving => self.leave(now, out),
            ToCluster::Settings(config) => self.apply_config(now, *config, out),
            ToCluster::Command { number, words, held } => {
                self.handle_command(now, Command { number, words, held }, out);
            }
            ToCluster::Noted { number, committed, kept } => {
                self.noted(now, number, committed, kept, out);
            }
            ToCluster::Note { text } => self.slots.apply_notes(&text, &self.members),
            ToCluster::Migration { number, report } => {
                self.migration_reported(now, number, *report, out)
            }
            ToCluster::Ownership { passed_on, taken } => {
                self.slots.follow_stream(&passed_on, &taken, &self.members)
            }
            ToCluster::Claim { number, job, is_offered } => {
                self.claim_imported(now, number, &job, is_offered, out)
            }
            ToCluster::Messages(messages) => self.forward_published(messages, out),
            ToCluster::Delivered { bytes } => self.delivered(bytes),
            ToCluster::Unlink { id, to, from } => self.close_links(now, id, (to, from), out),
            ToCluster::Introduce { id, ip, ports } => self.introduce(now, id, ip, ports, out),
            ToCluster::Access(access) => self.admission.set_access(access),
            ToCluster::Exempt(id) => self.admission.exempt(id),
            ToCluster::GiveUp(nodes) => self.give_up(&nodes),
            ToCluster::Filter(filter) => self.links.filter = filter,
            ToCluster::Fence { number } => {
                self.after_apply_only(Deferred::Reply(number, b"+OK\r\n".into()));
            }
            ToCluster::Transaction { number, commands } => {
                self.transaction(now, number, &commands, out);
            }
        }
    }

    fn state_reported(&mut self, now: Now, linked: bool, loading: bool, out: &mut Out) {
        self.data.record_link(now, linked);
        self.members.me_mut().status.is_elected_externally = self.data.external_election.is_on();
        self.set_loading(now, loading, out);
        self.members.me_mut().data.offset = self.data.offset;
        self.advance_manual(now, out);
    }

    /// Records whether this replica is loading. A change is broadcast at once, because peers send
    /// no clients to a loading replica.
    fn set_loading(&mut self, now: Now, loading: bool, out: &mut Out) {
        if core::mem::replace(&mut self.data.loading, loading) != loading {
            self.view.dirty = true;
            self.broadcast_pong(now, out);
        }
    }

    /// Applies changed directives. The bind address, bus port and config file stay as they are.
    fn apply_config(&mut self, now: Now, config: Config, out: &mut Out) {
        let old = core::mem::take(&mut self.config);
        let old_mode = old.tls_mode();
        self.config = Config {
            bind: old.bind,
            bus_port: old.bus_port,
            config_file: old.config_file,
            ..config
        };
        if self.config.transport.tls != old.transport.tls {
            self.switch_transport();
        }
        if self.config.tls_mode() != old_mode {
            let (token, mode) = (crate::bus::LISTENER, self.config.tls_mode());
            out.act(machine::Action::SetTlsMode { token, mode });
        }
        if self.config.is_declared && !old.is_declared {
            self.authenticate_open_links(now, out);
        }
        if self.config.node_timeout != old.node_timeout {
            self.grantor.duration_mut().set_timeout(self.config.timeout(), now.mono);
            lease::warn_of_timeout(self.config.timeout(), out);
        }
        let (address, label) =
            (self.config.announced_address(), NodeLabels::of(&self.config.announce));
        let no_failover = self.config.replica_no_failover;
        let me = self.members.me_mut();
        let ip = if address.ip.is_empty() { me.address().ip.clone() } else { address.ip.clone() };
        me.set_address(NodeAddress { ip, ..address });
        me.set_label(NodeLabels { shard: me.label().shard, ..label });
        me.set(flag::NO_FAILOVER, no_failover);
    }

    fn wake(&mut self, now: Now, out: &mut Out) {
        if self.timers.soon.is_some_and(|at| at <= now.mono) {
            self.timers.soon = None;
            self.run_probes(now, out);
            self.ping_all(now, self.lease.retry_links(&self.members, now.mono), out);
            self.tick_manual(now, out);
            self.poll_offset(out);
            self.election.wake();
        }
        if self.timers.next.is_some_and(|at| at <= now.mono) {
            self.timers.next = Some(now.mono + CRON);
            self.cron(now, out);
        }
    }
}

impl Machine for Cluster {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match event {
            Event::Started => {
                self.timers.started = now.mono;
                self.members.me_mut().times.created = now.mono;
                self.open_store(out);
            }
            Event::ListenFailed { token, why } => self.listen_failed(token, why, out),
            Event::Accepted { conn, listener, peer } => {
                self.accepted(now, conn, listener, peer, out);
            }
            Event::Connected { conn, token, peer } => self.connected(now, conn, token, peer, out),
            Event::ConnectFailed { token, why } => self.connect_failed(now, token, why, out),
            Event::Resolved { token, addresses } => self.resolved(now, token, addresses, out),
            Event::Received { conn, bytes } => self.received(now, conn, bytes, out),
            Event::Closed { conn, why } => self.closed(now, conn, why, out),
            Event::FileDone { ticket, result } => self.file_done(now, ticket, result, out),
            Event::Message { message, .. } => {
                if let Ok(message) = message.downcast::<ToCluster>() {
                    self.handle_message(now, *message, out);
                }
            }
            Event::Wake => self.wake(now, out),
            Event::TurnEnd { .. } => self.settle(now, out),
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let next = self.timers.next?;
        Some(self.timers.soon.map_or(next, |soon| soon.min(next)))
    }
}
