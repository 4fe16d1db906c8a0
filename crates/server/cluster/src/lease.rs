//! The write lease: until when this primary may accept writes.
//!
//! A voter's PONG is a *grant* for the [duration](GrantDuration) that it states. A primary writes
//! while it has the grants of a majority of the voters. This file is the holder's side, and
//! [`Grantor`] is the voter's. Together they keep the leases of an old and a new owner apart:
//!
//! 1. Any two majorities share a voter. That voter grants the new owner nothing until the old one
//!    can no longer use its grant ([`Rule::Predecessor`]), and the old one nothing from then on
//!    ([`Rule::OwnedSlots`]).
//! 2. It does not forget the new owner in a restart ([`Rule::SavedClaim`]), nor the duration of its
//!    grants ([`Rule::LongestGrant`]). If it is replaced, its successor honours them
//!    ([`Rule::InheritedGrant`]).
//! 3. The holder's idea of a grant ends before the voter's ([`Rule::SentTime`],
//!    [`Rule::StatedDuration`], [`Rule::ClosedLink`]).
//! 4. Each of the two owners takes itself for the shard's voter, so their majorities need not
//!    intersect. A primary's own grant therefore counts only once its claim is *acknowledged*
//!    ([`Rule::Acknowledgement`]): so many other voters have granted it a lease that a rival, also
//!    counting itself, cannot find a majority among the rest. Fewer voters suffice if each of them
//!    saw the slots pass directly from a primary whose claim was acknowledged and which has saved
//!    its concession: then there is no rival. nodes.conf records an acknowledged claim.
//!
//! An external election keeps the two owners apart by a lease of its own, so a successor that has
//! won one waits for neither 1 nor 4. It still needs a majority's grants, which show that its slots
//! have not moved to another shard.
//!
//! A primary's own grant obeys the voter's rules too: it is the only grant if no other node has
//! slots. A primary without slots is not a voter. It gets its lease from the voters alone, and
//! needs it to import its first slot.

mod duration;
mod grantor;
mod votes;

pub(crate) use duration::GrantDuration;
pub(crate) use grantor::{Grantor, LeaseReply, LeaseRequest};

use crate::config::CRON;
use crate::members::{Member, MemberKey, Members};
use crate::rule::{Mark, Rule, Rules};
use crate::topology::Lease;
use crate::version::Version;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use machine::{ConnId, Instant, Level, Out, Span};

/// Subtracted from the lease to allow for clock drift and event-loop latency.
const MARGIN: Span = Span::millis(10);
/// The granularity of a sole primary's lease, so that it does not change in every iteration.
const TICK: Span = Span::millis(50);
/// The shortest usable node timeout. The cron sends the renewing PINGs, so below two cron periods
/// one late PONG ends the lease, and the margin takes much of what is left.
const MIN_NODE_TIMEOUT: Span = Span(CRON.0 * 2);
/// How long a new primary without a lease keeps requesting one at a high rate.
const FAST_RETRY_PERIOD: Span = Span::millis(3000);
/// The interval between those requests.
const FAST_RETRY_INTERVAL: Span = Span::millis(10);

/// A lease that one voter has granted.
#[derive(Clone, Copy, Debug)]
struct Grant {
    /// When the PING was sent.
    sent: Instant,
    duration: Span,
    /// The link on which it arrived, unless it has outlasted that.
    link: Option<ConnId>,
}

/// What the lease depends on, other than the grants and the time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Standing {
    /// This node is a primary, and has announced that.
    pub(crate) is_primary: bool,
    pub(crate) is_recovering: bool,
    /// Its claim is acknowledged, and as a voter it would grant itself a lease.
    pub(crate) counts_itself: bool,
    pub(crate) timeout: Span,
    /// The version of the member and slot tables.
    pub(crate) version: Version,
}

/// The grants that this node has received, and the lease that follows from them.
#[derive(Debug, Default)]
pub(crate) struct LeaseHolder {
    /// When this node's claim was announced. Earlier PINGs earn no grant.
    since: Instant,
    /// Per connection, the send times of unanswered PINGs.
    pending_pings: BTreeMap<ConnId, VecDeque<Instant>>,
    /// Per voter, the last grant on a link that is still up.
    granted: BTreeMap<MemberKey, Grant>,
    /// The links whose grants outlast them.
    lasting: BTreeSet<ConnId>,
    /// The nodes that have granted this claim a lease at any time.
    acknowledged: BTreeSet<MemberKey>,
    /// The nodes that have answered [`LeaseReply::GrantedToSuccessor`].
    inherited: BTreeSet<MemberKey>,
    /// The nodes whose last PONG was not a grant.
    refused: BTreeSet<MemberKey>,
    /// This node's claim has slots and is not acknowledged yet.
    unconfirmed: bool,
    /// The lease that the data plane has, and what it was computed from.
    lease: Lease,
    standing: Standing,
    voters: Vec<MemberKey>,
    /// The grants have changed since.
    changed: bool,
    /// When to log that there is still no lease, unless that has been logged.
    warn_at: Option<Instant>,
}

/// Collecting grants.
impl LeaseHolder {
    pub(crate) fn new(now: Instant) -> Self {
        LeaseHolder { since: now, ..LeaseHolder::default() }
    }

    /// Records that a PING or MEET was sent.
    pub(crate) fn on_ping(&mut self, conn: ConnId, now: Instant) {
        self.pending_pings.entry(conn).or_default().push_back(now);
    }

    /// Records a PONG, which answers the oldest PING on its link. Returns when that was sent.
    pub(crate) fn on_pong(
        &mut self,
        conn: ConnId,
        from: MemberKey,
        reply: LeaseReply,
        duration: Span,
        now: Instant,
        rules: &Rules,
    ) -> Option<Instant> {
        let asked = self.pending_pings.get_mut(&conn).and_then(VecDeque::pop_front)?;
        let is_fresh = asked >= self.since || !rules.applies(Rule::FreshGrants);
        self.changed = true;
        if reply != LeaseReply::Withheld && is_fresh {
            let sent = if rules.applies(Rule::SentTime) { asked } else { now };
            self.inherited.extend((reply == LeaseReply::GrantedToSuccessor).then_some(from));
            self.granted.insert(from, Grant { sent, duration, link: Some(conn) });
            self.acknowledged.insert(from);
            self.refused.remove(&from);
        } else {
            self.refused.insert(from);
        }
        Some(asked)
    }

    /// The voter cannot take the end of this link for a crash, so its grant lasts. Either it is
    /// about to exit, and its next process waits for the node timeout, or there is a newer link.
    pub(crate) fn keep_after_close(&mut self, conn: ConnId) {
        self.lasting.insert(conn);
    }

    /// Voids the grant of a closed link: the voter may conclude that this process has exited.
    pub(crate) fn on_closed(&mut self, conn: ConnId, voter: MemberKey, rules: &Rules) {
        self.changed = true;
        self.pending_pings.remove(&conn);
        if self.lasting.remove(&conn) {
            self.granted
                .entry(voter)
                .and_modify(|grant| _ = grant.link.take_if(|link| *link == conn));
        } else if rules.applies(Rule::ClosedLink) {
            self.granted.remove(&voter);
        }
    }

    /// Voids all grants, because they were not given for the claim that this node has now.
    pub(crate) fn reset(&mut self, now: Instant, rules: &Rules) {
        (self.changed, self.since) = (true, now);
        self.warn_at = Some(now + FAST_RETRY_PERIOD);
        if rules.applies(Rule::FreshGrants) {
            self.granted.clear();
            self.acknowledged.clear();
            self.inherited.clear();
        }
    }

    /// Updates `acknowledged`, the config epoch of this node's claim once that is acknowledged.
    pub(crate) fn confirm_claim(
        &mut self,
        acknowledged: &mut Option<u64>,
        members: &Members,
        is_announced: bool,
        now: Instant,
        rules: &Rules,
    ) {
        let claim = members.me().is_voter().then(|| members.me().config_epoch());
        // A lease shows that no rival was acknowledged before the epoch changed.
        let holds = *acknowledged == claim || acknowledged.is_some() && self.is_held(now);
        *acknowledged =
            claim.filter(|_| holds || is_announced && self.has_no_rival(members, rules));
        self.unconfirmed = *acknowledged != claim;
    }

    fn has_no_rival(&self, members: &Members, rules: &Rules) -> bool {
        let is_voter = |key: &&MemberKey| members.get(**key).is_some_and(Member::is_voter);
        let voters = |keys: &BTreeSet<MemberKey>| keys.iter().filter(is_voter).count();
        let (size, quorum) = (members.voters(), members.quorum());
        let is_acknowledged = voters(&self.acknowledged) >= (size - quorum + 1).min(size - 1);
        if is_acknowledged || members.me().status.has_fenced {
            return true;
        }
        let is_inherited = voters(&self.inherited) >= quorum - 1;
        if is_inherited {
            rules.mark(Mark::InheritedAcknowledgement);
        }
        is_inherited || !rules.applies(Rule::Acknowledgement)
    }
}

/// Computing the lease.
impl LeaseHolder {
    /// Recomputes the lease. Returns it if it has changed.
    pub(crate) fn renew(
        &mut self,
        standing: Standing,
        members: &Members,
        now: Instant,
        rules: &Rules,
        out: &mut Out,
    ) -> Option<Lease> {
        if standing.version != self.standing.version {
            self.voters = members
                .iter()
                .filter(|(_, member)| member.is_voter())
                .map(|entry| entry.0)
                .collect();
        }
        let voters = || members.iter().filter(|(_, member)| member.is_voter()).count();
        debug_assert_eq!(
            [self.voters.len(), members.voters()],
            [voters(); 2],
            "an unrecorded change"
        );
        self.changed |= core::mem::replace(&mut self.standing, standing) != standing;
        // A sole primary's lease grows with time.
        if !core::mem::take(&mut self.changed) && self.quorum(rules) > 1 && self.is_held(now) {
            debug_assert_eq!(self.lease, self.compute(now, rules), "an unrecorded change");
            return None;
        }
        let lease = self.compute(now, rules);
        if let Some(until) = lease.0 {
            self.check(until, members, now, rules);
        }
        let is_new = core::mem::replace(&mut self.lease, lease) != lease;
        self.log_absence(is_new, members, now, out);
        is_new.then_some(lease)
    }

    fn compute(&self, now: Instant, rules: &Rules) -> Lease {
        let Standing { is_primary, is_recovering, timeout, .. } = self.standing;
        let duration = |grant: Grant| {
            if rules.applies(Rule::StatedDuration) { grant.duration.min(timeout) } else { timeout }
        };
        let expiry = |grant: Grant| grant.sent + Span(duration(grant).0.saturating_sub(MARGIN.0));
        let until = self.majority_time(now, rules, expiry);
        Lease(until.filter(|until| is_primary && !is_recovering && now < *until))
    }

    /// The latest `time` that the grants of a majority of the voters reach.
    fn majority_time(
        &self,
        now: Instant,
        rules: &Rules,
        time: impl Fn(Grant) -> Instant,
    ) -> Option<Instant> {
        let standing = &self.standing;
        let (size, quorum) = (self.voters.len(), self.quorum(rules));
        let granted = self.granted.iter().filter(|(key, _)| self.voters.binary_search(key).is_ok());
        let mut times: Vec<Instant> = granted.map(|(_, grant)| time(*grant)).collect();
        if standing.counts_itself {
            let sent = if size == 1 { Instant(now.0 / TICK.0 * TICK.0) } else { now };
            times.push(time(Grant { sent, duration: standing.timeout, link: None }));
        }
        (times.len() >= quorum)
            .then(|| *times.select_nth_unstable_by(quorum - 1, |a, b| b.cmp(a)).1)
    }

    fn quorum(&self, rules: &Rules) -> usize {
        if rules.applies(Rule::GrantMajority) { self.voters.len() / 2 + 1 } else { 1 }
    }

    /// Asserts the holder's rules for a lease that ends at `until`.
    fn check(&self, until: Instant, members: &Members, now: Instant, rules: &Rules) {
        let has_majority = |counts: &dyn Fn(&Grant) -> bool| {
            let is_voter = |key: &MemberKey| members.get(*key).is_some_and(Member::is_voter);
            let others =
                self.granted.iter().filter(|(key, grant)| is_voter(key) && counts(grant)).count();
            others + usize::from(self.standing.counts_itself) >= members.quorum()
        };
        let timeout = self.standing.timeout;
        rules.assert(Rule::GrantMajority, || has_majority(&|_| true));
        rules.assert(Rule::SentTime, || has_majority(&|grant| until < grant.sent + timeout));
        rules.assert(Rule::StatedDuration, || {
            has_majority(&|grant| until < grant.sent + grant.duration)
        });
        let is_open = |link| self.pending_pings.contains_key(&link);
        rules.assert(Rule::ClosedLink, || has_majority(&|grant| grant.link.is_none_or(is_open)));
        rules.assert(Rule::FreshGrants, || has_majority(&|grant| self.since <= grant.sent));
        rules.assert(Rule::Acknowledgement, || !self.standing.counts_itself || !self.unconfirmed);
        debug_assert!(until < now + timeout && members.me().is_primary());
    }

    /// Ends the lease at once. Returns whether the data plane had one.
    pub(crate) fn revoke(&mut self) -> bool {
        core::mem::take(&mut self.lease) != Lease(None)
    }

    fn log_absence(&mut self, is_new: bool, members: &Members, now: Instant, out: &mut Out) {
        let is_missing = self.is_missing(members);
        if is_new && is_missing {
            let cause = self.shortfall(members);
            out.log(Level::Warning, format_args!("Write lease expired, stopping writes: {cause}"));
        }
        if is_new || !is_missing || self.standing.is_recovering {
            self.warn_at = Some(now + FAST_RETRY_PERIOD);
        } else if self.warn_at.take_if(|at| *at <= now).is_some() {
            out.log(
                Level::Warning,
                format_args!(
                    "No write lease for {} ms, rejecting writes: {}. If this lasts longer than \
                     cluster-node-timeout, bring the other primaries back, or remove those that \
                     are lost with CLUSTER FORGET",
                    FAST_RETRY_PERIOD.as_millis(),
                    self.shortfall(members)
                ),
            );
        }
    }

    /// Why there is no lease, for the log.
    fn shortfall(&self, members: &Members) -> String {
        let voters = || members.others().filter(|(_, member)| member.is_voter());
        let refused = voters().filter(|(key, _)| self.refused.contains(key)).count();
        let (others, quorum) = (voters().count(), members.quorum());
        let cause = match (refused, self.unconfirmed) {
            (0, true) => String::from("too few have acknowledged this node's claim to its slots"),
            (0, false) => String::from("too few are reachable"),
            (_, true) => format!(
                "{refused} refused renewal and too few have acknowledged this node's claim to its \
                 slots"
            ),
            (_, false) => format!("{refused} refused renewal"),
        };
        format!("quorum is {quorum}, and of {others} other primaries {cause}")
    }
}

/// What the lease shows, and whom to ask for it.
impl LeaseHolder {
    /// Whether the lease last sent to the data plane is still valid.
    pub(crate) fn is_held(&self, now: Instant) -> bool {
        self.lease.allows(now)
    }

    fn is_missing(&self, members: &Members) -> bool {
        self.lease == Lease(None) && members.me().is_voter()
    }

    /// When this node's claim was announced.
    pub(crate) fn since(&self) -> Instant {
        self.since
    }

    /// Whether `peer` has acknowledged this node's claim.
    pub(crate) fn has_acknowledged(&self, peer: MemberKey) -> bool {
        self.acknowledged.contains(&peer)
    }

    /// Whether a replica may have replaced this primary without its knowledge.
    pub(crate) fn may_have_successor(
        &self,
        members: &Members,
        timeout: Span,
        now: Instant,
    ) -> bool {
        let in_touch =
            |member: &Member| member.conn().is_some() && member.was_heard_within(timeout, now);
        !self.is_held(now) && !members.my_replicas().all(in_touch)
    }

    /// Whether a PING over this connection has no answer yet.
    pub(crate) fn awaits(&self, conn: ConnId) -> bool {
        self.pending_pings.get(&conn).is_some_and(|sent| !sent.is_empty())
    }

    /// Whether to ping a voter: its grant is missing, or old while half of the lease has elapsed.
    pub(crate) fn needs_grant(&self, voter: MemberKey, timeout: Span, now: Instant) -> bool {
        let Some(grant) = self.granted.get(&voter).filter(|_| !self.lacks_grant(voter)) else {
            return true;
        };
        let duration = grant.duration.min(timeout);
        !self.is_held(now + Span(duration.0 / 2)) && now.since(grant.sent).0 > duration.0 / 4
    }

    fn lacks_grant(&self, voter: MemberKey) -> bool {
        self.refused.contains(&voter)
            || !self.granted.contains_key(&voter)
            || self.unconfirmed && !self.inherited.contains(&voter)
    }

    /// The shortest duration of any grant, or `timeout` if that is shorter.
    pub(crate) fn shortest(&self, timeout: Span) -> Span {
        self.granted.values().map(|grant| grant.duration).fold(timeout, Span::min)
    }

    /// When a new primary without a lease asks again: the voters were still saving its claim.
    pub(crate) fn retry_at(&self, members: &Members, now: Instant) -> Option<Instant> {
        (self.is_missing(members) && self.is_retrying(now)).then_some(now + FAST_RETRY_INTERVAL)
    }

    /// The links over which it asks then.
    pub(crate) fn retry_links(&self, members: &Members, now: Instant) -> Vec<ConnId> {
        let is_asked = |(key, member): &(MemberKey, &Member)| {
            self.is_retrying(now) && member.times.ping_sent.is_none() && self.lacks_grant(*key)
        };
        members.others().filter(is_asked).filter_map(|(_, member)| member.conn()).collect()
    }

    fn is_retrying(&self, now: Instant) -> bool {
        self.lease == Lease(None) && now.since(self.since) < FAST_RETRY_PERIOD
    }
}

/// Warns if the node timeout is too short to sustain a lease.
pub(crate) fn warn_of_timeout(timeout: Span, out: &mut Out) {
    if timeout < MIN_NODE_TIMEOUT {
        out.log(
            Level::Warning,
            format_args!(
                "WARNING: cluster-node-timeout is {} milliseconds. Below {} ms, primaries reject \
                 writes intermittently: the write lease ends {} ms before the timeout and is \
                 renewed every {} ms. Raise cluster-node-timeout.",
                timeout.as_millis(),
                MIN_NODE_TIMEOUT.as_millis(),
                MARGIN.as_millis(),
                CRON.as_millis()
            ),
        );
    }
}
