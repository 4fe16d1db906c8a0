//! The names of the protocol's rules. Tests remove one at a time to show that each is needed.

/// A rule of docs/internals/lossless.md.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// A reply waits for every copy in the set.
    Reply,
    /// A replica is listed only when it has everything that was committed.
    Join,
    /// A replica is waited for until the witnesses have agreed on its removal.
    Strike,
    /// Only a listed copy is promoted.
    Listed,
    /// A candidate may ignore replies beyond a majority.
    Spare,
    /// A new primary first stores a record of its own term.
    First,
    /// Before that, it stops acknowledging the old primary.
    Follow,
    /// A copy whose data may have changed gets a new ID.
    Number,
    /// A listed copy accepts no full resync.
    Snapshot,
    /// Witnesses change by joint consensus.
    Sets,
    /// A witness saves its state before it replies.
    Disk,
    /// A copy that keeps its ID across a crash acknowledges only what it has fsynced.
    Fsync,
    /// A new primary waits until the old one's lease has ended.
    Lease,
    /// It acknowledges no write while the old one can be elected again.
    Reserve,
    /// A primary relies on a grant for no longer than it has asked for, nor than a restarted
    /// witness allows for.
    Duration,
    /// A witness never shortens a grant.
    Extend,
    /// A replica stands by itself only when a majority reports no lease.
    Lapse,
    /// It does not count a witness that has just been unavailable, perhaps to the primary too.
    Grace,
    /// If writes need a replica, the replica with the most data stands first.
    Furthest,
    /// A failure does not justify deposing a primary that has been elected since.
    Reelected,
    /// A copy that comes from files is not elected while another copy has or may have more.
    Compare,
    /// Of two running processes with one node ID, the later stops.
    OneProcess,
    /// A witness that knows of a shard's successor retires the shard, whose servers then stop.
    Retire,
    /// A replica replaces a sick primary only if it is healthier.
    Healthier,
    /// A slow primary asks to be replaced only while its fault goes on.
    Ongoing,
    /// A wait for the witnesses that a server's own work explains does not make it sick.
    Load,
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
}
