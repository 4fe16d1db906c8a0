//! The requests that change or wait for one server.

use crate::lossless::error::{Error, Result};
use client::info::Info;
use client::{Code, Connector, Endpoint, wait_until};
use std::time::{Duration, Instant};
use survey::Node;
use survey::lossless::Status;

/// A primary replies to a change within 5 s, once its witnesses have stored it.
pub(crate) const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// Sends one CONFIG SET with these directives and values.
pub(crate) fn set(
    connector: &Connector,
    server: &Node,
    pairs: &[(&str, &[u8])],
) -> client::Result<()> {
    let mut words: Vec<&[u8]> = vec![b"CONFIG", b"SET"];
    words.extend(pairs.iter().flat_map(|(directive, value)| [directive.as_bytes(), *value]));
    connector.with_timeout(CHANGE_TIMEOUT).connect(server.endpoint())?.configure(&words)
}

/// Sends CONFIG REWRITE, and returns whether the server has a configuration file.
///
/// # Errors
/// The server cannot be reached, or cannot write the file.
pub(crate) fn save_configuration(connector: &Connector, server: Endpoint) -> client::Result<bool> {
    match connector.with_timeout(CHANGE_TIMEOUT).query(server, &["CONFIG", "REWRITE"]) {
        Err(error) if error.is(Code::NoConfigFile) => Ok(false),
        result => result.map(|_| true),
    }
}

/// Reads the status of a server that has a lossless mode.
pub(crate) fn status(connector: &Connector, server: &Node) -> client::Result<Status> {
    let info = Info(connector.query_text(server.endpoint(), &["INFO", "replication"])?);
    let missing = || client::Error::Unexpected(server.endpoint(), "INFO lacks 'lossless'".into());
    Status::read(&info).ok_or_else(missing)
}

/// Waits until a server's status satisfies `is_done`. `goal` completes "HOST:PORT is not".
pub(crate) fn wait_for(
    connector: &Connector,
    server: &Node,
    deadline: Instant,
    goal: &str,
    is_done: impl Fn(&Status) -> bool,
) -> Result<()> {
    let (mut connection, mut obstacle) = (None, None);
    let mut read = || -> client::Result<Info> {
        let mut open =
            connection.take().map_or_else(|| connector.connect(server.endpoint()), Ok)?;
        let info = Info(open.query_text(&["INFO", "replication"])?);
        connection = Some(open);
        Ok(info)
    };
    let is_in_time = wait_until(deadline.saturating_duration_since(Instant::now()), || {
        let info = read();
        obstacle = info.as_ref().map_or_else(|error| Some(error.cause()), describe);
        info.ok().and_then(|info| Status::read(&info)).is_some_and(|status| is_done(&status))
    });
    let obstacle = obstacle.map(|text| format!(": {text}")).unwrap_or_default();
    let late = || Error::Incomplete(format!("{} is not {goal} yet{obstacle}", server.name()));
    is_in_time.then_some(()).ok_or_else(late)
}

/// What a server is waiting for, if it tells.
fn describe(info: &Info) -> Option<String> {
    let text = match info.field("master_link_status") {
        _ if info.field("master_sync_in_progress") == Some("1") => "it is in a full resync",
        Some("down") => "it is not connected to its primary",
        _ => info.field("lossless_excluded").or(info.field("lossless_reason"))?,
    };
    Some(text.into())
}
