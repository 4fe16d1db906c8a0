//! What a forwarded client has set up on its server, so that it can continue on another one.
//!
//! A client can be moved while no request is unanswered, and its [`ClientSettings`] are all of its
//! state on the server.

use crate::reads::is_replica_read;
pub(crate) use crate::subscriber::Disconnect;
use crate::subscriber::Subscriber;
use connector::is_blocking_pop;
use session::ClientSettings;
use session::gate::is_subscription;
use std::collections::VecDeque;
use std::sync::Arc;
use wire::command::{self, Command, CommandId, Group, flag};
use wire::maintenance::Notifications;
use wire::reply_scanner::StreamScanner;
use wire::request::find_request;
use wire::resumable::Notice;

/// The most bytes of a request that changes the settings, and of the collections among them.
const MAX_SETUP: usize = 8 << 10;
/// The most unanswered requests that may change the state.
const MAX_CHANGES: usize = 16_384;

/// What precedes the keys in an invalidation of client-side caching.
pub(crate) const INVALIDATION: &[u8] = b">2\r\n$10\r\ninvalidate\r\n";
/// The invalidation of all keys.
pub(crate) const INVALIDATE_ALL: &[u8] = b">2\r\n$10\r\ninvalidate\r\n_\r\n";

/// What a request does to the state, unless it fails.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Change {
    /// It changes the settings.
    Setup(CommandId, Vec<u8>),
    /// CLIENT CACHING, which applies to the next command or transaction.
    Caching,
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    /// It subscribes or unsubscribes, and its confirmations arrive in a frame.
    Subscription,
    /// Its effect cannot be moved to another primary, but does not concern reads.
    Stay,
    /// It cannot be repeated, or its effect is unknown.
    Pin,
}

/// Follows the requests and replies of one client.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientState {
    requests: StreamScanner,
    replies: StreamScanner,
    /// The beginning of a request that is incomplete.
    head: Vec<u8>,
    /// The current reply is an error.
    has_failed: bool,
    sent: u64,
    answered: u64,
    /// The unanswered requests that change the state, by their number.
    changes: VecDeque<(u64, Change)>,
    /// A connection that has been given these settings keeps a reference, to notice a change.
    settings: Arc<ClientSettings>,
    /// READONLY: its reads may go to a replica.
    prefers_replica: bool,
    /// How many repeated commands the new server has yet to answer.
    repeating: usize,
    in_transaction: bool,
    /// The number of the last CLIENT CACHING.
    caching: Option<u64>,
    /// The number of the open transaction's MULTI, or of a CLIENT CACHING just before it.
    multi: u64,
    has_failed_in_transaction: bool,
    last_command: Option<&'static Command>,
    /// The number of its latest blocking pop, or 0.
    last_pop: u64,
    /// The number of its latest request that may block, or 0.
    last_blocking: u64,
    /// Whether it has sent CLIENT ID, and a command that CLIENT UNBLOCK is meant for.
    knows_id: bool,
    has_blocked: bool,
    /// The servers of a replica set share their script cache, so SCRIPT LOAD need not be repeated.
    is_in_replica_set: bool,
    is_watching: bool,
    /// Present once the server has been asked for frames. Those continue if the client is pinned.
    subscriber: Option<Box<Subscriber>>,
    has_moved: bool,
    must_stay: bool,
    /// The client can never be moved, so nothing is followed any more.
    is_pinned: bool,
}

impl ClientState {
    /// The state of a new client, which is never moved if `is_pinned`.
    pub(crate) fn new(is_pinned: bool) -> Self {
        ClientState { is_pinned, ..ClientState::default() }
    }

    /// Whether the client can be moved once its server has answered what it has been sent.
    pub(crate) fn can_wait(&self) -> bool {
        !self.must_stay && self.may_read_elsewhere()
    }

    pub(crate) fn can_move(&self) -> bool {
        self.can_wait() && !self.awaits_replies()
    }

    /// Whether another server could run the client's next request, given its [`Self::settings`].
    pub(crate) fn may_read_elsewhere(&self) -> bool {
        let is_bound =
            self.is_pinned || self.in_transaction || self.is_watching || self.is_tracking();
        !is_bound && self.requests.is_idle() && self.subscriber.is_none()
    }

    /// Whether the server is known to have unanswered requests.
    pub(crate) fn awaits_replies(&self) -> bool {
        let is_answered = self.answered == self.sent && self.replies.is_idle();
        !self.is_pinned && (!is_answered || self.is_repeating())
    }

    /// RESET would end the mode in which a replica answers only while it is in sync.
    #[inline]
    pub(crate) fn prefers_replica(&self) -> bool {
        self.prefers_replica && !self.is_pinned && !self.settings.is_reset()
    }

    /// The client begins as if it had sent READONLY.
    pub(crate) fn prefer_replica(&mut self) {
        self.prefers_replica = true;
    }

    /// Whether the client wants a replica to answer this request.
    pub(crate) fn is_replica_read(&self, request: &[u8]) -> bool {
        self.prefers_replica() && find_command(request).is_some_and(is_replica_read)
    }

    pub(crate) fn settings(&self) -> &Arc<ClientSettings> {
        &self.settings
    }

    /// Whether the new server has yet to confirm the state. No request may run before that.
    pub(crate) fn is_repeating(&self) -> bool {
        self.repeating > 0
    }

    /// The client has a new server, whose connection has the settings `old`. Returns the requests
    /// that restore the client's settings there.
    pub(crate) fn restore(&mut self, old: &ClientSettings) -> Vec<u8> {
        let requests = self.settings.requests_after(old);
        (self.repeating, self.has_moved) = (requests.len(), self.sent > 0);
        requests.concat()
    }

    /// The new server has been sent the open transaction and the unanswered requests.
    /// `covers_writes`: WAIT there covers the client's earlier writes.
    pub(crate) fn on_resent(&mut self, covers_writes: bool) {
        self.repeating = (self.answered - self.settled()) as usize;
        self.has_moved &= !covers_writes;
    }

    pub(crate) fn set_in_replica_set(&mut self) {
        self.is_in_replica_set = true;
    }
}

/// Push messages.
impl ClientState {
    pub(crate) fn is_tracking(&self) -> bool {
        self.settings.is_tracking()
    }

    /// Whether a reply is an invalidation, which answers no request.
    #[inline]
    pub(crate) fn is_invalidation(&self, reply: &[u8]) -> bool {
        reply.starts_with(INVALIDATION)
    }

    #[inline]
    pub(crate) fn is_subscriber(&self) -> bool {
        self.subscriber.is_some()
    }

    #[inline]
    pub(crate) fn subscriber(&mut self) -> Option<&mut Subscriber> {
        self.subscriber.as_deref_mut()
    }

    /// The server has been asked to send the client's subscriptions and messages in frames.
    pub(crate) fn expect_frames(&mut self) {
        self.subscriber = Some(Box::new(Subscriber::new(self.replies.clone())));
    }

    /// The maintenance notifications that the client has asked for, and can get. A subscriber would
    /// miss messages while it moves.
    pub(crate) fn notifications(&self) -> Notifications {
        let can_get_them = self.settings.is_resp3() && !self.is_subscriber() && !self.is_pinned;
        if can_get_them { self.settings.notifications() } else { Notifications::Off }
    }

    /// Whether one would arrive between two replies, and not in a transaction.
    pub(crate) fn may_be_notified(&self) -> bool {
        self.replies.is_idle()
            && self.changes.is_empty()
            && !self.in_transaction
            && !self.is_watching
    }
}

/// The progress of requests and replies.
impl ClientState {
    #[inline]
    pub(crate) fn sent(&self) -> u64 {
        self.sent
    }

    #[inline]
    pub(crate) fn answered(&self) -> u64 {
        self.answered
    }

    /// The last request that no new server has to be sent.
    #[inline]
    pub(crate) fn settled(&self) -> u64 {
        if self.in_transaction {
            self.multi - 1
        } else {
            self.answered - u64::from(self.caching == Some(self.answered))
        }
    }

    /// The command of the last complete request, if it is a known one.
    #[inline]
    pub(crate) fn last_command(&self) -> Option<&'static Command> {
        self.last_command
    }

    #[inline]
    pub(crate) fn is_between_requests(&self) -> bool {
        self.requests.is_idle()
    }

    #[inline]
    pub(crate) fn is_between_replies(&self) -> bool {
        self.replies.is_idle()
    }

    /// Whether it has ever sent a blocking pop.
    pub(crate) fn is_worker(&self) -> bool {
        self.last_pop > 0
    }

    /// Whether this input begins with a blocking pop.
    pub(crate) fn begins_pop(&self, input: &[u8]) -> bool {
        !self.is_pinned
            && self.requests.is_idle()
            && find_command(input).is_some_and(is_blocking_pop)
    }

    /// Whether an unanswered request may leave it waiting for any length of time.
    #[inline]
    pub(crate) fn may_be_blocked(&self) -> bool {
        self.last_blocking > self.answered
    }

    pub(crate) fn awaits_pop(&self) -> bool {
        self.last_pop > self.answered
    }

    pub(crate) fn is_in_transaction(&self) -> bool {
        self.in_transaction
    }

    pub(crate) fn is_watching(&self) -> bool {
        self.is_watching
    }

    #[inline]
    pub(crate) fn is_pinned(&self) -> bool {
        self.is_pinned
    }

    /// Whether a new server that gets the requests after [`Self::settled`] would continue as the
    /// old one. It might accept a command that the old one has refused to queue. And it gives the
    /// client another ID, so that CLIENT UNBLOCK with the old one would leave the client blocked.
    pub(crate) fn can_resume(&self) -> bool {
        self.replies.is_idle()
            && !(self.knows_id && self.has_blocked)
            && !self.has_failed_in_transaction
            && self.subscriber.as_ref().is_none_or(|own| own.can_resume())
    }
}

/// Requests.
impl ClientState {
    /// Takes bytes that are about to be sent to the server.
    pub(crate) fn on_requests(&mut self, mut bytes: &[u8]) -> Result<(), Disconnect> {
        // A WAIT has to be found in a moved client's requests, even if it cannot move again.
        while !bytes.is_empty() && (!self.is_pinned || self.has_moved) {
            let command = self.requests.is_idle().then(|| find_command(bytes)).flatten();
            bytes = &bytes[self.on_request_part(bytes, command)?..];
        }
        Ok(())
    }

    /// Takes such bytes up to the end of one request, and returns their number. If a request begins
    /// there, `command` is what [`find_command`] has found.
    #[inline]
    pub(crate) fn on_request_part(
        &mut self,
        bytes: &[u8],
        command: Option<&'static Command>,
    ) -> Result<usize, Disconnect> {
        let is_array = !self.requests.is_idle() || bytes[0] == b'*';
        let Some(Ok(end)) = is_array.then(|| self.requests.advance(bytes)) else {
            self.pin();
            return if self.has_moved { Err(Disconnect) } else { Ok(bytes.len()) };
        };
        let part = &bytes[..end.unwrap_or(bytes.len())];
        if end.is_some() && self.head.is_empty() {
            self.on_request(part, command)?;
        } else {
            self.head.extend(part.iter().take(MAX_SETUP + 1 - self.head.len()));
            if end.is_some() {
                let head = std::mem::take(&mut self.head);
                self.on_request(&head, find_command(&head))?;
            }
        }
        Ok(part.len())
    }

    /// `request` is complete, unless it is longer than [`MAX_SETUP`].
    fn on_request(
        &mut self,
        request: &[u8],
        command: Option<&'static Command>,
    ) -> Result<(), Disconnect> {
        let follows_caching =
            self.last_command.is_some_and(|last| last.id == CommandId::ClientCaching);
        self.sent += 1;
        self.last_command = command;
        let id = command.map(|command| command.id);
        if command.is_some_and(|command| is_blocking(command, request)) {
            self.has_blocked = true;
            self.last_blocking = self.sent;
        } else if matches!(id, Some(CommandId::Wait | CommandId::Waitaof)) {
            self.last_blocking = self.sent;
        }
        if command.is_some_and(is_blocking_pop) {
            self.last_pop = self.sent;
        }
        self.knows_id |= id == Some(CommandId::ClientId);
        // The new server would confirm earlier writes without knowing their offset.
        if self.has_moved && matches!(id, Some(CommandId::Wait | CommandId::Waitaof)) {
            return Err(Disconnect);
        }
        let change = match command {
            // CLIENT CACHING outlasts these, so it would have to be sent again much later.
            Some(command) if follows_caching && is_client_command(command) => Some(Change::Pin),
            Some(_) if self.is_in_replica_set && id == Some(CommandId::ScriptLoad) => None,
            Some(command) if self.is_subscriber() && is_subscription(command) => {
                Some(Change::Subscription)
            }
            Some(command) => change_of(command, request),
            None => Some(Change::Pin),
        };
        let is_new = |change: &Change| match change {
            // A pipeline may have any number of them.
            Change::Stay => {
                !self.must_stay && self.changes.back().is_none_or(|(_, last)| last != change)
            }
            _ => true,
        };
        let Some(change) = change.filter(|change| !self.is_pinned && is_new(change)) else {
            return Ok(());
        };
        self.changes.push_back((self.sent, change));
        let has_no_reply = words(request).next().is_none_or(Notice::is_name);
        if self.changes.len() > MAX_CHANGES || id == Some(CommandId::ClientReply) || has_no_reply {
            self.pin();
        }
        Ok(())
    }
}

/// Replies.
impl ClientState {
    /// Takes bytes from the server. Returns those that are for the client.
    pub(crate) fn on_replies<'a>(&mut self, bytes: &'a [u8]) -> Result<&'a [u8], Disconnect> {
        let (mut at, mut own) = (0, 0);
        while at < bytes.len() && !self.is_pinned {
            let is_own = self.is_repeating();
            at += self.on_reply_part(&bytes[at..])?;
            own = if is_own { at } else { own };
        }
        Ok(&bytes[own..])
    }

    /// Takes such bytes up to the end of one reply, and returns their number.
    pub(crate) fn on_reply_part(&mut self, bytes: &[u8]) -> Result<usize, Disconnect> {
        if self.replies.is_idle() {
            self.has_failed = is_error(bytes);
            // Only a whole message shows whether it is an invalidation.
            if bytes[0] == b'>' {
                self.pin();
                return if self.is_repeating() { Err(Disconnect) } else { Ok(bytes.len()) };
            }
        }
        match self.replies.advance(bytes) {
            Ok(Some(len)) => return self.on_reply_end().map(|()| len),
            Ok(None) => {}
            Err(_) if self.is_repeating() => return Err(Disconnect),
            Err(_) => self.pin(),
        }
        Ok(bytes.len())
    }

    #[inline]
    pub(crate) fn on_whole_reply(&mut self, reply: &[u8]) -> Result<(), Disconnect> {
        self.has_failed = is_error(reply);
        if !self.is_invalidation(reply) {
            return self.on_reply_end();
        } else if !self.is_tracking() {
            // Another client redirects its invalidations here, by an ID that only one server knows.
            self.pin();
        }
        Ok(())
    }

    #[inline]
    fn on_reply_end(&mut self) -> Result<(), Disconnect> {
        if self.is_repeating() {
            self.repeating -= 1;
            return if self.has_failed { Err(Disconnect) } else { Ok(()) };
        } else if self.answered < self.sent {
            self.on_reply();
        } else {
            self.pin();
        }
        Ok(())
    }

    fn on_reply(&mut self) {
        self.answered += 1;
        self.has_failed_in_transaction |= self.has_failed && self.in_transaction;
        let is_changed = self.changes.front().is_some_and(|(number, _)| *number == self.answered);
        let Some((_, change)) = is_changed.then(|| self.changes.pop_front()).flatten() else {
            return;
        };
        match change {
            // A rejected EXEC ends the transaction too.
            Change::Exec if self.in_transaction => self.end_transaction(),
            Change::Stay => self.must_stay = true,
            _ if self.has_failed => {}
            Change::Caching if !self.in_transaction => self.caching = Some(self.answered),
            Change::Multi => {
                let caching = self.caching.filter(|number| number + 1 == self.answered);
                self.in_transaction = true;
                self.multi = caching.unwrap_or(self.answered);
            }
            Change::Exec | Change::Discard => self.end_transaction(),
            Change::Watch => self.is_watching = true,
            Change::Unwatch => self.is_watching &= self.in_transaction,
            Change::Setup(CommandId::Reset, request) => self.reset(&request),
            Change::Setup(id, request) if !self.in_transaction => self.apply(id, &request),
            Change::Subscription if !self.in_transaction => {}
            Change::Setup(..) | Change::Subscription | Change::Caching | Change::Pin => self.pin(),
        }
    }

    fn end_transaction(&mut self) {
        (self.in_transaction, self.is_watching) = (false, false);
        self.has_failed_in_transaction = false;
    }

    fn reset(&mut self, request: &[u8]) {
        self.end_transaction();
        if let Some(subscriber) = &mut self.subscriber {
            subscriber.on_reset();
        }
        self.apply(CommandId::Reset, request);
    }

    fn apply(&mut self, id: CommandId, request: &[u8]) {
        let Some(args) = arguments(request) else { return self.pin() };
        if matches!(id, CommandId::Readonly | CommandId::Readwrite | CommandId::Reset) {
            self.prefers_replica = id == CommandId::Readonly;
        }
        let settings = Arc::make_mut(&mut self.settings);
        settings.apply(id, &args);
        // The ID of the connection that gets redirected invalidations is valid on one server.
        if settings.collections_len() > MAX_SETUP || settings.redirects_invalidations() {
            self.pin();
        }
    }

    fn pin(&mut self) {
        (self.is_pinned, self.settings, self.changes) = (true, Arc::default(), VecDeque::new());
    }
}

fn is_error(reply: &[u8]) -> bool {
    matches!(reply[0], b'-' | b'!')
}

fn is_client_command(command: &Command) -> bool {
    command.parent.unwrap_or(command.id) == CommandId::Client
}

/// XREAD and XREADGROUP block only with the option BLOCK.
#[inline]
fn is_blocking(command: &Command, request: &[u8]) -> bool {
    let is_stream_read = matches!(command.id, CommandId::Xread | CommandId::Xreadgroup);
    command.flags.has(flag::BLOCKING)
        && (!is_stream_read || words(request).any(|word| word.eq_ignore_ascii_case(b"block")))
}

/// The words of a request, if it is complete.
pub(crate) fn arguments(request: &[u8]) -> Option<Vec<&[u8]>> {
    let mut spans = Vec::new();
    find_request(request, 0, &mut spans)?;
    Some(spans.iter().map(|span| &request[span.range()]).collect())
}

/// The first words of a request that is an array of bulk strings.
#[inline]
fn words(request: &[u8]) -> impl Iterator<Item = &[u8]> {
    request.split(|byte| *byte == b'\n').skip(2).step_by(2).map(<[u8]>::trim_ascii_end)
}

/// The command or subcommand with which such a request begins. If the server does not know the
/// subcommand, that is the command.
#[inline]
pub(crate) fn find_command(request: &[u8]) -> Option<&'static Command> {
    let mut words = words(request);
    let command = command::lookup(words.next()?)?;
    if command.subcommands.is_empty() {
        return Some(command);
    }
    words.next().and_then(|word| command::lookup_sub(command, word)).or(Some(command))
}

/// Whether a command that succeeds leaves its client in a state that cannot be restored.
pub(crate) fn pins(command: &Command) -> bool {
    change_of(command, &[]) == Some(Change::Pin)
}

fn change_of(command: &Command, request: &[u8]) -> Option<Change> {
    use CommandId::*;
    let setup = || Change::Setup(command.id, request.iter().take(MAX_SETUP + 1).copied().collect());
    Some(match command.id {
        Auth | Hello | Select | ClientSetname | ClientSetinfo | ClientCapa | ClientNoEvict
        | ClientNoTouch | Readonly | Readwrite | ScriptLoad | HimportPrepare | HimportDiscard
        | HimportDiscardall | ClientTracking | Reset => setup(),
        Client if Notifications::parse(&Vec::from_iter(words(request))).is_some() => setup(),
        ClientCaching => Change::Caching,
        Multi => Change::Multi,
        Exec => Change::Exec,
        Discard => Change::Discard,
        Watch => Change::Watch,
        Unwatch => Change::Unwatch,
        // A cursor would skip elements on a server with another hash seed.
        Scan | Hscan | Sscan | Zscan | Wait | Waitaof | ClientId | DeploymentProxied => {
            Change::Stay
        }
        ScriptDebug | Debug | Monitor | Sync | Psync | Replconf | DeploymentLogin => Change::Pin,
        Ping | Echo | Publish | Spublish | ClientGetname | ClientInfo | ClientList
        | ClientGetredir | ClientTrackinginfo => return None,
        _ if command.parent == Some(Pubsub) || command.flags.has(flag::ADMIN) => return None,
        _ if matches!(command.group, Group::Connection | Group::Pubsub) => Change::Pin,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(line: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        wire::request::encode(&line.split(' ').collect::<Vec<_>>(), &mut bytes);
        bytes
    }

    /// The state after steps like `GET k=+OK`, whose bytes arrive in pieces of this size.
    fn after(steps: &str, piece: usize) -> ClientState {
        let mut state = ClientState::new(false);
        for step in steps.split(", ") {
            let (request, reply) = step.split_once('=').unwrap_or((step, ""));
            encode(request).chunks(piece).for_each(|chunk| state.on_requests(chunk).unwrap());
            for part in reply.replace(';', "\r\n").as_bytes().chunks(piece) {
                assert_eq!(state.on_replies(part).unwrap(), part);
            }
        }
        state
    }

    #[test]
    fn only_a_client_whose_state_can_be_restored_is_moved() {
        let long = "x".repeat(MAX_SETUP);
        for (steps, can_move) in [
            ("GET k=$2;a\n;, LRANGE l 0 1=*2;$0;;:1;", true),
            (&format!("SET k {long}=+OK;"), true),
            ("BLPOP l 0", false),
            ("GET k=$2;a", false),
            ("PING=+PONG;+PONG;", false),
            ("multi=+OK;", false),
            ("WATCH k=+OK;, MULTI=+OK;, EXEC=-EXECABORT;", true),
            ("WATCH k=+OK;, EXEC=-ERR;", false),
            ("WATCH k=+OK;, UNWATCH=+OK;", true),
            ("MULTI=+OK;, DISCARD=-NOPERM;", false),
            ("MULTI=+OK;, SELECT 1=+QUEUED;, EXEC=*1;+OK;", false),
            ("SUBSCRIBE c=*3;$9;subscribe;$1;c;:1;", false),
            ("CLIENT TRACKING ON=+OK;", false),
            ("HELLO 3=%0;, CLIENT TRACKING ON=+OK;", false),
            ("HELLO 3=%0;, CLIENT TRACKING ON=+OK;, CLIENT TRACKING OFF=+OK;", true),
            ("WATCH k=+OK;, MULTI=+OK;, RESET=+RESET;", true),
            ("CLIENT MAINT_NOTIFICATIONS ON=-ERR;", true),
            ("HELLO 3=%0;, CLIENT MAINT_NOTIFICATIONS ON=+OK;", true),
            ("CLIENT REPLY SKIP=-ERR;", false),
            ("RENAMED 1=+OK;", false),
            ("holdfast:notice 1, GET=-ERR;", false),
            ("WAIT 1 0=:1;", false),
            ("HSCAN h 0=*2;$1;7;*0;", false),
            ("SCRIPT LOAD return=$1;a;, MEMORY USAGE k=:1;", true),
            (&format!("AUTH {long}=+OK;"), false),
        ] {
            for piece in [1, 7, usize::MAX] {
                assert_eq!(after(steps, piece).can_move(), can_move, "{steps:.60}, {piece}");
            }
        }
    }

    #[test]
    fn client_caching_is_sent_again_with_the_command_that_it_applies_to() {
        let caching = "GET a=_;, CLIENT CACHING YES=+OK;";
        for (steps, settled) in [
            ("GET k", 1),
            ("GET k=_;", 3),
            ("MULTI=+OK;, GET k=+QUEUED;", 1),
            ("MULTI=+OK;, GET k=+QUEUED;, EXEC=*1;_;", 5),
            ("GET k=_;, MULTI=+OK;", 3),
        ] {
            let state = after(&format!("{caching}, {steps}"), usize::MAX);
            assert_eq!((state.settled(), state.is_pinned()), (settled, false), "{steps}");
        }
        assert!(after(&format!("{caching}, CLIENT GETNAME=_;"), usize::MAX).is_pinned());
    }

    #[test]
    fn only_a_client_that_can_be_unblocked_needs_its_id() {
        for (read, can_resume) in [
            ("XREAD STREAMS s 0", true),
            ("XREAD block 1 STREAMS s 0", false),
            ("BLPOP l 1", false),
        ] {
            let state = after(&format!("CLIENT ID=:1;, {read}=*-1;"), usize::MAX);
            assert_eq!(state.can_resume(), can_resume, "{read}");
        }
    }

    #[test]
    fn tls_and_inline_commands_are_not_followed() {
        for bytes in [&b"\x16\x03\x01"[..], b"+SELECT 1\r\n"] {
            let mut state = ClientState::new(false);
            assert!(state.on_requests(bytes).is_ok() && !state.can_wait());
        }
    }

    #[test]
    fn the_settings_of_the_commands_that_succeeded_are_restored() {
        let steps = "AUTH a=-WRONGPASS;, HELLO 3 AUTH u b=%0;, SELECT 1=+OK;, SELECT 2=+OK;";
        let mut state = after(steps, 5);
        let requests = state.restore(&ClientSettings::default());
        assert_eq!(requests, [encode("HELLO 3 AUTH u b"), encode("SELECT 2")].concat());
        assert!(state.clone().on_replies(b"%0\r\n-ERR DB index is out of range\r\n").is_err());
        assert!(state.on_replies(b"%0\r\n+O").unwrap().is_empty() && state.is_repeating());
        assert!(state.on_replies(b"K\r\n").unwrap().is_empty() && state.can_move());
    }

    #[test]
    fn a_moved_client_cannot_wait_for_its_earlier_writes() {
        let mut state = after("SET k v=+OK;", 100);
        assert!(state.restore(&ClientSettings::default()).is_empty());
        assert!(state.on_requests(&encode("CLIENT REPLY ON")).is_ok());
        assert!(state.on_requests(&encode("WAIT 1 0")).is_err());
    }
}
