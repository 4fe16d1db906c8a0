//! What a forwarded client has set up on its server, so that it can continue on another one.
//!
//! A client can be moved while no request is unanswered, and all of its state on the server comes
//! from commands that can be repeated, such as AUTH and SELECT.

use crate::reads::is_replica_read;
use std::collections::VecDeque;
use wire::command::{self, CommandId, Group};
use wire::reply_scanner::StreamScanner;

/// The most bytes of commands that are kept to be repeated.
const MAX_SETUP: usize = 8 << 10;
/// The most unanswered requests that may change the state.
const MAX_CHANGES: usize = 256;

/// What a request does to the state, unless it fails.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Change {
    /// It has to be repeated on the next server.
    Setup(CommandId, Vec<u8>),
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    /// Its effect cannot be moved to another primary, but does not concern reads.
    Stay,
    /// It cannot be repeated, or its effect is unknown.
    Pin,
}

/// The client has to be disconnected.
#[derive(Debug)]
pub(crate) struct Disconnect;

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
    setup: Vec<(CommandId, Vec<u8>)>,
    /// Counts the changes of `setup`.
    setup_version: u64,
    /// READONLY: its reads may go to a replica.
    prefers_replica: bool,
    /// How many repeated commands the new server has yet to answer.
    repeating: usize,
    in_transaction: bool,
    is_watching: bool,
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

    /// Whether another server could run the client's next request, given its [`Self::setup`].
    pub(crate) fn may_read_elsewhere(&self) -> bool {
        !self.is_pinned && !self.in_transaction && !self.is_watching && self.requests.is_idle()
    }

    /// Whether the server is known to have unanswered requests.
    pub(crate) fn awaits_replies(&self) -> bool {
        let is_answered = self.answered == self.sent && self.replies.is_idle();
        !self.is_pinned && (!is_answered || self.is_repeating())
    }

    #[inline]
    pub(crate) fn prefers_replica(&self) -> bool {
        self.prefers_replica && !self.is_pinned
    }

    /// The client begins as if it had sent READONLY.
    pub(crate) fn prefer_replica(&mut self) {
        self.prefers_replica = true;
    }

    /// Whether the client wants a replica to answer this request.
    pub(crate) fn is_replica_read(&self, request: &[u8]) -> bool {
        self.prefers_replica() && find_command(request).is_some_and(is_replica_read)
    }

    /// The commands that give another server the client's state, and their version.
    pub(crate) fn setup(&self) -> (u64, impl Iterator<Item = &[u8]>) {
        (self.setup_version, self.setup.iter().map(|(_, request)| &request[..]))
    }

    /// Whether the new server has yet to confirm the state. No request may run before that.
    pub(crate) fn is_repeating(&self) -> bool {
        self.repeating > 0
    }

    /// The client has a new server. Returns the commands that restore its state there.
    pub(crate) fn on_connected(&mut self) -> impl Iterator<Item = &[u8]> {
        (self.repeating, self.has_moved) = (self.setup.len(), self.sent > 0);
        self.setup.iter().map(|(_, request)| &request[..])
    }

    /// Takes bytes that are about to be sent to the server.
    pub(crate) fn on_requests(&mut self, mut bytes: &[u8]) -> Result<(), Disconnect> {
        // A WAIT has to be found in a moved client's requests, even if it cannot move again.
        while !bytes.is_empty() && (!self.is_pinned || self.has_moved) {
            let is_array = !self.requests.is_idle() || bytes[0] == b'*';
            let Some(Ok(end)) = is_array.then(|| self.requests.advance(bytes)) else {
                self.pin();
                return if self.has_moved { Err(Disconnect) } else { Ok(()) };
            };
            let (part, rest) = bytes.split_at(end.unwrap_or(bytes.len()));
            if end.is_some() && self.head.is_empty() {
                self.on_request(part)?;
            } else {
                self.head.extend(part.iter().take(MAX_SETUP + 1 - self.head.len()));
                if end.is_some() {
                    let head = std::mem::take(&mut self.head);
                    self.on_request(&head)?;
                }
            }
            bytes = rest;
        }
        Ok(())
    }

    /// `request` is complete, unless it is longer than [`MAX_SETUP`].
    fn on_request(&mut self, request: &[u8]) -> Result<(), Disconnect> {
        self.sent += 1;
        let command = find_command(request);
        let id = command.map(|command| command.id);
        // The new server would confirm earlier writes without knowing their offset.
        if self.has_moved && matches!(id, Some(CommandId::Wait | CommandId::Waitaof)) {
            return Err(Disconnect);
        }
        let change = command.map_or(Some(Change::Pin), |command| change_of(command, request));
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
        if self.changes.len() > MAX_CHANGES || id == Some(CommandId::ClientReply) {
            self.pin();
        }
        Ok(())
    }

    /// Takes bytes from the server. Returns those that are for the client.
    pub(crate) fn on_replies<'a>(&mut self, bytes: &'a [u8]) -> Result<&'a [u8], Disconnect> {
        let (mut at, mut own) = (0, 0);
        while at < bytes.len() && !self.is_pinned {
            if self.replies.is_idle() {
                self.has_failed = matches!(bytes[at], b'-' | b'!');
            }
            let end = self.replies.advance(&bytes[at..]);
            at = end.as_ref().ok().copied().flatten().map_or(bytes.len(), |len| at + len);
            match (end, self.is_repeating()) {
                (Ok(end), true) if !self.has_failed => {
                    (own, self.repeating) = (at, self.repeating - usize::from(end.is_some()));
                }
                (_, true) => return Err(Disconnect),
                (Ok(Some(_)), false) if self.answered < self.sent => self.on_reply(),
                (Ok(None), false) => {}
                (_, false) => self.pin(),
            }
        }
        Ok(&bytes[own..])
    }

    fn on_reply(&mut self) {
        self.answered += 1;
        let is_changed = self.changes.front().is_some_and(|(number, _)| *number == self.answered);
        let Some((_, change)) = is_changed.then(|| self.changes.pop_front()).flatten() else {
            return;
        };
        match change {
            // A rejected EXEC ends the transaction too.
            Change::Exec if self.in_transaction => self.end_transaction(),
            Change::Stay => self.must_stay = true,
            _ if self.has_failed => {}
            Change::Multi => self.in_transaction = true,
            Change::Exec | Change::Discard => self.end_transaction(),
            Change::Watch => self.is_watching = true,
            Change::Unwatch => self.is_watching &= self.in_transaction,
            Change::Setup(id, request) if !self.in_transaction => self.record(id, request),
            Change::Setup(..) | Change::Pin => self.pin(),
        }
    }

    fn end_transaction(&mut self) {
        (self.in_transaction, self.is_watching) = (false, false);
    }

    fn record(&mut self, id: CommandId, request: Vec<u8>) {
        // Some clients send SELECT before every command.
        self.setup.pop_if(|(last, _)| *last == id && id == CommandId::Select);
        if matches!(id, CommandId::Readonly | CommandId::Readwrite) {
            self.prefers_replica = id == CommandId::Readonly;
            self.setup
                .retain(|(other, _)| !matches!(other, CommandId::Readonly | CommandId::Readwrite));
        }
        self.setup_version += 1;
        self.setup.push((id, request));
        if self.setup.iter().map(|(_, request)| request.len()).sum::<usize>() > MAX_SETUP {
            self.pin();
        }
    }

    fn pin(&mut self) {
        (self.is_pinned, self.setup, self.changes) = (true, Vec::new(), VecDeque::new());
    }
}

/// The command or subcommand of a request that is an array of bulk strings.
fn find_command(request: &[u8]) -> Option<&'static command::Command> {
    let lines = request.split(|byte| *byte == b'\n');
    let mut words = lines.skip(2).step_by(2).map(<[u8]>::trim_ascii_end);
    let command = command::lookup(words.next()?)?;
    if command.subcommands.is_empty() {
        return Some(command);
    }
    words.next().map_or(Some(command), |word| command::lookup_sub(command, word))
}

fn change_of(command: &command::Command, request: &[u8]) -> Option<Change> {
    use CommandId::*;
    Some(match command.id {
        Auth | Hello | Select | ClientSetname | ClientSetinfo | ClientCapa | ClientNoEvict
        | ClientNoTouch | Readonly | Readwrite | ScriptLoad | HimportPrepare | HimportDiscard
        | HimportDiscardall => {
            Change::Setup(command.id, request.iter().take(MAX_SETUP + 1).copied().collect())
        }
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
        Ping | Echo | Publish | Spublish | ClientGetname | ClientInfo | ClientList => return None,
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
            ("CLIENT MAINT_NOTIFICATIONS ON=-ERR;", true),
            ("CLIENT REPLY SKIP=-ERR;", false),
            ("RENAMED 1=+OK;", false),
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
    fn tls_and_inline_commands_are_not_followed() {
        for bytes in [&b"\x16\x03\x01"[..], b"+SELECT 1\r\n"] {
            let mut state = ClientState::new(false);
            assert!(state.on_requests(bytes).is_ok() && !state.can_wait());
        }
    }

    #[test]
    fn the_commands_that_succeeded_are_repeated_in_order() {
        let steps = "AUTH a=-WRONGPASS;, HELLO 3 AUTH u b=%0;, SELECT 1=+OK;, SELECT 2=+OK;";
        let mut state = after(steps, 5);
        let repeated: Vec<&[u8]> = state.on_connected().collect();
        assert_eq!(repeated, [encode("HELLO 3 AUTH u b"), encode("SELECT 2")]);
        assert!(state.clone().on_replies(b"%0\r\n-ERR DB index is out of range\r\n").is_err());
        assert!(state.on_replies(b"%0\r\n+O").unwrap().is_empty() && state.is_repeating());
        assert!(state.on_replies(b"K\r\n").unwrap().is_empty() && state.can_move());
    }

    #[test]
    fn a_moved_client_cannot_wait_for_its_earlier_writes() {
        let mut state = after("SET k v=+OK;", 100);
        assert_eq!(state.on_connected().count(), 0);
        assert!(state.on_requests(&encode("CLIENT REPLY ON")).is_ok());
        assert!(state.on_requests(&encode("WAIT 1 0")).is_err());
    }
}
