//! A connection to a server and its pending requests.

use super::dispatch::OutgoingRequest;
use super::large::LARGE;
use super::login::LoginId;
use super::probe::Step;
use super::reply_queue::RequestId;
use super::resend_buffer::ResendBuffer;
use connector::ConnectAttempt;
use machine::{ConnId, Instant, Out, Span};
use std::collections::VecDeque;
use std::sync::Arc;
use wire::reply_scanner::ReplyScanner;
use wire::request::put_count;

/// The recipient of a reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Recipient {
    /// A client.
    Client(RequestId),
    /// A client whose credentials are being verified.
    Auth(RequestId),
    /// A client whose unknown command is being looked up with COMMAND INFO.
    Lookup(RequestId),
    /// A client whose script returned what looks like a redirect, which is being verified.
    Verify(RequestId),
    /// A client whose request is being checked for [permission](super::permission).
    Permission(RequestId),
    /// A client whose queued command is being checked for permission.
    Queued(RequestId),
    /// The proxy, which has ended such checks with DISCARD.
    Discard,
    /// The clients that wait for a [probe](super::probe).
    Probe(Step),
    /// The slot map refresh of this frontend.
    SlotMap(u16),
    /// The migration check of this frontend's pool.
    Migration(u16),
}

/// A request that awaits its reply.
#[derive(Clone, Debug)]
pub(crate) struct PendingRequest {
    pub(crate) recipient: Recipient,
    /// Its shard; see `Backend`.
    pub(crate) shard: u16,
    /// It may write, so it must not be executed twice.
    pub(crate) writes: bool,
    /// It needs a dedicated connection.
    pub(crate) dedicated: bool,
    /// It may block, so a missing reply does not indicate a server failure.
    pub(crate) blocks: bool,
    /// Number of retries so far.
    pub(crate) tries: u8,
    /// How many connections a server has closed instead of answering it.
    pub(crate) closes: u8,
    /// Number of replies to skip before the final one.
    pub(crate) skip_replies: u32,
    /// For a transaction, [`Framing::before_exec`] and [`Framing::held_back`]; otherwise 0.
    pub(crate) before_exec: u32,
    pub(crate) held_back: u32,
    /// Length of the request.
    pub(crate) len: usize,
    /// Start of the retry timeout, and time of the last send.
    pub(crate) since: Instant,
    pub(crate) sent: Instant,
    /// A large request as it was read. It is sent after the `len` bytes.
    pub(crate) words: Option<Words>,
}

/// How a transaction is sent. If a server refuses MULTI, it runs the commands one by one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Framing {
    /// The number of requests before EXEC.
    pub(crate) before_exec: u32,
    /// The bytes after MULTI, which are sent only once the server has accepted it, because the
    /// client has been told that they are queued. 0: the client gets all of the server's replies.
    pub(crate) held_back: u32,
}

/// The arguments of a request.
pub(crate) type Words = Arc<Vec<Arc<[u8]>>>;

/// Number of MOVED redirects that are followed without delay.
const IMMEDIATE_REDIRECTS: u8 = 4;
/// After this many closed connections, a request may be their cause.
const SUSPICIOUS_CLOSES: u8 = 2;
/// A request that has been at a server this long counts as accepted.
const ACCEPTED_AFTER: Span = Span::secs(1);

impl PendingRequest {
    /// Creates an entry for a request with one reply on a shared connection.
    #[inline]
    pub(crate) fn new(whom: Recipient, sending: &OutgoingRequest<'_>, now: Instant) -> Self {
        PendingRequest {
            recipient: whom,
            shard: sending.shard,
            writes: sending.writes,
            dedicated: false,
            blocks: false,
            tries: 0,
            closes: 0,
            skip_replies: 0,
            before_exec: 0,
            held_back: 0,
            len: sending.request.len(),
            since: now,
            sent: now,
            words: None,
        }
    }

    /// Makes it the entry of a transaction.
    pub(crate) fn of_transaction(self, Framing { before_exec, held_back }: Framing) -> Self {
        PendingRequest { skip_replies: before_exec, before_exec, held_back, ..self }
    }

    /// The number of replies before that to MULTI, or before the only one: 1 after ASKING.
    pub(crate) fn leading_replies(&self) -> u32 {
        self.skip_replies - self.before_exec
    }

    /// Whether a server might close the connection because of its size.
    #[inline]
    pub(crate) fn is_large(&self) -> bool {
        self.len > LARGE || self.words.is_some()
    }

    /// Whether it is retried on a connection of its own, and fails if that is closed too. A server
    /// closes the connection of a reply that exceeds `client-output-buffer-limit`.
    #[inline]
    pub(crate) fn is_suspect(&self) -> bool {
        self.closes >= SUSPICIOUS_CLOSES
    }

    /// Whether it follows a MOVED without a pause.
    pub(crate) fn retries_immediately(&self) -> bool {
        self.tries <= IMMEDIATE_REDIRECTS
    }

    /// Prepares a retry. Time spent blocked at a server does not count towards the retry timeout.
    pub(crate) fn prepare_retry(&mut self, now: Instant) {
        if now.since(self.sent) >= ACCEPTED_AFTER {
            (self.since, self.tries) = (now, 0);
        }
        self.sent = now;
    }
}

/// The client that owns a dedicated connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Owner {
    pub(crate) conn: ConnId,
    pub(crate) generation: u32,
}

/// The state of a server connection.
pub(crate) enum LinkState {
    Connecting(ConnectAttempt),
    /// In the handshake, with the number of outstanding replies.
    Handshake(ConnId, u32),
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
    pub(crate) stage: LinkState,
    pub(crate) extent: ReplyScanner,
    /// Oldest first.
    pub(crate) pending: VecDeque<PendingRequest>,
    pub(crate) resend_buffer: ResendBuffer,
    /// Bytes at the end of `kept` that are sent together at the end of the event-loop iteration.
    pub(crate) unsent: usize,
    /// When data was last received.
    pub(crate) last_received: Instant,
    /// A reply is overdue. Later requests are held, so that another server can get them.
    pub(crate) is_stalled: bool,
    /// It has delivered a reply, so later replies may take the fast path.
    pub(crate) proven: bool,
    /// Its handshake is a PING, for which any reply is accepted.
    pub(crate) is_probing: bool,
    /// It is half-closed once its requests are sent, because the process is about to exit.
    pub(crate) is_half_closing: bool,
    /// The replies skipped so far for the oldest request.
    pub(crate) skipped: Skipped,
    /// Counters for the stats port.
    pub(crate) traffic: Traffic,
    /// `None` if the connection is shared or idle.
    pub(crate) owner: Option<Owner>,
    /// It is a subscriber's pub/sub connection.
    pub(crate) is_pubsub: bool,
    /// Whether it is subscribed to any channel or pattern, and to any shard channel.
    pub(crate) subscribed: [bool; 2],
}

/// The replies that precede the final one of a request.
#[derive(Default)]
pub(crate) struct Skipped {
    pub(crate) count: u32,
    /// The first error among them, which is more specific than the final reply.
    pub(crate) first_error: Option<Vec<u8>>,
    /// Those that the client of a transaction gets.
    pub(crate) replies: Vec<u8>,
}

impl Link {
    /// Queues a request. Returns whether it is the first in this event-loop iteration.
    #[inline]
    pub(crate) fn push(&mut self, expected: PendingRequest, request: &[u8]) -> bool {
        debug_assert_eq!(expected.len, request.len());
        self.resend_buffer.push(request);
        if let Some(words) = &expected.words {
            self.traffic.request_bytes += words.iter().map(|word| word.len() as u64).sum::<u64>();
            self.resend_buffer.unsent_words = Some(Arc::clone(words));
        }
        self.pending.push_back(expected);
        self.unsent += request.len();
        self.traffic.requests += 1;
        self.traffic.request_bytes += request.len() as u64;
        self.unsent == request.len()
    }

    /// Sends the queued requests.
    pub(crate) fn send(&mut self, out: &mut Out) {
        if let (LinkState::Ready(conn), false) = (&self.stage, self.is_stalled) {
            let conn = *conn;
            let kept = self.resend_buffer.all();
            let held_back = self.held_back();
            out.queue(conn, &kept[kept.len() - self.unsent..kept.len() - held_back]);
            self.unsent = held_back;
            if let Some(words) = self.resend_buffer.unsent_words.take() {
                send_words(conn, &words, out);
            }
        }
    }

    /// Records that data has arrived, and sends the requests that were held.
    #[inline]
    pub(crate) fn on_received(&mut self, now: Instant, out: &mut Out) {
        self.last_received = now;
        if std::mem::take(&mut self.is_stalled) {
            self.send(out);
        }
    }

    /// Holds later requests if this is a shared connection that awaits a reply.
    pub(crate) fn stall(&mut self) {
        let is_ready = matches!(self.stage, LinkState::Ready(_)) && self.owner.is_none();
        self.is_stalled = is_ready && self.unsent < self.resend_buffer.len();
    }

    /// The bytes that wait for the reply to MULTI. Such a request has the connection to itself.
    #[inline]
    pub(crate) fn held_back(&self) -> usize {
        let request = self.pending.front();
        let waiting = request.filter(|request| self.skipped.count <= request.leading_replies());
        waiting.map_or(0, |request| request.held_back as usize)
    }

    /// Returns whether replies can take the fast path for shared connections.
    #[inline]
    pub(crate) fn is_plain(&self) -> bool {
        self.proven && self.owner.is_none()
    }

    /// Counts a handshake reply. After the last one, sends the queued requests.
    pub(crate) fn greeted(&mut self, out: &mut Out) {
        let LinkState::Handshake(conn, missing) = self.stage else { return };
        if missing > 1 {
            self.stage = LinkState::Handshake(conn, missing - 1);
        } else {
            self.stage = LinkState::Ready(conn);
            self.send(out);
        }
    }

    /// Removes the oldest request, which has been answered.
    #[inline]
    pub(crate) fn pop_request(&mut self) {
        if let Some(expected) = self.pending.pop_front() {
            self.resend_buffer.consume(expected.len);
        }
    }

    /// Removes and returns all pending requests with their bytes.
    pub(crate) fn drain(&mut self) -> Vec<(PendingRequest, Vec<u8>)> {
        let kept = std::mem::take(&mut self.resend_buffer);
        let mut rest = kept.all();
        let with_bytes = |expected: PendingRequest| {
            let (request, backend) = rest.split_at(expected.len);
            rest = backend;
            (expected, request.to_vec())
        };
        std::mem::take(&mut self.pending).into_iter().map(with_bytes).collect()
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
            true => out.queue_shared(conn, Arc::clone(word), 0..word.len()),
            false => out.queue(conn, word),
        }
        out.queue(conn, b"\r\n");
    }
}
