//! The control plane's state machine: its state, its event dispatch, and the work at the end of
//! each event-loop iteration.

use crate::NodeId;
use crate::announce::{Announcer, Deferred};
use crate::cluster_view::ClusterView;
use crate::config::{Config, Setup};
use crate::config_store::ConfigStore;
use crate::election::Election;
use crate::grant_duration::GrantDuration;
use crate::health::Health;
use crate::lease::LeaseGrants;
use crate::link::Links;
use crate::manual_failover::ManualFailover;
use crate::members::{Member, Members, NodeAddress, NodeLabels};
use crate::message::{Lossless, ToCluster, ToNode};
use crate::setslot_replication::Command;
use crate::slots::Slots;
use alloc::boxed::Box;
use machine::Rng;
use machine::{Address, Event, Instant, Machine, Now, Out, Span};
use wire::bus::flag;

/// The period of the cluster cron.
pub(crate) const CRON: Span = Span::millis(100);

/// The cluster control plane of one node.
#[derive(Debug)]
pub struct Cluster {
    pub(crate) config: Config,
    pub(crate) node: Address,
    pub(crate) rng: Rng,
    pub(crate) members: Members,
    pub(crate) slots: Slots,
    pub(crate) links: Links,
    pub(crate) config_store: ConfigStore,
    pub(crate) announcer: Announcer,
    pub(crate) cluster_view: ClusterView,
    pub(crate) election: Election,
    pub(crate) manual: ManualFailover,
    pub(crate) grants: LeaseGrants,
    pub(crate) health: Health,
    pub(crate) clock: Timers,
    /// The replication state that the data plane last reported.
    pub(crate) data: ReplicationState,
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
    /// Nodes removed by CLUSTER FORGET, and until when gossip may not add them back.
    pub(crate) forgotten: alloc::collections::BTreeMap<NodeId, Instant>,
    /// Those that CLUSTER MEET has added back, and until when peers may gossip the old removal.
    pub(crate) readmitted: alloc::collections::BTreeMap<NodeId, Instant>,
}

impl Timers {
    /// Schedules a wake-up no later than `at`.
    pub(crate) fn arm(&mut self, at: Instant) {
        self.soon = Some(self.soon.map_or(at, |soon| soon.min(at)));
    }
}

/// The replication state reported by the data plane.
#[derive(Debug, Default)]
pub(crate) struct ReplicationState {
    pub(crate) offset: u64,
    /// Milliseconds since the last traffic from the primary, as of `age_reported_at`.
    pub(crate) age: Option<u64>,
    pub(crate) age_reported_at: Instant,
    /// When the data plane last reported anything.
    pub(crate) last_report: Instant,
    /// Whether the replication link is up.
    pub(crate) linked: bool,
    /// When it was first reported as down.
    pub(crate) unlinked_since: Option<Instant>,
    /// Whether this replica is still loading and cannot serve.
    pub(crate) loading: bool,
    pub(crate) lossless: Lossless,
}

impl ReplicationState {
    fn record_link(&mut self, now: Now, linked: bool) {
        self.linked = linked;
        self.unlinked_since = (!linked).then(|| self.unlinked_since.unwrap_or(now.mono));
    }

    fn record_report(&mut self, now: Now, offset: u64, age: Option<u64>) {
        self.offset = offset;
        self.age = age;
        self.age_reported_at = now.mono;
        self.last_report = now.mono;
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
            members: Members::new(me),
            slots: Slots::new(),
            links: Links::default(),
            config_store: ConfigStore::default(),
            announcer: Announcer::new(boot),
            cluster_view: ClusterView::default(),
            election: Election::default(),
            manual: ManualFailover::default(),
            grants: LeaseGrants::default(),
            health: Health::default(),
            clock: Timers::default(),
            data: ReplicationState::default(),
        }
    }

    /// Sends a message to the data plane.
    pub(crate) fn send_to_data_plane(&mut self, message: ToNode, out: &mut Out) {
        out.send_message(self.node, Box::new(message));
    }

    /// Starts the bus listener and the cron once nodes.conf is loaded.
    pub(crate) fn begin(&mut self, now: Now, out: &mut Out) {
        self.clock.next = Some(now.mono + CRON);
        self.health.first = now.mono;
        self.data.last_report = now.mono;
        self.grants.since = now.mono;
        let saved = self.config_store.epochs.longest_grant;
        self.config_store.grant_duration =
            GrantDuration::new(self.config.timeout(), saved, now.mono);
        self.warn_of_timeout(out);
        self.listen(out);
        self.begin_recovery(out);
        self.announcer.begin(&self.members, &self.slots);
        if let Some(job) = self.slots.atomic.given.clone() {
            self.send_to_data_plane(ToNode::ResumeGive(Box::new(job)), out);
        }
        self.publish_topology(now, out);
        self.send_replication_target(out);
        self.settle(now, out);
    }

    /// Ends an event-loop iteration: updates the cluster state, publishes the topology, saves
    /// nodes.conf and runs deferred actions.
    pub(crate) fn settle(&mut self, now: Now, out: &mut Out) {
        if self.clock.next.is_none() {
            return;
        }
        self.config_store.grant_duration.expire(now.mono);
        self.config_store.epochs.longest_grant = Some(self.config_store.grant_duration.longest());
        if core::mem::take(&mut self.election.due) {
            self.elect(now, out);
        }
        self.finish_promotion(now, out);
        self.confirm_takeover(now, out);
        self.advance_recovery(now, out);
        self.finish_stepdowns(now);
        if self.view_is_stale() {
            self.retarget_open_slots();
        }
        self.follow_next_primary(now, out);
        self.resume_waiting(now, out);
        self.confirm_claim(now);
        if self.state_is_stale() {
            self.update_state(now, out);
        }
        if self.view_is_stale() {
            self.publish_topology(now, out);
        } else if self.cluster_view.is_refresh_due {
            self.refresh_topology(out);
        }
        self.queue_announcement();
        self.save(out);
        self.run_pending(now, out);
        self.announce_released(now, out);
        self.renew_lease(now, out);
        self.report_forwarded(now.mono, out);
    }

    fn handle_message(&mut self, now: Now, message: ToCluster, out: &mut Out) {
        match message {
            ToCluster::Applied { generation } => {
                self.cluster_view.applied = self.cluster_view.applied.max(generation);
            }
            ToCluster::Frozen { epoch, offset, data_age_ms } => {
                self.data.record_report(now, offset, data_age_ms);
                self.frozen(now, epoch, out);
            }
            ToCluster::State { offset, data_age_ms, linked, loading, lossless } => {
                self.data.record_report(now, offset, data_age_ms);
                self.data.record_link(now, linked);
                self.data.lossless = lossless;
                self.members.me_mut().failover.is_lossless = lossless != Lossless::Off;
                self.set_loading(now, loading, out);
                self.members.me_mut().data.offset = offset;
                self.advance_manual(now, out);
            }
            ToCluster::Elected { primary, cause } => self.elected_by_witnesses(now, primary, cause),
            ToCluster::NotElected { reason } => self.rejected_by_witnesses(now, &reason, out),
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
            ToCluster::Note { text } => self.apply_note(&text),
            ToCluster::Migration { number, report } => {
                self.migration_reported(now, (number, *report), out);
            }
            ToCluster::Ownership { passed_on, taken } => self.follow_ownership(&passed_on, &taken),
            ToCluster::Claim { number, job, is_offered } => {
                self.claim_imported(now, (number, *job, is_offered), out)
            }
            ToCluster::Messages(messages) => self.forward_published(messages, out),
            ToCluster::Delivered { bytes } => self.delivered(bytes),
            ToCluster::Unlink { id, to, from } => self.close_links(now, id, (to, from), out),
            ToCluster::Filter(filter) => self.links.filter = filter,
            ToCluster::Fence { number } => {
                self.after_apply_only(Deferred::Reply(number, b"+OK\r\n".into()));
            }
            ToCluster::Transaction { number, commands } => {
                self.transaction(now, number, &commands, out);
            }
        }
    }

    /// Records whether this replica is loading. A change is broadcast at once, because peers send
    /// no clients to a loading replica.
    fn set_loading(&mut self, now: Now, loading: bool, out: &mut Out) {
        if core::mem::replace(&mut self.data.loading, loading) != loading {
            self.cluster_view.dirty = true;
            self.broadcast_pong(now, out);
        }
    }

    /// Applies changed directives. The bind address, bus port and config file stay as they are.
    fn apply_config(&mut self, now: Now, config: Config, out: &mut Out) {
        let old = core::mem::take(&mut self.config);
        self.config = Config {
            bind: old.bind,
            bus_port: old.bus_port,
            config_file: old.config_file,
            ..config
        };
        if self.config.transport.tls != old.transport.tls {
            self.switch_transport(out);
        }
        if self.config.node_timeout != old.node_timeout {
            self.config_store.grant_duration.set_timeout(self.config.timeout(), now.mono);
            self.warn_of_timeout(out);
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
        if self.clock.soon.is_some_and(|at| at <= now.mono) {
            self.clock.soon = None;
            self.run_probes(now, out);
            self.request_missing_grants(now, out);
            self.tick_manual(now, out);
            self.poll_offset(out);
            self.election.due = true;
        }
        if self.clock.next.is_some_and(|at| at <= now.mono) {
            self.clock.next = Some(now.mono + CRON);
            self.cron(now, out);
        }
    }
}

impl Machine for Cluster {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match event {
            Event::Started => {
                self.clock.started = now.mono;
                self.members.me_mut().times.created = now.mono;
                self.open_store(out);
            }
            Event::ListenFailed { token, why } => self.listen_failed(token, why, out),
            Event::Accepted { conn, listener, peer } => {
                self.accepted(now, conn, listener, peer, out);
            }
            Event::Connected { conn, token, peer } => self.connected(now, conn, token, peer, out),
            Event::ConnectFailed { token, why } => self.connect_failed(now, token, why, out),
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
        let next = self.clock.next?;
        Some(self.clock.soon.map_or(next, |soon| soon.min(next)))
    }
}
