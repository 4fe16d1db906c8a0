//! A request on its way from a client to a server, and the recipient of its reply.

use super::lanes::Lane;
use crate::resumption::Blocking;
use crate::suspicion::Suspicion;
use machine::{ConnId, Instant, Span};
use std::sync::Arc;
use wire::command::Command;

/// A server closes the connection of a request that exceeds `proto-max-bulk-len` or
/// `client-query-buffer-limit`. This is the lowest value of both, in bytes. A larger request gets a
/// connection to itself, so that only its sender fails.
pub(crate) const LARGE: usize = 1 << 20;

/// Identifies a client. Connection IDs are reused, but not with the same generation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ClientId {
    pub(crate) conn: ConnId,
    pub(crate) generation: u32,
}

/// Identifies the client, request and fragment that a reply belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RequestId {
    pub(crate) client: ClientId,
    /// The request's sequence number.
    pub(crate) number: u32,
    /// The fragment's index.
    pub(crate) part: u32,
}

impl RequestId {
    /// Whether the same client sent this request before `other`.
    pub(crate) fn is_before(self, other: RequestId) -> bool {
        (self.number.wrapping_sub(other.number) as i32) < 0
    }
}

/// The requests of a probe.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ProbeStep {
    Reset,
    ProtectedMode,
    Ping,
}

/// A client's request whose command is known.
#[derive(Clone, Copy)]
pub(crate) struct Request<'r> {
    pub(crate) spec: &'static Command,
    pub(crate) args: &'r [&'r [u8]],
    /// Its encoded form.
    pub(crate) raw: &'r [u8],
}

/// A request that is sent to a server.
pub(crate) struct OutgoingRequest<'r> {
    pub(crate) shard: u16,
    pub(crate) writes: bool,
    pub(crate) request: &'r [u8],
}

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
    /// A client whose request is being checked for permission.
    Permission(RequestId),
    /// A client whose queued command is being checked for permission.
    Queued(RequestId),
    /// The proxy, which has ended such checks with DISCARD.
    Discard,
    /// A tracking client, for which a connection has been opened.
    Tracking(ClientId),
    /// The clients that wait for a probe of this server.
    Probe(u32, ProbeStep),
    /// The slot map refresh, which has asked this server.
    SlotMap(u32),
    /// The shutdown, which has asked a primary to hold its blocking pops.
    PopHold,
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
    /// It stops a script, so it must not wait behind that script on the shared connection.
    pub(crate) overtakes: bool,
    /// The lane of its shared connection.
    pub(crate) lane: Lane,
    /// It is a read that a replica may answer, unless it is retried.
    pub(crate) prefers_replica: bool,
    /// It is a read whose reply is logged, because it must not be repeated after a later write.
    pub(crate) may_precede_write: bool,
    /// Number of retries so far.
    pub(crate) tries: u8,
    /// How many connections a server has closed instead of answering it.
    pub(crate) closes: u8,
    pub(crate) suspicion: Suspicion,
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
    pub(crate) fn new(recipient: Recipient, sending: &OutgoingRequest<'_>, now: Instant) -> Self {
        PendingRequest {
            recipient,
            shard: sending.shard,
            writes: sending.writes,
            dedicated: false,
            blocks: false,
            overtakes: false,
            lane: Lane::QUICK,
            prefers_replica: false,
            may_precede_write: false,
            tries: 0,
            closes: 0,
            suspicion: Suspicion::default(),
            skip_replies: 0,
            before_exec: 0,
            held_back: 0,
            len: sending.request.len(),
            since: now,
            sent: now,
            words: None,
        }
    }

    /// Creates an entry for a request of the proxy itself to a particular server.
    pub(crate) fn query(recipient: Recipient, request: &[u8], now: Instant) -> Self {
        PendingRequest::new(recipient, &OutgoingRequest { shard: 0, writes: false, request }, now)
    }

    /// Makes it the entry of a request that may block.
    pub(crate) fn blocking(self) -> Self {
        PendingRequest { blocks: true, ..self }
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

    /// Prepares a retry. Time spent blocked at a server does not count towards the retry timeout,
    /// but towards the timeout of the request in `bytes`.
    pub(crate) fn prepare_retry(&mut self, bytes: &mut Vec<u8>, now: Instant) {
        let blocking = self.blocks.then(|| Blocking::parse(bytes)).flatten();
        if let Some(shortened) = blocking.and_then(|own| own.shortened(now.since(self.sent))) {
            (self.len, *bytes) = (shortened.len(), shortened);
        }
        if now.since(self.sent) >= ACCEPTED_AFTER {
            self.since = now;
            self.tries = 0;
        }
        self.sent = now;
    }
}
