//! A connection to a server: what was sent over it and is not answered.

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

/// Who waits for a reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Whom {
    /// A client.
    Client(Place),
    /// A client that wants to know whether its password is right.
    Trial(Place),
    /// A client whose command is not in the table: it tells what that command is.
    Lookup(Place),
    /// A client whose script ended with what looks like a redirect: it tells whether that was one.
    Verify(Place),
    /// The clients that wait for a [probe](super::probe).
    Probe(Step),
    /// We do: it tells who owns which slots of the cluster behind this front.
    Front(u16),
    /// We do: it tells whether the pool behind this front has moved.
    Move(u16),
}

/// A request that was sent.
#[derive(Clone, Debug)]
pub(crate) struct Expected {
    pub(crate) whom: Whom,
    /// Which share of the data it is about; see `Behind`.
    pub(crate) spot: u16,
    /// It may change something, and is not sent twice.
    pub(crate) writes: bool,
    /// It needs a connection of its client's own.
    pub(crate) alone: bool,
    /// It may wait for other clients: silence says nothing about its server.
    pub(crate) blocks: bool,
    /// How often it was sent elsewhere.
    pub(crate) tries: u8,
    /// How many replies come before the one that counts.
    pub(crate) passed: u32,
    /// Length of the request.
    pub(crate) len: usize,
    /// Since when it looks for its server, and when it was last sent to one.
    pub(crate) since: Instant,
    pub(crate) sent: Instant,
    /// A large request as it was read. It is sent after the `len` bytes.
    pub(crate) words: Option<Words>,
}

/// The words of a request.
pub(crate) type Words = Arc<Vec<Arc<[u8]>>>;

/// So many times a request follows a MOVED at once.
const HASTE: u8 = 4;
/// A server that has had a request for so long has taken it.
const TAKEN: Span = Span::secs(1);

impl Expected {
    /// A request that has one reply, over a shared connection.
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

    /// It has to be sent again. The time that it has waited at a server was no search for one.
    pub(crate) fn comes_back(&mut self, now: Instant) {
        if now.since(self.sent) >= TAKEN {
            (self.since, self.tries) = (now, 0);
        }
        self.sent = now;
    }
}

/// Whose connection it is, if it is one client's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Owner {
    pub(crate) conn: ConnId,
    pub(crate) birth: u32,
}

/// How far a connection is.
pub(crate) enum Stage {
    Reaching(Reach),
    /// So many replies to its first words are missing.
    Greeting(ConnId, u32),
    Ready(ConnId),
}

/// What has gone over a connection.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Traffic {
    pub(crate) requests: u64,
    pub(crate) request_bytes: u64,
    pub(crate) replies: u64,
    pub(crate) reply_bytes: u64,
}

/// See the module's documentation.
pub(crate) struct Link {
    pub(crate) server: u32,
    pub(crate) login: LoginId,
    pub(crate) stage: Stage,
    pub(crate) extent: Extent,
    /// Oldest first.
    pub(crate) expected: VecDeque<Expected>,
    pub(crate) kept: Kept,
    /// So much of it waits for the turn's end, to be sent in one piece.
    pub(crate) unsent: usize,
    /// When bytes last came.
    pub(crate) heard: Instant,
    /// Something has been answered over it.
    pub(crate) proven: bool,
    /// Its greeting is a PING, to which any reply will do.
    pub(crate) is_probing: bool,
    /// How many replies have come before the one that counts.
    pub(crate) passed: u32,
    /// What has gone over it, for whoever counts.
    pub(crate) traffic: Traffic,
    /// An error among these, which says more than that one does.
    pub(crate) omen: Option<Vec<u8>>,
    /// None: clients share it, or nobody has it.
    pub(crate) owner: Option<Owner>,
    /// What comes over it is for a client that listens.
    pub(crate) streams: bool,
}

impl Link {
    /// Takes a request, to be sent at the turn's end; whether it is the first one of this turn.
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

    /// Sends what has come since the last time.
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

    /// Whether what comes over it are replies to requests of several clients.
    #[inline]
    pub(crate) fn is_plain(&self) -> bool {
        self.proven && self.owner.is_none()
    }

    /// A reply to the first words has come. After the last one, what waited is sent.
    pub(crate) fn greeted(&mut self, out: &mut Out) {
        let Stage::Greeting(conn, missing) = self.stage else { return };
        if missing > 1 {
            self.stage = Stage::Greeting(conn, missing - 1);
        } else {
            self.stage = Stage::Ready(conn);
            self.send(out);
        }
    }

    /// The oldest request has been answered.
    #[inline]
    pub(crate) fn pass(&mut self) {
        if let Some(expected) = self.expected.pop_front() {
            self.kept.pass(expected.len);
        }
    }

    /// Takes what is not answered, each with its bytes.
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
