//! Why an operation was refused or is incomplete.

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an operation was refused or is incomplete.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The deployment or the arguments rule it out.
    #[error("{0}")]
    Refused(String),
    /// A step failed, possibly after others had succeeded.
    #[error("{}. Run the command again to complete the change.", .0.trim_end_matches('.'))]
    Incomplete(String),
}

impl From<client::Error> for Error {
    fn from(error: client::Error) -> Self {
        Error::Incomplete(error.to_string())
    }
}
