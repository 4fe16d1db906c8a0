//! This node's own role changes: [`Cluster::promote`] and [`Cluster::become_replica_of`].

use crate::NodeId;
use crate::announcer::Deferred;
use crate::cluster::Cluster;
use crate::data_plane::Followed;
use crate::election::{Takeover, failover_cause};
use crate::members::{Member, MemberKey, Status};
use crate::message::{ExternalElection, FailoverCause, Lineage, Promotion, ToNode};
use crate::ownership::grand_primary;
use crate::rule::{Mark, Rule};
use machine::{Level, Now, Out};

/// Becoming a primary.
impl Cluster {
    /// Replaces this replica's primary, with `epoch` as the config epoch.
    pub(crate) fn promote(&mut self, now: Now, epoch: u64, cause: FailoverCause, votes: usize) {
        let (old, primary) = self.members.my_primary().expect("only a replica is promoted");
        let last_contact = self.manual.paused_since().or(primary.times.last_received);
        let (me, quorum) = (self.members.my_key(), self.members.quorum());
        // A node that replaced this one in an earlier failover must not win an epoch tie now.
        self.conceded(me);
        self.members.me_mut().become_primary();
        self.members.me_mut().set_config_epoch(epoch);
        // Redis 7.0 has none to adopt. Without one, later failovers would look like migrations.
        if self.members.me().label().shard.is_none() {
            self.members.me_mut().set_shard(Some(NodeId::random(|| self.rng.next_u64())));
        }
        self.members.set_predecessor(me, Some(old));
        self.members.on_replaced(old, epoch);
        self.grantor.on_promotion(me, Some(old));
        self.grantor.on_takeover(me, old, &self.members, now.mono, &self.rules);
        self.grantor.inherit_grants(self.members.known(old));
        self.slots.inherit(old, &mut self.members);
        self.view.followed = None;
        self.election.on_won(Promotion { cause, last_contact, epoch, votes, quorum });
        self.lease.reset(now.mono, &self.rules);
    }

    /// Logs a won election and promotes the data plane.
    pub(crate) fn finish_promotion(&mut self, now: Now, out: &mut Out) {
        let Some(promotion) = self.election.take_promotion() else { return };
        let epoch = promotion.epoch;
        out.log(Level::Warning, format_args!("Failover election won: I'm the new master."));
        out.log(
            Level::Warning,
            format_args!("configEpoch set to {epoch} after successful failover"),
        );
        self.send_to_data_plane(ToNode::Promote(promotion), out);
        self.end_manual(now, out);
    }

    /// Claims the slots of `primary`, unless this node has stopped being its replica.
    pub(crate) fn on_elected_externally(
        &mut self,
        now: Now,
        primary: NodeId,
        cause: Option<FailoverCause>,
    ) {
        if self.members.my_primary().is_some_and(|(_, own)| own.id() == primary) {
            let usual = || failover_cause(&self.manual, &self.exits, &self.members);
            self.take_over_without_votes(now, cause.unwrap_or_else(usual));
            self.members.me_mut().status.has_fenced = true;
            self.grantor.on_fenced(self.members.my_key());
        }
    }

    /// Takes the primary's place without asking any other node.
    pub(crate) fn take_over_without_votes(&mut self, now: Now, cause: FailoverCause) {
        self.epochs.observe(self.members.max_epoch());
        let new = self.epochs.next();
        let takeover = Takeover::begin(&self.members, now.mono);
        let (takeover, inherited) =
            takeover.filter(|_| self.rules.applies(Rule::ProvisionalEpoch)).unzip();
        self.election.wake();
        self.promote(now, inherited.unwrap_or(new), cause, 0);
        self.takeover = takeover;
    }

    /// Gives the claim of a takeover an epoch of its own, once a majority has accepted it.
    pub(crate) fn confirm_takeover(&mut self, now: Now, out: &mut Out) {
        self.takeover.take_if(|_| !self.members.me().is_voter());
        let is_confirmed = |takeover: &mut Takeover| {
            // If it is ineligible, another node has been elected since, whose claim must win.
            takeover.is_accepted(&self.members, &self.lease, now.mono)
                && self.data.external_election != ExternalElection::Ineligible
        };
        if self.takeover.take_if(is_confirmed).is_some() {
            self.epochs.bump(&mut self.members, out);
        }
    }
}

/// Becoming a replica.
impl Cluster {
    /// Becomes a replica of `id`.
    pub(crate) fn become_replica_of(&mut self, now: Now, id: NodeId, out: &mut Out) {
        if self.members.me().is_primary() {
            self.view.lineage = Some(self.lineage_with(id));
        }
        let is_own_shard = |new| self.members.share_shard(self.members.my_key(), new);
        if self.members.key(id).is_some_and(is_own_shard) && self.rules.applies(Rule::OpenSlotsStay)
        {
            self.slots.keep_open_as_replica();
        } else {
            self.slots.close_all();
        }
        let (me, member) = (self.members.my_key(), self.members.me_mut());
        let concedes = member.is_primary() && self.epochs.acknowledged.is_some();
        member.become_replica(Some(id));
        member.status = Status::default();
        self.announcer.conceded_to = None;
        if concedes {
            self.after_apply_and_save(Deferred::Conceded(id));
        }
        self.members.forget_successions(me);
        self.members.adopt_shard_id();
        self.grantor.forget(me);
        self.election.reset();
        self.takeover = None;
        self.revoke_lease(out);
        // The data plane must stop serving the slots before it starts replicating.
        self.publish_topology(out);
        if self.announcer.is_primary() {
            self.view.demoted_in.get_or_insert(self.view.generation);
        }
        self.send_replication_target(out);
        // Resume paused writers only now, so that they are redirected to the new owner.
        self.end_manual(now, out);
    }

    /// How this primary's data is related to that of the node from which it is about to replicate.
    fn lineage_with(&self, id: NodeId) -> Lineage {
        let (me, shard) = (self.members.my_key(), self.members.me().label().shard);
        let has_same_id = self.members.by_id(id).is_some_and(|new| new.label().shard == shard);
        // Redis 7.0 announces no shard ID.
        let is_successor = self.members.key(id).is_some_and(|new| self.members.succeeds(new, me));
        if shard.is_some() && has_same_id || is_successor {
            Lineage::SameShard
        } else {
            Lineage::Displaced
        }
    }

    /// Logs the change as Redis does, and becomes a replica of `id`.
    pub(crate) fn follow(&mut self, now: Now, id: NodeId, out: &mut Out) {
        let text = "Configuration change detected. Reconfiguring myself as a replica of";
        out.log(Level::Warning, format_args!("{text} {id}"));
        self.become_replica_of(now, id, out);
    }

    /// Follows a new primary that no slot claim shows, after a heartbeat. `sender` is `None` if it
    /// is recovering.
    pub(crate) fn follow_new_primary(
        &mut self,
        now: Now,
        sender: Option<MemberKey>,
        out: &mut Out,
    ) {
        // A primary without slots loses none to the replica that has replaced it.
        let successor = self.members.successor_of_empty(self.members.shard_primary());
        // An external election may have put this node in place of one that had just lost the
        // slots. Their holder cannot serve them, so this node has to replace it in turn.
        let may_stand_again =
            self.data.external_election.is_on() && self.rules.applies(Rule::ElectedWithoutSlots);
        let newer = sender.filter(|sender| {
            self.slots.is_newer_primary(*sender, &self.members)
                || may_stand_again && self.slots.has_slots_of_shard(*sender, &self.members)
        });
        if let Some(id) = successor.or(newer.map(|key| self.members.known(key))).map(Member::id) {
            self.follow(now, id, out);
        }
        // The claim of the new primary may have arrived before the old one's role.
        self.leave_sub_replica(now, out);
    }

    /// Follows the node that got this primary's last slot, if it is time for that.
    pub(crate) fn follow_next_primary(&mut self, now: Now, out: &mut Out) {
        if let Some(id) = self.slots.take_next_primary(&self.members) {
            self.follow(now, id, out);
        }
    }

    /// If this node's primary is itself a replica, replicates from that node's primary.
    pub(crate) fn leave_sub_replica(&mut self, now: Now, out: &mut Out) {
        if let Some(id) = grand_primary(&self.members) {
            self.rules.mark(Mark::SubReplica);
            let text = "I'm a sub-replica! Reconfiguring myself as a replica of grandmaster";
            out.log(Level::Warning, format_args!("{text} {id}"));
            self.become_replica_of(now, id, out);
        }
    }

    /// Tells the data plane which primary to replicate from, unless its address is unknown.
    pub(crate) fn send_replication_target(&mut self, out: &mut Out) {
        let target = self.replication_target().filter(|(_, address)| !address.ip.is_empty());
        let Some((id, address)) = target else { return };
        let shard = self.members.by_id(id).and_then(|primary| primary.label().shard);
        let (ip, port) = (address.ip.clone(), address.port);
        let next = Followed { id, address, shard };
        let is_new_shard = !self.continues_shard(&next) && self.rules.applies(Rule::OwnShard);
        if is_new_shard {
            (self.data.offset, self.data.age) = (0, None);
        }
        self.rules.assert(Rule::OwnShard, || {
            let last = self.view.followed.as_ref().filter(|last| last.id != id);
            let shards = last.and_then(|last| last.shard).zip(shard);
            shards.is_none_or(|(before, now)| before == now) || self.data.offset == 0
        });
        let as_replica = if is_new_shard { Lineage::OtherShard } else { Lineage::SameShard };
        let lineage = self.view.lineage.take().unwrap_or(as_replica);
        self.view.followed = Some(next);
        self.data.linked = false;
        self.send_to_data_plane(ToNode::ReplicateFrom { id, ip, port, is_new_shard, lineage }, out);
    }

    /// Whether a primary has the data of the one that this node has replicated from so far.
    fn continues_shard(&self, next: &Followed) -> bool {
        // A node that starts as a replica has the files of its shard.
        let Some(last) = &self.view.followed else { return !self.announcer.is_primary() };
        let keys = self.members.key(next.id).zip(self.members.key(last.id));
        match last.shard.zip(next.shard) {
            _ if last.id == next.id => true,
            Some((before, now)) => before == now,
            // Redis 7.0 announces no shard ID.
            None => keys.is_some_and(|(new, old)| self.members.succeeds(new, old)),
        }
    }
}
