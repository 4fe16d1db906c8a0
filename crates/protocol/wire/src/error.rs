//! RESP protocol errors.

use core::fmt;

/// The peer violated the protocol. Framing is lost: reply if possible, then close the connection.
///
/// `Display` gives the text that follows `ERR Protocol error: `.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProtocolError {
    /// An inline request without a newline in its first 64 KiB.
    InlineTooLong,
    /// A quote is unterminated, or is not followed by whitespace.
    UnbalancedQuotes,
    /// The argument count line is too long.
    CountTooLong,
    /// The argument count is not a number, or out of range.
    InvalidCount,
    /// More arguments than a client may send before it authenticates.
    UnauthenticatedCount,
    /// An argument's length line is too long.
    LengthTooLong,
    /// An argument does not begin with `$` but with this byte.
    ExpectedBulk(u8),
    /// An argument's length is not a number, or out of range.
    InvalidLength,
    /// A longer argument than a client may send before it authenticates.
    UnauthenticatedLength,
    /// An incomplete request exceeds `client-query-buffer-limit`. Redis closes without a reply.
    QueryTooLong,
    /// A reply starts with an unknown type byte.
    UnknownType(u8),
    /// The line of a reply is malformed for its type.
    InvalidReply,
    /// A reply nests deeper than any server's.
    TooDeep,
}

impl ProtocolError {
    /// Returns whether the client is disconnected without an error reply.
    pub fn is_silent(self) -> bool {
        self == Self::QueryTooLong
    }
}

impl fmt::Display for ProtocolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match *self {
            Self::InlineTooLong => "too big inline request",
            Self::UnbalancedQuotes => "unbalanced quotes in request",
            Self::CountTooLong => "too big mbulk count string",
            Self::InvalidCount => "invalid multibulk length",
            Self::UnauthenticatedCount => "unauthenticated multibulk length",
            Self::LengthTooLong => "too big bulk count string",
            Self::ExpectedBulk(got) => {
                return write!(f, "expected '$', got '{}'", char::from(got));
            }
            Self::InvalidLength => "invalid bulk length",
            Self::UnauthenticatedLength => "unauthenticated bulk length",
            Self::QueryTooLong => "query buffer limit exceeded",
            Self::UnknownType(got) => {
                return write!(f, "unexpected reply type '{}'", char::from(got));
            }
            Self::InvalidReply => "malformed reply",
            Self::TooDeep => "reply nested too deeply",
        })
    }
}

impl core::error::Error for ProtocolError {}
