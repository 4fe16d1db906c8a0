//! The state of one known node.
//!
//! Fields that are saved in nodes.conf or announced to peers change only through setters. These
//! count changes, so callers need not trigger a save, a topology update or a broadcast.

use crate::topology::ClientAddress;
use crate::topology::Progress;
use crate::{Announce, NodeId};
use alloc::string::String;
use machine::{ConnId, Instant, Now, Span, UnixMicros};
use wire::bus::flag;

/// A node's IP address and ports.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct NodeAddress {
    pub(crate) ip: String,
    /// The client port that has the transport of the bus: TLS with `tls-cluster`, else plaintext.
    pub(crate) port: u16,
    pub(crate) bus_port: u16,
    /// The client port of the other transport, or zero.
    pub(crate) other_port: u16,
}

impl NodeAddress {
    /// The plaintext port and the TLS port.
    pub(crate) fn ports(&self, tls_bus: bool) -> (u16, u16) {
        if tls_bus { (self.other_port, self.port) } else { (self.port, self.other_port) }
    }

    /// The inverse of [`NodeAddress::ports`].
    pub(crate) fn set_ports(&mut self, tls_bus: bool, (tcp, tls): (u16, u16)) {
        (self.port, self.other_port) = if tls_bus { (tls, tcp) } else { (tcp, tls) };
    }
}

/// What a node announces in its packet extensions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct NodeLabels {
    pub(crate) hostname: String,
    pub(crate) human_name: String,
    pub(crate) zone: String,
    pub(crate) client: ClientAddress,
    /// The shard ID, if announced.
    pub(crate) shard: Option<NodeId>,
    /// It supports extensions other than the hostname.
    pub(crate) extends: bool,
}

impl NodeLabels {
    /// This node's own values, from `cluster-announce-*`.
    pub(crate) fn of(announce: &Announce) -> Self {
        NodeLabels {
            hostname: announce.hostname.clone(),
            human_name: announce.human_name.clone(),
            zone: announce.zone.clone(),
            client: announce.client.clone(),
            ..NodeLabels::default()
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
    /// When its last PONG arrived, unless that has [disputed](wire::bus::own_flag::DISPUTED) the
    /// slots of this node. Unlike `pong`, gossip does not change it.
    pub(crate) consented: Option<Instant>,
    /// When the last packet arrived from it, on either link.
    pub(crate) last_received: Option<Instant>,
    /// When its last vote request arrived.
    pub(crate) requested_votes: Option<Instant>,
    /// When it last announced that it has restarted, and is loading or has more data.
    pub(crate) restarted_ahead: Option<Instant>,
    pub(crate) failed: Instant,
    /// Since when it has been an orphaned primary.
    pub(crate) orphaned: Option<Instant>,
    /// When its name was last looked up.
    pub(crate) looked_up: Option<Instant>,
}

/// What a node says about itself in [Holdfast's flags](wire::bus::own_flag).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Status {
    /// Its last PONG announced its exit.
    pub(crate) is_leaving: bool,
    /// It is a replica that waits for its primary to restart.
    pub(crate) awaits_restart: bool,
    /// It has saved that it is a replica of its successor.
    pub(crate) has_conceded: bool,
    /// How long its grants last.
    pub(crate) grant_duration: Span,
    /// Its last packet was that of a Redis or Valkey node.
    pub(crate) is_foreign: bool,
    /// It is this node, and has won an external election.
    pub(crate) has_fenced: bool,
    /// It is this node, and has left its shard to be the primary of a new one.
    pub(crate) has_new_shard: bool,
    /// Its shard is elected externally, so no replica gets a vote to replace it.
    pub(crate) is_elected_externally: bool,
}

/// The state of the outbound link to a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum LinkState {
    #[default]
    None,
    /// Connecting since this time.
    Connecting(Instant),
    Up(ConnId, Instant),
}

/// Flags that nodes.conf does not hold.
const TRANSIENT_FLAGS: u16 = flag::MEET | flag::MIGRATE_TO;

/// The fields that are saved in nodes.conf and announced to peers.
#[derive(Clone, Debug)]
struct SavedFields {
    id: NodeId,
    address: NodeAddress,
    label: NodeLabels,
    /// See [`flag`].
    flags: u16,
    primary: Option<NodeId>,
    config_epoch: u64,
    slots: usize,
}

/// A known node of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    saved: SavedFields,
    /// How often these have changed since [`Member::take_changes`].
    changes: u64,
    /// The highest current epoch that it has announced. A packet with a lower one is stale, and was
    /// delayed on the other link.
    pub(crate) announced_epoch: u64,
    /// The same for the [number](wire::bus::HoldfastFields::announcement) of its role and claim,
    /// which also change within an epoch.
    pub(crate) announcement: u64,
    pub(crate) data: Progress,
    pub(crate) boot: Option<u64>,
    /// It supports light packets, which have no full header.
    pub(crate) light: bool,
    pub(crate) times: Times,
    pub(crate) status: Status,
    /// Since when there is [evidence](crate::detection::ExitDetector) that its process has exited.
    pub(crate) exited_at: Option<Instant>,
    pub(crate) link: LinkState,
    /// The IP address of the name that it announces in place of one.
    pub(crate) resolved: Option<core::net::IpAddr>,
}

impl Member {
    pub(crate) fn new(id: NodeId, flags: u16, now: Instant) -> Self {
        Member {
            saved: SavedFields {
                id,
                address: NodeAddress::default(),
                label: NodeLabels::default(),
                flags,
                primary: None,
                config_epoch: 0,
                slots: 0,
            },
            changes: 0,
            announced_epoch: 0,
            announcement: 0,
            data: Progress::default(),
            boot: None,
            light: false,
            times: Times { created: now, ..Times::default() },
            status: Status::default(),
            exited_at: None,
            link: LinkState::None,
            resolved: None,
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.saved.id
    }

    pub(crate) fn address(&self) -> &NodeAddress {
        &self.saved.address
    }

    pub(crate) fn label(&self) -> &NodeLabels {
        &self.saved.label
    }

    pub(crate) fn flags(&self) -> u16 {
        self.saved.flags
    }

    pub(crate) fn is(&self, flags: u16) -> bool {
        self.saved.flags & flags != 0
    }

    pub(crate) fn primary(&self) -> Option<NodeId> {
        self.saved.primary
    }

    pub(crate) fn config_epoch(&self) -> u64 {
        self.saved.config_epoch
    }

    /// How many slots it owns.
    pub(crate) fn slots(&self) -> usize {
        self.saved.slots
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.is(flag::PRIMARY)
    }

    pub(crate) fn is_replica(&self) -> bool {
        self.is(flag::REPLICA)
    }

    /// Whether it is a primary with slots.
    pub(crate) fn is_voter(&self) -> bool {
        self.is_primary() && self.saved.slots > 0
    }

    /// Whether it may have to be named in all gossip.
    pub(crate) fn is_doubtful(&self) -> bool {
        self.is(flag::PFAIL | flag::NO_ADDRESS) || self.has_exited()
    }

    pub(crate) fn has_exited(&self) -> bool {
        self.exited_at.is_some()
    }

    /// Whether it has exited or is marked as failed.
    pub(crate) fn is_down(&self) -> bool {
        self.is(flag::FAIL) || self.has_exited()
    }

    pub(crate) fn was_heard_within(&self, span: Span, now: Instant) -> bool {
        self.times.last_received.is_some_and(|at| now.since(at) < span)
    }

    /// Starts the timeout for a PONG, unless it is running.
    pub(crate) fn await_pong(&mut self, now: Now) {
        if self.times.ping_sent.is_none() {
            (self.times.ping_sent, self.times.ping_wall) = (Some(now.mono), now.wall);
        }
    }

    pub(crate) fn conn(&self) -> Option<ConnId> {
        match self.link {
            LinkState::Up(conn, _) => Some(conn),
            _ => None,
        }
    }
}

/// Setters that count changes.
impl Member {
    /// Sets the ID and returns the old one. Only for [`Members`](super::Members), which indexes
    /// members by ID and counts this change itself.
    pub(super) fn rename(&mut self, id: NodeId) -> NodeId {
        core::mem::replace(&mut self.saved.id, id)
    }

    pub(crate) fn set_address(&mut self, address: NodeAddress) {
        change(&mut self.saved.address, address, &mut self.changes);
    }

    pub(crate) fn set_label(&mut self, label: NodeLabels) {
        change(&mut self.saved.label, label, &mut self.changes);
    }

    pub(crate) fn set_shard(&mut self, shard: Option<NodeId>) {
        change(&mut self.saved.label.shard, shard, &mut self.changes);
    }

    pub(crate) fn set(&mut self, flags: u16, on: bool) {
        let before = self.saved.flags;
        if on {
            self.saved.flags |= flags;
        } else {
            self.saved.flags &= !flags;
        }
        self.changes += u64::from((before ^ self.saved.flags) & !TRANSIENT_FLAGS != 0);
    }

    /// Sets PFAIL without counting a change: an election may follow, and its votes must not queue
    /// behind a save of nodes.conf.
    pub(crate) fn suspect(&mut self) {
        self.saved.flags |= flag::PFAIL;
    }

    pub(crate) fn set_config_epoch(&mut self, epoch: u64) {
        change(&mut self.saved.config_epoch, epoch, &mut self.changes);
    }

    pub(crate) fn set_primary(&mut self, primary: Option<NodeId>) {
        change(&mut self.saved.primary, primary, &mut self.changes);
    }

    /// Only for [`Slots`](crate::ownership::Slots), which tracks slot ownership.
    pub(crate) fn set_slots(&mut self, slots: usize) {
        change(&mut self.saved.slots, slots, &mut self.changes);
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
