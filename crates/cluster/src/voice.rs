//! What we say of ourselves: only what the node has applied and the file holds.
//!
//! That we have lost slots is said as soon as the node has applied it: should we forget it in a
//! crash, whoever knows the new owner gives us no lease for the old claim. So is, for the same
//! reason, that we are a primary no more: the successor waits for that word, and a slow disk of
//! ours is not to hold it up. It says that nothing is written under our old lease, which a restart
//! ends as well. Where the successor is the only voter nobody else knows, and the file must.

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

/// Our part in the cluster, as others may hear of it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Said {
    pub(crate) replica_of: Option<NodeId>,
    pub(crate) primary: bool,
    slots: SlotSet,
    config_epoch: u64,
}

/// What waits for the node and for the file.
#[derive(Debug)]
pub(crate) enum Then {
    /// From now on we say this.
    Say(Said),
    /// The node serves these slots no more.
    Leave(SlotSet),
    /// This node has given up an acknowledged claim for this successor.
    Conceded(NodeId),
    /// A vote, for this candidate in this epoch.
    Vote(Key, u64),
    /// Our request for votes in this epoch.
    Request(u64),
    /// The epoch of an election to come: our primary can be asked to stop its writers.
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

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct Voice {
    pub(crate) boot: u64,
    /// The configuration that our part was last taken from.
    as_of: Version,
    pub(crate) said: Said,
    /// What we will say once all that waits is done.
    last: Said,
    /// Slots that we have lost; they are left out of what is said.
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

    /// The slots that we may say are ours.
    pub(crate) fn slots(&self) -> SlotSet {
        self.said.slots.without(&self.lost)
    }

    /// What we may claim as a primary, and with which epoch.
    pub(crate) fn claim(&self) -> Option<(u64, SlotSet)> {
        self.said.primary.then(|| (self.said.config_epoch, self.slots()))
    }

    /// What the file holds at the start was said before.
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
    /// Leaves something to be done once the node has the present picture and the file the present
    /// state.
    pub(crate) fn after_apply(&mut self, then: Then) {
        let (generation, version) = (self.next_generation(), self.next_save());
        self.voice.pending.push(Pending { generation, version, then });
    }

    /// Leaves something to be done once the node has the present picture.
    pub(crate) fn after_apply_only(&mut self, then: Then) {
        let generation = self.next_generation();
        self.voice.pending.push(Pending { generation, version: 0, then });
    }

    /// Leaves something to be done once the file has the present state.
    pub(crate) fn after_save(&mut self, then: Then) {
        let version = self.next_save();
        self.voice.pending.push(Pending { generation: 0, version, then });
    }

    /// If our part changed, it will be said when the node and the file have it.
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

    /// Does what has waited long enough, in order.
    pub(crate) fn run_pending(&mut self, now: Now, out: &mut Out) {
        let (applied, saved) = (self.picture.applied, self.store.saved);
        let mut blocked = false;
        let mut ready = Vec::new();
        let mut waiting = Vec::new();
        for pending in self.voice.pending.drain(..) {
            // What we say keeps its order; the rest is independent.
            let say = matches!(pending.then, Then::Say(_));
            // Mail keeps its order: a reply that is sent behind a picture is read behind it.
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
                // What this leaves out as well need not be left out any more; should we have it
                // again, a later word says so.
                let settled = self.voice.lost.without(&said.slots);
                self.voice.lost = self.voice.lost.without(&settled);
                self.voice.said = said;
                self.broadcast_pong(now, out);
                if promoted {
                    // Only who has heard our claim can be a ground for our lease.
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

    /// The header of a packet, with what may be said now.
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

    /// The newest epoch that the file holds. One that is kept for our election is not spoken of
    /// before: everybody would save it at once, and save the vote only after that.
    fn epoch_to_say(&self) -> u64 {
        let newest = self.store.durable_epoch;
        if self.manual.keeps(newest) { newest - 1 } else { newest }
    }

    /// A packet that needs nothing beyond the header.
    pub(crate) fn packet(&self, body: Body) -> Packet {
        Packet { header: self.header(0), body }
    }
}
