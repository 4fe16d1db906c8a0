//! Role changes in lossless mode.

use crate::lossless_mode::{Goal, Upstream};
use crate::node::Node;
use authority::access::Operation;
use authority::mode::ModeChange;
use cluster::NodeId;
use cluster::message::{FailoverCause, ToCluster};
use lossless::{Event, Failure, Member, Motive, Record};
use machine::{Level, Now, Out, Span};
use wire::sentinel::ELECTION_NOTICE;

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
            Event::Elected(motive) => self.on_elected(motive, now, out),
            Event::NotElected(motive, failure) => self.on_not_elected(motive, &failure, now, out),
            Event::WitnessesUnchanged(failure) => {
                out.log(Level::Warning, format_args!("Cannot change the witnesses: {failure}"));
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

    /// Ends this primary's shard at the witnesses. The node stays lossless, to join another shard.
    pub(super) fn end_own_shard(&mut self) {
        self.member.get_mut().lossless.upstream_mut().begin_departure();
        if let Some(tenure) = self.member.get_mut().lossless.tenure_mut() {
            tenure.disable();
        }
    }

    fn on_disabled(&mut self, was_in_sync: bool, now: Now, out: &mut Out) {
        // A successor that gives away the last slot also ends the shard. That must not turn the
        // mode off for the primary that it has replaced.
        let is_replaced = self.clustering.is_some() && !self.role.is_replica() && !was_in_sync;
        if is_replaced {
            // This node's write lease may be from before the failover, and prove nothing.
            let timeout = Span::millis(self.config.cluster.node_timeout);
            self.member.get_mut().lossless.bar_founding(now.mono + timeout);
        } else if !self.member.get().lossless.upstream().is_departing() {
            self.change_mode(ModeChange::DropLossless);
        }
        self.end_lossless(now, out);
    }

    fn on_elected(&mut self, motive: Motive, now: Now, out: &mut Out) {
        let requested = self.member.get().lossless.goals().find_map(|goal| match goal {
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
            if let Some(primary) =
                NodeId::parse(self.member.get().lossless.upstream().name().as_bytes())
            {
                clustering.send_to_control_plane(ToCluster::Elected { primary, cause }, out);
            }
        } else {
            self.promote_elected_replica(motive, cause, now, out);
            // A Sentinel that has sent REPLICAOF NO ONE announces the failover itself.
            if requested != Some(FailoverCause::Replicaof) {
                self.notify_sentinels(ELECTION_NOTICE);
            }
        }
        match motive {
            Motive::Takeover { .. } | Motive::Empty => self.recovery.make_authoritative(),
            _ => self.recovery.end_attempt(),
        }
        // Acknowledged writes may be lost, which the proxies must not hide.
        if matches!(motive, Motive::Takeover { .. } | Motive::Empty)
            || self.member.record().is_some_and(Record::is_unverified)
        {
            self.member.get_mut().reply_table.clear();
        }
        self.update_record(now, out);
        let requests = self.member.get_mut().lossless.take_requests(Goal::is_election);
        self.complete_requests(requests, now, out);
    }

    fn promote_elected_replica(
        &mut self,
        motive: Motive,
        cause: Option<FailoverCause>,
        now: Now,
        out: &mut Out,
    ) {
        self.cancel_failover("this node was elected again", out);
        let cause = cause.unwrap_or(match motive {
            // Only a host that is running closes the link.
            Motive::Lapse if !self.primary_link.is_up() => FailoverCause::Crash,
            Motive::Lapse => FailoverCause::Timeout,
            _ => FailoverCause::Replicaof,
        });
        self.record_requested_promotion(cause, now);
        self.promote("elected by the witnesses", now, out);
    }

    /// This node is a primary in a shard: from now on its replies wait for commits.
    pub(crate) fn begin_holding(&mut self, out: &mut Out) {
        if self.member.is_absent() {
            return self.member.renew_copy();
        }
        *self.member.get_mut().lossless.upstream_mut() = Upstream::default();
        if self.member.is_enrolled() {
            self.ensure_backlog();
            self.stream.mark_synced();
            self.take_over_reads(out);
            self.member.get_mut().held.begin(self.stream.end());
            out.hold_writes(true);
            self.member.wake_shard();
        } else if self.member.get().lossless.is_tainted() {
            // The local writes of a former replica are now the primary's.
            self.member.get_mut().lossless.renew_copy();
        }
    }

    fn on_not_elected(&mut self, motive: Motive, failure: &Failure, now: Now, out: &mut Out) {
        if let Failure::Behind(_) | Failure::Rewound = failure {
            let text =
                "They may be an old snapshot, so this node leaves the in-sync set and resyncs";
            out.log(Level::Warning, format_args!("Lossless mode: {failure}. {text}"));
            self.member.get_mut().lossless.renew_id();
        }
        let reason = self.member.get().lossless.explain(&failure.to_string());
        let requests = self.member.get_mut().lossless.take_requests(Goal::is_election);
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
            && self.member.get().lossless.is_named_primary()
            && !self.member.is_in_sync()
            && self.member.get().lossless.protocol().is_deserted(now.mono)
        {
            let text = "This lossless shard has no slots: this node replaces its in-sync set";
            out.log(Level::Notice, format_args!("{text}"));
            self.member.get_mut().lossless.stand(Motive::Empty, now.mono);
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
        self.replicate_from(address.target(), now, out);
    }

    /// Stands for election at the request of the control plane, after FAIL or CLUSTER FAILOVER.
    pub(crate) fn ask_witnesses(&mut self, is_manual: bool, now: Now) {
        // With a tenure, the control plane is about to learn that this node has been elected.
        if !self.member.is_absent() && self.role.is_replicating() && !self.member.is_elected() {
            let motive = if is_manual { Motive::Requested } else { Motive::PrimaryFailed };
            self.member.get_mut().lossless.stand(motive, now.mono);
            if !is_manual && self.is_unfit() {
                self.member.get_mut().lossless.yield_to_rivals();
            }
        }
    }

    /// Leaves the shard without asking the witnesses, because the data is about to be deleted.
    pub(crate) fn give_up_copy(&mut self, now: Now, out: &mut Out) {
        if self.member.is_enrolled() {
            self.member.get_mut().lossless.forget();
            self.end_lossless(now, out);
        }
        self.member.renew_copy();
    }

    /// The node has left its shard. It replicates asynchronously, if its mode allows that.
    pub(super) fn end_lossless(&mut self, now: Now, out: &mut Out) {
        self.member.get_mut().lossless.upstream_mut().on_left();
        // A later shard gets the witnesses that this one had in the end.
        self.member.get_mut().lossless.set_witnesses(self.config.lossless.addresses());
        self.reconcile();
        if self.role.is_primary() {
            self.member.get_mut().held.end(&mut self.sessions, out);
            self.recovery.resume(now.mono, out);
            self.advance_recovery(now, out);
        }
        self.report_replication_state(now, out);
    }

    /// Moves a replica that has not joined its replica set to the primary of its record. Its files
    /// are from lossless mode without a deployment, where `replicaof` may name a former primary.
    pub(super) fn follow_elected_primary(&mut self, now: Now, out: &mut Out) {
        let is_idle =
            self.member.get().lossless.protocol().electing().is_none() && !self.failover.is_on();
        if self.clustering.is_some() || self.is_member() || !self.role.is_replica() || !is_idle {
            return;
        }
        let Some(record) = self.member.record() else { return };
        let primary = record.primary().clone();
        let is_following = self.primary_link.target() == Some(&primary.identity.address.target())
            || self.primary_link.is_up() && self.member.is_in_sync();
        if !is_following && self.member.is_served_by_other(now.mono) {
            self.on_replaced(&primary, now, out);
        }
    }
}
