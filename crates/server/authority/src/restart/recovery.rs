//! Decides whether a restarted primary waits, copies from a replica or starts serving.

use crate::restart::{Mode, StartupData};

/// How long a primary outside a cluster waits for its replicas, which reconnect at least once a
/// second. In a cluster the limit is `cluster-node-timeout`.
pub const STANDALONE_WAIT_MS: u64 = 3000;

/// The inputs to a restarted primary's next decision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecoveryState {
    /// How it is deployed.
    pub mode: Mode,
    /// The state of its data.
    pub start: StartupData,
    /// It is configured with save points or an AOF.
    pub persistent: bool,
    /// A replica with newer data can still be elected in its place.
    pub successor: bool,
    /// It can copy newer data from a replica.
    pub source: bool,
    /// A recorded replica has not answered, or has newer data that could not be obtained.
    pub outstanding: bool,
    /// The wait for replicas has timed out.
    pub expired: bool,
}

/// The next step of a recovery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Recovery is over: it is authoritative.
    Serve,
    /// It waits for replicas until the timeout.
    Wait,
    /// It lets a replica take over.
    AwaitFailover,
    /// It copies from the replica with the highest offset.
    Copy,
    /// It waits for replicas without a limit, and logs the command that ends the wait.
    AwaitOperator,
}

/// Decides the next step of a recovery.
pub fn next_step(situation: RecoveryState) -> Step {
    let RecoveryState { mode, start, persistent, .. } = situation;
    // Serving an empty shard would turn a missing volume into the loss of all its keys.
    let lost_files = mode == Mode::Cluster && persistent && start == StartupData::Missing;
    match situation {
        _ if start.is_authoritative() => Step::Serve,
        RecoveryState { successor: true, .. } => Step::AwaitFailover,
        RecoveryState { outstanding: true, expired: false, .. } => Step::Wait,
        RecoveryState { source: true, .. } => Step::Copy,
        RecoveryState { outstanding: true, .. } if lost_files => Step::AwaitOperator,
        _ => Step::Serve,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CRASHED: RecoveryState = RecoveryState {
        mode: Mode::Cluster,
        start: StartupData::Incomplete,
        persistent: true,
        successor: false,
        source: false,
        outstanding: true,
        expired: false,
    };

    #[test]
    fn clean_and_restored_files_wait_for_no_replica() {
        for start in [StartupData::Clean, StartupData::Restored] {
            let situation = RecoveryState { start, successor: true, source: true, ..CRASHED };
            assert_eq!(next_step(situation), Step::Serve);
        }
    }

    #[test]
    fn the_best_replica_is_chosen_only_after_the_wait() {
        let ahead = RecoveryState { source: true, ..CRASHED };
        assert_eq!(next_step(ahead), Step::Wait);
        assert_eq!(next_step(RecoveryState { expired: true, ..ahead }), Step::Copy);
        assert_eq!(next_step(RecoveryState { outstanding: false, ..ahead }), Step::Copy);
        assert_eq!(next_step(RecoveryState { successor: true, ..ahead }), Step::AwaitFailover);
        assert_eq!(next_step(RecoveryState { outstanding: false, ..CRASHED }), Step::Serve);
    }

    #[test]
    fn only_a_persistent_cluster_primary_without_files_waits_without_a_limit() {
        let lost = RecoveryState { start: StartupData::Missing, expired: true, ..CRASHED };
        assert_eq!(next_step(lost), Step::AwaitOperator);
        for other in [
            RecoveryState { mode: Mode::Standalone, ..lost },
            RecoveryState { persistent: false, ..lost },
            RecoveryState { start: StartupData::Incomplete, ..lost },
            RecoveryState { outstanding: false, ..lost },
        ] {
            assert_eq!(next_step(other), Step::Serve, "{other:?}");
        }
    }
}
