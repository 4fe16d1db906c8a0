//! This node's view of `cluster_state`, and detection of a stalled data plane.

use super::may_be_restarting;
use crate::config::Config;
use crate::members::{Member, Members};
use crate::version::Version;
use machine::{Instant, Level, Out, Span};
use wire::bus::flag;

/// How long a primary waits after startup before it reports `cluster_state:ok`.
const WRITABLE_DELAY: Span = Span::millis(2000);
/// The limits of how long a primary waits for newer claims after a partition, in milliseconds.
const MIN_REJOIN: u64 = 500;
const MAX_REJOIN: u64 = 5000;
/// How long the data plane may stall before it is announced as busy.
const BUSY_AFTER: Span = Span::millis(1000);

/// Whether the data plane is stalled, judging by its last report.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Busy {
    #[default]
    No,
    /// Stalled briefly; packets carry the BUSY flag.
    Yes,
    /// Stalled beyond `cluster-busy-timeout`; no packets are sent, so that a replica takes over.
    Stuck,
}

/// The cluster state.
#[derive(Debug, Default)]
pub(crate) struct Health {
    ok: bool,
    /// Primaries with slots.
    size: usize,
    /// The configuration version that the state was computed from, unless it is outdated anyway.
    as_of: Option<Version>,
    busy: Busy,
    /// When nodes.conf was loaded.
    began: Instant,
    /// This node has been elected externally since it restarted.
    is_reelected: bool,
    /// When this node was last in a minority partition.
    minority: Option<Instant>,
}

/// What the cluster state depends on, other than the members.
#[derive(Clone, Copy)]
pub(crate) struct HealthInputs {
    pub(crate) version: Version,
    /// Every slot has an owner that has not failed, or that is not required.
    pub(crate) is_covered: bool,
    pub(crate) is_recovering: bool,
    pub(crate) has_lease: bool,
}

impl Health {
    pub(crate) fn new(now: Instant) -> Self {
        Health { began: now, ..Health::default() }
    }

    pub(crate) fn is_ok(&self) -> bool {
        self.ok
    }

    pub(crate) fn size(&self) -> usize {
        self.size
    }

    pub(crate) fn busy(&self) -> Busy {
        self.busy
    }

    /// When this node was last in a minority partition.
    pub(crate) fn last_in_minority(&self) -> Option<Instant> {
        self.minority
    }

    /// Checks for how long the data plane has been `quiet`.
    pub(crate) fn check_stall(&mut self, quiet: Span, config: &Config, out: &mut Out) {
        let busy = if quiet > config.busy_timeout() {
            Busy::Stuck
        } else if quiet > BUSY_AFTER {
            Busy::Yes
        } else {
            Busy::No
        };
        let before = core::mem::replace(&mut self.busy, busy);
        if busy == Busy::Stuck && before != busy {
            let ms = quiet.as_millis();
            out.log(
                Level::Warning,
                format_args!(
                    "Command processing stalled for {ms} ms (cluster-busy-timeout); suspending \
                     cluster heartbeats"
                ),
            );
        } else if before == Busy::Stuck && busy != before {
            out.log(Level::Notice, format_args!("Command processing and heartbeats resumed"));
        }
    }

    /// Notes that this restarted primary has been elected again, externally.
    pub(crate) fn note_reelection(&mut self) {
        self.is_reelected = true;
    }

    /// Whether a primary that has just started still waits for newer claims. No replica replaces
    /// a reelected primary, so that one only waits until no node can have such a claim.
    fn is_starting(&self, has_lease: bool, members: &Members, now: Instant) -> bool {
        let consents = |member: &Member| member.boot.is_some() && member.times.consented.is_some();
        now.since(self.began) < WRITABLE_DELAY
            && !(self.is_reelected
                && has_lease
                && members.others().all(|(_, member)| consents(member)))
    }

    /// Has the state recomputed even if the configuration is unchanged.
    pub(crate) fn invalidate(&mut self) {
        self.as_of = None;
    }

    pub(crate) fn is_stale(&self, version: Version) -> bool {
        self.as_of != Some(version)
    }

    /// Recomputes the state. Returns whether it or the size has changed.
    pub(crate) fn update(
        &mut self,
        inputs: HealthInputs,
        members: &Members,
        config: &Config,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        self.as_of = Some(inputs.version);
        let is_resized = core::mem::replace(&mut self.size, members.voters()) != self.size;
        let is_primary = members.me().is_primary();
        if is_primary && !self.ok && self.is_starting(inputs.has_lease, members, now) {
            return is_resized;
        }
        let voters = || members.iter().map(|(_, member)| member).filter(|member| member.is_voter());
        let reachable = voters()
            .filter(|member| !member.is(flag::FAIL))
            .filter(|member| {
                !member.is(flag::PFAIL) || may_be_restarting(member, config.timeout(), now)
            })
            .count();
        // Voters that have exited are not behind a partition, and know nothing newer.
        if reachable + voters().filter(|member| member.has_exited()).count() < members.quorum() {
            self.minority = Some(now);
        }
        let ok = inputs.is_covered && reachable >= members.quorum() && !inputs.is_recovering;
        // After a partition, Redis waits for a newer claim before a primary serves again. If all
        // voters are Holdfast nodes, holding a lease rules one out.
        let delay = Span::millis(config.node_timeout.clamp(MIN_REJOIN, MAX_REJOIN));
        let awaits_claims = is_primary
            && self.minority.is_some_and(|at| now.since(at) < delay)
            && !(inputs.has_lease && voters().all(|member| member.boot.is_some()));
        if ok == self.ok || ok && awaits_claims {
            return is_resized;
        }
        let word = if ok { "ok" } else { "fail" };
        out.log(Level::Warning, format_args!("Cluster state changed: {word}"));
        self.ok = ok;
        true
    }
}
