//! Follows the role changes of other nodes: promotions, stepdowns and concessions.

use crate::NodeId;
use crate::cluster::Cluster;
use crate::members::{Member, MemberKey};
use crate::rule::Mark;
use machine::{Now, Out};
use wire::bus::{Header, flag, own_flag};

impl Cluster {
    /// Processes the role in a heartbeat.
    pub(crate) fn process_role(
        &mut self,
        now: Now,
        key: MemberKey,
        header: &Header,
        out: &mut Out,
    ) {
        let member = self.members.known_mut(key);
        member.set(flag::NO_FAILOVER, header.flags & flag::NO_FAILOVER != 0);
        // Redis and Valkey save their role before they announce it.
        member.status.has_conceded =
            header.holdfast.is_none() || header.has_own_flag(own_flag::CONCEDED);
        match header.primary.map(NodeId) {
            None => {
                self.members.on_primary_role(key);
                self.list_as_primary(key);
                if header.has_own_flag(own_flag::NEW_SHARD) {
                    self.forget_promotion(key);
                }
            }
            Some(primary) if member.is_voter() && self.members.key(primary).is_some() => {
                self.begin_stepdown(now, key, primary, out);
            }
            Some(primary) => self.list_as_replica(key, primary),
        }
    }

    pub(crate) fn list_as_primary(&mut self, key: MemberKey) {
        let old = self.members.known(key).primary().and_then(|id| self.members.key(id));
        let member = self.members.known_mut(key);
        if member.become_primary() {
            member.set(flag::MIGRATE_TO, old.is_some());
            self.members.set_predecessor(key, old);
            self.grantor.on_promotion(key, old);
        }
    }

    /// A primary has replaced no other one. Its slots are imported, and their former owners keep
    /// running, so it must not wait for their leases to expire.
    pub(crate) fn forget_promotion(&mut self, key: MemberKey) {
        self.members.set_predecessor(key, None);
        self.grantor.forget_promotion(key);
    }

    /// A primary with slots has become a replica. It stays their owner until they are claimed.
    fn begin_stepdown(&mut self, now: Now, key: MemberKey, successor: NodeId, out: &mut Out) {
        let is_news = self.members.on_stepdown(key, successor, now.mono);
        self.slots.unclaim_all(key);
        self.conceded(key);
        if is_news {
            self.storage.dirty |= successor == self.members.me().id();
            let link = self.members.by_id(successor).and_then(Member::conn);
            self.ping_all(now, link.into_iter().collect(), out);
        }
    }

    /// Lists former primaries as replicas once their slots are claimed or the wait is over.
    pub(crate) fn finish_stepdowns(&mut self, now: Now) {
        for (key, successor) in self.members.finished_stepdowns(now.mono) {
            if self.members.known(key).slots() > 0 {
                self.rules.mark(Mark::UnclaimedStepdown);
            }
            self.list_as_replica(key, successor);
        }
    }

    fn list_as_replica(&mut self, key: MemberKey, primary: NodeId) {
        // The ID of an unknown primary is not recorded until gossip introduces it.
        let known = self.members.key(primary);
        self.grantor.on_replica_role(key, primary, &self.members, &self.rules);
        self.members.end_succession(key);
        let member = self.members.known_mut(key);
        let was_primary = member.is_primary();
        if was_primary || known.is_some() && member.primary() != Some(primary) {
            member.become_replica(known.and(Some(primary)));
            if let Some(primary) = known {
                self.grantor.votes_mut().on_joined(key, primary);
            }
        }
        if was_primary {
            self.slots.clear(key, &mut self.members);
        }
        self.conceded(key);
    }

    /// Ends the successions that a former primary has outlived.
    pub(crate) fn end_outlived_successions(&mut self) {
        for old in self.members.outlived_predecessors() {
            self.rules.mark(Mark::OutlivedSuccession);
            self.conceded(old);
        }
    }

    /// A former primary no longer uses its lease, or competes with its successors.
    pub(crate) fn conceded(&mut self, old: MemberKey) {
        if self.members.predecessor(self.members.my_key()) == Some(old)
            && let Some(predecessor) = self.members.get(old)
        {
            self.grantor.inherit_grants(predecessor);
        }
        self.members.on_conceded(old);
        self.grantor.on_conceded(old);
    }
}
