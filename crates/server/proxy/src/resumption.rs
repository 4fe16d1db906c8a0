//! Continues a client on a new connection, so that each of its requests runs exactly once.
//!
//! The proxy keeps every request until it is answered. Before the client's first write, it opens a
//! reply log on the primary. After a failover it fetches the replies of the requests that have run,
//! and sends the others again. docs/internals/exactly-once.md has the rules.

mod kept;
mod kinds;

pub(crate) use kept::Budget;
pub(crate) use kinds::{Blocking, Kind, kinds_of};

use crate::client_state::{ClientState, Disconnect, find_command};
use crate::greeting::ConnectionName;
use crate::reply_log::ReplyLog;
use crate::stream_tail::TailRead;
use crate::subscriber::MAX_HELD;
use crate::suspicion::{FATAL_REQUEST, Suspicion, has_costly_command};
use kept::KeptRequests;
use kinds::may_block;
use machine::{Instant, Span};
use std::sync::Arc;
use wire::command::{Command, CommandId};
use wire::reply_scanner::ReplyScanner;
use wire::resumable::Notice;

/// Up to this average length, the replies of reads are replicated with a write that follows them.
/// Above it, a round trip costs less, so the write waits until the reads are answered.
pub(crate) const SMALL_REPLY: usize = 1 << 10;
/// A connection that has lasted this long has ended an interruption.
const STABLE: Span = Span::secs(1);
/// Fewer bytes of replies are not acknowledged yet. A notice costs the primary almost as much as a
/// small request, and keeps it from prefetching that request's key.
const MIN_ACKNOWLEDGED_LEN: usize = 128;

/// The bytes that result from one input.
#[derive(Default)]
pub(crate) struct Output<'r> {
    pub(crate) to_server: Vec<u8>,
    pub(crate) to_client: &'r [u8],
    /// After those bytes, the client has to discard its cache.
    pub(crate) invalidates_all: bool,
    /// The proxy's own reply, which follows those bytes before a disconnect.
    pub(crate) last_reply: &'static [u8],
}

/// What happens to a client's next request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    Send,
    /// It waits until the server has answered all earlier requests.
    Wait,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Forwarding,
    /// A new server is sent the client's state, with which its user is known.
    Connecting,
    Fetching,
    /// The server is sent the state again, because fetched replies have changed it.
    Restoring,
    /// A reply log is being opened, for a first write or for the requests that are sent again.
    Opening {
        resends: bool,
    },
    /// The only unanswered request is a [`TailRead`], and its query precedes it.
    QueryingTails,
}

/// The reply log on the server, and how its numbers relate to those of the client's requests.
#[derive(Debug)]
struct Log {
    remote: ReplyLog,
    /// The number of the client's request that precedes the log's first.
    base: u64,
    /// The proxy's own requests in the log. They precede all unanswered requests of the client.
    own_requests: u64,
    /// The server has been told that the proxy has the replies up to this request of the client.
    received: u64,
    /// Roughly how many bytes of logged replies have arrived since.
    unacknowledged_len: usize,
}

/// What a client has done that limits how it can be resumed.
#[derive(Default, Debug)]
struct History {
    has_written: bool,
    /// No server could show that the client's latest writes have survived.
    has_unlogged_writes: bool,
    has_cursor: bool,
    is_bound: bool,
    /// The number of its latest read whose reply is not logged.
    last_unlogged_read: u64,
    average_reply_len: usize,
}

/// The loss of a connection.
#[derive(Clone, Copy, Debug)]
struct Interruption {
    began: Instant,
    /// When the requests were sent again.
    resumed: Option<Instant>,
    /// The client had no request in flight when a planned failover began.
    is_planned: bool,
}

/// The requests that were unanswered when a server last closed the connection.
#[derive(Clone, Copy, Debug)]
struct Suspects {
    /// The number of the last one.
    last_request: u64,
    closed_at: Instant,
    suspicion: Suspicion,
}

/// What the proxy needs to continue one client.
#[derive(Debug)]
pub(crate) struct Resumption {
    phase: Phase,
    kept: KeptRequests,
    log: Option<Log>,
    /// The server has refused a log, so the requests in flight have none.
    is_log_refused: bool,
    /// The client has sent a login, which ends its log. It gets a new one without a further
    /// request, because an idle client could otherwise not be resumed.
    reopens_log: bool,
    /// The reply of [`Phase::QueryingTails`] has not arrived, so a new server is asked again.
    lacks_tails: bool,
    history: History,
    /// What the latest server has called the connection; `None` until one has been greeted.
    connection: Option<ConnectionName>,
    interruption: Option<Interruption>,
    suspects: Option<Suspects>,
    /// Since when the oldest unanswered request has been the server's next one.
    waiting_since: Instant,
    scanner: ReplyScanner,
}

/// Requests.
impl Resumption {
    pub(crate) fn new(budget: Budget) -> Self {
        Resumption {
            phase: Phase::Forwarding,
            kept: KeptRequests::new(budget),
            log: None,
            is_log_refused: false,
            reopens_log: false,
            lacks_tails: false,
            history: History::default(),
            connection: None,
            interruption: None,
            suspects: None,
            waiting_since: Instant::default(),
            scanner: ReplyScanner::default(),
        }
    }

    /// Whether the client's requests wait for the replies to the proxy's own.
    #[inline]
    pub(crate) fn is_busy(&self) -> bool {
        self.phase != Phase::Forwarding
    }

    /// Prepares the server for a request that begins with this input and command. `is_reading`: the
    /// client takes its replies, so that waiting for them ends.
    #[inline]
    pub(crate) fn admit(
        &mut self,
        (input, command): (&[u8], Option<&Command>),
        state: &mut ClientState,
        is_reading: bool,
        to_server: &mut Vec<u8>,
    ) -> Admission {
        if self.phase == Phase::QueryingTails {
            return Admission::Wait;
        }
        let admission = self.admit_kind((input, command), state, is_reading, to_server);
        let is_xread = command.is_some_and(|command| command.id == CommandId::Xread);
        if is_xread && admission == Admission::Send {
            return self.admit_xread(input, state, is_reading, to_server);
        }
        admission
    }

    /// Sends the query of a [`TailRead`] before it. The request itself follows unchanged.
    #[cold]
    fn admit_xread(
        &mut self,
        input: &[u8],
        state: &ClientState,
        is_reading: bool,
        to_server: &mut Vec<u8>,
    ) -> Admission {
        let Some(read) = TailRead::parse(input) else { return Admission::Send };
        if self.may_wait(state, is_reading) {
            return Admission::Wait;
        } else if !state.awaits_replies() && !state.is_in_transaction() {
            self.query_tails(&read.query(), to_server);
        }
        Admission::Send
    }

    fn query_tails(&mut self, query: &[u8], to_server: &mut Vec<u8>) {
        to_server.extend_from_slice(query);
        (self.phase, self.lacks_tails) = (Phase::QueryingTails, true);
        if let Some(log) = &mut self.log {
            log.own_requests += 1;
        }
    }

    /// Whether the client has unanswered requests, and waiting for their replies would end.
    #[inline]
    fn may_wait(&self, state: &ClientState, is_reading: bool) -> bool {
        state.awaits_replies() && is_reading && !state.may_be_blocked()
    }

    /// Gives a request the log or the frames that its [`Kind`] needs.
    #[inline]
    fn admit_kind(
        &mut self,
        (input, command): (&[u8], Option<&Command>),
        state: &mut ClientState,
        is_reading: bool,
        to_server: &mut Vec<u8>,
    ) -> Admission {
        let mut kind = if input[0] == b'*' { Kind::of(command) } else { Kind::Binding };
        if kind == Kind::Subscription {
            kind = self.prepare_subscription(state, to_server);
        }
        let may_wait = self.may_wait(state, is_reading);
        match kind {
            // The log ends here, so it should not be needed any more.
            Kind::Login | Kind::Binding if self.log.is_some() && may_wait => {
                return Admission::Wait;
            }
            // A server that rejects the greeting would still run the request.
            Kind::Binding if self.connection.is_none() => return Admission::Wait,
            Kind::Binding => self.leave(state, to_server),
            Kind::Login => self.end_log(state, to_server),
            _ if self.log.is_some() => {
                return self.admit_with_log(kind, state, may_wait, to_server);
            }
            _ if !self.needs_log(kind, is_reading) => {}
            Kind::Write if may_wait => return Admission::Wait,
            _ if state.awaits_replies() || state.settled() < state.answered() => {}
            _ => {
                self.open_log(false, to_server);
                return Admission::Wait;
            }
        }
        Admission::Send
    }

    /// Asks for frames before a client's first subscription. Returns how to treat the request.
    #[cold]
    fn prepare_subscription(&self, state: &mut ClientState, to_server: &mut Vec<u8>) -> Kind {
        if self.connection.is_none() {
            return Kind::Binding;
        } else if !state.is_subscriber() {
            Notice::FrameMessages.encode(to_server);
            state.expect_frames();
        }
        Kind::Harmless
    }

    /// With a new log, a client whose earlier writes have none can be resumed again.
    #[inline]
    fn needs_log(&self, kind: Kind, is_reading: bool) -> bool {
        (kind == Kind::Write || self.history.has_unlogged_writes && is_reading)
            && !self.is_log_refused
    }

    /// Acknowledges replies, and keeps a write from overtaking a read whose reply is not logged.
    #[inline]
    fn admit_with_log(
        &mut self,
        kind: Kind,
        state: &ClientState,
        may_wait: bool,
        to_server: &mut Vec<u8>,
    ) -> Admission {
        let Some(log) = &mut self.log else { return Admission::Send };
        let has_small_replies = self.history.average_reply_len <= SMALL_REPLY;
        if kind == Kind::Write && may_wait && state.answered() < self.history.last_unlogged_read {
            log.remote.set_logs_reads(has_small_replies, to_server);
            return Admission::Wait;
        } else if kind != Kind::Read || log.remote.logs_reads() {
            if log.unacknowledged_len >= MIN_ACKNOWLEDGED_LEN {
                log.acknowledge(state.answered(), to_server);
            }
            log.remote.set_logs_reads(log.remote.logs_reads() && has_small_replies, to_server);
        }
        Admission::Send
    }

    /// Takes a part of a request that `state` has just taken. Only this decides what may run again:
    /// [`Resumption::admit`] may have seen too little of the request.
    #[inline]
    pub(crate) fn on_request_part(&mut self, part: &[u8], state: &ClientState, now: Instant) {
        if !state.is_between_requests() {
            return self.kept.push(state.sent() + 1, part, None);
        }
        let (command, number) = (state.last_command(), state.sent());
        let (kind, history) = (Kind::of(command), &mut self.history);
        self.kept.push(number, part, Some(kind));
        if number == state.answered() + 1 {
            self.waiting_since = now;
        }
        if let Some(command) = command {
            use CommandId::{Hscan, Scan, Sscan, Zscan};
            history.has_cursor |= matches!(command.id, Scan | Hscan | Sscan | Zscan);
        }
        match (kind, &self.log) {
            (Kind::Read, Some(log)) if !log.remote.logs_reads() => {
                history.last_unlogged_read = number
            }
            (Kind::Read | Kind::Harmless, _) => {}
            (Kind::Login, None) => self.reopens_log = true,
            (Kind::Write, Some(_)) => history.has_written = true,
            (Kind::Write, None) => self.on_unlogged_writes(state),
            (Kind::Login, Some(_)) => {
                (self.log, self.reopens_log) = (None, true);
                self.on_unlogged_writes(state);
            }
            (Kind::Unrepeatable, _) => self.kept.forget_through(number),
            // A frame is not logged.
            (Kind::Subscription, _) if state.is_subscriber() => history.last_unlogged_read = number,
            (Kind::Subscription | Kind::Binding, _) => history.is_bound = true,
        }
    }

    fn on_unlogged_writes(&mut self, state: &ClientState) {
        self.history.has_unlogged_writes = true;
        self.kept.forget_through(state.sent());
    }

    fn open_log(&mut self, resends: bool, to_server: &mut Vec<u8>) {
        ReplyLog::open(to_server);
        self.phase = Phase::Opening { resends };
    }

    /// Lets the server discard the log. The requests in flight can then not be resumed.
    pub(crate) fn end_log(&mut self, state: &ClientState, to_server: &mut Vec<u8>) {
        self.reopens_log = false;
        if !self.is_busy() && state.is_between_requests() && self.log.take().is_some() {
            Notice::EndLog.encode(to_server);
            self.on_unlogged_writes(state);
        }
    }

    /// The client will not be resumed, so the server should send it errors as to any other.
    pub(crate) fn leave(&mut self, state: &ClientState, to_server: &mut Vec<u8>) {
        self.history.is_bound = true;
        if self.connection.is_some() && state.is_between_requests() {
            Notice::Leave.encode(to_server);
        }
    }

    /// Whether the client can never be resumed any more.
    #[inline]
    pub(crate) fn has_ended(&self, state: &ClientState) -> bool {
        self.history.is_bound || state.is_pinned()
    }
}

impl Log {
    /// The server's number for a request of the client.
    #[inline]
    fn number(&self, request: u64) -> u64 {
        request - self.base + self.own_requests
    }

    #[inline]
    fn acknowledge(&mut self, answered: u64, to_server: &mut Vec<u8>) {
        if answered > std::mem::replace(&mut self.received, answered) {
            self.remote.acknowledge(self.number(answered), to_server);
            self.unacknowledged_len = 0;
        }
    }
}

/// Replies.
impl Resumption {
    /// Takes a server's output after its greeting, and returns how much of it.
    pub(crate) fn on_replies<'r>(
        &mut self,
        bytes: &'r [u8],
        state: &mut ClientState,
        now: Instant,
        output: &mut Output<'r>,
    ) -> Result<usize, Disconnect> {
        let mut at = 0;
        loop {
            if matches!(self.phase, Phase::Connecting | Phase::Restoring) && !state.is_repeating() {
                if self.log.is_none() && self.suspicion(state).is_fatal() {
                    output.last_reply = FATAL_REQUEST;
                    return Err(Disconnect);
                }
                self.fetch_or_reopen(state, now, output);
            }
            if !self.is_busy() && !state.is_repeating() {
                break;
            }
            let Some(len) = self.scanner.find(&bytes[at..]).map_err(|_| Disconnect)? else {
                return Ok(at);
            };
            self.on_own_reply(&bytes[at..at + len], state, now, output)?;
            at += len;
        }
        if at < bytes.len() {
            let len = self.take_client_replies(&bytes[at..], state, now)?;
            output.to_client = &bytes[at..at + len];
            at += len;
            let is_logged = state.answered() > self.history.last_unlogged_read;
            if let Some(log) = self.log.as_mut().filter(|_| is_logged) {
                log.unacknowledged_len += len;
            }
            if self.reopens_log {
                self.reopen_log(state, &mut output.to_server);
            }
        }
        Ok(at)
    }

    /// Opens the log that a login has ended, once the client has all its replies.
    #[cold]
    fn reopen_log(&mut self, state: &ClientState, to_server: &mut Vec<u8>) {
        let is_idle =
            !state.awaits_replies() && state.is_between_requests() && !state.is_in_transaction();
        if is_idle && !self.has_ended(state) {
            self.reopens_log = false;
            if self.log.is_none() && self.history.has_unlogged_writes {
                self.open_log(false, to_server);
            }
        }
    }

    /// Roughly how many bytes of replies the servers keep, although the proxy has them.
    #[inline]
    pub(crate) fn unacknowledged_len(&self) -> usize {
        self.log.as_ref().map_or(0, |log| log.unacknowledged_len)
    }

    /// Acknowledges the replies so far without waiting for a request, if the server can take that.
    pub(crate) fn acknowledge(&mut self, state: &ClientState, to_server: &mut Vec<u8>) {
        let is_possible = !self.is_busy() && state.is_between_requests();
        if let Some(log) = self.log.as_mut().filter(|_| is_possible) {
            log.acknowledge(state.answered(), to_server);
        }
    }

    /// Returns how many bytes the client gets now.
    fn take_client_replies(
        &mut self,
        bytes: &[u8],
        state: &mut ClientState,
        now: Instant,
    ) -> Result<usize, Disconnect> {
        let mut at = 0;
        while at < bytes.len() && !state.is_pinned() {
            let rest = &bytes[at..];
            let len = match state.is_between_replies().then(|| self.scanner.find(rest)) {
                Some(Ok(Some(len))) => state.on_whole_reply(&rest[..len]).map(|()| len)?,
                Some(Ok(None)) if rest.len() < MAX_HELD => break,
                _ => {
                    self.scanner = ReplyScanner::default();
                    state.on_reply_part(rest)?
                }
            };
            self.history.average_reply_len = (self.history.average_reply_len * 7 + len) / 8;
            at += len;
        }
        if at > 0 {
            self.kept.forget_through(state.settled());
            self.is_log_refused &= state.awaits_replies();
            self.interruption = self.interruption.filter(|_| self.is_busy());
            self.waiting_since = now;
        }
        Ok(if state.is_pinned() { bytes.len() } else { at })
    }

    fn on_own_reply<'r>(
        &mut self,
        reply: &'r [u8],
        state: &mut ClientState,
        now: Instant,
        output: &mut Output<'r>,
    ) -> Result<(), Disconnect> {
        match self.phase {
            _ if state.is_invalidation(reply) => output.invalidates_all = true,
            Phase::Fetching => return self.on_fetched(reply, state, now, output),
            Phase::QueryingTails => {
                (self.phase, self.lacks_tails) = (Phase::Forwarding, false);
                let read = self.kept.iter().next().and_then(TailRead::parse);
                if let Some(request) = read.and_then(|read| read.with_ids(reply)) {
                    self.kept.replace_last(&request);
                }
            }
            Phase::Opening { resends } => {
                let base = state.settled();
                self.log = ReplyLog::opened(reply).map(|remote| Log {
                    remote,
                    base,
                    own_requests: 0,
                    received: base,
                    unacknowledged_len: 0,
                });
                self.is_log_refused = self.log.is_none();
                self.phase = Phase::Forwarding;
                if resends {
                    self.resend(state, now, output);
                } else {
                    self.history.has_unlogged_writes &= self.is_log_refused;
                }
            }
            _ => state.on_whole_reply(reply)?,
        }
        Ok(())
    }
}

/// The loss of a connection.
impl Resumption {
    /// The name that a server has given the latest connection.
    pub(crate) fn connection_name(&self) -> &[u8] {
        self.connection.as_ref().map_or(b"-", |connection| &connection.name)
    }

    /// A server has answered the greeting.
    pub(crate) fn on_greeted(&mut self, name: ConnectionName) -> Result<(), Disconnect> {
        let keeps_cursors =
            self.connection.as_ref().is_none_or(|old| old.shares_cursors && name.shares_cursors);
        self.connection = Some(name);
        if self.history.has_cursor && !keeps_cursors { Err(Disconnect) } else { Ok(()) }
    }

    /// The server has closed the connection, possibly because one of the requests has crashed it.
    pub(crate) fn on_closed_by_server(&mut self, state: &ClientState, now: Instant) {
        if self.is_interrupted() {
            return;
        }
        let mut suspicion = self.suspicion(state);
        // The requests behind a blocking command have not begun.
        let has_begun = |request: &&[u8]| !find_command(request).is_some_and(may_block);
        let mut begun = Vec::from_iter(self.kept.after(state.answered()).take_while(has_begun));
        if let Some(last) = begun.iter().rposition(|request| has_costly_command(request)) {
            begun.truncate(last + 1);
        }
        if !begun.is_empty() {
            let last_request = state.answered() + begun.len() as u64;
            suspicion.on_closed(begun.into_iter(), now.since(self.waiting_since));
            self.suspects = Some(Suspects { last_request, closed_at: now, suspicion });
        }
    }

    /// The client has a connection again. `refused_at`: when a server last refused one.
    pub(crate) fn on_reconnected(&mut self, refused_at: Option<Instant>) {
        let has_crashed = |suspects: &&mut Suspects| Some(suspects.closed_at) <= refused_at;
        if let Some(suspects) = self.suspects.as_mut().filter(has_crashed) {
            suspects.suspicion.on_refused();
        }
    }

    /// The suspicion ends with the last of the requests that have caused it.
    fn suspicion(&self, state: &ClientState) -> Suspicion {
        let unanswered = self.suspects.filter(|own| own.last_request > state.answered());
        unanswered.map_or_default(|suspects| suspects.suspicion)
    }

    /// The connection has ended. If the client can continue on another one, returns since when it
    /// has been waiting. `is_planned`: it has no request in flight, and the failover was announced.
    pub(crate) fn interrupt(
        &mut self,
        state: &mut ClientState,
        is_planned: bool,
        now: Instant,
    ) -> Option<Instant> {
        if let Some(subscriber) = state.subscriber() {
            subscriber.on_interrupted();
        }
        let can_resume = !self.history.has_unlogged_writes
            && !self.has_ended(state)
            && state.can_resume()
            && self.kept.has_all_after(state.settled())
            && (self.lacks_tails || !self.kept.iter().any(TailRead::skips_entries));
        let is_recent = |last: &Interruption| last.resumed.is_none_or(|at| now.since(at) < STABLE);
        let began = self.interruption.filter(is_recent).map_or(now, |last| last.began);
        self.interruption = Some(Interruption { began, resumed: None, is_planned });
        (self.phase, self.scanner) = (Phase::Connecting, ReplyScanner::default());
        (can_resume || is_planned).then_some(began)
    }

    /// Whether the client's requests are yet to be sent to a new server.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.interruption.is_some_and(|last| last.resumed.is_none())
    }

    fn fetch_or_reopen(&mut self, state: &mut ClientState, now: Instant, output: &mut Output<'_>) {
        let to_server = &mut output.to_server;
        if let Some(log) = &self.log {
            log.remote.fetch(log.number(state.answered()), to_server);
            self.phase = Phase::Fetching;
        } else if self.kept.has(Kind::Write)
            || self.history.has_written && !self.kept.has(Kind::Login)
        {
            self.open_log(true, to_server);
        } else {
            self.resend(state, now, output);
        }
    }

    /// Passes on the replies of the requests that have run. The remaining ones never will.
    fn on_fetched<'r>(
        &mut self,
        reply: &'r [u8],
        state: &mut ClientState,
        now: Instant,
        output: &mut Output<'r>,
    ) -> Result<(), Disconnect> {
        (self.log, self.phase) = (None, Phase::Restoring);
        let Some(replies) = bulk_content(reply) else {
            self.history.has_unlogged_writes = true;
            let is_planned = self.interruption.is_some_and(|last| last.is_planned);
            return if is_planned { Ok(()) } else { Err(Disconnect) };
        };
        let restored = Arc::clone(state.settings());
        let len = self.take_client_replies(replies, state, now)?;
        if len < replies.len() || state.is_pinned() || !state.is_between_replies() {
            return Err(Disconnect);
        }
        output.to_client = replies;
        output.to_server.extend(state.restore(&restored));
        Ok(())
    }

    /// Sends the unanswered requests, after those of an open transaction.
    fn resend(&mut self, state: &mut ClientState, now: Instant, output: &mut Output<'_>) {
        // The new server does not know which keys the client has read.
        output.invalidates_all |= state.is_tracking();
        let to_server = &mut output.to_server;
        self.phase = Phase::Forwarding;
        if let Some(last) = &mut self.interruption {
            last.resumed = Some(now);
        }
        let own_requests = state.subscriber().map_or(0, |own| own.restore(to_server));
        if let Some(log) = &mut self.log {
            log.own_requests = own_requests;
        }
        if state.is_watching() {
            Notice::BreakWatch.encode(to_server);
        }
        if let Some(log) = self.log.as_mut().filter(|_| self.kept.has(Kind::Read)) {
            log.remote.set_logs_reads(true, to_server);
        }
        if std::mem::take(&mut self.lacks_tails) {
            let query = self.kept.iter().find_map(TailRead::parse).map(|read| read.query());
            if let Some(query) = query {
                self.query_tails(&query, to_server);
            }
        }
        let waited = now.since(self.waiting_since);
        for (index, request) in self.kept.iter().enumerate() {
            let blocking = (index == 0).then(|| Blocking::parse(request)).flatten();
            let shortened = blocking.and_then(|blocking| blocking.shortened(waited));
            to_server.extend_from_slice(shortened.as_deref().unwrap_or(request));
        }
        let history = &self.history;
        state.on_resent(
            !history.has_unlogged_writes && (self.log.is_some() || !history.has_written),
        );
        if self.log.is_none() && self.kept.has(Kind::Write) {
            self.on_unlogged_writes(state);
        }
    }
}

/// The content of a reply that is a bulk string.
pub(crate) fn bulk_content(reply: &[u8]) -> Option<&[u8]> {
    let start = memchr::memchr(b'\n', reply.strip_prefix(b"$")?)? + 2;
    reply[start..].strip_suffix(b"\r\n")
}
