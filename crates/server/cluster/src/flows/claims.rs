//! Reconciles the slot claims of peers with the [slot table](crate::ownership), and corrects those
//! that are outdated.

use crate::NodeId;
use crate::cluster::Cluster;
use crate::detection;
use crate::members::MemberKey;
use crate::ownership::Claim;
use crate::rule::{Mark, Rule};
use crate::throttle::Round;
use core::cmp::Ordering;
use machine::{Level, Now, Out};
use wire::bus::{Body, Handoff, Header, SlotSet, own_flag};

/// Receiving claims.
impl Cluster {
    /// Processes the slots in a heartbeat: the sender's own, or those of its primary.
    pub(crate) fn process_claims(
        &mut self,
        now: Now,
        key: MemberKey,
        header: &Header,
        out: &mut Out,
    ) {
        let claim = Claim { sender: key, epoch: header.config_epoch, slots: &header.slots };
        let member = self.members.known(key);
        if self.members.is_stepping_down(key) {
            return;
        }
        if !member.is_primary() {
            if let Some(primary) = member.primary().and_then(|id| self.members.key(id)) {
                if !self.slots.owns_exactly(primary, claim.slots) {
                    self.correct_stale_claim(claim, out);
                }
                let missed = self.slots.missed_primary(key, header, &self.members);
                if let Some(primary) = missed {
                    self.send_claim_of(primary, key, out);
                }
            }
            return;
        }
        // A recovering node's claim comes from nodes.conf; newer owners may not have claimed yet.
        let is_recovering = header.has_own_flag(own_flag::RECOVERING);
        if !self.slots.confirm_claim(claim, &self.members) {
            if !is_recovering && self.apply_claim(now, claim, out) {
                // The flag is older than that, and may come from nodes.conf.
                detection::clear_fail(self.members.known_mut(key), "it has taken slots over.", out);
            }
            self.correct_stale_claim(claim, out);
        } else if !is_recovering {
            self.leave_split_shard(now, key, out);
        }
        if !is_recovering {
            self.follow_giving(now, key, header.has_own_flag(own_flag::GIVING), out);
        }
        self.resolve_collision(now, claim, out);
    }

    /// Applies a primary's claim. If it takes the last slot of this shard, this node becomes its
    /// replica. Returns whether the sender gained any slot.
    fn apply_claim(&mut self, now: Now, claim: Claim<'_>, out: &mut Out) -> bool {
        let (sender, has_lease) = (claim.sender, self.is_leased(now));
        let outcome = self.slots.apply_claim(claim, has_lease, &mut self.members, &self.rules);
        let mut is_failover = false;
        for owner in outcome.losers() {
            if self.grantor.is_takeover(sender, owner, outcome.is_first, &self.members, now.mono) {
                is_failover = true;
                if let Some(old) = owner {
                    self.grantor.on_takeover(sender, old, &self.members, now.mono, &self.rules);
                }
            }
        }
        if let Some(source) = outcome.main_loser() {
            if outcome.is_first {
                self.grantor.on_first_claim(sender, source);
            }
            if is_failover {
                self.storage.claimed = self.next_save();
            } else {
                self.slot_moved(now)
            }
        }
        if is_failover {
            self.election.on_winner(claim.epoch, now.mono);
        }
        if outcome.needs_epoch {
            self.rules.assert(Rule::ExternalLease, || !self.may_be_deposed(now));
            self.rules.mark(Mark::Outbid);
            self.epochs.bump(&mut self.members, out);
        }
        if outcome.is_unexpected {
            let was_away = self.is_recovering() || !has_lease;
            self.slots.yield_to(sender, was_away, &mut self.members, &self.rules);
        }
        let may_change_shard = self.config.migration_barrier.is_some();
        match self.slots.primary_after_claim(claim, &outcome, may_change_shard, &self.members) {
            Some(id) => self.follow(now, id, out),
            None => self.leave_sub_replica(now, out),
        }
        if self.members.me().is_primary() && self.members.share_shard(self.members.my_key(), sender)
        {
            self.slots.close_lost(&self.members);
        }
        outcome.losers().next().is_some()
    }

    /// The rule *one primary per shard ID*. After a takeover, a primary that is still serving keeps
    /// the slots that its replica did not know of. Their data then differs, so the first to notice
    /// takes a new shard ID. The new epoch and flag tell peers that neither replaces the other.
    fn leave_split_shard(&mut self, now: Now, sender: MemberKey, out: &mut Out) {
        let (me, other) = (self.members.me(), self.members.known(sender));
        // With equal epochs, the takeover is still provisional.
        let is_split = self.members.share_shard(self.members.my_key(), sender)
            && me.is_voter()
            && other.is_voter()
            && me.config_epoch() != other.config_epoch();
        // The source of an atomic import finds its target by the shard ID.
        if is_split && self.is_leased(now) && !self.slots.has_atomic_import() {
            let (id, shard) = (other.id(), NodeId::random(|| self.rng.next_u64()));
            let text = "serves other slots under the same shard ID. New shard ID is";
            out.log(Level::Warning, format_args!("Primary {id} {text} {shard}"));
            self.members.me_mut().set_shard(Some(shard));
            self.members.me_mut().status.has_new_shard = true;
            self.forget_promotion(self.members.my_key());
            self.epochs.bump(&mut self.members, out);
        }
    }

    /// Handles a primary's [`GIVING`](own_flag::GIVING) flag.
    fn follow_giving(&mut self, now: Now, sender: MemberKey, is_set: bool, out: &mut Out) {
        let shard = self.members.shard_primary();
        if !is_set && sender == shard {
            self.slots.end_giving();
        } else if is_set
            && let Some((old, id)) = self.slots.pass_given_slots(sender, &mut self.members)
        {
            self.rules.mark(Mark::PassedSlots);
            self.slot_moved(now);
            if old == shard {
                self.follow(now, id, out);
            }
        }
    }

    /// Takes a new epoch if another primary has the same one, and it is this node's turn.
    fn resolve_collision(&mut self, now: Now, claim: Claim<'_>, out: &mut Out) {
        let (me, sender, mine) = (self.members.my_key(), claim.sender, self.members.me());
        if !mine.is_primary() || claim.epoch != mine.config_epoch() {
            return;
        }
        let (id, is_successor) =
            (self.members.known(sender).id(), self.members.succeeds(me, sender));
        // A migration target bumps its epoch without consensus, possibly just as it is replaced.
        let yields = self.members.succeeds(sender, me) || is_successor && self.takeover.is_some();
        // A new epoch would let a replaced primary win over its successor. Only a dispute over a
        // slot cannot wait for the lease, because it is what the lease is withheld for.
        let is_disputed = || claim.slots.iter().any(|slot| self.slots.is_mine(slot, &self.members));
        let is_safe =
            || !self.is_recovering() && !self.may_have_successor(now) && !self.may_be_deposed(now);
        if !yields && (id > mine.id() || is_successor) && (is_safe() || is_disputed()) {
            // The next packet with that epoch brings it up again.
            if !is_disputed()
                && !self.throttle.request(Round::Collision, self.members.len(), now.mono)
            {
                return;
            }
            let epoch = self.epochs.next();
            self.members.me_mut().set_config_epoch(epoch);
            let text = "WARNING: configEpoch collision with node";
            out.log(Level::Verbose, format_args!("{text} {id}. configEpoch set to {epoch}"));
        }
    }

    /// Handles an UPDATE, in which a peer passes on the claim of node `id`.
    pub(crate) fn handle_update(
        &mut self,
        now: Now,
        id: NodeId,
        epoch: u64,
        slots: &SlotSet,
        out: &mut Out,
    ) {
        let Some(key) = self.members.key(id) else { return };
        let (is_me, is_my_primary) =
            (key == self.members.my_key(), self.members.is_my_primary(key));
        match epoch.cmp(&self.members.known(key).config_epoch()) {
            Ordering::Equal if is_my_primary => return self.add_missed_slots(now, id, slots, out),
            Ordering::Less | Ordering::Equal => return,
            Ordering::Greater => {}
        }
        let member = self.members.known_mut(key);
        member.set_config_epoch(epoch);
        // Its own packets from before that epoch may still be on their way.
        member.announced_epoch = member.announced_epoch.max(epoch);
        if is_me {
            return out
                .log(Level::Warning, format_args!("Discarding UPDATE message about myself."));
        }
        self.list_as_primary(key);
        if self.apply_claim(now, Claim { sender: key, epoch, slots }, out) && is_my_primary {
            self.restart_election(now);
        }
    }

    /// Takes the slots from [`Handoff::Inheritance`], unless the voter has missed their claim.
    pub(crate) fn handle_inheritance(
        &mut self,
        now: Now,
        epoch: u64,
        slots: &SlotSet,
        out: &mut Out,
    ) {
        if let Some((_, primary)) =
            self.members.my_primary().filter(|entry| entry.1.config_epoch() == epoch)
        {
            let unclaimed = slots.iter().filter(|slot| self.slots.claimant(*slot).is_none());
            self.add_missed_slots(now, primary.id(), &unclaimed.collect(), out);
        }
    }

    fn add_missed_slots(&mut self, now: Now, primary: NodeId, slots: &SlotSet, out: &mut Out) {
        let count = self.slots.add_missed(slots, &mut self.members);
        if count > 0 {
            self.rules.mark(Mark::MissedSlots);
            out.log(
                Level::Notice,
                format_args!("Primary {primary} has {count} more slots than known"),
            );
            self.restart_election(now);
        }
    }
}

/// Correcting peers.
impl Cluster {
    /// Sends an UPDATE to a node that claims a slot which has a newer owner.
    fn correct_stale_claim(&mut self, stale: Claim<'_>, out: &mut Out) {
        let peer = self.members.known(stale.sender);
        let Some((key, conn)) = self.slots.newer_owner(stale, &self.members).zip(peer.conn())
        else {
            return;
        };
        let (owner, id) = (self.members.known(key), peer.id());
        // This node announces only a claim that is applied and saved.
        let claim = if key == self.members.my_key() {
            self.announcer.claim()
        } else {
            Some((owner.config_epoch(), self.slots.claimed(key)))
        };
        if let Some((config_epoch, slots)) = claim.filter(|(epoch, _)| *epoch > stale.epoch) {
            let text = "has old slots configuration, sending an UPDATE message about";
            out.log(Level::Verbose, format_args!("Node {id} {text} {}", owner.id()));
            self.send(
                conn,
                &self.packet(Body::Update { config_epoch, name: owner.id().0, slots }),
                out,
            );
        }
    }

    /// Before a vote, sends the candidate the slots of its primary that it lacks.
    pub(crate) fn send_inheritance(
        &mut self,
        candidate: MemberKey,
        header: &Header,
        out: &mut Out,
    ) {
        if let Some((primary, slots)) = self.slots.bequest(candidate, header, &self.members) {
            self.send_claim_of(primary, candidate, out);
            if let Some(conn) = self.link_with(candidate).filter(|_| !slots.is_empty()) {
                let config_epoch = self.members.known(primary).config_epoch();
                let body = Body::Handoff { step: Handoff::Inheritance, config_epoch, slots };
                self.send(conn, &self.packet(body), out);
            }
        }
    }

    fn send_claim_of(&mut self, primary: MemberKey, to: MemberKey, out: &mut Out) {
        if let Some(conn) = self.link_with(to) {
            let (owner, slots) = (self.members.known(primary), self.slots.claimed(primary));
            let (config_epoch, name) = (owner.config_epoch(), owner.id().0);
            self.send(conn, &self.packet(Body::Update { config_epoch, name, slots }), out);
        }
    }
}
