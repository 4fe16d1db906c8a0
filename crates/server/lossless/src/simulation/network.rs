//! Virtual time, random numbers, and a network that delays and loses messages.

use crate::{Reply, Request};
use machine::{ConnId, Instant, Rng, Span};
use std::collections::BTreeMap;

/// The servers are hosts 0 to 2, and the witnesses the hosts after them.
pub(super) const MAX_SERVERS: usize = 3;
pub(super) const WITNESSES: usize = 5;
pub(super) const HOSTS: usize = MAX_SERVERS + WITNESSES;

/// A message between two hosts, or a timer.
pub(super) enum Message {
    Tick {
        server: usize,
    },
    Fault,
    Inspect,
    Request(Call, Box<Request>),
    /// `None` resets the connection.
    Reply(Call, Option<Box<Reply>>),
    /// The server has closed the connection.
    Close(Call),
    Saved {
        witness: usize,
    },
    Ack(Ack),
}

/// A connection from a server to a witness.
#[derive(Clone, Copy)]
pub(super) struct Call {
    pub(super) server: usize,
    pub(super) witness: usize,
    pub(super) conn: ConnId,
}

impl Call {
    pub(super) fn hosts(self) -> [usize; 2] {
        [self.server, MAX_SERVERS + self.witness]
    }
}

/// A replica's acknowledgement.
#[derive(Clone, Copy)]
pub(super) struct Ack {
    pub(super) primary: usize,
    pub(super) replica: usize,
    pub(super) conn: ConnId,
    pub(super) offset: u64,
}

/// A message with the hosts that it travels between.
type Envelope = (Option<[usize; 2]>, Message);

pub(super) struct Network {
    pub(super) now: Instant,
    /// Some messages are lost or very late, and some disk writes are slow.
    pub(super) is_unreliable: bool,
    rng: Rng,
    /// By time of arrival, and then of sending.
    queue: BTreeMap<(Instant, u32), Envelope>,
    serial: u32,
    cut_until: [[Instant; HOSTS]; HOSTS],
    /// Fixed for a run, so that a retry does not succeed merely because replies change order.
    latency: [Span; HOSTS],
}

impl Network {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        Network {
            now: Instant(0),
            is_unreliable: rng.below(2) == 0,
            latency: [(); HOSTS].map(|()| Span::micros(100 + rng.below(15_000))),
            rng,
            queue: BTreeMap::new(),
            serial: 0,
            cut_until: Default::default(),
        }
    }

    /// Delivers a message to the host that sent it.
    pub(super) fn schedule(&mut self, delay: Span, message: Message) {
        self.enqueue(delay, None, message);
    }

    pub(super) fn send(&mut self, hosts: [usize; 2], message: Message) {
        if !self.connects(hosts) || self.is_unreliable && self.one_in(100) {
            return;
        }
        let jitter = if self.is_unreliable && self.one_in(20) { 1000 } else { 1 };
        let delay = self.latency[hosts[0]].0 + self.latency[hosts[1]].0 + self.up_to_ms(jitter).0;
        self.enqueue(Span(delay), Some(hosts), message);
    }

    fn enqueue(&mut self, delay: Span, hosts: Option<[usize; 2]>, message: Message) {
        self.serial += 1;
        self.queue.insert((self.now + delay, self.serial), (hosts, message));
    }

    /// Advances the time to the next message that arrives.
    pub(super) fn receive(&mut self) -> Message {
        loop {
            let ((at, _), (hosts, message)) = self.queue.pop_first().expect("timers are renewed");
            self.now = at;
            if hosts.is_none_or(|hosts| self.connects(hosts)) {
                return message;
            }
        }
    }

    pub(super) fn connects(&self, [a, b]: [usize; 2]) -> bool {
        self.cut_until[a][b] <= self.now
    }

    pub(super) fn cut(&mut self, [a, b]: [usize; 2], until: Instant) {
        (self.cut_until[a][b], self.cut_until[b][a]) = (until, until);
    }

    /// Cuts every link between hosts on different sides.
    pub(super) fn partition(&mut self, sides: [bool; HOSTS], until: Instant) {
        for a in 0..HOSTS {
            for b in (0..a).filter(|b| sides[a] != sides[*b]) {
                self.cut([a, b], until);
            }
        }
    }

    pub(super) fn heal(&mut self) {
        (self.cut_until, self.is_unreliable) = (Default::default(), false);
    }

    pub(super) fn new_conn(&mut self) -> ConnId {
        self.serial += 1;
        ConnId(self.serial)
    }

    pub(super) fn random(&mut self) -> u64 {
        self.rng.next_u64()
    }

    /// A number below `count`.
    pub(super) fn pick(&mut self, count: usize) -> usize {
        self.rng.below(count as u64) as usize
    }

    pub(super) fn one_in(&mut self, count: usize) -> bool {
        self.pick(count) == 0
    }

    pub(super) fn up_to_ms(&mut self, limit: u64) -> Span {
        Span(self.rng.below(Span::millis(limit).0))
    }
}
