//! The votes of this node that may still elect a replica. A candidate has stopped applying its
//! primary's stream, so writes that the primary acknowledges from then on would be lost.

use crate::NodeId;
use crate::members::{Member, MemberKey, Members};
use crate::rule::{Mark, Rule, Rules};
use alloc::collections::BTreeMap;
use machine::Instant;

/// A vote to replace a primary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Vote {
    pub(crate) cast_at: Instant,
    pub(crate) candidate: MemberKey,
}

/// The votes that are not settled.
#[derive(Debug, Default)]
pub(crate) struct Votes {
    /// The last vote against each primary.
    against: BTreeMap<MemberKey, Vote>,
    /// The epoch of the last vote for each candidate, until that has withdrawn.
    epochs: BTreeMap<MemberKey, u64>,
}

impl Votes {
    pub(crate) fn record(&mut self, primary: MemberKey, vote: Vote, epoch: u64) {
        self.against.insert(primary, vote);
        self.epochs.insert(vote.candidate, epoch);
    }

    /// The last vote that may replace this primary.
    pub(crate) fn against(&self, primary: MemberKey) -> Option<Vote> {
        self.against.get(&primary).copied()
    }

    /// A replica counts no votes up to this epoch. Once that holds for every sibling that this
    /// node has voted for, its votes can no longer replace their primary.
    pub(crate) fn on_withdrawn(
        &mut self,
        candidate: MemberKey,
        epoch: u64,
        members: &Members,
        rules: &Rules,
    ) {
        if self.epochs.get(&candidate).is_none_or(|voted| *voted > epoch) {
            return;
        }
        self.epochs.remove(&candidate);
        let Some(primary) = primary_of(candidate, members) else { return };
        let is_sibling = |key: MemberKey| primary_of(key, members) == Some(primary);
        // The vote may have been inherited from a predecessor, and concern another shard's replica.
        if let Some(key) = members.key(primary)
            && !self.epochs.keys().copied().any(is_sibling)
            && self.against(key).is_some_and(|vote| is_sibling(vote.candidate))
        {
            rules.mark(Mark::WithdrawnVote);
            self.against.remove(&key);
        }
    }

    /// `new` has taken slots from `old`. A vote for another replica of `old` may still elect that
    /// one over `new`.
    pub(super) fn inherit(
        &mut self,
        old: MemberKey,
        new: MemberKey,
        members: &Members,
        rules: &Rules,
    ) {
        let is_rival = |vote: &Vote| {
            let follows = primary_of(vote.candidate, members);
            vote.candidate != new
                && follows.is_some()
                && follows != members.get(new).map(Member::id)
        };
        // A later vote against `new` itself is valid for longer.
        let is_last = |vote: &Vote| self.against(new).is_none_or(|own| own.cast_at <= vote.cast_at);
        if let Some(vote) = self.against(old).filter(is_rival).filter(is_last)
            && rules.applies(Rule::RivalVote)
        {
            rules.mark(Mark::InheritedVote);
            self.against.insert(new, vote);
        }
    }

    /// `old` is a replica of `primary` now. A vote against it is settled, or may still replace that
    /// successor. If `old` is promoted again, it starts afresh.
    pub(super) fn on_replica_role(
        &mut self,
        old: MemberKey,
        primary: NodeId,
        members: &Members,
        rules: &Rules,
    ) {
        if let Some(new) = members.key(primary) {
            self.inherit(old, new, members, rules);
        }
        self.against.remove(&old);
    }

    /// A candidate has become the replica of the primary that it might have replaced.
    pub(crate) fn on_joined(&mut self, candidate: MemberKey, primary: MemberKey) {
        self.against.retain(|key, vote| (*key, vote.candidate) != (primary, candidate));
    }

    pub(super) fn forget(&mut self, key: MemberKey) {
        self.against.remove(&key);
        self.epochs.remove(&key);
    }
}

fn primary_of(key: MemberKey, members: &Members) -> Option<NodeId> {
    members.get(key)?.primary()
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::bus::flag;

    #[test]
    fn an_inherited_vote_does_not_replace_a_later_one() {
        let member = |name| Member::new(NodeId([name; 40]), flag::PRIMARY, Instant(0));
        let mut members = Members::new(member(b'a'));
        let [old, new] = b"bc".map(|name| members.add(member(name)));
        let [rival, candidate] = [(b'd', b'b'), (b'e', b'c')].map(|(name, primary)| {
            let mut replica = member(name);
            replica.become_replica(Some(NodeId([primary; 40])));
            members.add(replica)
        });
        for (inherited_at, kept) in [(1, candidate), (3, rival)] {
            let mut votes = Votes::default();
            votes.record(old, Vote { cast_at: Instant(inherited_at), candidate: rival }, 1);
            votes.record(new, Vote { cast_at: Instant(2), candidate }, 2);
            votes.inherit(old, new, &members, &Rules::default());
            assert_eq!(votes.against(new).map(|vote| vote.candidate), Some(kept));
        }
    }
}
