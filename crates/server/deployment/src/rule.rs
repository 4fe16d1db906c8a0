//! The names of the manager's safety rules. Tests remove one at a time to show that each is needed.

/// A rule of docs/internals/deployments.md.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rule {
    /// Founding needs every peer, and one declaration.
    Unanimity,
    /// It adopts at most one dataset.
    OneDataset,
    /// A witness of a shard that has no copy left blocks it.
    LostData,
    /// A new cluster gets no slots while a member has keys.
    StrayKeys,
    /// Nothing happens while two servers have one node ID.
    DistinctIds,
    /// A server that has been superseded takes no part.
    CurrentGeneration,
    /// An automatic takeover needs the whole in-sync set.
    WholeSet,
    /// A cluster node with data is not free while any slot is not served.
    ServedSlots,
    /// A copy is removed only while every shard is in sync, and all servers agree.
    Healthy,
    /// Outside an exchange, a shard loses a copy only if it has enough on servers that stay.
    AddFirst,
    /// An exchange of replicas leaves a shard the copies that it needs to write and to restart.
    KeepWritable,
    /// A shard loses no surplus or exchanged copy while one of its servers is stopping.
    KeepSuccessor,
    /// A node that is to stop safely stays while its shard has too few other copies, or while the
    /// other witnesses are no majority.
    StayWhileNeeded,
    /// Settings are written only under a version that the majorities have reserved.
    ReserveFirst,
    /// A majority counts only the servers that have the settings on disk.
    SavedByMajority,
    /// A revocation is confirmed only when no silent server can still trust its old users.
    OutlastTrust,
    /// Users are verified only by the current witnesses, or together with a serving primary.
    CurrentWitnesses,
    /// In a cluster, both count only for a shard that the witnesses know to have slots.
    ShardWithSlots,
    /// A shard changes its function libraries only for the latest update that it has seen.
    OrderedLibraries,
}

#[cfg(test)]
thread_local! {
    /// The rule that the current test has removed.
    pub(crate) static REMOVED: std::cell::Cell<Option<Rule>> = const { std::cell::Cell::new(None) };
}

impl Rule {
    #[cfg(not(test))]
    pub(crate) const fn applies(self) -> bool {
        true
    }

    #[cfg(test)]
    pub(crate) fn applies(self) -> bool {
        REMOVED.get() != Some(self)
    }

    /// Checks a consequence of the rule, in every build.
    #[track_caller]
    pub(crate) fn assert(self, holds: bool) {
        assert!(holds || !self.applies(), "the rule {self:?} is violated");
    }
}
