//! Leader election for a failover: a majority of the group's Sentinels, one vote per epoch.

use crate::backoff::Attempt;
use crate::failover::{FailoverStage, select_replica};
use crate::group::Group;
use crate::sentinel::Sentinel;
use machine::{Instant, Level, Out};
use std::collections::BTreeMap;

/// The exclusive limit for epochs. After the highest possible one, no election could be held.
pub(crate) const EPOCH_LIMIT: u64 = 1 << 62;

impl Sentinel {
    /// Adopts `epoch` if it is higher than the current one.
    pub(crate) fn adopt_epoch(&mut self, epoch: u64, group: &Group, out: &mut Out) {
        if epoch > self.settings.epoch {
            self.settings.epoch = epoch;
            self.state.save();
            self.report(Level::Warning, "+new-epoch", group, &epoch.to_string(), out);
        }
    }

    /// Votes for `candidate`, unless this Sentinel has voted in this epoch. Returns its current
    /// vote and that vote's epoch. The vote must not be sent before it is saved.
    pub(crate) fn vote(
        &mut self,
        group: &mut Group,
        epoch: u64,
        candidate: &str,
        now: Instant,
        out: &mut Out,
    ) -> (Option<String>, u64) {
        self.adopt_epoch(epoch, group, out);
        // A candidate that has missed this Sentinel's election may take the vote for split.
        let is_promoting = group.failover.as_ref().is_some_and(|failover| {
            failover.stage != FailoverStage::WaitStart && !failover.is_decided()
        });
        if group.vote.1 < epoch && self.settings.epoch <= epoch && !is_promoting {
            group.vote = (Some(candidate.into()), self.settings.epoch);
            self.state.save();
            let text = format!("{candidate} {}", group.vote.1);
            self.report(Level::Warning, "+vote-for-leader", group, &text, out);
            if !candidate.eq_ignore_ascii_case(&self.settings.id) {
                // Give the chosen leader time to complete the failover.
                let mut attempt = Attempt::new(group, now, self.soon(now));
                let is_down = group.primary.sdown.now.is_some();
                attempt.lacked_replica =
                    is_down && select_replica(group, &self.periods, now).is_none();
                group.attempt = Some(attempt);
            }
        }
        group.vote.clone()
    }

    /// The leader of this epoch, if one has enough votes. This Sentinel votes for the peers'
    /// favourite, or else for itself.
    pub(crate) fn leader(
        &mut self,
        group: &mut Group,
        epoch: u64,
        now: Instant,
        out: &mut Out,
    ) -> Option<String> {
        let mut votes: BTreeMap<String, usize> = BTreeMap::new();
        for (leader, voted) in group.peers.values().filter_map(|peer| peer.vote.as_ref()) {
            // Peers may have voted in a later epoch by now.
            if *voted == epoch {
                *votes.entry(leader.clone()).or_default() += 1;
            }
        }
        let first = votes.iter().max_by_key(|(_, votes)| **votes).map(|(leader, _)| leader.clone());
        let candidate = first.unwrap_or_else(|| self.settings.id.clone());
        let (own, voted) = self.vote(group, epoch, &candidate, now, out);
        // A vote that a crash could undo does not count.
        if let Some(own) = own.filter(|_| voted == epoch && self.state.is_saved()) {
            *votes.entry(own).or_default() += 1;
        }
        let least = group.votes_needed();
        votes.into_iter().find(|(_, votes)| *votes >= least).map(|(leader, _)| leader)
    }

    /// Whether every peer that is reachable has voted in an epoch.
    pub(crate) fn has_all_votes(&self, group: &Group, epoch: u64) -> bool {
        group.peers.iter().all(|(id, state)| {
            state.vote.as_ref().is_some_and(|vote| vote.1 == epoch)
                || state.sdown.now.is_some()
                || self.peers.get(id).is_none_or(|peer| peer.link.is_down())
        })
    }
}

impl Group {
    /// The votes that elect a leader: a majority of the Sentinels, and at least the quorum.
    pub(crate) fn votes_needed(&self) -> usize {
        (self.voters() / 2 + 1).max(self.quorum)
    }

    /// Whether this Sentinel and another have votes in an epoch, and none is known to have enough.
    pub(crate) fn is_vote_split(&self, own_id: &str, epoch: u64) -> bool {
        let votes = self.peers.values().filter_map(|peer| peer.vote.as_ref());
        let candidates = || votes.clone().filter(|vote| vote.1 == epoch).map(|vote| &*vote.0);
        self.vote.0.as_deref() == Some(own_id)
            && self.vote.1 == epoch
            && candidates().any(|candidate| candidate != own_id)
            && candidates().all(|candidate| self.votes_for(candidate, epoch) < self.votes_needed())
    }

    /// The known votes for `candidate` in an epoch, including this Sentinel's.
    pub(crate) fn votes_for(&self, candidate: &str, epoch: u64) -> usize {
        let peers = self.peers.values().filter_map(|peer| peer.vote.as_ref());
        let own = self.vote.0.as_ref().map(|leader| (leader, self.vote.1));
        let votes = peers.map(|(leader, voted)| (leader, *voted)).chain(own);
        votes.filter(|(leader, voted)| *leader == candidate && *voted == epoch).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hello::tests::sentinel;
    use machine::{Span, Stopwatch};

    /// This Sentinel is a candidate in epoch 1; one peer has voted as given, and one is gone.
    fn with_election(vote: &str, test: impl FnOnce(&mut Sentinel, &mut Group, &mut Out)) {
        let [own, one, other] = ["a", "b", "c"].map(|id| id.repeat(40));
        let mut sentinel = sentinel(&format!(
            "myid {own}\nmonitor db 10.0.0.1 1 2\nknown-sentinel db 10.0.0.7 1 {one}\n\
             known-sentinel db 10.0.0.8 1 {other}"
        ));
        let mut out = Out::new(Stopwatch::Virtual(0));
        sentinel.with_group("db", |sentinel, group| {
            sentinel.start_failover(group, false, Instant(0), &mut out);
            sentinel.leader(group, 1, Instant(0), &mut out);
            group.peers.get_mut(&one).unwrap().vote = Some((vote.repeat(40), 1));
            test(sentinel, group, &mut out);
        });
    }

    #[test]
    fn a_split_vote_is_repeated_within_seconds() {
        with_election("b", |sentinel, group, out| {
            sentinel.advance_failover(group, Instant(0), out);
            assert!(group.failover.is_none());
            assert!(group.next_attempt(Instant(0), out) <= Instant(0) + Span::secs(2));
        });
    }

    #[test]
    fn an_election_that_another_sentinel_has_won_is_not_repeated() {
        with_election("b", |sentinel, group, out| {
            group.peers.values_mut().for_each(|peer| peer.vote = Some(("b".repeat(40), 1)));
            let now = Instant(0) + Span::secs(20);
            sentinel.advance_failover(group, now, out);
            assert!(group.next_attempt(now, out) >= Instant(0) + Span::secs(360));
        });
    }

    #[test]
    fn a_leader_at_work_votes_for_no_other() {
        with_election("a", |sentinel, group, out| {
            group.failover.as_mut().unwrap().enter(FailoverStage::WaitPromotion, Instant(0));
            let vote = sentinel.vote(group, 2, &"b".repeat(40), Instant(0), out);
            assert_eq!(vote, (Some("a".repeat(40)), 1));
        });
    }

    #[test]
    fn votes_of_a_later_epoch_do_not_count() {
        let [own, one, other] = ["a", "b", "c"].map(|id| id.repeat(40));
        let mut sentinel = sentinel(&format!(
            "myid {own}\nmonitor db 10.0.0.1 1 2\nknown-sentinel db 10.0.0.7 1 {one}\n\
             known-sentinel db 10.0.0.8 1 {other}"
        ));
        let (now, mut out) = (Instant(0), Out::new(Stopwatch::Virtual(0)));
        sentinel.with_group("db", |sentinel, group| {
            sentinel.start_failover(group, false, now, &mut out);
            sentinel.adopt_epoch(2, group, &mut out);
            for (epoch, leader) in [(2, None), (1, Some(own.clone()))] {
                for peer in group.peers.values_mut() {
                    peer.vote = Some((own.clone(), epoch));
                }
                assert_eq!(sentinel.leader(group, 1, now, &mut out), leader);
            }
        });
    }
}
