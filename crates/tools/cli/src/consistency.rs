//! Clients that write continuously, to observe a deployment through failovers and migrations.
//!
//! [`check`] counts lost writes and downtime; [`example`] is the cluster tutorial's example.

pub mod check;
pub mod example;

use client::{Address, ConnectionOptions, address};

/// Why a client could not start, or why a check was inconclusive.
pub type Error = Box<dyn std::error::Error>;

/// The nodes in `words` or, if there are none, the one in `-u`.
fn seeds(words: &[String], connection: &ConnectionOptions) -> Result<Vec<Address>, Error> {
    Ok(match words {
        [] => Vec::from_iter(connection.address()?),
        _ => address::parse_list(words)?,
    })
}
