//! A primary announces that it has become a replica.
//!
//! That announcement and the successor's claim arrive over different links, in either order. If the
//! former primary lost its slots at once, this node would answer CLUSTERDOWN until the claim came.
//! So it stays listed as their owner for a moment: it redirects clients to its successor, and any
//! claim takes the slots from it.

use crate::NodeId;
use crate::cluster::Cluster;
use crate::members::{Member, MemberKey};
use alloc::vec::Vec;
use machine::{Now, Out, Span};
use wire::bus::HeartbeatKind;

/// How long the successor's claim is waited for.
const CLAIM_TIMEOUT: Span = Span::secs(1);

impl Cluster {
    /// Handles a member's announcement that it is a replica of `primary`.
    pub(crate) fn handle_replica_role(
        &mut self,
        now: Now,
        key: MemberKey,
        primary: NodeId,
        out: &mut Out,
    ) {
        let successor = self.members.by_id(primary).map(Member::conn);
        let Some(member) = self.members.get_mut(key) else { return };
        let Some(conn) = successor.filter(|_| member.is_voter()) else {
            return self.make_replica(key, primary);
        };
        let since = member.failover.stepping_down.map(|(_, since)| since);
        member.failover.stepping_down = Some((primary, since.unwrap_or(now.mono)));
        self.health.stepdowns = true;
        self.config_store.dirty |= since.is_none() && primary == self.members.me().id();
        self.slots.unclaim_all(key);
        self.conceded(key);
        if let Some(conn) = conn.filter(|_| since.is_none()) {
            self.send_heartbeat(now, conn, HeartbeatKind::Ping, 0, out);
        }
    }

    /// Lists former primaries as replicas once their slots are claimed or the wait is over.
    pub(crate) fn finish_stepdowns(&mut self, now: Now) {
        if !core::mem::take(&mut self.health.stepdowns) {
            return;
        }
        let mut finished = Vec::new();
        for (key, member) in self.members.others() {
            let Some((primary, since)) = member.failover.stepping_down else { continue };
            if member.slots() == 0 || now.mono.since(since) >= CLAIM_TIMEOUT {
                finished.push((key, primary));
            } else {
                self.health.stepdowns = true;
            }
        }
        finished.into_iter().for_each(|(key, primary)| self.make_replica(key, primary));
    }

    fn make_replica(&mut self, key: MemberKey, primary: NodeId) {
        // The ID of an unknown primary is not recorded until gossip introduces it.
        let known = self.members.key(primary).is_some();
        self.transfer_vote(key, primary);
        let Some(member) = self.members.get_mut(key) else { return };
        member.failover.stepping_down = None;
        (member.failover.took_from, member.failover.replaced_in) = (None, None);
        let was_primary = member.is_primary();
        if was_primary || known && member.primary() != Some(primary) {
            member.become_replica(Some(primary).filter(|_| known));
            self.no_candidate_against(key, primary);
        }
        if was_primary {
            self.slots.clear(key, &mut self.members);
        }
        self.conceded(key);
    }

    /// Updates the recorded vote when `old` becomes a replica of `primary`. The vote is either
    /// settled or may still replace the successor. If `old` is promoted again, it starts afresh.
    fn transfer_vote(&mut self, old: MemberKey, primary: NodeId) {
        let voted = self.members.get_mut(old).and_then(|member| member.failover.voted.take());
        let Some((_, candidate)) = voted else { return };
        let follows = self.members.get(candidate).and_then(|rival| rival.primary());
        let decided = self.members.key(primary) == Some(candidate) || follows == Some(primary);
        let successor = self.members.key(primary).and_then(|key| self.members.get_mut(key));
        if let Some(successor) = successor.filter(|_| !decided && follows.is_some()) {
            successor.failover.voted = voted;
        }
    }

    /// Clears the vote against `primary` once its candidate has become that primary's replica.
    fn no_candidate_against(&mut self, candidate: MemberKey, primary: NodeId) {
        let followed = self.members.key(primary).and_then(|key| self.members.get_mut(key));
        if let Some(followed) = followed {
            followed.failover.voted.take_if(|(_, voted)| *voted == candidate);
        }
    }
}
