//! A replica learns of slots that its primary got while the replica was away.
//!
//! A successor claims only the slots that it knows of, and the others would stay unserved. Redis's
//! UPDATE corrects a replica only if it knows one of the slots and the primary's config epoch has
//! risen, and the target of a resharding raises it once for all of its new slots. So Holdfast nodes
//! send one in any case, and accept one with an unchanged epoch, which can only add slots.

use crate::cluster::Cluster;
use crate::members::{Member, MemberKey};
use core::cmp::Ordering;
use machine::{Level, Now, Out};
use wire::bus::{Body, Handoff, Header, SlotSet, flag};

impl Cluster {
    /// Sends a replica the claim of its unavailable primary, if its header is behind. With an old
    /// config epoch, it would get no vote even for the right slots.
    pub(crate) fn send_missed_slots(&mut self, replica: MemberKey, header: &Header, out: &mut Out) {
        let Some((key, primary)) = self.unavailable_primary(replica) else { return };
        let slots = self.slots.claimed(key);
        let is_behind = match primary.config_epoch().cmp(&header.config_epoch) {
            Ordering::Greater => !slots.is_empty(),
            Ordering::Equal => {
                header.holdfast.is_some() && !slots.without(&header.slots).is_empty()
            }
            Ordering::Less => false,
        };
        if is_behind {
            self.send_update(replica, key, slots, out);
        }
    }

    /// The same before a vote, and then the slots that the primary was giving away. If their target
    /// has not claimed them and the candidate does not know them, no node ever would.
    pub(crate) fn send_inheritance(
        &mut self,
        candidate: MemberKey,
        header: &Header,
        out: &mut Out,
    ) {
        let Some((key, primary)) = self.unavailable_primary(candidate) else { return };
        // Otherwise this node may have missed the target's claim, even if the target has failed.
        let is_known = |(other, it): (MemberKey, &Member)| {
            other == key || !it.is_primary() || it.times.last_received > primary.times.last_received
        };
        let (config_epoch, claimed) = (primary.config_epoch(), self.slots.claimed(key));
        let slots = self.slots.of(key).without(&claimed).without(&header.slots);
        // A candidate with the whole replication stream knows better than this node.
        let inherits = !slots.is_empty()
            && header.offset < primary.data.offset
            && self.members.others().all(is_known);
        if config_epoch < header.config_epoch || header.holdfast.is_none() {
            return;
        }
        if inherits || !claimed.without(&header.slots).is_empty() {
            self.send_update(candidate, key, claimed, out);
        }
        if let Some(conn) = self.link_with(candidate).filter(|_| inherits) {
            let body = Body::Handoff { step: Handoff::Inheritance, config_epoch, slots };
            self.send(conn, &self.packet(body), out);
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
        let primary = self.members.my_primary().filter(|(_, it)| it.config_epoch() == epoch);
        let Some((key, _)) = primary else { return };
        let unclaimed = slots.iter().filter(|slot| self.slots.claimant(*slot).is_none()).collect();
        self.handle_missed_slots(now, key, &unclaimed, out);
    }

    /// The primary of a replica, if this node cannot reach it.
    fn unavailable_primary(&self, replica: MemberKey) -> Option<(MemberKey, &Member)> {
        let key = self.members.key(self.members.get(replica)?.primary()?)?;
        let primary = self.members.get(key)?;
        let unavailable = primary.is(flag::PFAIL | flag::FAIL) || primary.exit_evidence.is_held();
        unavailable.then_some((key, primary))
    }

    fn send_update(&mut self, to: MemberKey, about: MemberKey, slots: SlotSet, out: &mut Out) {
        let (Some(conn), Some(owner)) = (self.link_with(to), self.members.get(about)) else {
            return;
        };
        let (config_epoch, name) = (owner.config_epoch(), owner.id().0);
        let packet = self.packet(Body::Update { config_epoch, name, slots });
        self.send(conn, &packet, out);
    }

    /// An UPDATE about `key` has the config epoch that this node knows already.
    pub(crate) fn handle_missed_slots(
        &mut self,
        now: Now,
        key: MemberKey,
        slots: &SlotSet,
        out: &mut Out,
    ) {
        let Some((_, primary)) = self.members.my_primary().filter(|(own, _)| *own == key) else {
            return;
        };
        let (id, epoch) = (primary.id(), primary.config_epoch());
        // The sender may be the one that is behind: a node that took a slot from the primary has a
        // higher epoch.
        let is_older = |owner| self.members.get(owner).is_none_or(|it| it.config_epoch() < epoch);
        let foreign = self.slots.foreign(key, slots);
        let missed: SlotSet =
            foreign.iter().filter(|slot| self.slots.owner(*slot).is_none_or(is_older)).collect();
        if missed.is_empty() {
            return;
        }
        let count = missed.len();
        out.log(Level::Notice, format_args!("Primary {id} has {count} more slots than known"));
        self.slots.set_all(&missed, Some(key), &mut self.members);
        self.restart_election(now);
    }
}
