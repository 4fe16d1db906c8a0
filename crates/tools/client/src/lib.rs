//! The blocking client that all command-line tools share.
//!
//! [`ConnectionOptions`] reads the options that every tool accepts and yields a [`Connector`], the
//! only way to open a [`Connection`]. [`ClusterClient`] and [`SentinelClient`] route requests on
//! top of it. Callers tell failures apart by [`Error`] and [`Code`], never by their text. A
//! connection to a [`Pinned`] address is verified to have reached one particular server.
//!
//! Servers, Sentinels and proxies do not block, and use the crate `connector` instead.
#![forbid(unsafe_code)]

pub mod address;
mod cluster;
mod connection;
mod connector;
mod error;
mod identity;
pub mod info;
pub mod json;
mod options;
pub mod password;
pub mod reply;
mod sentinel;
pub mod snapshot;
mod stream;
pub mod table;
mod tls_options;
mod uri;

pub use self::connector::Connector;
pub use ::connector::Credentials;
pub use address::{Address, Endpoint};
pub use cluster::{ClusterClient, cluster_nodes};
pub use connection::{Connection, LongString};
pub use error::{Error, Result, reason};
pub use identity::{Identity, Pinned};
pub use options::{ConnectionOptions, OptionsError};
pub use reply::{Code, ErrorReply, Redirect};
pub use sentinel::{SentinelClient, Sentinels};
pub use stream::Stream;
pub use tls_options::{TlsConnector, TlsOptions};
pub use uri::{Uri, UriError};

use std::time::{Duration, Instant};

/// Polls `done` until it is true, and returns false if `timeout` passes first.
pub fn wait_until(timeout: Duration, mut done: impl FnMut() -> bool) -> bool {
    let end = Instant::now() + timeout;
    loop {
        if done() {
            return true;
        }
        if Instant::now() >= end {
            return false;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Repeats `attempt` while `is_transient` accepts its error, for at most `timeout`.
pub fn retry<T, E>(
    timeout: Duration,
    mut attempt: impl FnMut() -> Result<T, E>,
    is_transient: impl Fn(&E) -> bool,
) -> Result<T, E> {
    let mut result = attempt();
    wait_until(timeout, || {
        let again = result.as_ref().is_err_and(&is_transient);
        if again {
            result = attempt();
        }
        !again
    });
    result
}
