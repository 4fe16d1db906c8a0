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
use crate::members::{Key, Members};
use crate::notes::Command;
use crate::slots::Slots;
use crate::version::Version;
use crate::{NodeId, mail::ToNode};
use alloc::vec::Vec;
use machine::{Now, Out};
use wire::bus::{Body, Header, Own, Packet, SlotSet, flag, own_flag};

/// The role, slots and config epoch that this node announces.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Said {
    pub(crate) replica_of: Option<NodeId>,
    pub(crate) primary: bool,
    slots: SlotSet,
    config_epoch: u64,
}

/// An action deferred until the data plane has applied a change, or nodes.conf is saved.
#[derive(Debug)]
pub(crate) enum Then {
    /// Start announcing this role and claim.
    Say(Said),
    /// Stop announcing these slots, which the data plane no longer serves.
    Leave(SlotSet),
    /// This node has given up an acknowledged claim for this successor.
    Conceded(NodeId),
    /// Send a vote for this candidate in this epoch.
    Vote(Key, u64),
    /// Request votes in this epoch.
    Request(u64),
    /// The epoch of a manual failover is saved: ask the primary to pause writes.
    Prepared,
    /// A reply to a command.
    Reply(u64, Vec<u8>),
}

#[derive(Debug)]
struct Pending {
    generation: u64,
    version: u64,
    then: Then,
}

/// The announced claim and the queue of deferred actions.
#[derive(Debug)]
pub(crate) struct Voice {
    pub(crate) boot: u64,
    /// The configuration version that `last` was taken from.
    as_of: Version,
    pub(crate) said: Said,
    /// What will be announced once all deferred actions have run.
    last: Said,
    /// Lost slots, which are omitted from the announced claim.
    lost: SlotSet,
    pending: Vec<Pending>,
    /// Commands that wait until the replicas know of them.
    pub(crate) noted: Vec<Command>,
    /// The successor to which this node has passed an acknowledged claim, once that is saved.
    pub(crate) conceded_to: Option<NodeId>,
}

impl Voice {
    pub(crate) fn new(boot: u64) -> Self {
        Voice {
            boot,
            as_of: Version::default(),
            said: Said::default(),
            last: Said::default(),
            lost: SlotSet::default(),
            pending: Vec::new(),
            noted: Vec::new(),
            conceded_to: None,
        }
    }

    /// The slots that this node may announce as its own.
    pub(crate) fn slots(&self) -> SlotSet {
        self.said.slots.without(&self.lost)
    }

    /// The config epoch and slots that this node may announce, if it is announced as a primary.
    pub(crate) fn claim(&self) -> Option<(u64, SlotSet)> {
        self.said.primary.then(|| (self.said.config_epoch, self.slots()))
    }

    /// Starts announcing the claim loaded from nodes.conf.
    pub(crate) fn begin(&mut self, members: &Members, slots: &Slots) {
        self.last = Said::of(members, slots);
        self.said = self.last.clone();
    }
}

impl Said {
    fn of(members: &Members, slots: &Slots) -> Self {
        let me = members.me();
        Said {
            replica_of: me.primary(),
            primary: me.is_primary(),
            slots: slots.of(members.my_key()),
            config_epoch: me.config_epoch(),
        }
    }
}

impl Cluster {
    /// Defers an action until the current state is both applied by the data plane and saved.
    pub(crate) fn after_apply(&mut self, then: Then) {
        let (generation, version) = (self.next_generation(), self.next_save());
        self.voice.pending.push(Pending { generation, version, then });
    }

    /// Defers an action until the data plane has applied the current topology.
    pub(crate) fn after_apply_only(&mut self, then: Then) {
        let generation = self.next_generation();
        self.voice.pending.push(Pending { generation, version: 0, then });
    }

    /// Defers an action until the current state is saved in nodes.conf.
    pub(crate) fn after_save(&mut self, then: Then) {
        let version = self.next_save();
        self.voice.pending.push(Pending { generation: 0, version, then });
    }

    /// Queues the announcement of a changed role or claim.
    pub(crate) fn speak_later(&mut self) {
        let version = self.version();
        if core::mem::replace(&mut self.voice.as_of, version) == version {
            return;
        }
        let said = Said::of(&self.members, &self.slots);
        if said == self.voice.last {
            return;
        }
        let lost = self.voice.last.slots.without(&said.slots);
        if !lost.is_empty() {
            self.after_apply_only(Then::Leave(lost));
        }
        let concedes = self.voice.last.primary && !said.primary;
        self.voice.last = said.clone();
        if concedes && self.members.voters() > 1 {
            self.after_apply_only(Then::Say(said));
        } else {
            self.after_apply(Then::Say(said));
        }
    }

    /// Runs the deferred actions that are ready, in order.
    pub(crate) fn run_pending(&mut self, now: Now, out: &mut Out) {
        let (applied, saved) = (self.picture.applied, self.store.saved);
        let mut blocked = false;
        let mut ready = Vec::new();
        let mut waiting = Vec::new();
        for pending in self.voice.pending.drain(..) {
            // Announcements stay in order; the other actions are independent.
            let say = matches!(pending.then, Then::Say(_));
            // Messages are ordered, so a reply sent after a topology is also read after it.
            let shown = match pending.then {
                Then::Reply(..) => self.picture.sent(),
                _ => applied,
            };
            let open = pending.generation <= shown && pending.version <= saved;
            if open && !(say && blocked) {
                ready.push(pending.then);
            } else {
                blocked |= say;
                waiting.push(pending);
            }
        }
        self.voice.pending = waiting;
        for then in ready {
            self.carry_out(now, then, out);
        }
    }

    fn carry_out(&mut self, now: Now, then: Then, out: &mut Out) {
        match then {
            Then::Say(said) => {
                let promoted = said.primary && !self.voice.said.primary;
                // Slots that the new claim omits need no masking. If they are regained, a later
                // announcement includes them.
                let settled = self.voice.lost.without(&said.slots);
                self.voice.lost = self.voice.lost.without(&settled);
                self.voice.said = said;
                self.broadcast_pong(now, out);
                if promoted {
                    // Only a voter that has seen this claim can grant a lease for it.
                    self.grants.start_over(now.mono);
                    self.ping_voters(now, out);
                }
            }
            Then::Leave(slots) => {
                let lost = slots.without(&self.voice.last.slots);
                self.voice.lost = self.voice.lost.union(&lost);
                self.slots.open.handoffs.announce_at = now.mono;
            }
            Then::Conceded(successor) => {
                self.voice.conceded_to = Some(successor);
                self.broadcast_pong(now, out);
            }
            Then::Vote(candidate, epoch) => self.send_vote(candidate, epoch, out),
            Then::Request(epoch) => self.request_votes(now, epoch, out),
            Then::Prepared => self.ask_to_pause(now, out),
            Then::Reply(number, reply) => self.tell(ToNode::Reply { number, reply }, out),
        }
    }

    /// Builds a packet header from the announced state.
    pub(crate) fn header(&self, own_flags: u16) -> Header {
        let me = self.members.me();
        let said = &self.voice.said;
        let primary = said.replica_of.and_then(|id| self.members.key(id));
        let (slots, config_epoch) = match primary {
            Some(key) => {
                let epoch = self.members.get(key).map_or(0, |primary| primary.config_epoch());
                (self.slots.of(key), epoch)
            }
            None => (self.voice.slots(), said.config_epoch),
        };
        let recovering = if self.is_recovering() { own_flag::RECOVERING } else { 0 };
        let busy = if self.health.busy == Busy::No { 0 } else { own_flag::BUSY };
        let loading = if self.data.loading { own_flag::LOADING } else { 0 };
        let conceded = said.replica_of.is_some() && said.replica_of == self.voice.conceded_to;
        let conceded = if conceded { own_flag::CONCEDED } else { 0 };
        let withdrawn = me.is_replica() && !said.primary && !self.election.counts_votes();
        let withdrawn = if withdrawn { own_flag::WITHDRAWN } else { 0 };
        let own_flags =
            own_flags | recovering | busy | loading | conceded | withdrawn | own_flag::HANDOFF;
        let role = if said.primary { flag::PRIMARY } else { flag::REPLICA };
        let kept = me.flags() & (flag::MYSELF | flag::NO_FAILOVER | flag::MIGRATE_TO);
        Header {
            port: me.place().port,
            plain_port: 0,
            bus_port: me.place().bus_port,
            current_epoch: self.epoch_to_say(),
            config_epoch,
            offset: self.data.offset,
            sender: me.id().0,
            slots,
            primary: said.replica_of.map(|id| id.0),
            ip: self.config.announce.ip.clone().unwrap_or_default(),
            own: Some(Own { boot: self.voice.boot, flags: own_flags, ..Own::default() }),
            flags: role | kept | flag::LIGHT,
            down: !self.health.ok,
            packet_flags: [self.manual.flags(), 0, 0],
        }
    }

    /// The highest saved epoch. One reserved for a manual failover is hidden until the election:
    /// otherwise every voter would start saving it, which would delay saving the vote.
    fn epoch_to_say(&self) -> u64 {
        let newest = self.store.durable_epoch;
        if self.manual.keeps(newest) { newest - 1 } else { newest }
    }

    /// Builds a packet with the default header.
    pub(crate) fn packet(&self, body: Body) -> Packet {
        Packet { header: self.header(0), body }
    }
}
