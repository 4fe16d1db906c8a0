//! What an election depends on and what it asks for, and whether this replica may stand in one.

use super::ManualFailover;
use crate::config::Config;
use crate::data_plane::ReplicationState;
use crate::detection::ExitDetector;
use crate::epochs::Epochs;
use crate::members::{Member, MemberKey, Members};
use crate::message::{ExternalElection, FailoverCause, ToNode};
use crate::rule::Rules;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use machine::{ConnId, Instant, Level, Out, Rng};
use wire::bus::flag;

/// The rest of the control plane, during one step of an election.
pub(crate) struct Candidacy<'a> {
    pub(crate) now: Instant,
    /// When this process started.
    pub(crate) started: Instant,
    pub(crate) config: &'a Config,
    pub(crate) rules: &'a Rules,
    pub(crate) members: &'a Members,
    pub(crate) exits: &'a ExitDetector,
    pub(crate) data: &'a ReplicationState,
    /// The shard is importing slots, so it has keys even if it owns none.
    pub(crate) has_imports: bool,
    /// The highest epoch in nodes.conf.
    pub(crate) saved_epoch: u64,
    pub(crate) epochs: &'a mut Epochs,
    pub(crate) manual: &'a mut ManualFailover,
    pub(crate) rng: &'a mut Rng,
    /// For the log.
    pub(crate) out: &'a mut Out,
    /// What to do afterwards, in this order.
    pub(crate) steps: Vec<Step>,
}

/// What an election asks for.
pub(crate) enum Step {
    /// Send a message to the data plane.
    Send(ToNode),
    /// Send this node's state to all peers.
    Announce,
    Ping(Vec<ConnId>),
    /// Advance the election at this time.
    WakeAt(Instant),
    /// Save nodes.conf, and then call [`Election::on_saved`](super::Election::on_saved).
    SaveEpoch(u64),
    RequestVotes {
        links: Vec<ConnId>,
        epoch: u64,
        is_manual: bool,
        has_exited: bool,
    },
    /// Replace the primary.
    Win {
        epoch: u64,
        votes: usize,
    },
}

/// Why this replica's data is not good enough.
#[derive(Clone, Copy)]
pub(super) enum DataObstacle {
    OutOfSync,
    TooOld,
}

impl Candidacy<'_> {
    /// Whether this is a replica whose primary has to be replaced.
    pub(super) fn may_stand(&self) -> bool {
        let is_vacant = |(_, primary): (MemberKey, &Member)| {
            let has_failed = primary.is(flag::FAIL) || self.primary_has_exited();
            // An externally elected shard without slots still needs a primary to import any.
            (primary.slots() > 0
                || self.has_imports
                || self.data.external_election == ExternalElection::Eligible)
                && (has_failed && !self.config.replica_no_failover || self.manual.is_ready())
        };
        self.members.me().is_replica() && self.members.my_primary().is_some_and(is_vacant)
    }

    /// Whether this replica's primary is confirmed to have exited.
    pub(super) fn primary_has_exited(&self) -> bool {
        self.members.my_primary().is_some_and(|(key, _)| {
            self.exits.is_confirmed(key, self.members, self.config.timeout(), self.now)
        })
    }

    pub(super) fn data_obstacle(&self) -> Option<DataObstacle> {
        let (factor, timeout) = (self.config.replica_validity_factor, self.config.node_timeout);
        match self.data.external_election {
            _ if self.manual.is_ready() => None,
            ExternalElection::Ineligible => Some(DataObstacle::OutOfSync),
            ExternalElection::Off if factor > 0 => {
                let since_report = self.now.since(self.data.age_reported_at).as_millis();
                let age = self.data.age.map(|age| age.saturating_add(since_report));
                let limit = self.config.replica_ping_period * 1000 + timeout * factor;
                let is_old = age.is_none_or(|age| age.saturating_sub(timeout) > limit);
                is_old.then_some(DataObstacle::TooOld)
            }
            ExternalElection::Off | ExternalElection::Eligible => None,
        }
    }

    pub(super) fn report(&mut self, obstacle: DataObstacle) {
        match obstacle {
            DataObstacle::OutOfSync => self.reject("this node is not in the shard's in-sync set"),
            DataObstacle::TooOld => self.fail(
                "Disconnected from master for longer than allowed. Please check the \
                 'cluster-replica-validity-factor' configuration option.",
                "the data is older than cluster-replica-validity-factor allows".into(),
            ),
        }
    }

    /// Reports an obstacle for which Redis has no log line.
    pub(super) fn reject(&mut self, reason: &str) {
        self.fail(&format!("{reason}."), reason.into());
    }

    /// Logs `line`, and has the data plane record `reason` in the event history.
    pub(super) fn fail(&mut self, line: &str, reason: String) {
        self.out.log(Level::Warning, format_args!("Currently unable to failover: {line}"));
        self.send(ToNode::FailoverAborted { reason });
    }

    pub(super) fn send(&mut self, message: ToNode) {
        self.steps.push(Step::Send(message));
    }
}

/// Why this replica replaces its primary.
pub(crate) fn failover_cause(
    manual: &ManualFailover,
    exits: &ExitDetector,
    members: &Members,
) -> FailoverCause {
    let failure = members.my_primary().and_then(|(key, primary)| exits.cause(key, primary));
    manual.cause().or(failure).unwrap_or(FailoverCause::Timeout)
}
