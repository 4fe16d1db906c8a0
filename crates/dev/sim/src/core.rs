//! State shared by all simulated processes: time, RNG, event queue, network and disks.

use crate::clock::MonotonicClock;
use crate::disk::Disk;
use crate::file_queues::LogSync;
use crate::network::{Holder, InFlight, Link, Network, Packet, StreamId};
use crate::process::Incoming;
use crate::queue::Queue;
use crate::rng::SimRng;
use crate::transcript::Entry;
use crate::world::HostId;
use machine::{Address, AnyMessage, FileOp, Now, Span, Ticket, UnixMicros};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// The wall clock when a world begins: 2026-01-01.
const EPOCH: u64 = 1_767_225_600_000_000;
/// Virtual time at the start. Nonzero, so that state machines can subtract from it.
pub(crate) const START_TIME: u64 = 1_000_000_000;

/// How a host treats inbound connections from other hosts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum InboundPolicy {
    /// Connections reach the listening process.
    #[default]
    Open,
    /// Inbound connections are refused, as by a broken port forwarder. Outbound ones still work.
    Shut,
    /// Every connection is accepted, then closed if no process listens, as by a proxy.
    Answered,
}

pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) ip: IpAddr,
    /// What names resolve to on this host, if not to the hosts of those names.
    pub(crate) dns: BTreeMap<String, Vec<IpAddr>>,
    pub(crate) inbound: InboundPolicy,
    pub(crate) up: bool,
    pub(crate) disk: Disk,
    pub(crate) clock: MonotonicClock,
    /// How far its wall clock is off, in microseconds.
    pub(crate) wall_offset: i64,
    /// Bytes it has sent to other hosts, by the port that accepted the connection.
    pub(crate) sent: BTreeMap<u16, u64>,
    /// The real time that its processes have run, once that is measured.
    pub(crate) cpu: Option<Duration>,
}

/// A scheduled simulator event.
pub(crate) enum SimEvent {
    /// A process runs one event-loop iteration.
    Turn { process: u32, life: u32 },
    /// A packet arrives.
    Packet(InFlight),
    /// A file operation ends.
    File { process: u32, life: u32, ticket: Ticket, op: FileOp },
    /// A sync of a log begins or ends.
    LogSync { process: u32, life: u32, ticket: Ticket, sync: LogSync },
    /// An event is delivered to a process.
    Deliver { process: u32, life: Option<u32>, what: Incoming },
    /// A message arrives from another state machine, unless the sending incarnation has died.
    Message { from: Address, life: u32, to: Address, message: AnyMessage },
    /// A connection attempt times out.
    ConnectTimeout(StreamId),
}

pub(crate) struct Core {
    pub(crate) time: u64,
    pub(crate) queue: Queue<SimEvent>,
    pub(crate) rng: SimRng,
    pub(crate) hosts: Vec<Host>,
    pub(crate) network: Network,
    pub(crate) transcript: Vec<Entry>,
    /// Arrival time of the last message between two state machines, to keep messages in order.
    pub(crate) last_message_arrival: BTreeMap<(Address, Address), u64>,
    /// Range of the message delay, in nanoseconds.
    pub(crate) message_delay: (u64, u64),
    /// Range of the time that a job takes, in nanoseconds.
    pub(crate) job_time: (u64, u64),
    /// See [`machine::Out::time_slice`].
    pub(crate) time_slice: Span,
    /// Groups of state machines that exit together.
    pub(crate) process_groups: Vec<Vec<u32>>,
    /// Seed for generators that are independent of `rng`.
    pub(crate) seed: u64,
    /// Power fails right after the current event.
    pub(crate) crash_pending: bool,
}

impl Core {
    pub(crate) fn new(seed: u64) -> Self {
        Core {
            time: START_TIME,
            queue: Queue::new(),
            rng: SimRng::new(seed),
            hosts: Vec::new(),
            network: Network::default(),
            transcript: Vec::new(),
            last_message_arrival: BTreeMap::new(),
            message_delay: (1_000, 50_000),
            job_time: (10_000, 200_000),
            time_slice: Span::millis(2),
            process_groups: Vec::new(),
            seed,
            crash_pending: false,
        }
    }

    /// Both clocks, as `host` shows them.
    pub(crate) fn now(&self, host: HostId) -> Now {
        let wall = (EPOCH + self.time / 1000).saturating_add_signed(self.hosts[host.0].wall_offset);
        Now { mono: self.hosts[host.0].clock.read(self.time), wall: UnixMicros(wall) }
    }

    pub(crate) fn schedule(&mut self, at: u64, what: SimEvent) {
        self.queue.push(at.max(self.time), what);
    }

    pub(crate) fn record(&mut self, host: Option<HostId>, text: String) {
        let host = host.map_or_else(String::new, |h| self.hosts[h.0].name.clone());
        self.transcript.push(Entry { time: self.time, host, text });
    }

    /// Returns the link between two hosts. Its latency is chosen at random on first use.
    pub(crate) fn link(&mut self, from: HostId, to: HostId) -> &mut Link {
        let rng = &mut self.rng;
        self.network.links.entry((from, to)).or_insert_with(|| {
            let latency = if from == to {
                rng.between(5_000, 20_000)
            } else {
                rng.between(50_000, 1_000_000)
            };
            Link { latency, jitter: 0, bandwidth: None, loss: 0 }
        })
    }

    /// Sends a packet from end `from` of a stream.
    pub(crate) fn transmit(&mut self, stream: StreamId, from: usize, packet: Packet) {
        let Some((source, target)) = self.network.route(stream, from) else { return };
        let link = *self.link(source, target);
        let jitter = if link.jitter > 0 { self.rng.between(0, link.jitter) } else { 0 };
        let size = if let Packet::Data(bytes) = &packet { bytes.len() as u64 } else { 0 };
        if source != target {
            let port = self.network.streams[&stream].ends[1].address.port();
            *self.hosts[source.0].sent.entry(port).or_default() += size;
        }
        let transfer = link.bandwidth.map_or(0, |b| size * 1_000_000_000 / b.max(1));
        let mut arrival = self.time + link.latency + jitter + transfer;
        let mut timeout = crate::network::FIRST_RETRANSMISSION;
        while link.loss > 0 && self.rng.between(0, 100) < link.loss {
            arrival += timeout;
            timeout *= 2;
        }
        let Some(stream_state) = self.network.streams.get_mut(&stream) else { return };
        let (number, arrival) = stream_state.ends[from].depart(arrival);
        self.schedule(arrival, SimEvent::Packet(InFlight { stream, from, number, packet }));
    }

    /// The kernel closes an end for its process.
    pub(crate) fn close_end(&mut self, stream: StreamId, side: usize) {
        let Some(state) = self.network.streams.get_mut(&stream) else { return };
        let end = &mut state.ends[side];
        end.holder = Holder::Closed;
        // As real kernels do: unread input makes the end a reset.
        let unread = !std::mem::take(&mut end.received).is_empty();
        let last = match unread {
            _ if end.resets_on_close => Packet::Unknown,
            true => Packet::Reset,
            false => Packet::Fin,
        };
        if end.failed.is_none() {
            self.transmit(stream, side, last);
        }
        self.network.sweep(stream);
    }
}
