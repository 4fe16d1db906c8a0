//! Role changes in lossless mode.

use crate::lossless_mode::{Goal, Upstream};
use crate::node::Node;
use authority::access::Operation;
use authority::mode::ModeChange;
use cluster::NodeId;
use cluster::message::{FailoverCause, ToCluster};
use lossless::{Address, Event, Failure, Member, Motive, Record, Tenure};
use machine::{Level, Now, Out, Span};
use wire::sentinel::ELECTION_NOTICE;

/// How long the FAILOVER that returns the role to a restarted primary may pause writes.
const RETURN_TIMEOUT_MS: &[u8] = b"2000";

/// Events of the protocol.
impl Node {
    /// `was_leading`: this node had a tenure before the step that caused the event.
    pub(super) fn on_lossless_event(
        &mut self,
        event: Event,
        was_leading: bool,
        now: Now,
        out: &mut Out,
    ) {
        match event {
            Event::Elected(Motive::Vacancy) if self.has_abandoned_shard() => self.end_own_shard(),
            Event::Elected(motive) => self.on_elected(motive, now, out),
            Event::NotElected(motive, failure) => self.on_not_elected(motive, &failure, now, out),
            Event::WitnessesUnchanged(failure) => {
                let requests =
                    self.lossless.take_requests(|goal| matches!(goal, Goal::Witnesses(_)));
                self.fail_requests(requests, &failure.to_string(), out);
            }
            Event::Replaced(primary) => self.on_replaced(&primary, now, out),
            Event::Superseded(cause) => self.supersede(cause, out),
            Event::Disabled { was_in_sync } => {
                if !(was_leading && was_in_sync) {
                    // A successor may have served in between, so the held replies may be stale.
                    self.disconnect_held("another node may have been the primary since", out);
                }
                self.on_disabled(was_in_sync, now, out);
            }
        }
    }

    /// Whether this former primary, which has just been elected, would have left its shard on
    /// REPLICAOF if it had held the role then.
    fn has_abandoned_shard(&self) -> bool {
        let abandoned = self.lossless.upstream().departure().abandoned;
        let record = self.lossless.tenure().map(Tenure::record);
        record
            .is_some_and(|record| Some(record.shard) == abandoned && record.has_only_had_founder())
    }

    /// Ends this primary's shard at the witnesses. The node stays lossless, to join another shard.
    pub(crate) fn end_own_shard(&mut self) {
        self.lossless.upstream_mut().begin_departure();
        if let Some(tenure) = self.lossless.tenure_mut() {
            tenure.disable();
        }
    }

    fn on_disabled(&mut self, was_in_sync: bool, now: Now, out: &mut Out) {
        let is_unlinked = self.role.is_replica() && !self.primary_link.is_up();
        self.lossless.upstream_mut().on_disabled(is_unlinked && !was_in_sync);
        // A successor that gives away the last slot also ends the shard. That must not turn the
        // mode off for the primary that it has replaced.
        let is_replaced = self.clustering.is_some() && !self.role.is_replica() && !was_in_sync;
        if is_replaced {
            // This node's write lease may be from before the failover, and prove nothing.
            let timeout = Span::millis(self.config.cluster.node_timeout);
            self.lossless.bar_founding(now.mono + timeout);
        } else if !self.lossless.upstream().departure().has_begun {
            self.change_mode(ModeChange::DropLossless);
        }
        self.end_lossless(now, out);
    }

    fn on_elected(&mut self, motive: Motive, now: Now, out: &mut Out) {
        let requested = self.lossless.goals().find_map(|goal| match goal {
            Goal::Promotion(cause) => Some(*cause),
            _ => None,
        });
        let cause = requested.or(match motive {
            Motive::Vacancy => Some(FailoverCause::Restart),
            Motive::PrimarySick => Some(FailoverCause::Sick),
            Motive::Takeover { .. } => Some(FailoverCause::LosslessTakeover),
            _ => None,
        });
        if self.role.is_primary() {
            self.begin_holding(out);
            self.report_replication_state(now, out);
        } else if let Some(clustering) = &self.clustering {
            // The control plane answers with the promotion.
            if let Some(primary) = NodeId::parse(self.lossless.upstream().name().as_bytes()) {
                clustering.send_to_control_plane(ToCluster::Elected { primary, cause }, out);
            }
        } else {
            self.promote_elected_replica(motive, cause, now, out);
            if requested.is_none() {
                self.notify_sentinels(ELECTION_NOTICE);
            }
        }
        match motive {
            Motive::Takeover { .. } | Motive::Empty => self.recovery.make_authoritative(),
            _ => self.recovery.end_attempt(),
        }
        // Acknowledged writes may be lost, which the proxies must not hide.
        if matches!(motive, Motive::Takeover { .. } | Motive::Empty)
            || self.lossless.protocol().record().is_some_and(Record::is_unverified)
        {
            self.reply_table.clear();
        }
        self.update_record(now, out);
        let requests = self.lossless.take_requests(Goal::is_election);
        self.complete_requests(requests, now, out);
    }

    fn promote_elected_replica(
        &mut self,
        motive: Motive,
        cause: Option<FailoverCause>,
        now: Now,
        out: &mut Out,
    ) {
        let has_invitation = self.primary_link.link().is_some_and(|link| link.shard().is_copy_lost);
        let inviters = self.lossless.upstream().inviters().clone();
        self.cancel_failover("this node was elected again", out);
        let cause = cause.unwrap_or(match motive {
            // Only a host that is running closes the link.
            Motive::Lapse if !self.primary_link.is_up() => FailoverCause::Crash,
            Motive::Lapse => FailoverCause::Timeout,
            _ => FailoverCause::Replicaof,
        });
        self.record_requested_promotion(cause, now);
        self.promote("elected by the witnesses", now, out);
        if has_invitation && motive == Motive::Vacancy {
            self.lossless.upstream_mut().owe_role(inviters);
        }
    }

    /// This node is a primary in a shard: from now on its replies wait for commits.
    pub(crate) fn begin_holding(&mut self, out: &mut Out) {
        *self.lossless.upstream_mut() = Upstream::default();
        if self.lossless.is_enrolled() {
            self.ensure_backlog();
            self.stream.mark_synced();
            self.held.begin(self.stream.end());
            out.hold_writes(true);
            self.lossless.wake();
        } else if self.lossless.is_tainted() {
            // The local writes of a former replica are now the primary's.
            self.lossless.renew_copy();
        }
    }

    fn on_not_elected(&mut self, motive: Motive, failure: &Failure, now: Now, out: &mut Out) {
        if let Failure::Behind(_) | Failure::Rewound = failure {
            let text =
                "They may be an old snapshot, so this node leaves the in-sync set and resyncs";
            out.log(Level::Warning, format_args!("Lossless mode: {failure}. {text}"));
            self.lossless.renew_id();
        }
        let reason = self.lossless.explain(&failure.to_string());
        let requests = self.lossless.take_requests(Goal::is_election);
        let is_requested = !requests.is_empty();
        self.fail_requests(requests, &failure.to_string(), out);
        let is_routine =
            matches!(motive, Motive::Vacancy | Motive::Lapse | Motive::Empty | Motive::PrimarySick);
        if is_routine && !is_requested {
            out.log(Level::Verbose, format_args!("Not elected by the witnesses: {reason}"));
        } else if let Some(clustering) = self.clustering.as_ref().filter(|_| !is_requested) {
            clustering.send_to_control_plane(ToCluster::NotElected { reason }, out);
        } else if self.role.is_replicating() {
            self.record_aborted_failover(&reason, now, out);
        }
    }

    /// Restarts a shard that has lost its data but has no slots, and so no acknowledged write. The
    /// source of an import keeps its keys until the slots are claimed.
    pub(super) fn resume_empty_shard(&mut self, now: Now, out: &mut Out) {
        if self.clustering.as_ref().is_some_and(|cluster| !cluster.holds_slots())
            && self.may(Operation::LeadShard)
            && self.lossless.is_named_primary()
            && !self.lossless.is_in_sync()
            && self.lossless.protocol().is_deserted(now.mono)
        {
            let text = "This lossless shard has no slots: this node replaces its in-sync set";
            out.log(Level::Notice, format_args!("{text}"));
            self.lossless.stand(Motive::Empty, now.mono);
        }
    }

    /// Replicates from the copy that has replaced this primary. In a cluster the control plane
    /// does that when the new primary claims the slots.
    fn on_replaced(&mut self, primary: &Member, now: Now, out: &mut Out) {
        if self.clustering.is_some() || self.recovery.is_closing() {
            return;
        }
        if self.is_member() && primary.identity.node_id.is_some() {
            return self.follow_replica_set(true, now, out);
        }
        let address = &primary.identity.address;
        let text = "is the shard's primary according to the witnesses: replicating from it";
        out.log(Level::Warning, format_args!("{address} {text}"));
        self.cancel_failover("another node has become the primary", out);
        let target = self.lossless.upstream().inviters().preferred(address.target());
        self.replicate_from(target, now, out);
    }

    /// The node has left its shard. It replicates asynchronously, if its mode allows that.
    pub(crate) fn end_lossless(&mut self, now: Now, out: &mut Out) {
        self.lossless.upstream_mut().on_left();
        // A later shard gets the witnesses that this one had in the end.
        self.lossless.set_witnesses(self.config.lossless.addresses());
        self.reconcile();
        if self.role.is_primary() {
            self.held.end(&mut self.sessions, out);
            self.recovery.resume(now.mono, out);
            self.advance_recovery(now, out);
        }
        let requests = self.lossless.take_requests(|goal| *goal == Goal::Disable);
        self.complete_requests(requests, now, out);
        self.report_replication_state(now, out);
    }
}

/// Servers that neither a cluster nor a manager assigns their roles.
impl Node {
    /// Moves a direct replica to the shard's new primary, unless Sentinels may not know of that
    /// primary. The replica would otherwise be chained or disconnected, and could not be in sync.
    pub(super) fn follow_elected_primary(&mut self, now: Now, out: &mut Out) {
        let is_idle = self.lossless.protocol().electing().is_none() && !self.failover.is_on();
        if self.clustering.is_some() || self.is_member() || !self.role.is_replica() || !is_idle {
            return;
        }
        let Some(record) = self.lossless.protocol().record() else { return };
        let primary = record.primary().clone();
        let (name, target) = (primary.identity.name(), primary.identity.address.target());
        let is_own = self.lossless.is_named_primary();
        let is_replaced = self.lossless.upstream().followed().is_some_and(|old| old != name)
            || self.is_chained_by_accident(now);
        let preferred = self.lossless.upstream().inviters().preferred(target.clone());
        let current = self.primary_link.target();
        let is_direct = if current == Some(&target) || current == Some(&preferred) {
            true
        } else if is_replaced {
            if is_own || (self.is_monitored_by_sentinels() && !self.has_witness_failover()) {
                return;
            }
            self.on_replaced(&primary, now, out);
            true
        } else if self.primary_link.is_up() {
            // The link's target may be another name of the primary.
            self.lossless.is_in_sync() && !is_own
        } else if self.has_outdated_role() && !self.lossless.is_in_sync() {
            true
        } else {
            return;
        };
        self.lossless.upstream_mut().set_followed(is_direct.then_some(name));
    }

    /// Whether the previous primary has restarted without files, and its old `replicaof` has made
    /// it the replica of a replica.
    fn is_chained_by_accident(&mut self, now: Now) -> bool {
        let is_in_sync = self.lossless.is_in_sync();
        let is_excluded = self.primary_link.is_up() && self.lossless.is_predecessor();
        self.lossless.upstream_mut().check_replicaof(is_in_sync, is_excluded, now.mono)
    }

    /// Remembers a primary that invites this replica to replace it, until it serves again.
    pub(super) fn track_inviters(&mut self) {
        let has_fixed_address = self.clustering.is_none() && !self.is_member();
        let Some(link) = self.primary_link.link().filter(|_| has_fixed_address) else { return };
        let record = self.lossless.protocol().record();
        let recorded = record.map(|record| record.primary().identity.address.clone());
        let is_served = self.primary_link.is_up() && self.lossless.is_in_sync();
        let (report, target) = (link.shard(), link.target());
        let peer = self.lossless.upstream().peer().cloned();
        let inviters = self.lossless.upstream_mut().inviters_mut();
        if !report.is_copy_lost {
            if is_served && recorded.is_some_and(|primary| inviters.contains(&primary)) {
                inviters.clear();
            }
        } else if let Some(named) = str::from_utf8(&report.address).ok().and_then(Address::parse) {
            inviters.add(named, target);
        } else {
            let guesses = [Address::new(&target.host, target.port), recorded, peer];
            for guess in guesses.into_iter().flatten().filter(|guess| guess.port() == target.port) {
                inviters.add(guess, target);
            }
        }
    }

    /// Gives the role back to the restarted primary that this node has replaced. If that primary's
    /// successor has restarted too, the earlier of the two gets the role.
    pub(super) fn return_role(&mut self, now: Now, out: &mut Out) {
        if !self.lossless.upstream().owes_role() {
            return;
        }
        let inviters = self.lossless.upstream().inviters();
        let first = inviters.addresses().find(|inviter| self.lossless.has_replica_at(inviter));
        let Some(address) = self.lossless.find_replica(|replica| Some(replica) == first) else {
            return;
        };
        let (host, port) = (address.host().to_owned(), address.port().to_string());
        let words = [b"TO", host.as_bytes(), port.as_bytes(), b"TIMEOUT", RETURN_TIMEOUT_MS];
        if self.begin_failover(&words, now, out).is_ok() {
            self.lossless.upstream_mut().end_pending();
        }
    }
}
