//! Decides what happens to a replica's data when its primary has restarted.

use crate::restart::Mode;

/// How a replica is related to the primary that it connects to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Relation {
    /// It has `replica-accept-empty-primary yes`.
    Accepting,
    /// It has neither save points nor an AOF, and started from the dump of its last full sync,
    /// which may be of any age.
    Leftover,
    /// It was pointed at this address and has not replicated from it since.
    New,
    /// A Sentinel or the cluster has pointed it at this address, and it has not replicated from it
    /// since. Its data is from an earlier primary of the same shard, which may be itself.
    Repointed,
    /// It started from a file, and does not know which primary the file came from.
    Unverified,
    /// It started from a file that it had written as a replica of this address.
    Stored,
    /// Its running process has replicated from this address.
    Live,
}

/// A summary of a replica's data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaData {
    /// How it is related to the primary.
    pub relation: Relation,
    /// The replication offset of its last write. Heartbeats move the offset but are no loss.
    pub last_write: u64,
    /// It has at least one key.
    pub has_keys: bool,
}

/// How much a primary has of the writes under a replication ID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retained {
    /// It started without data.
    Nothing,
    /// It started from a file whose offset cannot be compared.
    Unknown,
    /// All writes up to this offset.
    UpTo(u64),
}

impl Retained {
    /// Whether a replica at this offset may have more.
    pub fn is_behind(self, offset: u64) -> bool {
        match self {
            Retained::Nothing | Retained::Unknown => true,
            Retained::UpTo(retained) => retained < offset,
        }
    }
}

/// What a full resync would cost a replica: `master_refused` in INFO.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Loss {
    /// The primary restarted without data.
    Empty,
    /// The primary restarted with older data.
    Behind,
}

impl Loss {
    /// The value in INFO and in the reply to PSYNC.
    pub fn name(self) -> &'static str {
        match self {
            Loss::Empty => "empty",
            Loss::Behind => "behind",
        }
    }
}

/// The action for a replica that needs a full resync from a primary that is already serving.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LateReplicaAction {
    /// It resyncs.
    Resync,
    /// It saves its data to a separate RDB file, and then resyncs.
    SaveAndResync,
    /// It keeps its data until the operator decides.
    Refuse,
}

/// Whether a replica belongs to the primary's previous process, and so may supply lost data.
/// `shares_history`: whether its replication ID and offset are part of the recorded history, if one
/// was recorded. See also [`is_last_resort`].
pub fn is_source(relation: Relation, shares_history: Option<bool>) -> bool {
    match (relation, shares_history) {
        (Relation::Accepting | Relation::Leftover, _) => false,
        (_, Some(shares)) => shares,
        (relation, None) => {
            matches!(relation, Relation::Repointed | Relation::Stored | Relation::Live)
        }
    }
}

/// Whether a replica may supply data from outside the recorded history, such as a backup that was
/// put on the shard's former primary. Any data of the shard is better than none.
pub fn is_last_resort(relation: Relation, retained: Retained) -> bool {
    relation == Relation::Repointed && retained == Retained::Nothing
}

/// Whether a replica holds writes that its primary lost in a restart.
pub fn loss(retained: Retained, primary_has_keys: bool, replica: ReplicaData) -> Option<Loss> {
    let newer = match retained {
        Retained::Nothing | Retained::Unknown => replica.has_keys,
        Retained::UpTo(offset) => replica.last_write > offset,
    };
    let empty = retained == Retained::Nothing || !primary_has_keys && replica.has_keys;
    newer.then_some(if empty { Loss::Empty } else { Loss::Behind })
}

/// Decides for a replica that holds lost writes and arrives after the primary's recovery. No
/// outcome rolls the primary back.
pub fn late_replica(mode: Mode, relation: Relation, loss: Loss) -> LateReplicaAction {
    match (relation, mode, loss) {
        (Relation::Accepting | Relation::Leftover | Relation::New, ..) => LateReplicaAction::Resync,
        (Relation::Repointed, ..) | (_, Mode::Cluster, _) => LateReplicaAction::SaveAndResync,
        (Relation::Live, ..) | (_, _, Loss::Empty) => LateReplicaAction::Refuse,
        // Both nodes started from files, and the primary's file is authoritative.
        (Relation::Unverified | Relation::Stored, _, Loss::Behind) => LateReplicaAction::Resync,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LateReplicaAction::{Refuse, Resync, SaveAndResync};
    use Relation::{Accepting, Leftover, Live, New, Stored, Unverified};

    const RELATIONS: [Relation; 5] = [Accepting, New, Unverified, Stored, Live];

    #[test]
    fn only_replicas_of_the_previous_process_are_sources() {
        let sources = |shares| RELATIONS.map(|relation| is_source(relation, shares));
        assert_eq!(sources(None), [false, false, false, true, true]);
        assert_eq!(sources(Some(true)), [false, true, true, true, true]);
        assert_eq!(sources(Some(false)), [false; 5]);
    }

    #[test]
    fn a_failover_does_not_end_the_protection_of_a_servers_data() {
        let relation = Relation::Repointed;
        assert!(is_source(relation, None) && !is_source(relation, Some(false)));
        assert!(is_last_resort(relation, Retained::Nothing));
        assert!(!is_last_resort(relation, Retained::UpTo(0)));
        assert!(!is_last_resort(New, Retained::Nothing));
        for mode in [Mode::Standalone, Mode::Cluster] {
            assert_eq!(late_replica(mode, relation, Loss::Empty), SaveAndResync);
        }
    }

    #[test]
    fn a_leftover_dump_is_neither_copied_nor_protected() {
        assert!(!is_source(Leftover, Some(true)) && !is_source(Leftover, None));
        for mode in [Mode::Standalone, Mode::Cluster] {
            assert_eq!(late_replica(mode, Leftover, Loss::Empty), Resync);
        }
    }

    #[test]
    fn only_writes_beyond_the_primarys_offset_are_lost() {
        let replica = ReplicaData { relation: Live, last_write: 100, has_keys: true };
        assert_eq!(loss(Retained::UpTo(100), false, replica), None);
        assert_eq!(loss(Retained::UpTo(99), true, replica), Some(Loss::Behind));
        assert_eq!(loss(Retained::UpTo(99), false, replica), Some(Loss::Empty));
        assert_eq!(loss(Retained::Unknown, true, replica), Some(Loss::Behind));
        assert_eq!(loss(Retained::Nothing, true, replica), Some(Loss::Empty));
        assert_eq!(loss(Retained::Nothing, true, ReplicaData { has_keys: false, ..replica }), None);
    }

    #[test]
    fn a_late_replica_refuses_only_outside_a_cluster() {
        let late = |mode, loss| RELATIONS.map(|relation| late_replica(mode, relation, loss));
        assert_eq!(late(Mode::Standalone, Loss::Empty), [Resync, Resync, Refuse, Refuse, Refuse]);
        assert_eq!(late(Mode::Standalone, Loss::Behind), [Resync, Resync, Resync, Resync, Refuse]);
        for loss in [Loss::Empty, Loss::Behind] {
            let expected = [Resync, Resync, SaveAndResync, SaveAndResync, SaveAndResync];
            assert_eq!(late(Mode::Cluster, loss), expected);
        }
    }
}
