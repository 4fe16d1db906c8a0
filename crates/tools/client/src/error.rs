//! Why a request failed.

use crate::{Code, Endpoint, ErrorReply, Identity, Pinned};
use std::io;

/// The result of a request.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a request failed. After [`Error::Io`] it is unknown whether the server executed it.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No connection could be opened.
    #[error("Could not connect to Redis at {}: {}", .0, reason(.1))]
    Connect(Endpoint, io::Error),
    /// The connection broke, or the reply timed out.
    #[error("{}: {}", .0, reason(.1))]
    Io(Endpoint, io::Error),
    /// The server replied with an error.
    #[error("{0}: {1}")]
    Reply(Endpoint, ErrorReply),
    /// The reply does not have the form that the command has.
    #[error("{0}: unexpected reply: {1}")]
    Unexpected(Endpoint, String),
    /// The address no longer leads to the expected server. The request was not sent.
    #[error(
        "{} now has {found} instead of {}: the server has restarted, or another has its address",
        Endpoint::from(&expected.address),
        expected.identity
    )]
    OtherServer {
        /// The address and the expected server.
        expected: Box<Pinned>,
        /// The server that has answered.
        found: Identity,
    },
    /// The client was given no address.
    #[error("no address to connect to")]
    NoAddress,
    /// The node's slot map is empty.
    #[error("{0} knows no primary with slots")]
    NoSlots(Endpoint),
    /// The slot map has no owner for the key's slot.
    #[error("CLUSTERDOWN Hash slot not served")]
    SlotNotServed,
    /// The nodes keep redirecting the request.
    #[error("Too many Cluster redirections")]
    TooManyRedirects,
    /// The Sentinel does not monitor a primary of this name.
    #[error("{0} does not monitor '{1}'")]
    NotMonitored(Endpoint, String),
    /// The server that the Sentinels named is a replica.
    #[error("{0} is not the primary yet, or not any more")]
    NotPrimary(Endpoint),
    /// Every Sentinel failed, each with its own error.
    #[error("{}", .0.iter().map(Error::to_string).collect::<Vec<_>>().join("; "))]
    Sentinels(Vec<Error>),
}

impl Error {
    /// Whether a server replied with an error of this code.
    pub fn is(&self, code: Code) -> bool {
        match self {
            Error::Reply(_, reply) => reply.code() == code,
            Error::Sentinels(errors) => errors.iter().any(|error| error.is(code)),
            _ => false,
        }
    }

    /// Whether the password is missing or wrong.
    pub fn is_authentication(&self) -> bool {
        self.is(Code::NoAuth) || self.is(Code::WrongPass)
    }

    /// The message, and for a missing or wrong password the `option` that supplies it.
    pub fn with_advice(&self, option: &str) -> String {
        let message = self.to_string();
        let advice = match (self.is(Code::NoAuth), self.is(Code::WrongPass)) {
            (true, _) => "give its password with",
            (_, true) => "check the password given with",
            _ => return message,
        };
        format!("{}; {advice} {option}", message.trim_end_matches('.'))
    }

    /// The message of `redis-cli --cluster` and redis-benchmark.
    pub fn in_redis_words(&self) -> String {
        match self {
            Error::Reply(node, reply) => format!("Node {node} replied with error:\n{reply}"),
            other => other.to_string(),
        }
    }

    /// An error reply as the server sent it; any other error with its address.
    pub fn cause(&self) -> String {
        match self {
            Error::Reply(_, reply) => reply.to_string(),
            other => other.to_string(),
        }
    }
}

/// An I/O error as Redis's tools print it: without the error number.
pub fn reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => String::from("Server closed the connection"),
        io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock => String::from("Connection timed out"),
        _ => {
            let text = error.to_string();
            let text = text.trim_start_matches("failed to lookup address information: ");
            text.split(" (os error").next().unwrap_or_default().to_string()
        }
    }
}
