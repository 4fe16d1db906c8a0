//! A replica replaces its primary without votes: by CLUSTER FAILOVER TAKEOVER, or because it has
//! won an external election.
//!
//! A partitioned replica does not know the newest epoch, nor which slots its shard has given away.
//! With a new epoch it could take those back from the shard that has their keys. So it first claims
//! its primary's slots with that primary's epoch, which wins against no other node, and raises the
//! epoch once a majority of the voters has seen the claim without disputing it. A correction by
//! UPDATE is not enough: this node ignores one if it does not know the newer owner, or already
//! knows that owner's epoch, and a voter that has forgotten this node sends none.

use crate::lease::LeaseHolder;
use crate::members::{Member, MemberKey, Members};
use machine::{Instant, Span};

// UPGRADE(0.4): its packets look like those of 0.3, which disputes a claim in no other way.
/// Time for the UPDATE packets of voters that answer but grant no lease yet.
const CORRECTION_TIME: Span = Span::millis(500);

/// This node's claim, while it still has the former primary's epoch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Takeover {
    since: Instant,
    /// Since when a majority of the voters has answered without a dispute.
    answered: Option<Instant>,
}

impl Takeover {
    /// Begins a takeover, unless it needs a new epoch at once. Also returns the primary's epoch.
    pub(crate) fn begin(members: &Members, now: Instant) -> Option<(Takeover, u64)> {
        // Redis and Valkey accept a claim only with a higher epoch. A node that has been silent
        // since this one started is no reason to hurry: it may own these slots.
        let is_accepted = members.others().all(|(_, member)| !member.status.is_foreign);
        let (_, primary) =
            members.my_primary().filter(|(_, primary)| is_accepted && primary.slots() > 0)?;
        Some((Takeover { since: now, answered: None }, primary.config_epoch()))
    }

    /// Whether the claim may get an epoch of its own, which it does before it could get a lease.
    pub(crate) fn is_accepted(
        &mut self,
        members: &Members,
        lease: &LeaseHolder,
        now: Instant,
    ) -> bool {
        let is_majority = |counts: &dyn Fn(MemberKey, &Member) -> bool| {
            let others =
                members.others().filter(|(key, member)| member.is_voter() && counts(*key, member));
            others.count() + 1 >= members.quorum()
        };
        let has_answered = is_majority(&|_, voter| voter.times.consented > Some(self.since));
        self.answered = has_answered.then(|| self.answered.unwrap_or(now));
        is_majority(&|key, _| lease.has_acknowledged(key))
            || self.answered.is_some_and(|at| now.since(at) >= CORRECTION_TIME)
    }
}
