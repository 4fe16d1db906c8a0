//! Failover elections: how a replica replaces a failed primary.
//!
//! [`Election`] is the candidate's side, and [`voter`] the other. An election only decides who
//! claims the slots. When the winner may write is up to its [lease](crate::lease).

mod candidacy;
mod manual;
mod ranking;
mod takeover;
pub(crate) mod voter;

pub(crate) use candidacy::{Candidacy, Step, failover_cause};
pub(crate) use manual::ManualFailover;
pub(crate) use takeover::Takeover;

use crate::config::vote_validity;
use crate::members::{Member, MemberKey};
use crate::message::{Promotion, ToNode};
use crate::rule::{Mark, Rule};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;
use machine::{ConnId, Instant, Level, Span};
use ranking::{RANDOM_DELAY, RANK_DELAY, RETRY};
use wire::bus::{Header, flag};

/// Milliseconds for the FAIL message to reach Redis and Valkey nodes, and for their offsets.
const DELAY: u64 = 500;
/// [`RANK_DELAY`] in a fast failover by an external election, where every eligible replica has all
/// acknowledged writes.
const EXTERNAL_RANK_DELAY: u64 = 100;
/// Added for each sibling with the same offset and a lower node ID, in place of a random delay.
const TIE_DELAY: u64 = 100;
/// Added for each earlier shard whose primary has failed too.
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
/// The data plane answers a request for an external election sooner than this.
const EXTERNAL_TIMEOUT: Span = Span::secs(6);
/// After so many failed attempts in a row a candidate is quiet for twice node-timeout, so that the
/// votes of real Redis voters are free at the same time.
const ATTEMPTS: u64 = 8;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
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
    /// The data plane is running an external election.
    AwaitingExternal,
    /// The data plane has yet to be promoted.
    Won(Promotion),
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
    /// The same among Holdfast nodes, which need no time to learn of that.
    KnownFail,
    /// Its process has exited, which allows a fast failover.
    Exit,
    /// The same in a shard that is elected externally.
    ExternalExit,
    Operator,
}

impl Trigger {
    /// The delay for each sibling that is ahead.
    fn rank_delay(self) -> u64 {
        match self {
            Trigger::Operator => 0,
            Trigger::ExternalExit => EXTERNAL_RANK_DELAY,
            Trigger::Exit | Trigger::Fail | Trigger::KnownFail => RANK_DELAY,
        }
    }
}

/// The state of this replica's election.
#[derive(Debug, Default)]
pub(crate) struct Election {
    /// The election has to be re-evaluated at the end of this event-loop iteration.
    is_due: bool,
    stage: Stage,
    /// When the present stage began.
    since: Instant,
    basis: FailureBasis,
    trigger: Trigger,
    rank: u64,
    /// How many shards elect before this one; zero in an ordinary election.
    shard_rank: u64,
    epoch: u64,
    /// The links over which votes were requested in that epoch.
    asked: BTreeSet<ConnId>,
    votes: BTreeSet<MemberKey>,
    /// Attempts that failed.
    failures: u64,
    /// The longest time a vote has taken.
    slowest: Span,
    /// The reason why no election can start has been logged.
    logged_obstacle: bool,
    /// The data plane was asked to pause the replication stream.
    is_frozen: bool,
}

/// Scheduling.
impl Election {
    /// Resets the election because the primary has changed.
    pub(crate) fn reset(&mut self) {
        *self = Election { slowest: self.slowest, ..Election::default() };
    }

    /// Has the election advanced at the end of this event-loop iteration.
    pub(crate) fn wake(&mut self) {
        self.is_due = true;
    }

    pub(crate) fn take_due(&mut self) -> bool {
        core::mem::take(&mut self.is_due)
    }

    /// Whether votes for the current epoch can still make this node a primary.
    pub(crate) fn counts_votes(&self) -> bool {
        matches!(self.stage, Stage::Saving | Stage::Voting(_))
    }

    /// Advances the election as far as possible.
    pub(crate) fn advance(&mut self, cx: &mut Candidacy<'_>) {
        if !cx.may_stand() {
            return self.withdraw(cx);
        }
        // The primary may have come back since, and failed again.
        if !cx.members.my_primary().is_some_and(|(_, primary)| primary.has_exited()) {
            self.basis = FailureBasis::Timeout;
        }
        if cx.primary_has_exited() && self.basis == FailureBasis::Timeout {
            // Exit evidence supersedes a timeout-based election: drain the stream first.
            self.thaw(cx);
            (self.stage, self.basis, self.failures) = (Stage::Idle, FailureBasis::Exited, 0);
        }
        let waited = cx.now.since(self.since);
        match self.stage {
            Stage::Idle => self.schedule(cx),
            Stage::Delayed(at) => self.await_turn(at, cx),
            Stage::Draining | Stage::Freezing if self.drain_has_stalled(cx) => {
                cx.rules.mark(Mark::StalledDrain);
                self.basis = FailureBasis::DrainTimedOut;
                self.ask_freeze(false, cx);
            }
            Stage::Draining | Stage::Freezing | Stage::Saving
                if waited > cx.config.auth_timeout() =>
            {
                self.abandon_attempt(cx);
            }
            Stage::AwaitingExternal if waited > EXTERNAL_TIMEOUT => self.abandon_attempt(cx),
            Stage::Voting(asked) => {
                let timeout = RETRY.max(Span(self.slowest.0 * 2)).min(cx.config.auth_timeout());
                if cx.now.since(asked) > timeout {
                    self.abandon_attempt(cx)
                } else {
                    self.request_votes(cx)
                }
            }
            _ => {}
        }
    }

    fn withdraw(&mut self, cx: &mut Candidacy<'_>) {
        if !matches!(self.stage, Stage::Idle | Stage::Won(_)) || self.is_frozen {
            let had_votes = self.counts_votes() || self.failures > 0;
            self.thaw(cx);
            self.reset();
            // Voters withhold the primary's lease until they learn of the withdrawal.
            cx.steps.extend(had_votes.then_some(Step::Announce));
        }
    }

    fn schedule(&mut self, cx: &mut Candidacy<'_>) {
        if !self.has_fresh_data(cx) {
            return;
        }
        if cx.manual.is_ready() {
            self.delay(0, Trigger::Operator, cx);
        } else if cx.members.me().status.awaits_restart {
            if self.is_first_obstacle() {
                cx.reject(
                    "this replica was disconnected before its primary exited, which has \
                     cluster-node-timeout to restart",
                );
            }
        } else if cx.primary_has_exited() {
            // Redis and Valkey siblings report their offsets only when pinged.
            let links = cx.redis_siblings().filter_map(Member::conn).collect();
            cx.steps.push(Step::Ping(links));
            self.stage = Stage::Draining;
            self.ask_freeze(true, cx);
        } else if cx.members.are_all_holdfast() {
            self.shard_rank = cx.shard_rank(Trigger::KnownFail);
            let delay = EXCHANGE + self.shard_rank * SHARD_DELAY + cx.tied_siblings() * TIE_DELAY;
            self.delay(delay, Trigger::KnownFail, cx);
        } else {
            self.delay(DELAY + cx.rng.below(RANDOM_DELAY), Trigger::Fail, cx);
        }
    }

    fn has_fresh_data(&mut self, cx: &mut Candidacy<'_>) -> bool {
        let obstacle = cx.data_obstacle();
        if let Some(obstacle) = obstacle.filter(|_| self.is_first_obstacle()) {
            cx.report(obstacle);
        }
        obstacle.is_none()
    }

    fn is_first_obstacle(&mut self) -> bool {
        !core::mem::replace(&mut self.logged_obstacle, true)
    }

    /// Schedules the election after a delay that grows with this replica's rank.
    fn delay(&mut self, base: u64, trigger: Trigger, cx: &mut Candidacy<'_>) {
        let (rank, offset) = (cx.rank(), cx.data.offset);
        let delay = base + rank * trigger.rank_delay();
        let at = cx.now + Span::millis(delay);
        (self.stage, self.trigger, self.rank) = (Stage::Delayed(at), trigger, rank);
        cx.out.log(
            Level::Warning,
            format_args!(
                "Start of election delayed for {delay} milliseconds \
                 (rank #{rank}, offset {offset})."
            ),
        );
        // Siblings may rank themselves by this node's offset.
        cx.steps.extend([Step::WakeAt(at), Step::Announce]);
    }

    /// Extends the delay by what has become known since it was chosen, or starts the election.
    fn await_turn(&mut self, mut at: Instant, cx: &mut Candidacy<'_>) {
        let (shard_rank, rank) = (cx.shard_rank(self.trigger), cx.rank());
        let is_fast = !matches!(self.trigger, Trigger::Fail | Trigger::Operator);
        if is_fast && shard_rank > self.shard_rank {
            at = at + Span::millis((shard_rank - self.shard_rank) * SHARD_DELAY);
            self.shard_rank = shard_rank;
        }
        if rank > self.rank {
            let added = (rank - self.rank) * self.trigger.rank_delay();
            (at, self.rank) = (at + Span::millis(added), rank);
            let text = format_args!("#{rank}, added {added} milliseconds of delay");
            cx.out.log(Level::Warning, format_args!("Replica rank updated to {text}."));
        }
        self.stage = Stage::Delayed(at);
        let at = at.max(cx.yields_until().filter(|_| !cx.manual.is_ready()).unwrap_or(at));
        if cx.now < at {
            cx.steps.push(Step::WakeAt(at));
        } else if !self.defers_to_sibling(cx) {
            cx.rules.assert(Rule::Rank, || self.rank >= cx.rank());
            let has_drained = self.basis != FailureBasis::Timeout;
            cx.rules.assert(Rule::Drain, || has_drained || !cx.primary_has_exited());
            self.stage = Stage::Freezing;
            self.asked.clear();
            self.votes.clear();
            // Data received since the stream was resumed may still be unread.
            self.ask_freeze(self.basis == FailureBasis::Exited && cx.primary_has_exited(), cx);
        }
    }

    /// Whether a fast election has to wait for a Redis or Valkey sibling. Such a replica stands
    /// only after FAIL, so one with more data would always be overtaken.
    fn defers_to_sibling(&mut self, cx: &mut Candidacy<'_>) -> bool {
        let is_external = cx.data.external_election.is_on();
        if self.trigger != Trigger::Exit || cx.manual.is_ready() || is_external {
            return false;
        }
        let is_asked =
            |member: &Member| member.conn().is_some() && member.times.ping_sent.is_some();
        if cx.now.since(self.since) < SIBLING_TIMEOUT && cx.redis_siblings().any(is_asked) {
            cx.steps.push(Step::WakeAt(cx.now + SIBLING_STEP));
            return true;
        }
        if cx.redis_siblings().all(|sibling| sibling.data.offset <= cx.data.offset) {
            return false;
        }
        if cx.members.my_primary().is_some_and(|(_, primary)| primary.is(flag::FAIL)) {
            self.delay(DELAY + cx.rng.below(RANDOM_DELAY), Trigger::Fail, cx);
        }
        true
    }
}

/// One attempt: pause the replication stream, save an epoch, collect votes.
impl Election {
    fn ask_freeze(&mut self, drains: bool, cx: &mut Candidacy<'_>) {
        let (epoch, to_the_end) = (cx.epochs.current + 1, drains && cx.rules.applies(Rule::Drain));
        (self.since, self.epoch, self.is_frozen) = (cx.now, epoch, true);
        cx.send(ToNode::Freeze { epoch, to_the_end });
    }

    fn thaw(&mut self, cx: &mut Candidacy<'_>) {
        if core::mem::take(&mut self.is_frozen) {
            cx.send(ToNode::Thaw);
        }
    }

    /// Whether the end of the replication stream is awaited and nothing arrives.
    fn drain_has_stalled(&self, cx: &Candidacy<'_>) -> bool {
        self.basis == FailureBasis::Exited
            && cx.data.age_reported_at.since(self.since) >= DRAIN_SILENCE
            && cx.data.age.is_none_or(|age| Span::millis(age) >= DRAIN_SILENCE)
    }

    /// The data plane has paused the stream for the election in `epoch`.
    pub(crate) fn on_frozen(&mut self, epoch: u64, cx: &mut Candidacy<'_>) {
        let is_external = cx.data.external_election.is_on();
        match self.stage {
            Stage::Draining if self.epoch == epoch => {
                self.shard_rank = cx.shard_rank(Trigger::Exit);
                let trigger = if is_external { Trigger::ExternalExit } else { Trigger::Exit };
                self.delay(EXCHANGE + self.shard_rank * SHARD_DELAY, trigger, cx);
            }
            Stage::Freezing if self.epoch == epoch => {
                if !cx.may_stand() || !self.has_fresh_data(cx) {
                    self.abandon_attempt(cx);
                } else if is_external {
                    (self.stage, self.since) = (Stage::AwaitingExternal, cx.now);
                    cx.send(ToNode::RequestElection { is_manual: cx.manual.is_ready() });
                } else if self.trigger == Trigger::ExternalExit {
                    // The voters decide again, and they do not stop a replica that lacks writes.
                    self.delay(0, Trigger::Exit, cx);
                } else {
                    self.start(cx);
                }
            }
            _ => {}
        }
    }

    fn start(&mut self, cx: &mut Candidacy<'_>) {
        // A manual failover has saved an epoch ahead, which serves unless a newer one exists.
        let is_usable = |epoch: &u64| *epoch == cx.epochs.current && *epoch == cx.saved_epoch;
        let reserved = cx.manual.take_epoch().filter(is_usable);
        // The current epoch may have risen meanwhile; the pause also covers a newer epoch.
        cx.epochs.observe(self.epoch - 1);
        let epoch = reserved.unwrap_or_else(|| cx.epochs.next());
        (self.stage, self.epoch) = (Stage::Saving, epoch);
        cx.out.log(Level::Warning, format_args!("Starting a failover election for epoch {epoch}."));
        match reserved {
            Some(_) => self.on_saved(epoch, cx),
            None => cx.steps.push(Step::SaveEpoch(epoch)),
        }
    }

    /// nodes.conf has this epoch.
    pub(crate) fn on_saved(&mut self, epoch: u64, cx: &mut Candidacy<'_>) {
        if self.stage == Stage::Saving && self.epoch == epoch {
            self.stage = Stage::Voting(cx.now);
            self.request_votes(cx);
        }
    }

    /// Asks the nodes that have not been asked in this epoch. A voter whose link comes up late
    /// cannot wait for the next epoch, in which Redis voters that have already voted refuse.
    fn request_votes(&mut self, cx: &mut Candidacy<'_>) {
        debug_assert!(self.is_frozen, "the offset by which this node was ranked may change");
        let links: Vec<ConnId> =
            cx.members.links().filter(|conn| self.asked.insert(*conn)).collect();
        if !links.is_empty() {
            let is_manual = cx.manual.is_ready();
            let has_exited = !is_manual && cx.primary_has_exited();
            cx.steps.push(Step::RequestVotes { links, epoch: self.epoch, is_manual, has_exited });
        }
    }

    /// Counts a received vote.
    pub(crate) fn on_vote(&mut self, from: MemberKey, header: &Header, cx: &mut Candidacy<'_>) {
        let Stage::Voting(asked) = self.stage else { return };
        let validity = vote_validity(cx.config.stated_duration(header).min(cx.config.timeout()));
        let (took, epoch) = (cx.now.since(asked), self.epoch);
        if !cx.members.known(from).is_voter() || took > validity || header.current_epoch != epoch {
            return;
        }
        self.votes.insert(from);
        self.slowest = self.slowest.max(took);
        let votes = self.votes.len();
        let is_enough = votes >= cx.members.quorum() || !cx.rules.applies(Rule::VoteMajority);
        if is_enough && cx.may_stand() {
            self.wake();
            cx.steps.push(Step::Win { epoch, votes });
        }
    }

    /// Ends an attempt whose external election has failed.
    pub(crate) fn on_rejected(&mut self, reason: &str, cx: &mut Candidacy<'_>) {
        if self.stage == Stage::AwaitingExternal {
            self.thaw(cx);
            cx.reject(reason);
            self.stage = Stage::Delayed(cx.now + RETRY + Span::millis(cx.rng.below(RANDOM_DELAY)));
        }
    }

    /// The primary's slots have changed: votes for the former ones do not cover them. Returns
    /// whether an attempt was under way.
    pub(crate) fn restart(&mut self, now: Instant) -> bool {
        let was_counting = self.counts_votes();
        if was_counting {
            (self.stage, self.is_due) = (Stage::Delayed(now), true);
        }
        was_counting
    }

    /// Another replica has won this epoch. A manual failover, during which clients wait, continues
    /// with the next one at once.
    pub(crate) fn on_winner(&mut self, epoch: u64, now: Instant) {
        if self.trigger == Trigger::Operator && self.epoch == epoch {
            self.restart(now);
        }
    }

    /// Abandons this attempt. The next one uses a new epoch.
    fn abandon_attempt(&mut self, cx: &mut Candidacy<'_>) {
        self.thaw(cx);
        let stage = core::mem::take(&mut self.stage);
        if matches!(stage, Stage::Draining | Stage::Freezing) && self.basis == FailureBasis::Exited
        {
            self.basis = FailureBasis::DrainTimedOut;
        }
        if !cx.may_stand() {
            return;
        }
        let (votes, quorum) = (self.votes.len(), cx.members.quorum());
        let reason = match stage {
            Stage::Voting(_) => format!("{votes} of {quorum} required votes arrived"),
            Stage::Saving => "the new epoch was not saved in time".into(),
            _ => "the replica was not ready to request votes".into(),
        };
        cx.fail("Failover attempt expired.", reason);
        self.failures += 1;
        let is_quiet = self.failures.is_multiple_of(ATTEMPTS) && !cx.voters_may_be_waiting(cx.now);
        let quiet = if is_quiet { cx.config.node_timeout * 2 } else { 0 };
        // Not at once: siblings that split the votes would do so again and again.
        self.stage = Stage::Delayed(cx.now + Span::millis(quiet + cx.rng.below(RANDOM_DELAY)));
    }

    /// This node has claimed its primary's slots, with or without votes.
    pub(crate) fn on_won(&mut self, promotion: Promotion) {
        (self.stage, self.is_frozen) = (Stage::Won(promotion), false);
    }

    /// The promotion that the data plane has not been told of.
    pub(crate) fn take_promotion(&mut self) -> Option<Promotion> {
        let Stage::Won(promotion) = self.stage else { return None };
        self.stage = Stage::Idle;
        Some(promotion)
    }
}
