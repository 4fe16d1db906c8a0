//! The protocol of a resumable connection, on which a proxy can continue a client's requests after
//! a failover. See docs/internals/exactly-once.md.

use crate::command::{Command, flag};
use crate::number;
use alloc::vec::Vec;

/// The option of DEPLOYMENT PROXIED that makes a connection resumable. Its argument is the name
/// that a server has given the client's previous connection, or `-`.
pub const OPTION: &str = "RESUMABLE";

/// The error for that option if this server has closed the previous connection, as CLIENT KILL and
/// `timeout` do.
pub const CLOSED_ON_PURPOSE: &str = "ERR This server has closed the previous connection";

/// Follows the connection's name in the reply if the server's cursors are valid on other servers.
pub const SHARED_CURSORS: &str = "shared-cursors";

/// A proxy acknowledges more than this many bytes of logged replies even if its client sends no
/// further request. An idle connection therefore keeps no more in the servers' memory.
pub const MAX_IDLE_LOG_LEN: usize = 1 << 10;

/// The error of a primary that has no log with the replies that a proxy asks for.
pub const UNKNOWN_OUTCOME: &str = "ERR The outcome of these requests is unknown";

/// In the log of a connection that clients share, this stands for a reply that was not kept. It is
/// an empty push message, which no request gets.
pub const OMITTED_REPLY: &[u8] = b">0\r\n";

/// The first word of a [`Notice`].
const NOTICE: &[u8] = b"holdfast:notice";
/// Precedes the position in [`Notice::CatchUp`].
const CATCH_UP: &[u8] = b"catch-up:";

/// A request of the proxy that is not counted. Only [`Notice::CatchUp`] has a reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Notice {
    /// The proxy has the replies up to this request.
    Received(u64),
    /// Whether the replies of [plain reads](is_plain_read) are logged from now on.
    LogReads(bool),
    /// The proxy will not ask for the reply log.
    EndLog,
    /// The client has watched keys on an earlier connection, so its next EXEC must fail.
    BreakWatch,
    /// The client can no longer be resumed, so the connection becomes an ordinary one.
    Leave,
    /// The client is about to subscribe, and its messages should arrive in [frames](Frame).
    FrameMessages,
    /// Asks for the messages after this position that match the connection's subscriptions.
    CatchUp(u64),
}

impl Notice {
    /// Appends the request.
    pub fn encode(self, into: &mut Vec<u8>) {
        let (word, number): (&[u8], _) = match self {
            Notice::Received(request) => (b"", Some(request)),
            Notice::CatchUp(position) => (CATCH_UP, Some(position)),
            Notice::LogReads(true) => (b"log-reads", None),
            Notice::LogReads(false) => (b"skip-reads", None),
            Notice::EndLog => (b"end-log", None),
            Notice::BreakWatch => (b"break-watch", None),
            Notice::Leave => (b"leave", None),
            Notice::FrameMessages => (b"frame-messages", None),
        };
        let mut buffer = itoa::Buffer::new();
        let digits = number.map_or("", |number| buffer.format(number)).as_bytes();
        for part in [b"*2\r\n$15\r\n", NOTICE, b"\r\n$"] {
            into.extend_from_slice(part);
        }
        number::write_u64((word.len() + digits.len()) as u64, into);
        for part in [b"\r\n", word, digits, b"\r\n"] {
            into.extend_from_slice(part);
        }
    }

    /// The notice that a request is, if it is one.
    #[inline]
    pub fn parse(args: &[&[u8]]) -> Option<Self> {
        let [NOTICE, word] = *args else { return None };
        match word {
            b"log-reads" => Some(Notice::LogReads(true)),
            b"skip-reads" => Some(Notice::LogReads(false)),
            b"end-log" => Some(Notice::EndLog),
            b"break-watch" => Some(Notice::BreakWatch),
            b"leave" => Some(Notice::Leave),
            b"frame-messages" => Some(Notice::FrameMessages),
            _ => match word.strip_prefix(CATCH_UP) {
                Some(position) => number::parse_u64(position).map(Notice::CatchUp),
                None => number::parse_u64(word).map(Notice::Received),
            },
        }
    }

    /// Whether a server might take a request of a client with this first word for a notice.
    pub fn is_name(word: &[u8]) -> bool {
        word == NOTICE
    }
}

/// What a [`Frame`] contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum FrameKind {
    /// Any number of published messages.
    Messages = b'm',
    /// The whole reply to a command that subscribes or unsubscribes.
    Confirmations = b'c',
    /// The messages that [`Notice::CatchUp`] has asked for.
    Missed = b'r',
}

/// The header of output for a subscriber: a line like `@m POSITION LENGTH`. The client gets the
/// bytes that follow it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Frame {
    /// What those bytes are.
    pub kind: FrameKind,
    /// With them, the client has its messages up to this position in the message history. 0: the
    /// server keeps no history.
    pub position: u64,
    /// Their number.
    pub len: usize,
}

impl Frame {
    /// The first byte of a header. No RESP value begins with it.
    pub const MARK: u8 = b'@';

    /// The line of this header.
    pub fn encode(self) -> Vec<u8> {
        let mut line = alloc::vec![Frame::MARK, self.kind as u8];
        for number in [self.position, self.len as u64] {
            line.push(b' ');
            number::write_u64(number, &mut line);
        }
        line.extend_from_slice(b"\r\n");
        line
    }

    /// Reads such a line.
    pub fn parse(line: &[u8]) -> Option<Self> {
        let mut words = line.strip_suffix(b"\r\n")?.split(|byte| *byte == b' ');
        let (first, position, len) = (words.next()?, words.next()?, words.next()?);
        let kinds = [FrameKind::Messages, FrameKind::Confirmations, FrameKind::Missed];
        Some(Frame {
            kind: kinds.into_iter().find(|kind| first == [Frame::MARK, *kind as u8])?,
            position: number::parse_u64(position)?,
            len: usize::try_from(number::parse_u64(len)?).ok()?,
        })
    }

    /// The reply in what a request has written, without the messages that were delivered first.
    /// `None`: it is a frame itself.
    #[inline]
    pub fn plain_reply(mut output: &[u8]) -> Option<&[u8]> {
        while output.first() == Some(&Frame::MARK) {
            let (line, rest) = output.split_at(memchr::memchr(b'\n', output)? + 1);
            let frame = Frame::parse(line).filter(|own| own.kind == FrameKind::Messages)?;
            output = rest.get(frame.len..)?;
        }
        Some(output)
    }
}

/// Whether a command only reads keys. Its reply is logged only after [`Notice::LogReads`].
#[inline]
pub fn is_plain_read(spec: &Command) -> bool {
    spec.flags.has(flag::READONLY) && !spec.flags.has(flag::MAY_REPLICATE)
}
