//! The errors of the `FT.*` commands.

use std::borrow::Cow;

/// Why a command failed. `Display` gives the text of the reply. The texts that Redis also sends
/// have no `ERR` code, as in Redis.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The [`Budget`](crate::Budget) is spent. The query may succeed with a larger one.
    #[error("ERR the query needs too much work; narrow it with a filter")]
    OutOfSteps,
    /// The query needs more memory than its [`Budget`](crate::Budget) allows.
    #[error("OOM The query would exhaust the server's memory. Narrow it with a filter or LIMIT")]
    OutOfMemory,
    /// The query's own TIMEOUT has passed.
    #[error("Timeout limit was reached")]
    Timeout,
    /// A query or an expression is malformed.
    #[error("Syntax error at offset {offset} near {near}")]
    Syntax {
        /// The offset in bytes.
        offset: usize,
        /// The text at that offset.
        near: String,
    },
    /// The command has an option that Redis implements and Holdfast does not.
    #[error("ERR {0} is not supported")]
    Unsupported(String),
    /// The command exceeds a limit.
    #[error("ERR too many {what}: the limit is {max}")]
    Limit {
        /// What is limited.
        what: &'static str,
        /// The greatest allowed amount.
        max: usize,
    },
    /// A schema has two fields with this name.
    #[error("Duplicate field in schema - {0}")]
    DuplicateField(String),
    /// The cursor has expired, has been closed, or has never existed.
    #[error("Cursor not found, id: {0}")]
    UnknownCursor(u64),
    /// No further cursor can be opened.
    #[error("ERR There are too many or too large cursors. Close some with FT.CURSOR DEL")]
    TooManyCursors,
    /// A shard has sent something else than its [part](crate::cluster) of the reply.
    #[error("ERR Cannot merge the replies of the shards. Run the same release on all servers")]
    InvalidPart,
    /// An argument or a value is invalid.
    #[error("{0}")]
    Invalid(String),
}

impl Error {
    pub(crate) fn invalid(text: impl Into<String>) -> Error {
        Error::Invalid(text.into())
    }

    pub(crate) fn unsupported(option: impl Into<String>) -> Error {
        Error::Unsupported(option.into())
    }

    pub(crate) fn syntax(text: &[u8], offset: usize) -> Error {
        let offset = offset.min(text.len());
        let rest = if offset == text.len() { text.trim_ascii_end() } else { &text[offset..] };
        let mut words = rest.split(u8::is_ascii_whitespace);
        let near = if offset == text.len() { words.next_back() } else { words.next() };
        Error::Syntax { offset, near: quoted(near.unwrap_or_default()).into_owned() }
    }
}

/// Returns the beginning of a client's text, for an error message.
pub(crate) fn quoted(text: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&text[..text.len().min(128)])
}
