//! The simulated TCP network: links, connections and packets.

use crate::world::HostId;
use machine::{ConnId, NetError, Token};
use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::net::SocketAddr;

/// How much of a stream may be under way or unread at the other end, in bytes.
pub(crate) const WINDOW: usize = 1 << 20;
/// As in TCP, a receiver reports free space in steps and not after every read.
const WINDOW_UPDATE: usize = WINDOW / 16;

/// After how many nanoseconds a lost packet is first sent again. The time doubles with each loss.
pub(crate) const FIRST_RETRANSMISSION: u64 = 200_000_000;

/// How a link between two hosts behaves, in one direction.
#[derive(Clone, Copy, Debug)]
pub struct Link {
    /// How long a packet takes, in nanoseconds.
    pub latency: u64,
    /// Maximum random extra delay per packet, which reorders packets of different connections.
    pub jitter: u64,
    /// Bytes a second; none: no limit.
    pub bandwidth: Option<u64>,
    /// The percentage of packets that are lost, and so delayed until they are sent again.
    pub loss: u64,
}

/// Names a stream.
pub(crate) type StreamId = u64;

/// What a packet carries.
pub(crate) enum Packet {
    Syn,
    SynAck,
    Refused,
    Data(Vec<u8>),
    /// The receiver has taken so many bytes.
    WindowUpdate(usize),
    Fin,
    Reset,
    /// A reset from a kernel that does not know the connection. It is not ordered after earlier
    /// packets, some of which may be lost for good.
    Unknown,
}

/// A packet in flight from end `from` of a connection.
pub(crate) struct InFlight {
    pub(crate) stream: StreamId,
    pub(crate) from: usize,
    /// Sequence number in that direction.
    pub(crate) number: u64,
    pub(crate) packet: Packet,
}

/// The owner of one end of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Holder {
    /// Nobody yet: a connect under way.
    Nobody,
    /// The process, its incarnation and its connection ID.
    Process(u32, u32, ConnId),
    /// Closed by its process or for it.
    Closed,
    /// Its host lost power without notifying the peer.
    Vanished,
}

pub(crate) struct End {
    pub(crate) host: HostId,
    pub(crate) holder: Holder,
    pub(crate) address: SocketAddr,
    /// Arrived and not read.
    pub(crate) received: Vec<u8>,
    pub(crate) finished: bool,
    pub(crate) failed: Option<NetError>,
    /// How much may still be sent from here.
    pub(crate) space: usize,
    /// Bytes read here since the last window update.
    unreported: usize,
    /// The number of the next packet from here.
    sent: u64,
    /// The number of the next packet to be taken here.
    expected: u64,
    early: BTreeMap<u64, Packet>,
    /// When the last packet from here arrives.
    last_arrival: u64,
    /// A packet to here found the host down.
    pub(crate) lost: bool,
    /// After a close, the kernel forgets the connection and retransmits nothing.
    pub(crate) resets_on_close: bool,
}

pub(crate) struct Stream {
    pub(crate) ends: [End; 2],
    /// The connecting machine's name for it.
    pub(crate) token: Token,
    /// Whether the connecting machine uses TLS. Nothing is encrypted.
    pub(crate) tls: bool,
}

impl End {
    pub(crate) fn new(host: HostId, holder: Holder, address: SocketAddr) -> Self {
        End {
            host,
            holder,
            address,
            received: Vec::new(),
            finished: false,
            failed: None,
            space: WINDOW,
            unreported: 0,
            sent: 0,
            expected: 0,
            early: BTreeMap::new(),
            last_arrival: 0,
            lost: false,
            resets_on_close: false,
        }
    }

    /// Receives a packet and returns those that can now be delivered in order.
    pub(crate) fn arrive(
        &mut self,
        number: u64,
        packet: Packet,
    ) -> impl Iterator<Item = Packet> + use<> {
        let mut first = None;
        if number == self.expected {
            self.expected += 1;
            first = Some(packet);
        } else {
            self.early.insert(number, packet);
        }
        let mut following = Vec::new();
        while let Some(packet) = self.early.remove(&self.expected) {
            self.expected += 1;
            following.push(packet);
        }
        first.into_iter().chain(following)
    }

    /// The process has read so many bytes. Returns the window update to send, if one is due.
    pub(crate) fn read(&mut self, bytes: usize) -> Option<Packet> {
        self.unreported += bytes;
        (self.unreported >= WINDOW_UPDATE)
            .then(|| Packet::WindowUpdate(mem::take(&mut self.unreported)))
    }

    /// Whether anything at all has come from the other end.
    pub(crate) fn has_received(&self) -> bool {
        self.expected > 0
    }

    /// The number of the next packet from here, and when it arrives: not before the one before.
    pub(crate) fn depart(&mut self, arrival: u64) -> (u64, u64) {
        self.sent += 1;
        self.last_arrival = self.last_arrival.max(arrival);
        (self.sent - 1, self.last_arrival)
    }
}

/// All streams and links.
#[derive(Default)]
pub(crate) struct Network {
    pub(crate) streams: BTreeMap<StreamId, Stream>,
    pub(crate) next: StreamId,
    pub(crate) links: BTreeMap<(HostId, HostId), Link>,
    pub(crate) cuts: BTreeSet<(HostId, HostId)>,
    /// Packets that wait for a cut to heal.
    pub(crate) stalled: Vec<InFlight>,
    pub(crate) listeners: BTreeMap<SocketAddr, (u32, u32, Token, bool)>,
    pub(crate) next_port: u16,
}

impl Network {
    pub(crate) fn add(&mut self, stream: Stream) -> StreamId {
        self.next += 1;
        self.streams.insert(self.next, stream);
        self.next
    }

    /// Where a stream's packets from end `from` go: source host, target host.
    pub(crate) fn route(&self, stream: StreamId, from: usize) -> Option<(HostId, HostId)> {
        let ends = &self.streams.get(&stream)?.ends;
        Some((ends[from].host, ends[1 - from].host))
    }

    /// Whether a packet that a cut has stopped is lost for good. A reset is not, because the next
    /// keepalive probe of the peer would cause another.
    pub(crate) fn is_abandoned(&self, flight: &InFlight) -> bool {
        let sender = self.streams.get(&flight.stream).map(|stream| &stream.ends[flight.from]);
        sender.is_some_and(|end| end.resets_on_close && end.holder == Holder::Closed)
            && !matches!(flight.packet, Packet::Unknown)
    }

    /// A port for one end of a connection.
    pub(crate) fn port(&mut self) -> u16 {
        self.next_port = if self.next_port < 32768 { 32768 } else { self.next_port + 1 };
        if self.next_port > 60999 {
            self.next_port = 32768;
        }
        self.next_port
    }

    /// Forgets a stream of which neither end is held.
    pub(crate) fn sweep(&mut self, stream: StreamId) {
        let gone = |end: &End| matches!(end.holder, Holder::Closed);
        if self.streams.get(&stream).is_some_and(|s| s.ends.iter().all(gone)) {
            self.streams.remove(&stream);
        }
    }
}
