//! Why a subcommand failed, and where that is printed.

use client::{Code, Error as ClientError};
use std::fmt::Display;

/// The result of a subcommand or of one of its steps.
pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a subcommand failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to a node failed.
    #[error("{}", .0.in_redis_words())]
    Request(#[from] ClientError),
    /// The state of the cluster rules the operation out.
    #[error("{0}")]
    Finding(String),
    /// The arguments are wrong, or the operation was aborted.
    #[error("{0}")]
    Other(String),
}

impl Error {
    pub(crate) fn finding(text: impl Into<String>) -> Self {
        Error::Finding(text.into())
    }

    /// Whether a node replied with an error of this code.
    pub(crate) fn is(&self, code: Code) -> bool {
        matches!(self, Error::Request(error) if error.is(code))
    }

    /// redis-cli prints findings on standard output, and all other errors on standard error.
    pub(crate) fn is_finding(&self) -> bool {
        matches!(
            self,
            Error::Finding(_)
                | Error::Request(ClientError::Reply(..) | ClientError::Unexpected(..))
        )
    }

    /// The same error with more text.
    pub(crate) fn followed_by(self, text: impl Display) -> Self {
        let text = format!("{self}{text}");
        if self.is_finding() { Error::Finding(text) } else { Error::Other(text) }
    }
}

impl From<String> for Error {
    fn from(text: String) -> Self {
        Error::Other(text)
    }
}

impl From<&str> for Error {
    fn from(text: &str) -> Self {
        Error::Other(text.to_string())
    }
}
