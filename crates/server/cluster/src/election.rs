//! The candidate's side of a failover election: how a replica replaces a failed primary.

use crate::NodeId;
use crate::announce::Deferred;
use crate::cluster::Cluster;
use crate::members::{Member, MemberKey};
use crate::message::{FailoverCause, Lossless, Promotion, ToNode};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use machine::{ConnId, Instant, Level, Now, Out, Span};
use wire::bus::{Body, Header, HeartbeatKind, flag, own_flag, packet_flag};

/// Milliseconds for the FAIL message to propagate.
const DELAY: u64 = 500;
/// Jitter that separates the elections of different shards, and of siblings with equal offsets.
/// Redis uses 500 ms, which adds downtime to every failover although a vote takes milliseconds.
pub(crate) const RANDOM_DELAY: u64 = 200;
/// Added for each sibling with a higher replication offset. Its writes are lost if a slow disk or a
/// busy host delays its election for longer.
pub(crate) const RANK_DELAY: u64 = 1000;
/// The same in a fast failover in lossless mode, where every candidate has all acknowledged writes.
const LOSSLESS_RANK_DELAY: u64 = 100;
/// Added for each earlier shard whose primary has also exited.
const SHARD_DELAY: u64 = 150;
/// Time for the siblings' replication offsets to arrive.
const EXCHANGE: u64 = 30;
/// The end of a dead primary's replication stream is not waited for once the link has been silent
/// for this long: its last packets may have been lost.
const DRAIN_SILENCE: Span = Span::millis(600);
/// How long Redis and Valkey siblings have to report their offsets.
const SIBLING_TIMEOUT: Span = Span::millis(500);
/// How often those offsets are checked meanwhile.
const SIBLING_STEP: Span = Span::millis(10);
/// Between a failed attempt and the next.
pub(crate) const RETRY: Span = Span::millis(1000);

/// The data plane answers a request to ask the witnesses sooner than this.
const WITNESS_TIMEOUT: Span = Span::secs(6);

/// After so many failed attempts in a row a candidate is quiet for twice node-timeout, so that the
/// votes of real Redis voters are free at the same time.
const ATTEMPTS: u64 = 8;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum ElectionStage {
    /// No election.
    #[default]
    Idle,
    /// The primary's process has exited. The data plane drains the replication stream, so that
    /// siblings can be sent the final offset.
    Draining,
    /// The election starts at this time.
    Delayed(Instant),
    /// The data plane is pausing the replication stream.
    Freezing,
    /// The epoch is being saved.
    Saving,
    /// Votes were requested at this time.
    Voting(Instant),
    /// In lossless mode, the data plane is asking the witnesses.
    AskingWitnesses,
}

/// Why the primary is considered failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum FailureBasis {
    /// The primary timed out.
    #[default]
    Timeout,
    /// Its process has exited, so its replication stream is drained first.
    Exited,
    /// Its process has exited, but draining timed out and is not retried.
    DrainTimedOut,
}

/// What has started an election.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Trigger {
    /// The primary is marked as failed.
    #[default]
    Fail,
    /// Its process has exited, which allows a fast failover.
    Exit,
    /// The same in lossless mode.
    LosslessExit,
    Operator,
}

/// The requests and votes of one epoch.
#[derive(Debug, Default)]
struct Ballot {
    /// The links over which votes were requested.
    asked: BTreeSet<ConnId>,
    votes: BTreeSet<MemberKey>,
}

/// The state of this replica's election.
#[derive(Debug, Default)]
pub(crate) struct Election {
    /// The election has to be re-evaluated at the end of this event-loop iteration.
    pub(crate) due: bool,
    stage: ElectionStage,
    rank: u64,
    trigger: Trigger,
    /// How many shards elect before this one; zero in an ordinary election.
    shard_rank: u64,
    basis: FailureBasis,
    epoch: u64,
    ballot: Ballot,
    /// Attempts that failed.
    failures: u64,
    /// When the present stage began.
    since: Instant,
    /// The longest time a vote has taken.
    slowest: Span,
    /// The reason why no election can start has been logged.
    logged_obstacle: bool,
    /// The data plane was asked to pause the replication stream.
    frozen: bool,
    /// A won election that the data plane has not been notified of.
    won: Option<Promotion>,
    /// A vote request that arrived before this node had evidence of the primary's exit.
    pub(crate) parked: Option<(Instant, MemberKey, Header)>,
}

impl Election {
    /// Resets the election because the primary has changed.
    pub(crate) fn reset(&mut self) {
        *self = Election { slowest: self.slowest, ..Election::default() };
    }

    /// Whether votes for the current epoch can still make this node a primary.
    pub(crate) fn counts_votes(&self) -> bool {
        matches!(self.stage, ElectionStage::Saving | ElectionStage::Voting(_))
    }
}

impl Cluster {
    fn may_elect(&self, now: Now) -> bool {
        let manual = self.manual.is_ready();
        let dead = |(key, primary): (MemberKey, &Member)| {
            let over = primary.is(flag::FAIL) || self.is_exit_confirmed(now, key);
            // A shard that is importing its first slot already has keys.
            let imports = self.slots.open.has_imports() || self.slots.atomic.import.is_some();
            // A lossless shard without slots still needs a serving copy to import any.
            let counts = primary.slots() > 0 || imports || self.data.lossless == Lossless::InSync;
            counts && (over && !self.config.replica_no_failover || manual)
        };
        self.members.me().is_replica() && self.members.my_primary().is_some_and(dead)
    }

    /// Whether this replica's primary is confirmed to have exited.
    fn primary_has_exited(&self, now: Now) -> bool {
        self.members.my_primary().is_some_and(|(key, _)| self.is_exit_confirmed(now, key))
    }

    /// Advances the election as far as possible.
    pub(crate) fn elect(&mut self, now: Now, out: &mut Out) {
        self.update_restart_wait(now, out);
        if !self.may_elect(now) {
            if self.election.stage != ElectionStage::Idle || self.election.frozen {
                let had_votes = self.election.counts_votes() || self.election.failures > 0;
                self.thaw(out);
                self.election.reset();
                if had_votes {
                    // Voters withhold the primary's lease until they learn of the withdrawal.
                    self.broadcast_pong(now, out);
                }
            }
            return;
        }
        // The primary may have come back since, and failed again.
        let held = |(_, primary): (MemberKey, &Member)| primary.exit_evidence.is_held();
        if !self.members.my_primary().is_some_and(held) {
            self.election.basis = FailureBasis::Timeout;
        }
        if self.primary_has_exited(now) && self.election.basis == FailureBasis::Timeout {
            // Exit evidence supersedes a timeout-based election: drain the stream first.
            self.thaw(out);
            self.election.stage = ElectionStage::Idle;
            self.election.failures = 0;
            self.election.basis = FailureBasis::Exited;
        }
        match self.election.stage {
            ElectionStage::Idle => self.schedule(now, out),
            ElectionStage::Delayed(at) => {
                self.update_rank(at, out);
                let ElectionStage::Delayed(at) = self.election.stage else { return };
                let yields_until = self.yields_until().filter(|_| !self.manual.is_ready());
                let at = at.max(yields_until.unwrap_or(at));
                if now.mono < at {
                    self.clock.arm(at);
                } else if !self.defers_to_sibling(now, out) {
                    self.freeze(now, out);
                }
            }
            ElectionStage::Draining | ElectionStage::Freezing if self.drain_has_stalled() => {
                self.election.basis = FailureBasis::DrainTimedOut;
                self.ask_freeze(now, false, out);
            }
            ElectionStage::Draining | ElectionStage::Freezing | ElectionStage::Saving => {
                if now.mono.since(self.election.since) > self.config.auth_timeout() {
                    self.abandon_attempt(now, out);
                }
            }
            ElectionStage::AskingWitnesses
                if now.mono.since(self.election.since) > WITNESS_TIMEOUT =>
            {
                self.abandon_attempt(now, out);
            }
            ElectionStage::AskingWitnesses => {}
            ElectionStage::Voting(asked) => {
                let twice = Span(self.election.slowest.0 * 2);
                let timeout = RETRY.max(twice).min(self.config.auth_timeout());
                match now.mono.since(asked) > timeout {
                    true => self.abandon_attempt(now, out),
                    false => self.send_vote_requests(now, out),
                }
            }
        }
    }

    /// Whether the end of the replication stream is awaited and nothing arrives.
    fn drain_has_stalled(&self) -> bool {
        self.election.basis == FailureBasis::Exited
            && self.data.age_reported_at.since(self.election.since) >= DRAIN_SILENCE
            && self.data.age.is_none_or(|age| Span::millis(age) >= DRAIN_SILENCE)
    }

    /// Whether a fast election has to wait for a Redis or Valkey sibling. Such a replica stands
    /// only after FAIL, so one with more data would always be overtaken.
    fn defers_to_sibling(&mut self, now: Now, out: &mut Out) -> bool {
        let is_lossless = self.data.lossless != Lossless::Off;
        if self.election.trigger != Trigger::Exit || self.manual.is_ready() || is_lossless {
            return false;
        }
        let asked =
            |sibling: &Member| sibling.conn().is_some() && sibling.times.ping_sent.is_some();
        if now.mono.since(self.election.since) < SIBLING_TIMEOUT && self.redis_siblings().any(asked)
        {
            self.clock.arm(now.mono + SIBLING_STEP);
            return true;
        }
        if self.redis_siblings().all(|sibling| sibling.data.offset <= self.data.offset) {
            return false;
        }
        if self.members.my_primary().is_some_and(|(_, primary)| primary.is(flag::FAIL)) {
            let delay = DELAY + self.rng.below(RANDOM_DELAY);
            self.delay(now, delay, Trigger::Fail, out);
        }
        true
    }

    fn data_is_fresh(&mut self, now: Now, out: &mut Out) -> bool {
        let factor = self.config.replica_validity_factor;
        if self.data.lossless == Lossless::OutOfSync && !self.manual.is_ready() {
            if !core::mem::replace(&mut self.election.logged_obstacle, true) {
                self.log_rejection("this node is not in the shard's in-sync set", out);
            }
            return false;
        }
        if factor == 0 || self.manual.is_ready() || self.data.lossless == Lossless::InSync {
            return true;
        }
        let since_report = now.mono.since(self.data.age_reported_at).as_millis();
        let timeout = self.config.node_timeout;
        let age = self.data.age.map(|age| age.saturating_add(since_report).saturating_sub(timeout));
        let limit = self.config.replica_ping_period * 1000 + timeout * factor;
        let fresh = age.is_some_and(|age| age <= limit);
        if !fresh && !core::mem::replace(&mut self.election.logged_obstacle, true) {
            out.log(
                Level::Warning,
                format_args!(
                    "Currently unable to failover: Disconnected from master for longer than \
                     allowed. Please check the 'cluster-replica-validity-factor' configuration \
                     option."
                ),
            );
            self.report_abort("the data is older than cluster-replica-validity-factor allows", out);
        }
        fresh
    }

    /// The delay for each sibling that is ahead.
    fn rank_delay(&self) -> u64 {
        match self.election.trigger {
            Trigger::Operator => 0,
            Trigger::LosslessExit => LOSSLESS_RANK_DELAY,
            Trigger::Exit | Trigger::Fail => RANK_DELAY,
        }
    }

    fn schedule(&mut self, now: Now, out: &mut Out) {
        if !self.data_is_fresh(now, out) {
            return;
        }
        if self.manual.is_ready() {
            return self.delay(now, 0, Trigger::Operator, out);
        }
        if self.members.me().failover.awaits_restart {
            if !core::mem::replace(&mut self.election.logged_obstacle, true) {
                let reason = "this replica was disconnected before its primary exited, which has \
                              cluster-node-timeout to restart";
                self.log_rejection(reason, out);
            }
            return;
        }
        if self.primary_has_exited(now) {
            // Redis and Valkey siblings report their offsets only when pinged.
            for conn in self.redis_siblings().filter_map(Member::conn).collect::<Vec<_>>() {
                self.send_heartbeat(now, conn, HeartbeatKind::Ping, 0, out);
            }
            self.election.stage = ElectionStage::Draining;
            return self.ask_freeze(now, true, out);
        }
        let delay = DELAY + self.rng.below(RANDOM_DELAY);
        self.delay(now, delay, Trigger::Fail, out);
    }

    /// Schedules the election after a delay that grows with this replica's rank.
    fn delay(&mut self, now: Now, delay: u64, trigger: Trigger, out: &mut Out) {
        let rank = self.rank();
        (self.election.rank, self.election.trigger) = (rank, trigger);
        let delay = delay + rank * self.rank_delay();
        self.election.stage = ElectionStage::Delayed(now.mono + Span::millis(delay));
        self.clock.arm(now.mono + Span::millis(delay));
        let offset = self.data.offset;
        out.log(
            Level::Warning,
            format_args!(
                "Start of election delayed for {delay} milliseconds \
                 (rank #{rank}, offset {offset})."
            ),
        );
        // Siblings may rank themselves by this node's offset.
        self.broadcast_pong(now, out);
    }

    fn update_rank(&mut self, at: Instant, out: &mut Out) {
        let turn = self.members.my_primary().map_or(0, |(key, _)| self.shard_rank(key));
        let fast = matches!(self.election.trigger, Trigger::Exit | Trigger::LosslessExit);
        let mut at = at;
        if fast && turn > self.election.shard_rank {
            // More primaries have exited than was known when the delay was chosen.
            at = at + Span::millis((turn - self.election.shard_rank) * SHARD_DELAY);
            self.election.shard_rank = turn;
            self.election.stage = ElectionStage::Delayed(at);
        }
        let rank = self.rank();
        if rank > self.election.rank {
            let added = (rank - self.election.rank) * self.rank_delay();
            self.election.rank = rank;
            self.election.stage = ElectionStage::Delayed(at + Span::millis(added));
            out.log(
                Level::Warning,
                format_args!(
                    "Replica rank updated to #{rank}, added {added} milliseconds of delay."
                ),
            );
        }
    }

    fn freeze(&mut self, now: Now, out: &mut Out) {
        self.election.stage = ElectionStage::Freezing;
        self.election.ballot = Ballot::default();
        // Data received since the stream was resumed may still be unread.
        let to_the_end =
            self.election.basis == FailureBasis::Exited && self.primary_has_exited(now);
        self.ask_freeze(now, to_the_end, out);
    }

    fn ask_freeze(&mut self, now: Now, to_the_end: bool, out: &mut Out) {
        let epoch = self.config_store.epochs.current + 1;
        self.election.since = now.mono;
        self.election.epoch = epoch;
        self.election.frozen = true;
        self.send_to_data_plane(ToNode::Freeze { epoch, to_the_end }, out);
    }

    /// Handles the data plane's pause of the stream. Requests votes once the epoch is saved.
    pub(crate) fn frozen(&mut self, now: Now, epoch: u64, out: &mut Out) {
        if self.election.epoch != epoch {
            return;
        }
        if self.election.stage == ElectionStage::Draining {
            self.election.shard_rank =
                self.members.my_primary().map_or(0, |(key, _)| self.shard_rank(key));
            let delay = EXCHANGE + self.election.shard_rank * SHARD_DELAY;
            let is_lossless = self.data.lossless != Lossless::Off;
            let trigger = if is_lossless { Trigger::LosslessExit } else { Trigger::Exit };
            return self.delay(now, delay, trigger, out);
        }
        if self.election.stage != ElectionStage::Freezing {
            return;
        }
        if !self.may_elect(now) || !self.data_is_fresh(now, out) {
            return self.abandon_attempt(now, out);
        }
        if self.data.lossless != Lossless::Off {
            (self.election.stage, self.election.since) = (ElectionStage::AskingWitnesses, now.mono);
            let is_manual = self.manual.is_ready();
            return self.send_to_data_plane(ToNode::AskWitnesses { is_manual }, out);
        }
        if self.election.trigger == Trigger::LosslessExit {
            // The mode has been disabled, so no witness stops a replica that lacks writes.
            return self.delay(now, 0, Trigger::Exit, out);
        }
        if let Some(epoch) = self.prepared_epoch() {
            self.election.epoch = epoch;
            self.election.stage = ElectionStage::Saving;
            self.log_start(out);
            return self.request_votes(now, epoch, out);
        }
        // The current epoch may have risen meanwhile; the pause also covers a newer epoch.
        let epoch = self.config_store.epochs.current.max(epoch - 1) + 1;
        self.config_store.epochs.current = epoch;
        self.election.epoch = epoch;
        self.election.stage = ElectionStage::Saving;
        self.log_start(out);
        self.after_save(Deferred::RequestVotes(epoch));
    }

    fn log_start(&self, out: &mut Out) {
        let epoch = self.election.epoch;
        out.log(Level::Warning, format_args!("Starting a failover election for epoch {epoch}."));
    }

    pub(crate) fn request_votes(&mut self, now: Now, epoch: u64, out: &mut Out) {
        if self.election.stage != ElectionStage::Saving || self.election.epoch != epoch {
            return;
        }
        self.election.stage = ElectionStage::Voting(now.mono);
        self.send_vote_requests(now, out);
    }

    /// Asks the nodes that have not been asked in this epoch. A voter whose link comes up late
    /// cannot wait for the next epoch, in which Redis voters that have already voted refuse.
    fn send_vote_requests(&mut self, now: Now, out: &mut Out) {
        let known = self.members.others().filter(|(_, member)| !member.is(flag::HANDSHAKE));
        let links = known.filter_map(|(_, member)| member.conn());
        let links: Vec<ConnId> =
            links.filter(|conn| self.election.ballot.asked.insert(*conn)).collect();
        if links.is_empty() {
            return;
        }
        let mut packet = self.packet(Body::AuthRequest);
        packet.header.current_epoch = self.election.epoch;
        let manual = self.manual.is_ready();
        if manual || self.primary_has_exited(now) {
            // With this flag Redis and Valkey vote without FAIL. Holdfast voters check their own
            // exit evidence.
            packet.header.packet_flags[0] |= packet_flag::FORCE_ACK;
            if let Some(own) = packet.header.holdfast.as_mut().filter(|_| !manual) {
                own.flags |= own_flag::GONE;
            }
        }
        links.into_iter().for_each(|conn| self.send(conn, &packet, out));
    }

    /// Counts a received vote.
    pub(crate) fn handle_vote(&mut self, now: Now, from: MemberKey, header: &Header) {
        let ElectionStage::Voting(asked) = self.election.stage else { return };
        let voter = self.members.get(from).is_some_and(|member| member.is_voter());
        let timeout = self.stated_duration(header).min(self.config.timeout());
        let in_time = now.mono.since(asked) <= crate::config::vote_validity(timeout);
        if !voter || !in_time || header.current_epoch != self.election.epoch {
            return;
        }
        self.election.ballot.votes.insert(from);
        self.election.slowest = self.election.slowest.max(now.mono.since(asked));
        if self.election.ballot.votes.len() >= self.quorum() && self.may_elect(now) {
            self.election.due = true;
            self.win(
                now,
                self.election.epoch,
                self.failover_cause(),
                self.election.ballot.votes.len(),
            );
        }
    }

    /// Claims the slots of `primary`, unless this node has stopped being its replica.
    pub(crate) fn elected_by_witnesses(
        &mut self,
        now: Now,
        primary: NodeId,
        cause: Option<FailoverCause>,
    ) {
        if self.members.me().primary() == Some(primary) {
            self.take_over_without_votes(now, cause.unwrap_or_else(|| self.failover_cause()));
        }
    }

    /// Ends an attempt that the witnesses have not confirmed.
    pub(crate) fn rejected_by_witnesses(&mut self, now: Now, reason: &str, out: &mut Out) {
        if self.election.stage == ElectionStage::AskingWitnesses {
            self.thaw(out);
            self.log_rejection(reason, out);
            let pause = RETRY.0 + Span::millis(self.rng.below(RANDOM_DELAY)).0;
            self.election.stage = ElectionStage::Delayed(now.mono + Span(pause));
        }
    }

    fn log_rejection(&mut self, reason: &str, out: &mut Out) {
        out.log(Level::Warning, format_args!("Currently unable to failover: {reason}."));
        self.report_abort(reason, out);
    }

    fn failover_cause(&self) -> FailoverCause {
        let evidence = self.members.my_primary().map(|(_, primary)| &primary.exit_evidence);
        let failure = evidence.and_then(|evidence| evidence.cause());
        self.manual.cause().or(failure).unwrap_or(FailoverCause::Timeout)
    }

    /// Replaces the primary, with `epoch` as the config epoch.
    pub(crate) fn win(&mut self, now: Now, epoch: u64, cause: FailoverCause, votes: usize) {
        let Some((old, primary)) = self.members.my_primary() else { return };
        let last_contact = self.manual.paused_since().or(primary.times.last_received);
        let promotion = Promotion { cause, last_contact, epoch, votes, quorum: self.quorum() };
        let slots = self.inherited_slots(old);
        let me = self.members.my_key();
        // A node that replaced this one in an earlier failover must not win an epoch tie now.
        self.conceded(me);
        self.members.me_mut().become_primary();
        self.members.me_mut().set_config_epoch(epoch);
        self.members.me_mut().failover.successor_of = Some(old);
        self.members.me_mut().failover.replaces = Some(old);
        self.grants.successors = true;
        self.withhold_from(now, me, Some(old));
        self.members.note_replaced(old, epoch);
        self.slots.set_all(&slots, Some(me), &mut self.members);
        self.inherit_open();
        self.cluster_view.followed = None;
        self.election.won = Some(promotion);
        self.election.stage = ElectionStage::Idle;
        self.election.frozen = false;
        self.grants.reset(now.mono);
    }

    /// Logs a won election and promotes the data plane.
    pub(crate) fn finish_promotion(&mut self, now: Now, out: &mut Out) {
        let Some(promotion) = self.election.won.take() else { return };
        let epoch = promotion.epoch;
        out.log(Level::Warning, format_args!("Failover election won: I'm the new master."));
        out.log(
            Level::Warning,
            format_args!("configEpoch set to {epoch} after successful failover"),
        );
        self.send_to_data_plane(ToNode::Promote(promotion), out);
        self.end_manual(now, out);
    }

    /// The primary's slots have changed: votes for the former ones do not cover them.
    pub(crate) fn restart_election(&mut self, now: Now) {
        if self.election.counts_votes() {
            self.election.stage = ElectionStage::Delayed(now.mono);
            self.election.due = true;
        }
    }

    /// Abandons this attempt. The next one uses a new epoch.
    fn abandon_attempt(&mut self, now: Now, out: &mut Out) {
        self.thaw(out);
        let unread =
            matches!(self.election.stage, ElectionStage::Draining | ElectionStage::Freezing);
        if unread && self.election.basis == FailureBasis::Exited {
            self.election.basis = FailureBasis::DrainTimedOut;
        }
        let stage = core::mem::take(&mut self.election.stage);
        if self.may_elect(now) {
            let (votes, quorum) = (self.election.ballot.votes.len(), self.quorum());
            let reason = match stage {
                ElectionStage::Voting(_) => format!("{votes} of {quorum} required votes arrived"),
                ElectionStage::Saving => "the new epoch was not saved in time".into(),
                _ => "the replica was not ready to request votes".into(),
            };
            self.report_abort(reason, out);
            out.log(
                Level::Warning,
                format_args!("Currently unable to failover: Failover attempt expired."),
            );
            self.election.failures += 1;
            let quiet = match self.election.failures % ATTEMPTS {
                0 if !self.voters_may_be_waiting(now.mono) => self.config.node_timeout * 2,
                _ => 0,
            };
            // Not at once: siblings that split the votes would do so again and again.
            let pause = Span::millis(quiet + self.rng.below(RANDOM_DELAY));
            self.election.stage = ElectionStage::Delayed(now.mono + pause);
        }
    }

    /// Has the data plane record a failed attempt in the event history.
    pub(crate) fn report_abort(&mut self, reason: impl Into<String>, out: &mut Out) {
        self.send_to_data_plane(ToNode::FailoverAborted { reason: reason.into() }, out);
    }

    fn thaw(&mut self, out: &mut Out) {
        if core::mem::take(&mut self.election.frozen) {
            self.send_to_data_plane(ToNode::Thaw, out);
        }
    }
}
