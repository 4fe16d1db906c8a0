//! A connection to a server and its pending requests.

use super::link_log::LinkLog;
use super::resend_buffer::ResendBuffer;
use crate::pools::stats::ServerStats;
use crate::relay::login::LoginId;
use crate::relay::merge::is_error;
use crate::relay::request::{ClientId, LARGE, PendingRequest, Recipient, RequestId, Words};
use crate::suspicion::FATAL_REQUEST;
use connector::ConnectAttempt;
use machine::{ConnId, Instant, NetError, Out, Span};
use std::collections::VecDeque;
use std::sync::Arc;
use wire::number;
use wire::reply_scanner::ReplyScanner;
use wire::request::put_count;

/// A reply that announces more than this is not allocated in advance.
const MAX_ANNOUNCED: usize = u32::MAX as usize;

/// A part of a long reply has at least this many bytes.
const MIN_PART: usize = 48 << 10;

/// The state of a server connection.
pub(super) enum LinkState {
    Connecting(ConnectAttempt),
    /// In the handshake, with the number of outstanding replies.
    Handshake(ConnId, u32),
    /// Its handshake is a PING, for which any reply is accepted.
    Pinging(ConnId),
    Ready(ConnId),
    Disconnected,
}

const CLOSED_REPEATEDLY: &[u8] =
    b"-ERR The server closes the connection instead of answering this request: its reply may \
    exceed client-output-buffer-limit or maxmemory-clients\r\n";

/// How a connection has ended.
#[derive(Clone, Copy)]
struct Loss {
    why: Option<NetError>,
    at: Instant,
    was_ready: bool,
    /// The server has refused a connection since, or this one.
    is_crash: bool,
    /// How many of the link's requests the server may have got, including the answered ones.
    sent_requests: u64,
}

/// A connection to a server. Its frontend and login never change, and its server only while it
/// [reattaches](super::reattachment).
pub(crate) struct Link {
    pub(crate) server: u32,
    pub(crate) front: u16,
    pub(crate) login: LoginId,
    pub(super) state: LinkState,
    /// `None` if the connection is shared or idle.
    pub(super) owner: Option<ClientId>,
    pub(super) log: LinkLog,
    loss: Option<Loss>,
    /// Counters for the stats port.
    requests: u64,
    request_bytes: u64,
    replies: u64,
    reply_bytes: u64,
    scanner: ReplyScanner,
    /// The beginning of a long reply.
    parts: Vec<Arc<[u8]>>,
    /// Oldest first.
    pending: VecDeque<PendingRequest>,
    resend_buffer: ResendBuffer,
    /// Bytes at the end of `resend_buffer` that are sent at the end of the event-loop iteration.
    unsent: usize,
    /// A large request that is to be sent after those bytes.
    unsent_words: Option<Words>,
    last_received: Instant,
    /// When it was last [tested](Link::probe_if_silent).
    last_probed: Instant,
    /// A reply is overdue. Later requests are held, so that another server can get them.
    is_stalled: bool,
    /// It has delivered a reply, so later replies may take the fast path.
    is_proven: bool,
    /// It is half-closed once its requests are sent, because the process is about to exit.
    is_half_closing: bool,
    /// The replies skipped so far for the oldest request.
    skipped: Skipped,
    /// `None` unless it is a subscriber's pub/sub connection.
    subscriptions: Option<Subscriptions>,
}

#[derive(Default)]
struct Subscriptions {
    has_channels_or_patterns: bool,
    has_shard_channels: bool,
    /// When the unanswered PING was sent that tests the idle connection.
    pinged: Option<Instant>,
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

/// What a reply means for the subscription command that a connection awaits.
pub(crate) enum SubscriptionReply {
    /// A confirmation or a message, for the subscriber.
    Forward,
    /// An error, which is kept until the command is fully answered.
    Kept,
    /// The command is fully answered. `error` is empty if it has succeeded.
    Done { error: Vec<u8>, is_subscribed: bool },
}

/// A request whose connection was lost.
pub(crate) struct LostRequest {
    pub(crate) pending: PendingRequest,
    pub(crate) bytes: Vec<u8>,
    /// It is a write that the server may have executed.
    pub(crate) is_in_doubt: bool,
    /// Its reply, if it seems to be the cause of the loss.
    pub(crate) blame: Option<&'static [u8]>,
}

impl Link {
    pub(super) fn new(server: u32, front: u16, login: LoginId, attempt: ConnectAttempt) -> Self {
        Link {
            server,
            front,
            login,
            state: LinkState::Connecting(attempt),
            owner: None,
            log: LinkLog::default(),
            loss: None,
            requests: 0,
            request_bytes: 0,
            replies: 0,
            reply_bytes: 0,
            scanner: ReplyScanner::default(),
            parts: Vec::new(),
            pending: VecDeque::new(),
            resend_buffer: ResendBuffer::default(),
            unsent: 0,
            unsent_words: None,
            last_received: Instant(0),
            last_probed: Instant(0),
            is_stalled: false,
            is_proven: false,
            is_half_closing: false,
            skipped: Skipped::default(),
            subscriptions: None,
        }
    }

    /// The client to which the connection is dedicated.
    pub(crate) fn owner(&self) -> Option<ClientId> {
        self.owner
    }

    /// The owner, if this is a pub/sub connection.
    pub(crate) fn subscriber(&self) -> Option<ClientId> {
        self.owner.filter(|_| self.subscriptions.is_some())
    }

    #[inline]
    pub(crate) fn is_ready(&self) -> bool {
        matches!(self.state, LinkState::Ready(_))
    }

    pub(crate) fn is_pinging(&self) -> bool {
        matches!(self.state, LinkState::Pinging(_))
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    pub(crate) fn is_half_closing(&self) -> bool {
        self.is_half_closing
    }

    /// The unanswered requests, oldest first.
    pub(crate) fn pending(&self) -> &VecDeque<PendingRequest> {
        &self.pending
    }

    #[inline]
    pub(super) fn unanswered_bytes(&self) -> usize {
        self.resend_buffer.len()
    }

    /// The number of requests that have been queued so far.
    pub(crate) fn total_requests(&self) -> u64 {
        self.requests
    }

    pub(crate) fn answered_requests(&self) -> u64 {
        self.requests - self.pending.len() as u64
    }

    /// Since when the oldest request has waited without any data from the server.
    pub(crate) fn silent_since(&self) -> Option<Instant> {
        let oldest = self.pending.front().filter(|_| !self.is_disconnected())?;
        Some(oldest.sent.max(self.last_received))
    }

    /// Returns a copy of the oldest request.
    pub(crate) fn copy_oldest(&self) -> Option<(PendingRequest, Vec<u8>)> {
        let pending = self.pending.front()?;
        Some((pending.clone(), self.resend_buffer.all()[..pending.len].to_vec()))
    }

    /// Queues a request. Returns whether it is the first in this event-loop iteration.
    #[inline]
    pub(super) fn push(&mut self, pending: PendingRequest, request: &[u8]) -> bool {
        debug_assert_eq!(pending.len, request.len());
        self.resend_buffer.push(request);
        if let Some(words) = &pending.words {
            self.request_bytes += words.iter().map(|word| word.len() as u64).sum::<u64>();
            self.unsent_words = Some(Arc::clone(words));
        }
        self.pending.push_back(pending);
        self.unsent += request.len();
        self.requests += 1;
        self.request_bytes += request.len() as u64;
        self.unsent == request.len()
    }

    /// Sends the queued requests.
    pub(super) fn send(&mut self, out: &mut Out) {
        if let LinkState::Ready(conn) = self.state
            && !self.is_stalled
            && self.log.prepare(conn, out)
        {
            let bytes = self.resend_buffer.all();
            let held_back = self.held_back();
            out.queue(conn, &bytes[bytes.len() - self.unsent..bytes.len() - held_back]);
            self.unsent = held_back;
            if let Some(words) = self.unsent_words.take() {
                send_words(conn, &words, out);
            }
        }
    }

    /// The bytes that wait for the reply to MULTI. Such a request has the connection to itself.
    #[inline]
    fn held_back(&self) -> usize {
        let request = self.pending.front();
        let waiting = request.filter(|request| self.skipped.count <= request.leading_replies());
        waiting.map_or(0, |request| request.held_back as usize)
    }

    /// Holds later requests if this is a shared connection that awaits a reply.
    pub(crate) fn stall(&mut self) {
        let is_shared = self.is_ready() && self.owner.is_none();
        self.is_stalled = is_shared && self.unsent < self.resend_buffer.len();
    }

    /// Begins to half-close the connection if its request blocks. At EOF, the server unblocks the
    /// request, but still sends a reply that it has.
    pub(super) fn unblock(&mut self, out: &mut Out) {
        if let LinkState::Ready(conn) = self.state
            && self.pending.front().is_some_and(|request| request.blocks)
            && !std::mem::replace(&mut self.is_half_closing, true)
        {
            out.notify_when_drained(conn);
        }
    }

    /// Sends an empty line, which servers ignore, for each `interval` without a reply. A host that
    /// has lost power and restarted resets the connection only when it gets a packet.
    pub(crate) fn probe_if_silent(&mut self, interval: Span, now: Instant, out: &mut Out) {
        let is_due = |since: Instant| now.since(since.max(self.last_probed)) >= interval;
        if let LinkState::Ready(conn) | LinkState::Handshake(conn, _) | LinkState::Pinging(conn) =
            self.state
            && self.silent_since().is_some_and(is_due)
            && !self.is_half_closing
        {
            self.last_probed = now;
            out.queue(conn, b"\r\n");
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

    /// Finds the ends of the replies in the connection's input.
    #[inline]
    pub(crate) fn scanner(&mut self) -> &mut ReplyScanner {
        &mut self.scanner
    }

    /// `bytes` ends inside a reply. Returns how many of them the link has taken. It keeps a long
    /// reply in parts, because a buffer that grows and is then copied would stall the proxy.
    #[cold]
    pub(crate) fn on_incomplete_reply(&mut self, bytes: &[u8], out: &mut Out) -> usize {
        let is_collection = !self.parts.is_empty()
            || matches!(bytes[0], b'*' | b'~' | b'%')
                && self.next_client_request().is_some()
                && !self.has_only_unsent_requests();
        let len = self.scanner.scanned();
        if !is_collection {
            self.request_large_reply(bytes, out).unwrap_or(0)
        } else if len >= MIN_PART {
            self.parts.push(Arc::from(&bytes[..len]));
            self.scanner.forget_scanned();
            len
        } else {
            0
        }
    }

    #[inline]
    pub(crate) fn has_parts(&self) -> bool {
        !self.parts.is_empty()
    }

    /// Takes all parts of the reply that ends with `last`.
    pub(crate) fn take_parts(&mut self, last: &[u8]) -> Vec<Arc<[u8]>> {
        self.parts.push(Arc::from(last));
        std::mem::take(&mut self.parts)
    }

    /// The reply that begins with `bytes` is incomplete. If it is a large string, asks the driver
    /// for the rest of it in one piece, and returns the length of its first line.
    fn request_large_reply(&mut self, bytes: &[u8], out: &mut Out) -> Option<usize> {
        let rest = bytes.strip_prefix(b"$")?;
        let line = &rest[..memchr::memchr(b'\n', &rest[..rest.len().min(24)])?];
        let len = number::parse_usize(line.strip_suffix(b"\r")?);
        out.request_body(len.filter(|len| (LARGE..=MAX_ANNOUNCED).contains(len))? + 2);
        self.scanner = ReplyScanner::default();
        Some(line.len() + 2)
    }

    /// Whether a reply would be taken for that to a request which the server has not been sent.
    #[inline]
    pub(crate) fn has_only_unsent_requests(&self) -> bool {
        self.unsent > 0
            && self.unsent == self.resend_buffer.len()
            && self.is_ready()
            && self.subscriptions.is_none()
    }

    pub(crate) fn has_log(&self) -> bool {
        self.log.is_open()
    }

    /// Whether the next reply is that to the opening of the reply log.
    #[inline]
    pub(crate) fn awaits_log(&self) -> bool {
        self.log.is_opening() && self.unsent == self.resend_buffer.len()
    }

    /// Takes that reply, and sends the requests that have waited for it.
    pub(crate) fn on_log_opened(&mut self, reply: &[u8], out: &mut Out) {
        self.log.on_opened(reply);
        self.send(out);
    }

    /// Whether the next reply is the last of the handshake.
    pub(crate) fn ends_handshake(&self) -> bool {
        matches!(self.state, LinkState::Handshake(_, 1))
    }

    /// Whether replies belong to the handshake.
    #[inline]
    pub(crate) fn is_in_handshake(&self) -> bool {
        matches!(self.state, LinkState::Handshake(..) | LinkState::Pinging(_))
    }

    #[inline]
    pub(crate) fn count_replies(&mut self, replies: u64, bytes: usize) {
        self.replies += replies;
        self.reply_bytes += bytes as u64;
    }

    /// The client's request that the next reply answers in full, if there is one.
    #[inline]
    pub(crate) fn next_client_request(&self) -> Option<RequestId> {
        match self.pending.front()? {
            PendingRequest { recipient: Recipient::Client(id), skip_replies: 0, .. } => Some(*id),
            _ => None,
        }
    }

    /// Returns whether replies can take the fast path for shared connections.
    #[inline]
    pub(crate) fn is_plain(&self) -> bool {
        self.is_proven && self.owner.is_none()
    }

    /// Opens or closes that fast path.
    pub(crate) fn set_proven(&mut self, is_proven: bool) {
        self.is_proven = is_proven;
    }

    /// Removes the oldest request, which has been answered.
    #[inline]
    pub(crate) fn pop_request(&mut self) {
        if let Some(pending) = self.pending.pop_front() {
            self.resend_buffer.consume(pending.len);
            self.log.on_answered(&pending);
        }
    }

    /// Takes the replies skipped for the oldest request, unless more are to be skipped.
    pub(crate) fn take_skipped(&mut self) -> Option<Skipped> {
        let is_complete = self.skipped.count >= self.pending.front()?.skip_replies;
        is_complete.then(|| std::mem::take(&mut self.skipped))
    }

    /// Handles a reply that precedes the final one of the oldest request. Returns false if the
    /// server has refused a MULTI whose commands are held back.
    pub(crate) fn skip_reply(&mut self, reply: &[u8], out: &mut Out) -> bool {
        let Some(request) = self.pending.front() else { return true };
        let leading = request.leading_replies();
        let answers_multi = request.held_back > 0 && self.skipped.count == leading;
        if request.held_back == 0 && self.skipped.count >= leading {
            self.skipped.replies.extend_from_slice(reply);
        }
        self.skipped.count += 1;
        if is_error(reply) {
            self.skipped.first_error.get_or_insert_with(|| reply.to_vec());
            return !answers_multi;
        }
        if answers_multi {
            self.send(out);
        }
        true
    }

    /// Makes this a pub/sub connection.
    pub(crate) fn begin_pubsub(&mut self) {
        self.subscriptions.get_or_insert_default();
        self.log.abandon();
    }

    /// Whether it has subscribed to messages that the cluster bus carries.
    pub(crate) fn has_channels_or_patterns(&self) -> bool {
        self.subscriptions.as_ref().is_some_and(|own| own.has_channels_or_patterns)
    }

    /// Sends a PING if this is a pub/sub connection that has been idle for `interval`. Returns
    /// since when such a PING has been unanswered.
    pub(crate) fn test_subscription(
        &mut self,
        interval: Span,
        ping: impl FnOnce() -> Vec<u8>,
        now: Instant,
        out: &mut Out,
    ) -> Option<Instant> {
        let (LinkState::Ready(conn), Some(subscriptions)) = (&self.state, &mut self.subscriptions)
        else {
            return None;
        };
        let is_idle = self.pending.is_empty() && now.since(self.last_received) >= interval;
        if is_idle && subscriptions.pinged.is_none() {
            out.queue(*conn, &ping());
            subscriptions.pinged = Some(now);
        }
        Some(subscriptions.pinged?.max(self.last_received))
    }

    /// Whether a reply answers that PING. `kind` is its first word.
    pub(crate) fn take_pong(&mut self, reply: &[u8], kind: &[u8]) -> bool {
        let is_pong = is_error(reply) || reply.starts_with(b"+") || kind == b"pong";
        is_pong && self.subscriptions.as_mut().is_some_and(|own| own.pinged.take().is_some())
    }

    /// Handles a reply that arrives before that to the marker PING, or is that reply. `kind` is its
    /// first word.
    pub(crate) fn subscription_reply(&mut self, reply: &[u8], kind: &[u8]) -> SubscriptionReply {
        let subscriptions = self.subscriptions.get_or_insert_default();
        if is_error(reply) && self.skipped.count == 0 {
            self.skipped.count = 1;
            self.skipped.first_error = Some(reply.to_vec());
            return SubscriptionReply::Kept;
        }
        if is_error(reply) || kind == b"pong" || reply.starts_with(b"$") {
            let is_subscribed =
                subscriptions.has_channels_or_patterns || subscriptions.has_shard_channels;
            self.pop_request();
            let error = std::mem::take(&mut self.skipped).first_error.unwrap_or_default();
            return SubscriptionReply::Done { error, is_subscribed };
        }
        if kind.ends_with(b"subscribe") {
            self.skipped.count = 1;
            let has_any = !reply.ends_with(b"\r\n:0\r\n");
            match kind {
                b"ssubscribe" | b"sunsubscribe" => subscriptions.has_shard_channels = has_any,
                _ => subscriptions.has_channels_or_patterns = has_any,
            }
        }
        SubscriptionReply::Forward
    }

    /// Adds the traffic counters to those of the stats port.
    pub(crate) fn add_traffic_to(&self, stats: &mut ServerStats) {
        stats.requests += self.requests;
        stats.request_bytes += self.request_bytes;
        stats.responses += self.replies;
        stats.response_bytes += self.reply_bytes;
    }

    /// Adds the queue sizes of a current connection to those of the stats port.
    pub(crate) fn add_queues_to(&self, stats: &mut ServerStats) {
        if self.is_ready() {
            stats.server_connections += 1;
            stats.out_queue += self.pending.len() as u64;
            stats.out_queue_bytes += self.resend_buffer.len() as u64;
        } else {
            stats.in_queue += self.pending.len() as u64;
            stats.in_queue_bytes += self.resend_buffer.len() as u64;
        }
    }
}

/// The loss of the connection.
impl Link {
    /// Records which requests have been sent, unless the connection has been lost before.
    pub(crate) fn on_loss(&mut self, why: Option<NetError>, now: Instant) {
        let is_crash = why == Some(NetError::Refused);
        if let Some(loss) = &mut self.loss {
            loss.is_crash |= is_crash;
            return;
        }
        let was_ready = self.is_ready();
        // Bytes queued in this event-loop iteration have not been sent.
        let has_sent = was_ready && self.held_back() == 0;
        let mut bytes = if has_sent { self.resend_buffer.len() - self.unsent } else { 0 };
        let has_sent_words = was_ready && self.unsent_words.is_none();
        let sent = self.pending.iter().take_while(|pending| {
            let was_sent = bytes > 0 || has_sent_words && pending.words.is_some();
            bytes = bytes.saturating_sub(pending.len);
            was_sent
        });
        let sent_requests = self.answered_requests() + sent.count() as u64;
        self.loss = Some(Loss { why, at: now, was_ready, is_crash, sent_requests });
    }

    pub(super) fn take_state(&mut self) -> LinkState {
        (self.scanner, self.parts, self.skipped) = Default::default();
        self.is_stalled = false;
        std::mem::replace(&mut self.state, LinkState::Disconnected)
    }

    pub(super) fn is_lost(&self) -> bool {
        self.loss.is_some()
    }

    pub(super) fn is_disconnected(&self) -> bool {
        matches!(self.state, LinkState::Disconnected)
    }

    /// Whether the lost connection had completed its handshake.
    pub(crate) fn was_ready(&self) -> bool {
        self.loss.is_some_and(|loss| loss.was_ready)
    }

    /// The slot of the first write whose outcome only the reply log shows.
    pub(super) fn first_logged_write(&self) -> Option<u16> {
        let sent = (self.loss.filter(|_| self.has_log())?.sent_requests - self.answered_requests())
            as usize;
        Some(self.pending.iter().take(sent).find(|pending| pending.writes)?.shard)
    }

    /// Takes the oldest request of a lost connection.
    pub(crate) fn take_lost(&mut self, now: Instant) -> Option<LostRequest> {
        let Loss { why, at, was_ready, is_crash, sent_requests } = self.loss?;
        let was_sent = self.answered_requests() < sent_requests;
        let (mut pending, mut bytes) = self.copy_oldest()?;
        self.pop_request();
        let is_closed = was_sent && why != Some(NetError::TimedOut);
        if is_closed && !pending.blocks {
            pending.suspicion.on_closed([&bytes[..]].into_iter(), at.since(pending.sent));
        }
        if is_crash {
            pending.suspicion.on_refused();
        }
        if was_ready {
            pending.prepare_retry(&mut bytes, now);
        }
        let blame = if pending.suspicion.is_fatal() {
            Some(FATAL_REQUEST)
        } else {
            (is_closed && pending.is_suspect()).then_some(CLOSED_REPEATEDLY)
        };
        pending.closes += u8::from(is_closed);
        Some(LostRequest { is_in_doubt: pending.writes && was_sent, pending, bytes, blame })
    }
}

#[cold]
fn send_words(conn: ConnId, words: &[Arc<[u8]>], out: &mut Out) {
    let mut count = Vec::new();
    put_count(words.len(), &mut count);
    out.queue(conn, &count);
    for word in words {
        out.queue(conn, format!("${}\r\n", word.len()).as_bytes());
        if word.len() > LARGE {
            out.queue_shared(conn, Arc::clone(word), 0..word.len());
        } else {
            out.queue(conn, word);
        }
        out.queue(conn, b"\r\n");
    }
}
