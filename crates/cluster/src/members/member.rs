//! The state of one known node.
//!
//! Fields that are saved in nodes.conf or announced to peers change only through setters. These
//! count changes, so callers need not trigger a save, a topology update or a broadcast.

use super::Key;
use crate::gone::Gone;
use crate::topology::Progress;
use crate::{Announce, NodeId};
use alloc::collections::BTreeMap;
use alloc::string::String;
use machine::{ConnId, Instant, UnixMicros};
use wire::bus::flag;

/// A node's IP address and ports.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Place {
    pub(crate) ip: String,
    pub(crate) port: u16,
    pub(crate) bus_port: u16,
    pub(crate) plain_port: u16,
}

/// What a node announces in its packet extensions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Label {
    pub(crate) hostname: String,
    pub(crate) human_name: String,
    /// The shard ID, if announced.
    pub(crate) shard: Option<NodeId>,
    /// It supports extensions other than the hostname.
    pub(crate) extends: bool,
}

impl Label {
    /// This node's own values, from `cluster-announce-*`.
    pub(crate) fn of(announce: &Announce) -> Self {
        Label {
            hostname: announce.hostname.clone(),
            human_name: announce.human_name.clone(),
            ..Label::default()
        }
    }
}

/// Timestamps for a member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Times {
    pub(crate) created: Instant,
    /// The PING that is not answered yet.
    pub(crate) ping_sent: Option<Instant>,
    pub(crate) ping_wall: UnixMicros,
    pub(crate) pong: Instant,
    pub(crate) pong_wall: UnixMicros,
    /// When the last packet arrived from it, on either link.
    pub(crate) heard: Option<Instant>,
    pub(crate) failed: Instant,
    /// Since when it has been an orphaned primary.
    pub(crate) orphaned: Option<Instant>,
}

/// Vote, lease and succession state for a node that may lose slots or has just gained them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trust {
    /// When we last voted for one of its replicas, and for which.
    pub(crate) voted: Option<(Instant, Key)>,
    /// The epoch in which we last voted for it, until it has withdrawn.
    pub(crate) has_our_vote: Option<u64>,
    /// Its lease is not granted before this time.
    pub(crate) withheld_until: Option<Instant>,
    /// The owner whose lease it waits for, until that one concedes.
    pub(crate) successor_of: Option<Key>,
    /// The primary that it was a replica of, until that one concedes.
    pub(crate) replaces: Option<Key>,
    /// Set only on this node: it took over without votes and has no epoch of its own yet.
    pub(crate) provisional: Option<crate::takeover::Provisional>,
    /// Its last PONG announced its exit.
    pub(crate) leaving: bool,
    /// The owner from which it took most of its first slots.
    pub(crate) took_from: Option<Key>,
    /// It says [`CONCEDED`](wire::bus::own_flag::CONCEDED).
    pub(crate) has_conceded: bool,
    /// It says [`HANDOFF`](wire::bus::own_flag::HANDOFF).
    pub(crate) hands_off: bool,
    /// It has announced that it is a replica of this node, and when: see [`crate::stepdown`].
    pub(crate) stepping_down: Option<(NodeId, Instant)>,
}

/// The state of the outbound link to a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Way {
    #[default]
    None,
    /// Connecting since this time.
    Connecting(Instant),
    Up(ConnId, Instant),
}

/// Flags that nodes.conf does not hold.
const PASSING: u16 = flag::MEET | flag::MIGRATE_TO;

/// The fields that are saved in nodes.conf and announced to peers.
#[derive(Clone, Debug)]
struct Facts {
    id: NodeId,
    place: Place,
    label: Label,
    /// See [`flag`].
    flags: u16,
    primary: Option<NodeId>,
    config_epoch: u64,
    slots: usize,
}

/// A known node of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    facts: Facts,
    /// How often these have changed since [`Member::take_changes`].
    changes: u64,
    /// The highest current epoch that it has announced. A packet with a lower one is stale, and was
    /// delayed on the other link.
    pub(crate) said_epoch: u64,
    pub(crate) data: Progress,
    pub(crate) boot: Option<u64>,
    /// It supports light packets, which have no full header.
    pub(crate) light: bool,
    pub(crate) times: Times,
    pub(crate) trust: Trust,
    /// The evidence that its process has exited.
    pub(crate) gone: Gone,
    pub(crate) way: Way,
    /// Failure reports about it: the reporter and the time of receipt.
    pub(crate) reports: BTreeMap<Key, Instant>,
}

impl Member {
    pub(crate) fn new(id: NodeId, flags: u16, now: Instant) -> Self {
        Member {
            facts: Facts {
                id,
                place: Place::default(),
                label: Label::default(),
                flags,
                primary: None,
                config_epoch: 0,
                slots: 0,
            },
            changes: 0,
            said_epoch: 0,
            data: Progress::default(),
            boot: None,
            light: false,
            times: Times { created: now, ..Times::default() },
            trust: Trust::default(),
            gone: Gone::default(),
            way: Way::None,
            reports: BTreeMap::new(),
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.facts.id
    }

    pub(crate) fn place(&self) -> &Place {
        &self.facts.place
    }

    pub(crate) fn label(&self) -> &Label {
        &self.facts.label
    }

    pub(crate) fn flags(&self) -> u16 {
        self.facts.flags
    }

    pub(crate) fn is(&self, flags: u16) -> bool {
        self.facts.flags & flags != 0
    }

    pub(crate) fn primary(&self) -> Option<NodeId> {
        self.facts.primary
    }

    /// The primary that it last said it replicates from, even if it is still listed as a primary.
    pub(crate) fn announced_primary(&self) -> Option<NodeId> {
        self.trust.stepping_down.map(|(primary, _)| primary).or(self.facts.primary)
    }

    pub(crate) fn config_epoch(&self) -> u64 {
        self.facts.config_epoch
    }

    /// How many slots it owns.
    pub(crate) fn slots(&self) -> usize {
        self.facts.slots
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.is(flag::PRIMARY)
    }

    pub(crate) fn is_replica(&self) -> bool {
        self.is(flag::REPLICA)
    }

    /// Whether it is a primary with slots.
    pub(crate) fn is_voter(&self) -> bool {
        self.is_primary() && self.facts.slots > 0
    }

    pub(crate) fn conn(&self) -> Option<ConnId> {
        match self.way {
            Way::Up(conn, _) => Some(conn),
            _ => None,
        }
    }
}

/// Setters that count changes.
impl Member {
    /// Sets the ID and returns the old one. Only for [`Members`](super::Members), which indexes
    /// members by ID and counts this change itself.
    pub(super) fn rename(&mut self, id: NodeId) -> NodeId {
        core::mem::replace(&mut self.facts.id, id)
    }

    pub(crate) fn set_place(&mut self, place: Place) {
        change(&mut self.facts.place, place, &mut self.changes);
    }

    pub(crate) fn set_label(&mut self, label: Label) {
        change(&mut self.facts.label, label, &mut self.changes);
    }

    pub(crate) fn set_shard(&mut self, shard: Option<NodeId>) {
        change(&mut self.facts.label.shard, shard, &mut self.changes);
    }

    pub(crate) fn set(&mut self, flags: u16, on: bool) {
        let before = self.facts.flags;
        if on {
            self.facts.flags |= flags;
        } else {
            self.facts.flags &= !flags;
        }
        self.changes += u64::from((before ^ self.facts.flags) & !PASSING != 0);
    }

    /// Sets PFAIL without counting a change: an election may follow, and its votes must not queue
    /// behind a save of nodes.conf.
    pub(crate) fn suspect(&mut self) {
        self.facts.flags |= flag::PFAIL;
    }

    pub(crate) fn set_config_epoch(&mut self, epoch: u64) {
        change(&mut self.facts.config_epoch, epoch, &mut self.changes);
    }

    pub(crate) fn set_primary(&mut self, primary: Option<NodeId>) {
        change(&mut self.facts.primary, primary, &mut self.changes);
    }

    /// Only for [`Slots`](crate::slots::Slots), which tracks slot ownership.
    pub(crate) fn set_slots(&mut self, slots: usize) {
        change(&mut self.facts.slots, slots, &mut self.changes);
    }

    /// Makes it a primary. Returns whether its role changed.
    pub(crate) fn become_primary(&mut self) -> bool {
        if self.is_primary() {
            return false;
        }
        self.set(flag::REPLICA, false);
        self.set(flag::PRIMARY, true);
        self.set_primary(None);
        true
    }

    /// Makes it a replica of `primary`.
    pub(crate) fn become_replica(&mut self, primary: Option<NodeId>) {
        self.set(flag::PRIMARY | flag::MIGRATE_TO, false);
        self.set(flag::REPLICA, true);
        self.set_primary(primary);
    }

    pub(super) fn changes(&self) -> u64 {
        self.changes
    }

    /// Returns and resets the change count.
    pub(super) fn take_changes(&mut self) -> u64 {
        core::mem::take(&mut self.changes)
    }
}

fn change<T: PartialEq>(field: &mut T, value: T, changes: &mut u64) {
    if *field != value {
        *field = value;
        *changes += 1;
    }
}
