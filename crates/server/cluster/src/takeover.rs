//! A replica replaces its primary without votes: by CLUSTER FAILOVER TAKEOVER, or because the
//! witnesses of a lossless shard have elected it.
//!
//! A partitioned replica does not know the newest epoch, nor which slots its shard has given away.
//! With a new epoch it could take those back from the shard that has their keys. So it first claims
//! its primary's slots with that primary's epoch, which wins against no other node, and raises the
//! epoch once a majority of the voters has seen the claim and had time to correct it.

use crate::cluster::Cluster;
use crate::members::{Member, MemberKey};
use crate::message::{FailoverCause, Lossless};
use machine::{Instant, Now, Out, Span};

/// Time for the UPDATE packets of voters that answer but grant no lease yet.
const CORRECTION_TIME: Span = Span::millis(500);

/// A claim that still has the former primary's epoch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Provisional {
    since: Instant,
    /// Since when a majority of the voters has answered.
    answered: Option<Instant>,
}

impl Cluster {
    /// Takes the primary's place without asking any other node.
    pub(crate) fn take_over_without_votes(&mut self, now: Now, cause: FailoverCause) {
        let new = self.config_store.epochs.current.max(self.members.max_epoch()) + 1;
        self.config_store.epochs.current = new;
        self.election.due = true;
        // Redis, Valkey and older versions accept a claim only with a higher epoch.
        let accepted = self.members.others().all(|(_, member)| member.failover.supports_handoff);
        let primary = self.members.my_primary().map(|(_, primary)| primary);
        let inherited = primary.filter(|it| accepted && it.slots() > 0).map(Member::config_epoch);
        self.win(now, inherited.unwrap_or(new), cause, 0);
        self.members.me_mut().failover.provisional =
            inherited.map(|_| Provisional { since: now.mono, answered: None });
    }

    /// Gives a provisional claim an epoch of its own, at the latest when it could get a lease.
    pub(crate) fn confirm_takeover(&mut self, now: Now, out: &mut Out) {
        let Some(mut claim) = self.members.me().failover.provisional else { return };
        let is_majority = |counts: &dyn Fn(MemberKey, &Member) -> bool| {
            let others =
                self.members.others().filter(|(key, it)| it.is_voter() && counts(*key, it));
            others.count() + 1 >= self.quorum()
        };
        if is_majority(&|_, voter| voter.times.pong > claim.since) {
            claim.answered.get_or_insert(now.mono);
        }
        let is_accepted = is_majority(&|key, _| self.grants.has_acknowledged(key))
            || claim.answered.is_some_and(|at| now.mono.since(at) >= CORRECTION_TIME);
        // The witnesses have elected another node since, whose claim must win.
        let is_confirmed = is_accepted && self.data.lossless != Lossless::OutOfSync;
        let has_slots = self.members.me().is_voter();
        self.members.me_mut().failover.provisional = (has_slots && !is_confirmed).then_some(claim);
        if has_slots && is_confirmed {
            self.bump_config_epoch(out);
        }
    }
}
