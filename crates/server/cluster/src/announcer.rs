//! What this node announces in packet headers, and actions deferred until a change is applied and
//! saved.
//!
//! A claim is announced only once the data plane has applied it and nodes.conf holds it. Two
//! changes do not wait for the file. A loss of slots: if a crash undoes it, voters that know the
//! new owner refuse a lease for the old claim. And, for the same reason, becoming a replica: the
//! successor waits for that announcement, and a slow disk must not delay it. It promises only that
//! nothing more is written under the old lease, which a restart also ends. If the successor is the
//! only voter, no other node knows, so the save comes first.

use crate::NodeId;
use crate::members::{MemberKey, Members};
use crate::message::ToNode;
use crate::ownership::Slots;
use crate::version::Version;
use alloc::vec::Vec;
use wire::bus::SlotSet;

/// The role, slots and config epoch that this node announces.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Announcement {
    pub(crate) replica_of: Option<NodeId>,
    pub(crate) primary: bool,
    pub(crate) slots: SlotSet,
    pub(crate) config_epoch: u64,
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
pub(crate) struct Pending {
    pub(crate) generation: u64,
    pub(crate) version: u64,
    pub(crate) then: Deferred,
}

/// The announced claim and the queue of deferred actions.
#[derive(Debug)]
pub(crate) struct Announcer {
    pub(crate) boot: u64,
    /// The configuration version that `last` was taken from.
    pub(crate) as_of: Version,
    pub(crate) announced: Announcement,
    /// See [`wire::bus::HoldfastFields::announcement`].
    pub(crate) number: u64,
    /// What will be announced once all deferred actions have run.
    pub(crate) last: Announcement,
    /// Lost slots, which are omitted from the announced claim.
    pub(crate) lost: SlotSet,
    pub(crate) pending: Vec<Pending>,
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
            conceded_to: None,
        }
    }

    /// Whether this node is announced as a primary.
    pub(crate) fn is_primary(&self) -> bool {
        self.announced.primary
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
    pub(crate) fn of(members: &Members, slots: &Slots) -> Self {
        let me = members.me();
        Announcement {
            replica_of: me.primary(),
            primary: me.is_primary(),
            slots: slots.of(members.my_key()).without(&slots.given_slots()),
            config_epoch: me.config_epoch(),
        }
    }
}
