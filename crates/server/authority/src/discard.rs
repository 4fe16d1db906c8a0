//! When a server may discard keys (docs/internals/discarding.md).
//!
//! Every function that empties a database or a slot takes a [`Proof`], and only this module can
//! make one. A proof has one of two grounds: the keys also exist in a copy of the same history, or
//! the operator has asked for their deletion.

use crate::restart::{LateReplicaAction, Loss, Mode, Relation, late_replica};

/// Permission to discard keys once.
#[derive(Debug)]
#[must_use]
pub struct Proof(());

/// What a replica knows when a full resync is about to replace its data.
#[derive(Clone, Copy, Debug)]
pub struct Resync {
    /// How the replica is deployed.
    pub mode: Mode,
    /// How the replica is related to the primary.
    pub relation: Relation,
    /// The primary has compared the replica's claim with its own history and has accepted it, or it
    /// still has the replica's replication ID.
    pub is_vouched_for: bool,
    /// The replica has keys, and the snapshot has none or has not arrived yet.
    pub may_lose_all_keys: bool,
}

/// What a server knows when the manager orders it to become an empty spare.
#[derive(Clone, Copy, Debug)]
pub struct Release {
    /// It has keys or functions.
    pub has_data: bool,
    /// Its replication link is up, and all of its data has come over that link.
    pub mirrors_primary: bool,
    /// It has saved its present data to a file that only the operator deletes.
    pub has_kept_file: bool,
}

impl Proof {
    /// A client has sent a command that deletes exactly these keys, such as FLUSHALL. The command
    /// may reach this server through the replication stream or the AOF.
    pub fn by_command() -> Self {
        Proof(())
    }

    /// A slot marker states that the keys are not this shard's: the target of a slot migration has
    /// taken them, or they are part of an aborted import and the source still has them.
    pub fn by_slot_marker() -> Self {
        Proof(())
    }

    /// The keys are the part of a primary's snapshot that was loaded before loading failed.
    pub fn of_partial_snapshot() -> Self {
        Proof(())
    }

    /// The keys are the part of a damaged file that could be loaded. The file has been kept under
    /// another name, and another copy of the lossless shard is serving.
    pub fn of_damaged_file() -> Self {
        Proof(())
    }

    /// Decides whether a full resync may replace a replica's data.
    ///
    /// # Errors
    /// The primary may have restarted without data, so that the replica has the last copy.
    pub fn of_resync(resync: Resync) -> Result<Self, Loss> {
        let action = late_replica(resync.mode, resync.relation, Loss::Empty);
        let is_protected = action != LateReplicaAction::Resync;
        if is_protected && resync.may_lose_all_keys && !resync.is_vouched_for {
            Err(Loss::Empty)
        } else {
            Ok(Proof(()))
        }
    }

    /// Decides whether the manager may empty a server. Without a proof, the server saves its data.
    pub fn of_release(release: Release) -> Option<Self> {
        let Release { has_data, mirrors_primary, has_kept_file } = release;
        (!has_data || mirrors_primary || has_kept_file).then_some(Proof(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_released_only_with_another_copy_of_its_data() {
        let alone = Release { has_data: true, mirrors_primary: false, has_kept_file: false };
        assert!(Proof::of_release(alone).is_none());
        for release in [
            Release { has_data: false, ..alone },
            Release { mirrors_primary: true, ..alone },
            Release { has_kept_file: true, ..alone },
        ] {
            assert!(Proof::of_release(release).is_some(), "{release:?}");
        }
    }

    #[test]
    fn an_unexplained_empty_snapshot_replaces_no_keys() {
        let unexplained = Resync {
            mode: Mode::Standalone,
            relation: Relation::Live,
            is_vouched_for: false,
            may_lose_all_keys: true,
        };
        assert_eq!(Proof::of_resync(unexplained).err(), Some(Loss::Empty));
        assert!(Proof::of_resync(Resync { relation: Relation::Repointed, ..unexplained }).is_err());
        for resync in [
            Resync { is_vouched_for: true, ..unexplained },
            Resync { may_lose_all_keys: false, ..unexplained },
            Resync { relation: Relation::New, ..unexplained },
            Resync { relation: Relation::Accepting, ..unexplained },
        ] {
            assert!(Proof::of_resync(resync).is_ok(), "{resync:?}");
        }
    }
}
