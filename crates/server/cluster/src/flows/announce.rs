//! Builds packet headers, and runs the [deferred actions](Deferred) that are due.

use crate::announcer::{Announcement, Deferred, Pending};
use crate::cluster::Cluster;
use crate::detection::Busy;
use crate::message::ToNode;
use crate::rule::Rule;
use alloc::vec::Vec;
use machine::{Now, Out};
use wire::bus::{Body, Header, HoldfastFields, Packet, flag, own_flag, packet_flag};

impl Cluster {
    /// Defers an action until the current state is both applied by the data plane and saved.
    pub(crate) fn after_apply_and_save(&mut self, then: Deferred) {
        let (generation, version) = (self.next_generation(), self.next_save());
        self.announcer.pending.push(Pending { generation, version, then });
    }

    /// Defers an action until the data plane has applied the current topology.
    pub(crate) fn after_apply_only(&mut self, then: Deferred) {
        let generation = self.next_generation();
        self.announcer.pending.push(Pending { generation, version: 0, then });
    }

    /// Defers an action until the current state is saved in nodes.conf.
    pub(crate) fn after_save(&mut self, then: Deferred) {
        let version = self.next_save();
        self.announcer.pending.push(Pending { generation: 0, version, then });
    }

    /// Queues the announcement of a changed role or claim.
    pub(crate) fn queue_announcement(&mut self) {
        let version = self.version();
        if core::mem::replace(&mut self.announcer.as_of, version) == version {
            return;
        }
        let announcement = Announcement::of(&self.members, &self.slots);
        if announcement == self.announcer.last {
            return;
        }
        let lost = self.announcer.last.slots.without(&announcement.slots);
        if !lost.is_empty() {
            self.after_apply_only(Deferred::DropSlots(lost));
        }
        let concedes = self.announcer.last.primary && !announcement.primary;
        self.announcer.last = announcement.clone();
        if concedes && self.members.voters() > 1 {
            self.after_apply_only(Deferred::Announce(announcement));
        } else {
            self.after_apply_and_save(Deferred::Announce(announcement));
        }
    }

    /// Runs the deferred actions that are ready, in order.
    pub(crate) fn run_pending(&mut self, now: Now, out: &mut Out) {
        let (applied, saved) = (self.view.applied, self.storage.saved);
        let mut blocked = false;
        let mut ready = Vec::new();
        let mut waiting = Vec::new();
        for pending in self.announcer.pending.drain(..) {
            // Announcements stay in order; the other actions are independent.
            let announces = matches!(pending.then, Deferred::Announce(_));
            // Messages are ordered, so a reply sent after a topology is also read after it.
            let shown = match pending.then {
                Deferred::Reply(..) => self.view.sent(),
                _ => applied,
            };
            let skips = |rule| announces && !self.rules.applies(rule);
            let open = (pending.generation <= shown || skips(Rule::AppliedFirst))
                && (pending.version <= saved || skips(Rule::SavedFirst));
            if open && !(announces && blocked) {
                ready.push(pending.then);
            } else {
                blocked |= announces;
                waiting.push(pending);
            }
        }
        self.announcer.pending = waiting;
        for then in ready {
            self.run_deferred(now, then, out);
        }
    }

    fn run_deferred(&mut self, now: Now, then: Deferred, out: &mut Out) {
        match then {
            Deferred::Announce(announcement) => {
                let promoted = announcement.primary && !self.announcer.announced.primary;
                let is_saved = || announcement.config_epoch <= self.storage.durable_epoch;
                let is_failover = promoted && !announcement.slots.is_empty();
                self.rules.assert(Rule::SavedFirst, || !is_failover || is_saved());
                let demoted_in = self.view.demoted_in.take_if(|_| !announcement.primary);
                self.rules.assert(Rule::AppliedFirst, || demoted_in <= Some(self.view.applied));
                let had_none = !promoted && self.announcer.announced.slots.is_empty();
                if had_none && !announcement.slots.is_empty() {
                    self.drop_unchecked_lease(now, out);
                }
                // Slots that the new claim omits need no masking. If they are regained, a later
                // announcement includes them.
                let settled = self.announcer.lost.without(&announcement.slots);
                self.announcer.lost = self.announcer.lost.without(&settled);
                self.announcer.announced = announcement;
                self.announcer.number += 1;
                self.broadcast_pong(now, out);
                if promoted {
                    // Only a voter that has seen this claim can grant a lease for it.
                    self.request_fresh_grants(now, out);
                }
            }
            Deferred::DropSlots(slots) => {
                let lost = slots.without(&self.announcer.last.slots);
                self.announcer.lost = self.announcer.lost.union(&lost);
                self.announcer.number += 1;
                self.slots.on_slots_dropped(now.mono);
            }
            Deferred::Conceded(successor) => {
                self.announcer.conceded_to = Some(successor);
                self.broadcast_pong(now, out);
            }
            Deferred::Vote(candidate, epoch) => self.send_vote(candidate, epoch, out),
            Deferred::RequestVotes(epoch) => {
                self.with_election(now, out, |election, cx| election.on_saved(epoch, cx))
            }
            Deferred::Prepared => self.send_mfstart(now, out),
            Deferred::Notify(message) => self.send_to_data_plane(message, out),
            Deferred::Reply(number, reply) => {
                self.send_to_data_plane(ToNode::Reply { number, reply }, out)
            }
        }
    }

    /// Builds a packet header from the announced state.
    pub(crate) fn header(&self, own_flags: u32) -> Header {
        let me = self.members.me();
        let announcement = &self.announcer.announced;
        let primary = announcement.replica_of.and_then(|id| self.members.key(id));
        let (slots, config_epoch) = match primary {
            Some(key) => {
                let epoch = self.members.get(key).map_or(0, |primary| primary.config_epoch());
                (self.slots.of(key), epoch)
            }
            None => (self.announcer.slots(), announcement.config_epoch),
        };
        let own_flags = own_flags | self.status_flags();
        let role = if announcement.primary { flag::PRIMARY } else { flag::REPLICA };
        let kept = me.flags() & (flag::MYSELF | flag::NO_FAILOVER | flag::MIGRATE_TO);
        Header {
            port: me.address().port,
            plain_port: me.address().other_port,
            bus_port: me.address().bus_port,
            current_epoch: self.announced_epoch(),
            config_epoch,
            offset: self.data.offset,
            sender: me.id().0,
            slots,
            primary: announcement.replica_of.map(|id| id.0),
            ip: self.config.announce.ip.clone().unwrap_or_default(),
            holdfast: Some(HoldfastFields {
                boot_id: self.announcer.boot,
                flags: own_flags,
                announcement: self.announcer.number,
                lease_ms: self.grantor.duration().stated().as_millis() as u32,
            }),
            flags: role | kept | flag::LIGHT,
            down: !self.health.is_ok(),
            packet_flags: [if self.manual.is_paused() { packet_flag::PAUSED } else { 0 }, 0, 0],
        }
    }

    /// Holdfast's own flags that every packet has.
    fn status_flags(&self) -> u32 {
        let (me, announced) = (self.members.me(), &self.announcer.announced);
        let conceded_to = self.announcer.conceded_to;
        let may_win = !me.is_replica() || announced.primary || self.election.counts_votes();
        let flags = [
            // UPGRADE(0.4): it reads these flags.
            (own_flag::HANDOFF | own_flag::ATOMIC_MIGRATION | own_flag::WITNESS_FAILOVER, true),
            (own_flag::AUTHENTICATES, true),
            (own_flag::DECLARED, self.config.is_declared),
            (own_flag::FENCED, announced.primary && me.status.has_fenced),
            (own_flag::NEW_SHARD, announced.primary && me.status.has_new_shard),
            (own_flag::RECOVERING, self.is_recovering()),
            (own_flag::BUSY, self.health.busy() != Busy::No),
            (own_flag::LOADING, self.data.loading),
            (own_flag::CONCEDED, conceded_to.is_some() && conceded_to == announced.replica_of),
            (own_flag::WITHDRAWN, !may_win),
            (own_flag::ELECTED_EXTERNALLY, me.status.is_elected_externally),
            (own_flag::GIVING, announced.primary && self.slots.given_job().is_some()),
            (own_flag::AWAITS_RESTART, me.status.awaits_restart),
        ];
        flags.into_iter().fold(0, |all, (flag, is_set)| if is_set { all | flag } else { all })
    }

    /// The highest saved epoch. One reserved for a manual failover is hidden until the election:
    /// otherwise every voter would start saving it, which would delay saving the vote.
    fn announced_epoch(&self) -> u64 {
        let newest = self.storage.durable_epoch;
        if self.manual.reserves(newest) { newest - 1 } else { newest }
    }

    /// Builds a packet with the default header.
    pub(crate) fn packet(&self, body: Body) -> Packet {
        Packet { header: self.header(0), body }
    }
}
