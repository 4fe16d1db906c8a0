//! Failure detection: PFAIL after a timeout, FAIL once a majority agrees, and [exits](ExitDetector)
//! at once.
//!
//! The verdicts are recorded in the member table. A wrong one costs a failover, but does not cause
//! two writers: only a closed link shortens a [lease](crate::lease).

mod exit;
mod health;

pub(crate) use exit::{ExitDetector, ProbeStep, has_reachable_majority};
pub(crate) use health::{Busy, Health, HealthInputs};

use crate::members::{LinkState, Member, MemberKey, Members};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use machine::{Instant, Level, Now, Out, Rng, Span};
use wire::bus::flag;

/// A failure report is valid for this many node timeouts.
const REPORT_VALIDITY_FACTOR: u64 = 2;
/// Node timeouts after which FAIL is cleared on a reachable primary that was not replaced.
const FAIL_UNDO_FACTOR: u64 = 2;
/// How long FAIL is postponed for a fast failover, because FAIL also stops other shards.
const GRACE: Span = Span::millis(1000);

/// Which primaries report which members as unreachable.
#[derive(Debug, Default)]
pub(crate) struct FailureReports {
    /// When each report arrived, by its subject and its reporter.
    received: BTreeMap<MemberKey, BTreeMap<MemberKey, Instant>>,
    /// The members that this node has marked as FAIL, and that no node has announced yet.
    unannounced: Vec<MemberKey>,
}

impl FailureReports {
    /// Adds or removes the report of primary `from`. Returns whether that is news.
    pub(crate) fn update(
        &mut self,
        about: MemberKey,
        from: MemberKey,
        is_failing: bool,
        now: Instant,
    ) -> bool {
        if is_failing {
            self.received.entry(about).or_default().insert(from, now).is_none()
        } else {
            self.received.get_mut(&about).is_some_and(|reporters| reporters.remove(&from).is_some())
        }
    }

    /// Drops the expired reports about a member and counts the rest.
    pub(crate) fn count(&mut self, about: MemberKey, timeout: Span, now: Instant) -> usize {
        let Some(reports) = self.received.get_mut(&about) else { return 0 };
        reports.retain(|_, at| now.since(*at).0 <= timeout.0 * REPORT_VALIDITY_FACTOR);
        reports.len()
    }

    pub(crate) fn is_reported(&self, about: MemberKey) -> bool {
        self.received.get(&about).is_some_and(|reports| !reports.is_empty())
    }

    /// Whether a suspected member has to be marked as failed now.
    pub(crate) fn has_failed(
        &mut self,
        key: MemberKey,
        members: &Members,
        timeout: Span,
        now: Instant,
    ) -> bool {
        let own = usize::from(members.me().is_primary());
        // This runs for every suspect in every packet, so the scans come last.
        let at_most = self.received.get(&key).map_or(0, BTreeMap::len) + own;
        let is_due = |member: &Member| {
            // FAIL waits for a fast failover or a restart.
            member.exited_at.is_none_or(|since| now.since(since) >= GRACE)
                && !may_be_restarting(member, timeout, now)
                && !is_awaited(member, members)
        };
        let suspect =
            members.get(key).filter(|member| member.is(flag::PFAIL) && !member.is(flag::FAIL));
        suspect.is_some_and(|member| at_most >= members.quorum() && is_due(member))
            && self.count(key, timeout, now) + own >= members.quorum()
    }

    pub(crate) fn forget(&mut self, key: MemberKey) {
        self.received.remove(&key);
        self.on_announced(key);
        self.received.values_mut().for_each(|reports| _ = reports.remove(&key));
    }

    pub(crate) fn postpone_announcement(&mut self, failed: MemberKey) {
        self.unannounced.push(failed);
    }

    pub(crate) fn on_announced(&mut self, failed: MemberKey) {
        self.unannounced.retain(|key| *key != failed);
    }

    /// A random one, so that the nodes which have reached the same verdicts share the work.
    pub(crate) fn take_unannounced(&mut self, rng: &mut Rng) -> Option<MemberKey> {
        let count = self.unannounced.len() as u64;
        (count > 0).then(|| self.unannounced.swap_remove(rng.below(count) as usize))
    }

    /// Drops the expired reports.
    pub(crate) fn expire(&mut self, timeout: Span, now: Instant) {
        for about in self.received.keys().copied().collect::<Vec<_>>() {
            if self.count(about, timeout, now) == 0 {
                self.received.remove(&about);
            }
        }
    }
}

/// For how long a member has been silent, and for how long a PING to it has had no answer.
fn silence(member: &Member, now: Instant) -> Option<(Span, Span)> {
    let last_received = member.times.last_received.unwrap_or(member.times.created);
    Some((now.since(last_received), now.since(member.times.ping_sent?)))
}

/// Whether to reconnect to a member that does not answer: it may be the link alone that is dead.
pub(crate) fn has_dead_link(member: &Member, timeout: Span, now: Instant) -> bool {
    let (LinkState::Up(_, since), Some((silent, asked))) = (member.link, silence(member, now))
    else {
        return false;
    };
    let half = Span(timeout.0 / 2);
    now.since(since) > timeout && asked > half && (silent > half || asked > timeout)
}

/// Whether to suspect a member. One that is silent for a whole node timeout was pinged in its first
/// half at the latest, so waiting longer for the PONG adds nothing.
pub(crate) fn has_timed_out(member: &Member, timeout: Span, now: Instant) -> bool {
    let is_over = |(silent, asked): (Span, Span)| silent > timeout && asked.0 > timeout.0 / 2;
    !member.is(flag::PFAIL | flag::FAIL) && silence(member, now).is_some_and(is_over)
}

/// Whether a member has shut down less than node-timeout ago. Its replicas may replace it, but as
/// in Redis it does not count as failed yet, which would stop the other shards.
fn may_be_restarting(member: &Member, timeout: Span, now: Instant) -> bool {
    member.status.is_leaving && member.was_heard_within(timeout, now)
}

/// Whether a primary has working replicas, and all of them are waiting for its restart.
fn is_awaited(primary: &Member, members: &Members) -> bool {
    let works = |member: &&Member| !member.is(flag::PFAIL | flag::FAIL);
    let mut replicas = members.replicas_of(primary.id()).filter(works).peekable();
    replicas.peek().is_some() && replicas.all(|member| member.status.awaits_restart)
}

/// Whether a primary has only just been flagged as FAIL, and a replica is about to replace it. The
/// other shards keep serving meanwhile.
pub(crate) fn is_being_replaced(primary: &Member, members: &Members, now: Instant) -> bool {
    let may_stand = |member: &Member| !member.is(flag::PFAIL | flag::FAIL | flag::NO_FAILOVER);
    now.since(primary.times.failed) < GRACE
        && !primary.has_exited()
        && members.replicas_of(primary.id()).any(may_stand)
        && members.are_all_holdfast()
}

/// Flags a member as FAIL.
pub(crate) fn mark_failed(member: &mut Member, now: Instant) {
    member.set(flag::PFAIL, false);
    member.set(flag::FAIL, true);
    member.times.failed = now;
}

/// Clears FAIL, if it is set.
pub(crate) fn clear_fail(member: &mut Member, why: &str, out: &mut Out) {
    if member.is(flag::FAIL) {
        member.set(flag::FAIL, false);
        out.log(Level::Notice, format_args!("Clear FAIL state for node {}: {why}", member.id()));
    }
}

/// Handles a PONG from a member, which may clear PFAIL or FAIL. `leased` is the time of the PING if
/// the member says that it holds a lease.
///
/// Redis keeps FAIL on a primary with slots for a while, so that its replicas can take over. If
/// Holdfast voters would refuse those replicas, the primary would be neither replaced nor restored,
/// and a cluster that requires full coverage would stay down. Its own replicas may be the only
/// nodes that reach it, so they clear FAIL only once it holds a lease from a majority.
pub(crate) fn mark_reachable(
    key: MemberKey,
    leased: Option<Instant>,
    members: &mut Members,
    timeout: Span,
    now: Now,
    out: &mut Out,
) {
    let follows = members.is_my_primary(key);
    let refused =
        members.get(key).is_some_and(|member| member.is(flag::FAIL)) && can_refuse(key, members);
    let Some(member) = members.get_mut(key) else { return };
    member.times.ping_sent = None;
    member.times.pong = now.mono;
    member.times.pong_wall = now.wall;
    if member.is(flag::PFAIL) {
        return member.set(flag::PFAIL, false);
    }
    let why = if member.is_replica() {
        "replica is reachable again."
    } else if member.slots() == 0 {
        "master without slots is reachable again."
    } else if now.mono.since(member.times.failed).0 > timeout.0 * FAIL_UNDO_FACTOR {
        "is reachable again and nobody is serving its slots after some time."
    } else if refused && (!follows || leased.is_some_and(|asked| asked > member.times.failed)) {
        "is reachable again and no replica has taken over its slots."
    } else {
        return;
    };
    clear_fail(member, why, out);
}

/// Whether Holdfast voters alone can block an election against `primary`. They refuse to vote while
/// they have heard from it recently, as does that primary itself.
fn can_refuse(primary: MemberKey, members: &Members) -> bool {
    let voters = members.iter().filter(|(_, member)| member.is_voter());
    let refusing = voters.filter(|(key, member)| *key == primary || member.boot.is_some());
    refusing.count() + members.quorum() > members.voters()
}
