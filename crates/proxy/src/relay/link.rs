//! A connection to a server and its pending requests.

use super::dispatch::Sending;
use super::kept::Kept;
use super::large::LARGE;
use super::line::Place;
use super::login::LoginId;
use super::probe::Step;
use client::Reach;
use machine::{ConnId, Instant, Out, Span};
use std::collections::VecDeque;
use std::sync::Arc;
use wire::extent::Extent;
use wire::request::put_count;

/// The recipient of a reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Whom {
    /// A client.
    Client(Place),
    /// A client whose credentials are being verified.
    Trial(Place),
    /// A client whose unknown command is being looked up with COMMAND INFO.
    Lookup(Place),
    /// A client whose script returned what looks like a redirect, which is being verified.
    Verify(Place),
    /// The clients that wait for a [probe](super::probe).
    Probe(Step),
    /// The slot map refresh of this frontend.
    Front(u16),
    /// The migration check of this frontend's pool.
    Move(u16),
}

/// A request that awaits its reply.
#[derive(Clone, Debug)]
pub(crate) struct Expected {
    pub(crate) whom: Whom,
    /// Its shard; see `Behind`.
    pub(crate) spot: u16,
    /// It may write, so it must not be executed twice.
    pub(crate) writes: bool,
    /// It needs a dedicated connection.
    pub(crate) alone: bool,
    /// It may block, so a missing reply does not indicate a server failure.
    pub(crate) blocks: bool,
    /// Number of retries so far.
    pub(crate) tries: u8,
    /// Number of replies to skip before the final one.
    pub(crate) passed: u32,
    /// Length of the request.
    pub(crate) len: usize,
    /// Start of the retry timeout, and time of the last send.
    pub(crate) since: Instant,
    pub(crate) sent: Instant,
    /// A large request as it was read. It is sent after the `len` bytes.
    pub(crate) words: Option<Words>,
}

/// The arguments of a request.
pub(crate) type Words = Arc<Vec<Arc<[u8]>>>;

/// Number of MOVED redirects that are followed without delay.
const HASTE: u8 = 4;
/// A request that has been at a server this long counts as accepted.
const TAKEN: Span = Span::secs(1);

impl Expected {
    /// Creates an entry for a request with one reply on a shared connection.
    #[inline]
    pub(crate) fn new(whom: Whom, sending: &Sending<'_>, now: Instant) -> Self {
        Expected {
            whom,
            spot: sending.spot,
            writes: sending.writes,
            alone: false,
            blocks: false,
            tries: 0,
            passed: 0,
            len: sending.request.len(),
            since: now,
            sent: now,
            words: None,
        }
    }

    /// Whether a server might close the connection because of its size.
    #[inline]
    pub(crate) fn is_large(&self) -> bool {
        self.len > LARGE || self.words.is_some()
    }

    /// Whether it follows a MOVED without a pause.
    pub(crate) fn is_hasty(&self) -> bool {
        self.tries <= HASTE
    }

    /// Prepares a retry. Time spent blocked at a server does not count towards the retry timeout.
    pub(crate) fn comes_back(&mut self, now: Instant) {
        if now.since(self.sent) >= TAKEN {
            (self.since, self.tries) = (now, 0);
        }
        self.sent = now;
    }
}

/// The client that owns a dedicated connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Owner {
    pub(crate) conn: ConnId,
    pub(crate) birth: u32,
}

/// The state of a server connection.
pub(crate) enum Stage {
    Reaching(Reach),
    /// In the handshake, with the number of outstanding replies.
    Greeting(ConnId, u32),
    Ready(ConnId),
}

/// Traffic counters of a connection.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Traffic {
    pub(crate) requests: u64,
    pub(crate) request_bytes: u64,
    pub(crate) replies: u64,
    pub(crate) reply_bytes: u64,
}

/// A connection to a server.
pub(crate) struct Link {
    pub(crate) server: u32,
    pub(crate) login: LoginId,
    pub(crate) stage: Stage,
    pub(crate) extent: Extent,
    /// Oldest first.
    pub(crate) expected: VecDeque<Expected>,
    pub(crate) kept: Kept,
    /// Bytes at the end of `kept` that are sent together at the end of the event-loop iteration.
    pub(crate) unsent: usize,
    /// When data was last received.
    pub(crate) heard: Instant,
    /// It has delivered a reply, so later replies may take the fast path.
    pub(crate) proven: bool,
    /// Its handshake is a PING, for which any reply is accepted.
    pub(crate) is_probing: bool,
    /// Number of replies skipped so far for the oldest request.
    pub(crate) passed: u32,
    /// Counters for the stats port.
    pub(crate) traffic: Traffic,
    /// The first error among the skipped replies, which is more specific than the final reply.
    pub(crate) omen: Option<Vec<u8>>,
    /// `None` if the connection is shared or idle.
    pub(crate) owner: Option<Owner>,
    /// It is a subscriber's pub/sub connection.
    pub(crate) streams: bool,
}

impl Link {
    /// Queues a request. Returns whether it is the first in this event-loop iteration.
    #[inline]
    pub(crate) fn push(&mut self, expected: Expected, request: &[u8]) -> bool {
        debug_assert_eq!(expected.len, request.len());
        self.kept.push(request);
        if let Some(words) = &expected.words {
            self.traffic.request_bytes += words.iter().map(|word| word.len() as u64).sum::<u64>();
            self.kept.unsent_words = Some(Arc::clone(words));
        }
        self.expected.push_back(expected);
        self.unsent += request.len();
        self.traffic.requests += 1;
        self.traffic.request_bytes += request.len() as u64;
        self.unsent == request.len()
    }

    /// Sends the queued requests.
    pub(crate) fn send(&mut self, out: &mut Out) {
        if let Stage::Ready(conn) = self.stage {
            let kept = self.kept.all();
            out.queue(conn, &kept[kept.len() - self.unsent..]);
            self.unsent = 0;
            if let Some(words) = self.kept.unsent_words.take() {
                send_words(conn, &words, out);
            }
        }
    }

    /// Returns whether replies can take the fast path for shared connections.
    #[inline]
    pub(crate) fn is_plain(&self) -> bool {
        self.proven && self.owner.is_none()
    }

    /// Counts a handshake reply. After the last one, sends the queued requests.
    pub(crate) fn greeted(&mut self, out: &mut Out) {
        let Stage::Greeting(conn, missing) = self.stage else { return };
        if missing > 1 {
            self.stage = Stage::Greeting(conn, missing - 1);
        } else {
            self.stage = Stage::Ready(conn);
            self.send(out);
        }
    }

    /// Removes the oldest request, which has been answered.
    #[inline]
    pub(crate) fn pass(&mut self) {
        if let Some(expected) = self.expected.pop_front() {
            self.kept.pass(expected.len);
        }
    }

    /// Removes and returns all pending requests with their bytes.
    pub(crate) fn drain(&mut self) -> Vec<(Expected, Vec<u8>)> {
        let kept = std::mem::take(&mut self.kept);
        let mut rest = kept.all();
        let with_bytes = |expected: Expected| {
            let (request, behind) = rest.split_at(expected.len);
            rest = behind;
            (expected, request.to_vec())
        };
        std::mem::take(&mut self.expected).into_iter().map(with_bytes).collect()
    }
}

#[cold]
fn send_words(conn: ConnId, words: &[Arc<[u8]>], out: &mut Out) {
    let mut count = Vec::new();
    put_count(words.len(), &mut count);
    out.queue(conn, &count);
    for word in words {
        out.queue(conn, format!("${}\r\n", word.len()).as_bytes());
        match word.len() > LARGE {
            true => out.chunk(conn, Arc::clone(word), 0..word.len()),
            false => out.queue(conn, word),
        }
        out.queue(conn, b"\r\n");
    }
}
