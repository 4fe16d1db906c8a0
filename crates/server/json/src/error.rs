//! The errors of the crate. Each displays as the text of its reply.

use crate::limits::{MAX_MATCHES, MAX_SIZE};

/// Why a text, a path or a command was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The text is not JSON, or is nested too deeply.
    #[error("ERR {0}")]
    InvalidText(String),
    /// The stored data is not the CBOR encoding of a JSON document.
    #[error("ERR invalid binary JSON document: {0}")]
    InvalidBinary(&'static str),
    /// The path has a syntax error or exceeds a limit.
    #[error("ERR Error occurred on position {position}, expected {expected}")]
    InvalidPath {
        /// Counts bytes from 1.
        position: usize,
        /// What the parser would have accepted.
        expected: &'static str,
    },
    /// The write would nest the document too deeply.
    #[error("ERR recursion limit exceeded")]
    TooDeep,
    /// The write would make the document too large.
    #[error("ERR the JSON document would exceed the size limit of {} MiB", MAX_SIZE >> 20)]
    TooLarge,
    /// The reply would be too large.
    #[error("ERR the reply would exceed {} MiB; use a narrower path", MAX_SIZE >> 20)]
    ReplyTooLarge,
    /// The path used up its steps.
    #[error("ERR the JSON path takes too many steps for this document; use a simpler path")]
    TooManySteps,
    /// The path matches too many values.
    #[error("ERR the JSON path matches more than {MAX_MATCHES} values; use a narrower path")]
    TooManyMatches,
    /// The command needs an existing key.
    #[error("ERR could not perform this operation on a key that doesn't exist")]
    NoKey,
    /// A legacy path matches nothing.
    #[error("ERR Path '{0}' does not exist")]
    NoPath(String),
    /// A legacy path matches nothing of the type that the command needs.
    #[error("ERR Path '{path}' does not exist or {problem}")]
    NoSuitablePath {
        /// The path as the client sent it.
        path: String,
        /// The end of Redis's sentence, such as `not an array`.
        problem: &'static str,
    },
    /// A value has another type than the command needs.
    #[error("WRONGTYPE wrong type of path value - expected {expected} but found {found}")]
    WrongType {
        /// The type that the command needs.
        expected: &'static str,
        /// The type of the value.
        found: &'static str,
    },
    /// The key is missing, and the path is not the root.
    #[error("ERR new objects must be created at the root")]
    NotAtRoot,
    /// A path that can match several values matches none, so it names no member to create.
    #[error("ERR wrong static path")]
    NotStatic,
    /// An array has no such index.
    #[error("ERR index out of bounds")]
    IndexOutOfBounds,
    /// An argument must be an integer.
    #[error("ERR Couldn't parse as integer")]
    NotInteger,
    /// An argument must be a JSON number.
    #[error("ERR bad input number")]
    NotNumber,
    /// The result of integer arithmetic does not fit in 64 bits.
    #[error("ERR numeric overflow")]
    Overflow,
    /// The result of floating-point arithmetic is not finite.
    #[error("ERR result is not a number")]
    NotFinite,
    /// A number does not fit in the type that FPHA names.
    #[error("ERR value out of range for {0}")]
    OutOfRange(&'static str),
    /// An option is unknown, repeated or incomplete.
    #[error("ERR syntax error")]
    Syntax,
    /// FORMAT names something other than JSON text.
    #[error("ERR only FORMAT STRING is supported")]
    UnsupportedFormat,
    /// The named command has too many or too few arguments.
    #[error("ERR wrong number of arguments for '{0}' command")]
    Arity(&'static str),
}
