//! The connections of the cluster bus.

mod stats;

pub use stats::BusStats;

use crate::NodeId;
use crate::admission::{Handshake, HeldPackets};
use crate::members::MemberKey;
use crate::message::PacketFilter;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::IpAddr;
use machine::{ConnId, Instant, Now, Peer, Token, UnixMicros};

/// The first token of the control plane, which is that of the bus listener.
pub const TOKENS: u64 = 1 << 40;
pub(crate) const LISTENER: Token = Token(TOKENS);

/// A bus connection.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    /// The peer of an outbound link; `None` for an inbound link.
    pub(crate) to: Option<MemberKey>,
    /// The ID that the peer of an inbound link has announced.
    pub(crate) from: Option<NodeId>,
    /// The peer has sent a Holdfast header. It may not be a member yet.
    pub(crate) is_holdfast: bool,
    pub(crate) remote: Option<IpAddr>,
    pub(crate) local: Option<IpAddr>,
    /// When it was established, in wall-clock time.
    pub(crate) since: UnixMicros,
    /// The same in monotonic time.
    pub(crate) established: Instant,
    /// An invalid packet has been logged; later ones are not.
    pub(crate) logged_invalid: bool,
    /// Whether it uses TLS. This differs from `tls-cluster` for a while after that has changed.
    pub(crate) tls: bool,
    /// It carries only one PING, to the host name of this member.
    pub(crate) scouts_for: Option<MemberKey>,
    /// The peer's release knows the handshake.
    pub(crate) can_authenticate: bool,
    pub(crate) handshake: Handshake,
    pub(crate) held: HeldPackets,
}

/// Which port of a member is probed to check whether its process has exited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Probe {
    Bus,
    Clients,
    /// The bus port, to replace a link that was opened before `tls-cluster` changed.
    Replacement,
    /// The bus port at the address of its host name, or the lookup of that.
    Name,
}

/// A connection attempt in progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ConnectAttempt {
    pub(crate) to: MemberKey,
    pub(crate) port: Probe,
}

/// All connections of the bus.
#[derive(Debug, Default)]
pub(crate) struct Links {
    /// A peer has connected since the start, and so has shown this node its own address.
    pub(crate) has_seen_own_address: bool,
    pub(crate) open: BTreeMap<ConnId, Link>,
    /// The inbound links whose peers were unknown at the last accept. Some may have closed since.
    pub(crate) unidentified: Vec<ConnId>,
    pub(crate) attempts: BTreeMap<Token, ConnectAttempt>,
    pub(crate) count: u64,
    pub(crate) traffic: BusStats,
    pub(crate) flow: Flow,
    /// The packets that DEBUG has asked to drop.
    pub(crate) filter: PacketFilter,
}

impl Link {
    pub(crate) fn new(now: Now, to: Option<MemberKey>, peer: &Peer, tls: bool) -> Link {
        let (remote, local) = match peer {
            Peer::Tcp { remote, local } => (Some(remote.ip()), Some(local.ip())),
            Peer::Unix { .. } => (None, None),
        };
        Link {
            is_holdfast: false,
            to,
            from: None,
            remote,
            local,
            since: now.wall,
            established: now.mono,
            logged_invalid: false,
            tls,
            scouts_for: None,
            can_authenticate: false,
            handshake: Handshake::Idle,
            held: HeldPackets::default(),
        }
    }

    pub(crate) fn is_opened_here(&self) -> bool {
        self.to.is_some() || self.scouts_for.is_some()
    }
}

impl Links {
    pub(crate) fn get(&self, conn: ConnId) -> Option<&Link> {
        self.open.get(&conn)
    }

    pub(crate) fn is_scout(&self, conn: ConnId) -> bool {
        self.get(conn).is_some_and(|link| link.scouts_for.is_some())
    }

    /// Iterates over the open links.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (ConnId, &Link)> {
        self.open.iter().map(|(conn, link)| (*conn, link))
    }

    /// Whether a member has a link to us.
    pub(crate) fn any_from(&self, id: NodeId) -> bool {
        self.open.values().any(|link| link.from == Some(id))
    }

    /// Whether a connection attempt to the member's bus port is in progress.
    pub(crate) fn is_probed(&self, key: MemberKey) -> bool {
        self.attempts.values().any(|call| *call == ConnectAttempt { to: key, port: Probe::Bus })
    }

    /// Abandons all attempts to connect, or those of one kind to one member.
    pub(crate) fn abandon_attempts(&mut self, only: Option<(MemberKey, Probe)>) {
        self.attempts.retain(|_, call| only.is_some_and(|only| only != (call.to, call.port)));
    }

    /// Records the peer ID of an inbound link. Returns whether it has changed.
    pub(crate) fn set_peer_id(&mut self, conn: ConnId, id: NodeId) -> bool {
        let link = self.open.get_mut(&conn).filter(|link| link.to.is_none());
        link.is_some_and(|link| link.from.replace(id) != Some(id))
    }

    pub(crate) fn token(&mut self, to: MemberKey, port: Probe) -> Token {
        self.count += 1;
        let token = Token(TOKENS + self.count);
        self.attempts.insert(token, ConnectAttempt { to, port });
        token
    }
}

/// Flow control between the control plane and the data plane, in bytes.
#[derive(Debug, Default)]
pub(crate) struct Flow {
    /// Put on the links since the last report.
    pub(crate) forwarded: u64,
    /// Queued on the links, according to that report.
    pub(crate) queued: u64,
    /// The most that was queued in the previous period and in this one, and when this one began.
    pub(crate) peaks: [u64; 2],
    pub(crate) since: Instant,
    /// Received from other nodes, and not reported as delivered.
    pub(crate) undelivered: u64,
    /// Messages are being dropped, which has been logged.
    pub(crate) is_dropping: bool,
}
