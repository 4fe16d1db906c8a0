//! What this node announces in packet headers, and actions deferred until a change is applied and
//! saved.
//!
//! A claim is announced only once the data plane has applied it and nodes.conf holds it. Two
//! changes do not wait for the file. A loss of slots: if a crash undoes it, voters that know the
//! new owner refuse a lease for the old claim. And, for the same reason, becoming a replica: the
//! successor waits for that announcement, and a slow disk must not delay it. It promises only that
//! nothing more is written under the old lease, which a restart also ends. If the successor is the
//! only voter, no other node knows, so the save comes first.

use crate::cluster::Cluster;
use crate::health::Busy;
use crate::members::{MemberKey, Members};
use crate::setslot_replication::Command;
use crate::slots::Slots;
use crate::version::Version;
use crate::{NodeId, message::ToNode};
use alloc::vec::Vec;
use machine::{Now, Out};
use wire::bus::{Body, Header, HoldfastFields, Packet, SlotSet, flag, own_flag};

/// The role, slots and config epoch that this node announces.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Announcement {
    pub(crate) replica_of: Option<NodeId>,
    pub(crate) primary: bool,
    slots: SlotSet,
    config_epoch: u64,
}

/// An action deferred until the data plane has applied a change, or nodes.conf is saved.
#[derive(Debug)]
pub(crate) enum Deferred {
    /// Start announcing this role and claim.
    Announce(Announcement),
    /// Stop announcing these slots, which the data plane no longer serves.
    DropSlots(SlotSet),
    /// This node has given up an acknowledged claim for this successor.
    Conceded(NodeId),
    /// Send a vote for this candidate in this epoch.
    Vote(MemberKey, u64),
    /// Request votes in this epoch.
    RequestVotes(u64),
    /// The epoch of a manual failover is saved: ask the primary to pause writes.
    Prepared,
    /// A reply to a command.
    Reply(u64, Vec<u8>),
    /// Another message to the data plane.
    Notify(ToNode),
}

#[derive(Debug)]
struct Pending {
    generation: u64,
    version: u64,
    then: Deferred,
}

/// The announced claim and the queue of deferred actions.
#[derive(Debug)]
pub(crate) struct Announcer {
    pub(crate) boot: u64,
    /// The configuration version that `last` was taken from.
    as_of: Version,
    pub(crate) announced: Announcement,
    /// See [`HoldfastFields::announcement`].
    number: u64,
    /// What will be announced once all deferred actions have run.
    last: Announcement,
    /// Lost slots, which are omitted from the announced claim.
    lost: SlotSet,
    pending: Vec<Pending>,
    /// Commands that wait until the replicas know of them.
    pub(crate) noted: Vec<Command>,
    /// The successor to which this node has passed an acknowledged claim, once that is saved.
    pub(crate) conceded_to: Option<NodeId>,
}

impl Announcer {
    pub(crate) fn new(boot: u64) -> Self {
        Announcer {
            boot,
            as_of: Version::default(),
            announced: Announcement::default(),
            number: 0,
            last: Announcement::default(),
            lost: SlotSet::default(),
            pending: Vec::new(),
            noted: Vec::new(),
            conceded_to: None,
        }
    }

    /// The slots that this node may announce as its own.
    pub(crate) fn slots(&self) -> SlotSet {
        self.announced.slots.without(&self.lost)
    }

    /// The config epoch and slots that this node may announce, if it is announced as a primary.
    pub(crate) fn claim(&self) -> Option<(u64, SlotSet)> {
        self.announced.primary.then(|| (self.announced.config_epoch, self.slots()))
    }

    /// Stops announcing these slots at once, and has the claim compared with the slot table again.
    pub(crate) fn withdraw(&mut self, slots: &SlotSet) {
        let pending = self.pending.iter_mut().filter_map(|pending| match &mut pending.then {
            Deferred::Announce(announcement) => Some(announcement),
            _ => None,
        });
        for announcement in pending.chain([&mut self.announced, &mut self.last]) {
            announcement.slots = announcement.slots.without(slots);
        }
        self.as_of = Version::default();
        self.number += u64::from(!slots.is_empty());
    }

    /// Starts announcing the claim loaded from nodes.conf.
    pub(crate) fn begin(&mut self, members: &Members, slots: &Slots) {
        self.last = Announcement::of(members, slots);
        self.announced = self.last.clone();
    }
}

impl Announcement {
    fn of(members: &Members, slots: &Slots) -> Self {
        let me = members.me();
        Announcement {
            replica_of: me.primary(),
            primary: me.is_primary(),
            slots: slots.of(members.my_key()).without(&slots.atomic.given_slots()),
            config_epoch: me.config_epoch(),
        }
    }
}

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
        let (applied, saved) = (self.cluster_view.applied, self.config_store.saved);
        let mut blocked = false;
        let mut ready = Vec::new();
        let mut waiting = Vec::new();
        for pending in self.announcer.pending.drain(..) {
            // Announcements stay in order; the other actions are independent.
            let announces = matches!(pending.then, Deferred::Announce(_));
            // Messages are ordered, so a reply sent after a topology is also read after it.
            let shown = match pending.then {
                Deferred::Reply(..) => self.cluster_view.sent(),
                _ => applied,
            };
            let open = pending.generation <= shown && pending.version <= saved;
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
                    self.grants.reset(now.mono);
                    self.ping_voters(now, out);
                }
            }
            Deferred::DropSlots(slots) => {
                let lost = slots.without(&self.announcer.last.slots);
                self.announcer.lost = self.announcer.lost.union(&lost);
                self.announcer.number += 1;
                self.slots.open.handoffs.announce_at = now.mono;
            }
            Deferred::Conceded(successor) => {
                self.announcer.conceded_to = Some(successor);
                self.broadcast_pong(now, out);
            }
            Deferred::Vote(candidate, epoch) => self.send_vote(candidate, epoch, out),
            Deferred::RequestVotes(epoch) => self.request_votes(now, epoch, out),
            Deferred::Prepared => self.send_mfstart(now, out),
            Deferred::Notify(message) => self.send_to_data_plane(message, out),
            Deferred::Reply(number, reply) => {
                self.send_to_data_plane(ToNode::Reply { number, reply }, out)
            }
        }
    }

    /// Builds a packet header from the announced state.
    pub(crate) fn header(&self, own_flags: u16) -> Header {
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
        let recovering = if self.is_recovering() { own_flag::RECOVERING } else { 0 };
        let busy = if self.health.busy == Busy::No { 0 } else { own_flag::BUSY };
        let loading = if self.data.loading { own_flag::LOADING } else { 0 };
        let conceded = announcement.replica_of.is_some()
            && announcement.replica_of == self.announcer.conceded_to;
        let conceded = if conceded { own_flag::CONCEDED } else { 0 };
        let withdrawn = me.is_replica() && !announcement.primary && !self.election.counts_votes();
        let withdrawn = if withdrawn { own_flag::WITHDRAWN } else { 0 };
        let lossless = if me.failover.is_lossless { own_flag::LOSSLESS } else { 0 };
        let is_giving = announcement.primary && self.slots.atomic.given.is_some();
        let own_flags = own_flags
            | if is_giving { own_flag::GIVING } else { 0 }
            | if me.failover.awaits_restart { own_flag::AWAITS_RESTART } else { 0 }
            | lossless
            | recovering
            | busy
            | loading
            | conceded
            | withdrawn
            | own_flag::HANDOFF
            | own_flag::ATOMIC_MIGRATION;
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
                lease_ms: self.config_store.grant_duration.stated().as_millis() as u32,
            }),
            flags: role | kept | flag::LIGHT,
            down: !self.health.ok,
            packet_flags: [self.manual.flags(), 0, 0],
        }
    }

    /// The highest saved epoch. One reserved for a manual failover is hidden until the election:
    /// otherwise every voter would start saving it, which would delay saving the vote.
    fn announced_epoch(&self) -> u64 {
        let newest = self.config_store.durable_epoch;
        if self.manual.reserves(newest) { newest - 1 } else { newest }
    }

    /// Builds a packet with the default header.
    pub(crate) fn packet(&self, body: Body) -> Packet {
        Packet { header: self.header(0), body }
    }
}
