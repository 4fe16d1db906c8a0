//! The names of the protocol's safety rules, and of its rare paths.
//!
//! Tests remove one [`Rule`] at a time to show that it is needed, and check that the simulator
//! reaches every [`Mark`]. docs/internals/failover.md explains how the rules fit together.

use core::cell::Cell;

macro_rules! listed {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)*
        }

        impl $name {
            /// Every variant.
            pub const ALL: &[$name] = &[$($name::$variant),*];
        }
    };
}

listed! {
    /// A rule without which two nodes write to one slot, a failover loses more than it must, or a
    /// shard stays without a primary.
    Rule {
        /// A lease needs the grants of a majority of the voters.
        GrantMajority,
        /// A grant counts from when its PING was sent.
        SentTime,
        /// A grant lasts no longer than its voter has stated.
        StatedDuration,
        /// A grant ends with the link on which it arrived.
        ClosedLink,
        /// Grants from before a promotion, a first claim or a pause for a failover are void.
        FreshGrants,
        /// A primary's own grant counts only once its claim is acknowledged.
        Acknowledgement,
        /// A voter grants nothing to a node that claims another node's slot.
        OwnedSlots,
        /// It grants a successor nothing while its grants to the predecessor may be in use.
        Predecessor,
        /// It grants a primary nothing while its vote may elect a replica of that primary.
        PendingVote,
        /// Such a vote also holds back another successor of that primary.
        RivalVote,
        /// It grants nothing until it has saved the last failover.
        SavedClaim,
        /// It grants nothing to a primary without slots that has a successor.
        ReplacedEmpty,
        /// It honours a longer duration that it has stated before.
        LongestGrant,
        /// It honours the grants of the voter that it has replaced.
        InheritedGrant,
        /// A voter votes once in an epoch.
        OneVote,
        /// After a vote for its own replica, it leaves other shards' elections to that successor.
        PassedSeat,
        /// It saves a vote before it sends it.
        SavedVote,
        /// It does not vote against a primary that it has heard from, unless an operator asks.
        SilentPrimary,
        /// It does not vote for a candidate that claims a slot with an outdated epoch.
        CurrentSlots,
        /// It does not vote in a shard that is elected externally.
        NoExternalVote,
        /// A candidate needs the votes of a majority.
        VoteMajority,
        /// It first reads the replication stream of an exited primary to its end.
        Drain,
        /// It waits for the siblings that have more data.
        Rank,
        /// Data from another shard does not count.
        OwnShard,
        /// A takeover without votes keeps its predecessor's epoch until a majority has seen it.
        ProvisionalEpoch,
        /// A voter that knows a newer owner of one of those slots is no part of that majority.
        UndisputedClaim,
        /// A restarted primary serves nothing until it knows that no replica has newer data.
        Recovery,
        /// A claim wins a slot only with a higher epoch than the owner's.
        HigherEpoch,
        /// A claim that is known to be outdated wins no slot that is between two owners.
        OutdatedClaim,
        /// A packet that a newer one has overtaken changes no role or slot.
        PacketOrder,
        /// A second process with a member's ID is ignored while the first one answers.
        OneProcess,
        /// The target of a migration takes a slot only after the source has released it.
        Release,
        /// It keeps that slot against a later epoch of the source's shard.
        Outbid,
        /// A node keeps its open slots when its shard gets a new primary.
        OpenSlotsStay,
        /// A primary that may have been replaced takes no new epoch.
        NoEpochWhenReplaced,
        /// Nor does an externally elected primary without that lease, whatever its write lease.
        ExternalLease,
        /// An externally elected primary without slots replicates from a primary of its shard that
        /// has slots, whatever their epochs.
        ElectedWithoutSlots,
        /// A change is announced only once the data plane has applied it.
        AppliedFirst,
        /// A claim is announced only once it is saved.
        SavedFirst,
    }
}

listed! {
    /// A path that only an unusual order of events takes.
    Mark {
        /// A vote request waited for this node's own exit evidence, and was then considered.
        ParkedVote,
        /// A candidate withdrew, which let its primary have a grant again.
        WithdrawnVote,
        /// A vote passed from a replaced primary to its successor.
        InheritedVote,
        /// A successor has to wait for its predecessor's predecessor.
        InheritedWait,
        /// A claim was acknowledged through its predecessor's concession.
        InheritedAcknowledgement,
        /// A successor without slots lost its lease with its first claim.
        FirstClaim,
        /// The end of an exited primary's replication stream did not arrive.
        StalledDrain,
        /// The primary's slots changed during an election.
        RestartedElection,
        /// A replica learnt from a peer of slots that its primary had gained.
        MissedSlots,
        /// A successor was assigned the slots that its shard had given away.
        PassedSlots,
        /// A replaced primary gave up the slots that its successor did not claim.
        Yielded,
        /// A former primary kept other slots, and got a higher epoch than its successor.
        OutlivedSuccession,
        /// A primary stepped down, and no successor claimed its slots in time.
        UnclaimedStepdown,
        /// The target of a migration took a new epoch to keep its slot.
        Outbid,
        /// A replica found that its primary is a replica.
        SubReplica,
        /// Probing began although no outbound link had ended.
        RefusedLink,
        /// Another node answered at the address of a member whose links had ended.
        Displaced,
        /// A restarted primary copied lost writes from its replica.
        RecoveryCopy,
    }
}

/// The rules in force, and the marks that have been reached.
#[derive(Debug, Default)]
pub(crate) struct Rules {
    removed: Option<Rule>,
    reached: Cell<u64>,
}

impl Rules {
    /// Always true in a release build.
    pub(crate) fn applies(&self, rule: Rule) -> bool {
        !cfg!(debug_assertions) || self.removed != Some(rule)
    }

    pub(crate) fn remove(&mut self, rule: Rule) {
        self.removed = Some(rule);
    }

    /// Checks a consequence of a rule, in every build. A test that removes the rule has to find the
    /// damage itself.
    #[track_caller]
    pub(crate) fn assert(&self, rule: Rule, holds: impl FnOnce() -> bool) {
        assert!(self.removed.is_some() || holds(), "the rule {rule:?} is violated");
    }

    pub(crate) fn mark(&self, mark: Mark) {
        self.reached.set(self.reached.get() | 1 << mark as u8);
    }

    pub(crate) fn take_marks(&self) -> impl Iterator<Item = Mark> + use<> {
        let reached = self.reached.take();
        Mark::ALL.iter().copied().filter(move |mark| reached & 1 << *mark as u8 != 0)
    }
}
