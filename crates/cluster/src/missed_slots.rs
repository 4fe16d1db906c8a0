//! A replica learns of slots that its primary got while the replica was away.
//!
//! A successor claims only the slots that it knows of, and the others would stay unserved. Redis's
//! UPDATE corrects a replica only if the primary's config epoch has risen, and the target of a
//! resharding raises it once for all of its new slots. So Holdfast nodes also send and accept an
//! UPDATE with an unchanged epoch, which can only add slots.

use crate::cluster::Cluster;
use crate::members::MemberKey;
use machine::{Level, Now, Out};
use wire::bus::{Body, Header, SlotSet, flag};

impl Cluster {
    /// Sends a Holdfast replica the slots of its unavailable primary, if its header lacks some.
    pub(crate) fn send_missed_slots(&mut self, replica: MemberKey, header: &Header, out: &mut Out) {
        let Some(member) = self.members.get(replica).filter(|_| header.holdfast.is_some()) else {
            return;
        };
        let key = member.primary().and_then(|id| self.members.key(id));
        let (Some(key), Some(conn)) = (key, member.conn()) else { return };
        let Some(primary) = self.members.get(key) else { return };
        let unavailable = primary.is(flag::PFAIL | flag::FAIL) || primary.exit_evidence.is_held();
        if !unavailable || primary.config_epoch() != header.config_epoch {
            return;
        }
        let slots = self.slots.claimed(key);
        if !slots.without(&header.slots).is_empty() {
            let (config_epoch, name) = (primary.config_epoch(), primary.id().0);
            let packet = self.packet(Body::Update { config_epoch, name, slots });
            self.send(conn, &packet, out);
        }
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
