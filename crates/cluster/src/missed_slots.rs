//! A replica learns of slots that its primary got while the replica was away.
//!
//! A successor claims only the slots that it knows of, and the others would stay unserved. Redis's
//! UPDATE corrects a replica only if it knows one of the slots and the primary's config epoch has
//! risen, and the target of a resharding raises it once for all of its new slots. So Holdfast nodes
//! send one in any case, and accept one with an unchanged epoch, which can only add slots.

use crate::cluster::Cluster;
use crate::members::{Member, MemberKey};
use machine::{Level, Now, Out};
use wire::bus::{Body, Header, SlotSet, flag};

impl Cluster {
    /// Sends a Holdfast replica the slots of its unavailable primary, if its header lacks some.
    pub(crate) fn send_missed_slots(&mut self, replica: MemberKey, header: &Header, out: &mut Out) {
        let Some((key, primary)) = self.unavailable_primary(replica, header) else { return };
        let slots = self.slots.claimed(key);
        if primary.config_epoch() >= header.config_epoch && !slots.without(&header.slots).is_empty()
        {
            self.send_update(replica, key, slots, out);
        }
    }

    /// The same before a vote, including the slots that the primary was giving away. If their
    /// target has not claimed them and the candidate does not know them, no node ever would.
    pub(crate) fn send_inheritance(
        &mut self,
        candidate: MemberKey,
        header: &Header,
        out: &mut Out,
    ) {
        let Some((key, primary)) = self.unavailable_primary(candidate, header) else { return };
        // Otherwise this node may have missed the target's claim.
        let is_known = |(other, it): (MemberKey, &Member)| {
            other == key
                || !it.is_primary()
                || it.is(flag::FAIL)
                || it.times.last_received > primary.times.last_received
        };
        let slots = match self.members.others().all(is_known) {
            true => self.slots.of(key),
            false => self.slots.claimed(key),
        };
        if primary.config_epoch() < header.config_epoch || slots.without(&header.slots).is_empty() {
            return;
        }
        if primary.config_epoch() > header.config_epoch {
            // An UPDATE with a new epoch counts as a claim, which would beat the target's.
            self.send_update(candidate, key, self.slots.claimed(key), out);
        }
        self.send_update(candidate, key, slots, out);
    }

    /// The primary of a Holdfast replica, if this node cannot reach it.
    fn unavailable_primary(
        &self,
        replica: MemberKey,
        header: &Header,
    ) -> Option<(MemberKey, &Member)> {
        let replica = self.members.get(replica).filter(|_| header.holdfast.is_some())?;
        let key = self.members.key(replica.primary()?)?;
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
