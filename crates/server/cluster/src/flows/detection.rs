//! Acts on what [failure detection](crate::detection) finds: probes, suspicions and FAIL.

use crate::NodeId;
use crate::bus::Probe;
use crate::cluster::Cluster;
use crate::detection::{self, HealthInputs, ProbeStep};
use crate::members::{Member, MemberKey};
use crate::message::ExternalElection;
use crate::rule::Mark;
use crate::throttle::{Round, Throttle};
use alloc::vec::Vec;
use machine::{CloseReason, Level, NetError, Now, Out};
use wire::bus::{Body, HeartbeatKind, flag};
use wire::slot::SLOTS;

/// Exits.
impl Cluster {
    /// Handles a closed link. Probing starts once the peer has closed both.
    pub(crate) fn link_ended(
        &mut self,
        now: Now,
        key: MemberKey,
        is_outbound: bool,
        why: CloseReason,
        out: &mut Out,
    ) {
        let is_orderly = matches!(why, CloseReason::Remote | CloseReason::Error(NetError::Reset));
        let Some(member) = self.members.get(key).filter(|_| self.watches_for_exit(key)) else {
            return;
        };
        if is_orderly && (is_outbound || !self.links.any_from(member.id())) {
            let step = self.exits.on_link_ended(key, member, is_outbound, now.mono);
            self.take_probe_step(now, key, step, out);
        }
    }

    fn watches_for_exit(&self, key: MemberKey) -> bool {
        self.config.fast_failover && self.members.is_replaceable(key)
    }

    /// Sends the probes that are due.
    pub(crate) fn run_probes(&mut self, now: Now, out: &mut Out) {
        for key in self.exits.probed() {
            let step = self.exits.advance(key, self.members.known(key), now.mono);
            if let Some(at) = self.exits.deadline(key) {
                self.timers.arm(at);
            }
            self.take_probe_step(now, key, step, out);
        }
    }

    /// Handles a failed attempt to connect.
    pub(crate) fn probe_failed(
        &mut self,
        now: Now,
        key: MemberKey,
        port: Probe,
        why: NetError,
        out: &mut Out,
    ) {
        let member = self.members.known(key);
        let step = self.exits.on_connect_failed(key, member, port, why, now.mono, &self.rules);
        self.take_probe_step(now, key, step, out);
    }

    fn take_probe_step(
        &mut self,
        now: Now,
        key: MemberKey,
        step: Option<ProbeStep>,
        out: &mut Out,
    ) {
        match step {
            Some(ProbeStep::Begin) => {
                self.timers.arm(now.mono);
                if self.throttle.request(Round::VoterCheck, self.members.len(), now.mono) {
                    self.ping_voters(now, out);
                }
            }
            Some(ProbeStep::Connect(Probe::Bus))
                if self.members.known(key).conn().is_some() || self.links.is_probed(key) => {}
            Some(ProbeStep::Connect(port)) => _ = self.probe(key, port, out),
            Some(ProbeStep::Conclude) if self.may_conclude(now, key) => {
                self.record_exit(now, key, out);
            }
            Some(ProbeStep::Conclude) | None => {}
        }
    }

    /// Whether refused connections count as evidence. An eligible replica is elected externally,
    /// so it needs no voters, of which its exited primary may be half.
    fn may_conclude(&self, now: Now, key: MemberKey) -> bool {
        let is_own_primary = self.members.my_primary().is_some_and(|(primary, _)| primary == key);
        is_own_primary && self.data.external_election == ExternalElection::Eligible
            || detection::has_reachable_majority(&self.members, now.mono)
    }

    /// Handles a different node answering at this member's address.
    pub(crate) fn displaced(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        if self.exits.deadline(key).is_some() {
            self.rules.mark(Mark::Displaced);
            self.record_exit(now, key, out);
        }
    }

    /// Handles a member's RECOVERING flag: the process that held the lease has exited.
    pub(crate) fn handle_recovering_peer(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        self.exits.on_restart(key, self.members.known(key));
        if self.watches_for_exit(key) {
            self.record_exit(now, key, out);
        }
    }

    fn record_exit(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        let member = self.members.known_mut(key);
        if !self.exits.record_exit(key, member, now.mono) {
            return;
        }
        out.log(Level::Notice, format_args!("The process of node {} is gone", member.id()));
        let is_suspected = member.is(flag::PFAIL | flag::FAIL);
        self.conceded(key);
        self.election.wake();
        if is_suspected {
            self.announce_suspicion(now, key, out);
        } else {
            self.suspect(now, key, out);
        }
        self.reconsider_vote(now, key, out);
    }

    /// Starts or ends this replica's wait for the restart of its primary, and announces the change.
    pub(crate) fn update_restart_wait(&mut self, now: Now, out: &mut Out) {
        let timeout = self.config.timeout();
        let waits = self.exits.awaits_restart(&self.members, &self.data, timeout, now.mono);
        if core::mem::replace(&mut self.members.me_mut().status.awaits_restart, waits) != waits {
            self.broadcast_pong(now, out);
        }
    }
}

/// PFAIL, FAIL and the cluster state.
impl Cluster {
    pub(crate) fn suspect(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        let member = self.members.known_mut(key);
        out.log(Level::Debug, format_args!("*** NODE {} possibly failing", member.id()));
        member.suspect();
        self.health.invalidate();
        self.view.dirty = true;
        self.mark_if_majority(now, key, out);
        self.announce_suspicion(now, key, out);
    }

    /// Sends PFAIL and exit evidence now instead of with the next scheduled PING. A large cluster
    /// does so only as far as a failover depends on it.
    fn announce_suspicion(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        let (size, suspect) = (self.members.len(), self.members.known(key));
        let counts = suspect.is_voter() && self.members.me().is_primary();
        if (counts || !Throttle::applies(size))
            && self.throttle.request(Round::Alarm, size, now.mono)
        {
            return self.broadcast_pong(now, out);
        }
        let replicas = self.members.replicas_of(suspect.id()).filter(|_| suspect.has_exited());
        for conn in replicas.filter_map(Member::conn).collect::<Vec<_>>() {
            self.send_heartbeat(now, conn, HeartbeatKind::Pong, 0, out);
        }
    }

    /// Sends the rounds that have been postponed, but only one FAIL.
    pub(crate) fn send_throttled(&mut self, now: Now, out: &mut Out) {
        let failed =
            self.reports.take_unannounced(&mut self.rng).map(|key| self.members.known(key));
        if let Some(id) = failed.filter(|member| member.is(flag::FAIL)).map(Member::id) {
            self.broadcast(&self.packet(Body::Fail(id.0)), out);
        }
        if self.throttle.take_postponed(Round::VoterCheck, self.members.len(), now.mono) {
            self.ping_voters(now, out);
        }
        if self.throttle.take_postponed(Round::Alarm, self.members.len(), now.mono) {
            self.broadcast_pong(now, out);
        }
    }

    /// Adds or removes the failure report of primary `from` about a member.
    pub(crate) fn update_failure_report(
        &mut self,
        now: Now,
        from: MemberKey,
        about: MemberKey,
        is_failing: bool,
        out: &mut Out,
    ) {
        if self.reports.update(about, from, is_failing, now.mono) {
            let [from, about] = [from, about].map(|key| self.members.known(key).id());
            let state = if is_failing { "as not reachable" } else { "is back online" };
            out.log(Level::Verbose, format_args!("Node {from} reported node {about} {state}."));
        }
        if is_failing {
            self.mark_if_majority(now, about, out);
        }
    }

    pub(crate) fn mark_if_majority(&mut self, now: Now, key: MemberKey, out: &mut Out) {
        if self.reports.has_failed(key, &self.members, self.config.timeout(), now.mono) {
            let id = self.members.known(key).id();
            out.log(Level::Notice, format_args!("Marking node {id} as failing (quorum reached)."));
            self.mark_failed(now, key);
            if self.throttle.request(Round::Verdict, self.members.len(), now.mono) {
                self.broadcast(&self.packet(Body::Fail(id.0)), out)
            } else {
                self.reports.postpone_announcement(key)
            }
        }
    }

    /// Handles a FAIL packet.
    pub(crate) fn handle_fail(&mut self, now: Now, from: NodeId, about: NodeId, out: &mut Out) {
        if let Some(key) = self.members.key(about) {
            self.reports.on_announced(key);
        }
        let is_news = |key: &MemberKey| !self.members.known(*key).is(flag::FAIL | flag::MYSELF);
        if let Some(key) = self.members.key(about).filter(is_news) {
            out.log(Level::Notice, format_args!("FAIL message received from {from} about {about}"));
            self.mark_failed(now, key);
        }
    }

    fn mark_failed(&mut self, now: Now, key: MemberKey) {
        detection::mark_failed(self.members.known_mut(key), now.mono);
        self.election.wake();
    }

    /// Recomputes `cluster_state`, if it may have changed.
    pub(crate) fn update_health(&mut self, now: Now, out: &mut Out) {
        let version = self.version();
        if self.health.is_stale(version) {
            let is_up = |member: &Member| {
                !member.is(flag::FAIL)
                    || detection::is_being_replaced(member, &self.members, now.mono)
            };
            let owners =
                self.members.iter().map(|(_, member)| member).filter(|member| member.slots() > 0);
            let served: usize = owners.filter(|member| is_up(member)).map(Member::slots).sum();
            let inputs = HealthInputs {
                version,
                is_covered: !self.config.require_full_coverage || served == SLOTS,
                is_recovering: self.is_recovering(),
                has_lease: self.lease.is_held(now.mono),
            };
            self.view.dirty |=
                self.health.update(inputs, &self.members, &self.config, now.mono, out);
        }
    }
}
