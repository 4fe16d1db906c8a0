//! The protocol of a resumable connection, on which a proxy can continue a client's requests after
//! a failover. See docs/internals/exactly-once.md.

use crate::command::{Command, flag};
use crate::number;
use crate::request::encode;
use alloc::vec::Vec;

/// The option of DEPLOYMENT PROXIED that makes a connection resumable. Its argument is the name
/// that a server has given the client's previous connection, or `-`.
pub const OPTION: &str = "RESUMABLE";

/// The error for that option if this server has closed the previous connection, as CLIENT KILL and
/// `timeout` do.
pub const CLOSED_ON_PURPOSE: &str = "ERR This server has closed the previous connection";

/// Follows the connection's name in the reply if the server's cursors are valid on other servers.
pub const SHARED_CURSORS: &str = "shared-cursors";

/// A proxy acknowledges more than this many bytes of logged replies at once, and not only with its
/// next request. An idle connection therefore keeps no more in the servers' memory.
pub const MAX_IDLE_LOG_LEN: usize = 1 << 10;

/// The error of a primary that has no log with the replies that a proxy asks for.
pub const UNKNOWN_OUTCOME: &str = "ERR The outcome of these requests is unknown";

/// In the log of a connection that clients share, this stands for a reply that was not kept. It is
/// an empty push message, which no request gets.
pub const OMITTED_REPLY: &[u8] = b">0\r\n";

/// The first word of a [`Notice`].
const NOTICE: &[u8] = b"holdfast:notice";

/// A request of the proxy that has no reply, and is not counted.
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
}

impl Notice {
    /// Appends the request.
    pub fn encode(self, into: &mut Vec<u8>) {
        let mut digits = Vec::new();
        let word: &[u8] = match self {
            Notice::Received(request) => {
                number::write_u64(request, &mut digits);
                &digits
            }
            Notice::LogReads(true) => b"log-reads",
            Notice::LogReads(false) => b"skip-reads",
            Notice::EndLog => b"end-log",
            Notice::BreakWatch => b"break-watch",
            Notice::Leave => b"leave",
        };
        encode(&[NOTICE, word], into);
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
            _ => number::parse_u64(word).map(Notice::Received),
        }
    }

    /// Whether a server might take a request of a client with this first word for a notice.
    pub fn is_name(word: &[u8]) -> bool {
        word == NOTICE
    }
}

/// Whether a command only reads keys. Its reply is logged only after [`Notice::LogReads`].
#[inline]
pub fn is_plain_read(spec: &Command) -> bool {
    spec.flags.has(flag::READONLY) && !spec.flags.has(flag::MAY_REPLICATE)
}
