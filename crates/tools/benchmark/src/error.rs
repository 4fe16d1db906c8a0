//! Why a benchmark ends early.

use client::{Error as ClientError, ErrorReply};
use std::io;

/// The messages are those of redis-benchmark.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// Connecting, authenticating or reading the slot map failed.
    #[error("{}", .0.in_redis_words())]
    Setup(#[from] ClientError),
    #[error("Error from server: {0}")]
    Reply(ErrorReply),
    #[error("Error from server: {0}")]
    Protocol(&'static str),
    #[error("Error: Server closed the connection")]
    Closed,
    #[error("Error: {0}")]
    Io(#[from] io::Error),
    #[error("Error writing to the server: {0}")]
    Write(io::Error),
    #[error("Error: no reply for {0} s")]
    Timeout(u64),
    #[error("Reading from standard input: {0}")]
    Input(io::Error),
    #[error("interrupted")]
    Interrupted,
}
