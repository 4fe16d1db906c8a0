//! This node's view of `cluster_state`, and detection of a stalled data plane.

use crate::cluster::Cluster;
use crate::recovery::Recovery;
use crate::version::Version;
use machine::{Instant, Level, Now, Out, Span};
use wire::bus::flag;

/// How long a primary waits after startup before it reports `cluster_state:ok`.
const WRITABLE_DELAY: Span = Span::millis(2000);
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

/// The cluster state and the inputs that it was computed from.
#[derive(Debug, Default)]
pub(crate) struct Health {
    pub(crate) ok: bool,
    /// Primaries with slots.
    pub(crate) size: usize,
    /// The configuration version that the state was computed from.
    as_of: Version,
    /// Forces recomputation even if that version is unchanged.
    pub(crate) dirty: bool,
    pub(crate) busy: Busy,
    /// The recovery of a restarted primary.
    pub(crate) recovery: Recovery,
    /// When nodes.conf was loaded.
    pub(crate) first: Instant,
    /// When this node was last in a minority partition.
    pub(crate) minority: Option<Instant>,
    /// Some member may be stepping down: see [`crate::stepdown`].
    pub(crate) stepdowns: bool,
    /// The process is about to exit.
    pub(crate) leaving: bool,
}

impl Cluster {
    /// Checks how long ago the data plane last reported.
    pub(crate) fn check_data_plane_stall(&mut self, now: Now, out: &mut Out) {
        let quiet = now.mono.since(self.data.last_report);
        let busy = if quiet > self.config.busy_timeout() {
            Busy::Stuck
        } else if quiet > BUSY_AFTER {
            Busy::Yes
        } else {
            Busy::No
        };
        let before = core::mem::replace(&mut self.health.busy, busy);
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

    /// How many voters make a majority.
    pub(crate) fn quorum(&self) -> usize {
        self.members.voters() / 2 + 1
    }

    /// Whether no newer claim can exist. Redis waits for one before a primary serves again; if all
    /// voters are Holdfast nodes, holding a lease rules it out.
    fn is_unrivalled(&self, now: Now) -> bool {
        let mut voters = self.members.iter().filter(|(_, member)| member.is_voter());
        self.grants.has_lease(now.mono) && voters.all(|(_, member)| member.boot.is_some())
    }

    /// Whether the cluster state has to be recomputed.
    pub(crate) fn state_is_stale(&self) -> bool {
        self.health.dirty || self.health.as_of != self.version()
    }

    pub(crate) fn update_state(&mut self, now: Now, out: &mut Out) {
        self.health.dirty = false;
        self.health.as_of = self.version();
        let size = self.members.voters();
        self.cluster_view.dirty |= size != self.health.size;
        self.health.size = size;
        let primary = self.members.me().is_primary();
        if primary && !self.health.ok && now.mono.since(self.health.first) < WRITABLE_DELAY {
            return;
        }
        let members = &self.members;
        let alive = |key| members.get(key).is_some_and(|owner| !owner.is(flag::FAIL));
        let covered = !self.config.require_full_coverage || self.slots.all_owned_by(alive);
        let reachable = members
            .iter()
            .filter(|(_, member)| member.is_voter() && !member.is(flag::FAIL))
            .filter(|(_, member)| !member.is(flag::PFAIL) || self.may_be_restarting(now, member))
            .count();
        let majority = reachable >= self.quorum();
        // Voters that have exited are not behind a partition, and know nothing newer.
        let gone =
            members.iter().filter(|(_, m)| m.is_voter() && m.exit_evidence.is_held()).count();
        if reachable + gone < self.quorum() {
            self.health.minority = Some(now.mono);
        }
        let ok = covered && majority && !self.is_recovering();
        if ok == self.health.ok {
            return;
        }
        let delay = Span::millis(self.config.node_timeout.clamp(MIN_REJOIN, MAX_REJOIN));
        let recently = self.health.minority.is_some_and(|at| now.mono.since(at) < delay);
        if ok && primary && recently && !self.is_unrivalled(now) {
            return;
        }
        let word = if ok { "ok" } else { "fail" };
        out.log(Level::Warning, format_args!("Cluster state changed: {word}"));
        self.health.ok = ok;
        self.cluster_view.dirty = true;
    }
}
