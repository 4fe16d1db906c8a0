//! Reads the configuration of the servers under test, for the report.

use super::error::Error;
use super::options::Target;
use super::targets::TargetNodes;
use client::{Code, Endpoint, reply};

/// A server and its persistence settings, if it reports them.
pub(crate) struct Host {
    /// Its cluster node ID; empty outside a cluster.
    pub(crate) name: String,
    pub(crate) endpoint: Endpoint,
    pub(crate) settings: Option<Settings>,
}

/// Directives of a server.
pub(crate) struct Settings {
    pub(crate) save: String,
    pub(crate) append_only: String,
}

/// Queries the server, or all primaries of its cluster. Connection and authentication errors
/// surface here.
pub(crate) fn ask(target: &Target) -> Result<Vec<Host>, Error> {
    let nodes = TargetNodes::new(target)?.nodes.into_iter();
    let host = |settings, name, endpoint| Host { name, endpoint, settings };
    nodes
        .map(|node| Ok(host(settings(target, &node.endpoint)?, node.name, node.endpoint)))
        .collect()
}

fn settings(target: &Target, endpoint: &Endpoint) -> Result<Option<Settings>, Error> {
    let mut connection = target.connector.connect(endpoint.clone())?;
    let mut directive = |name: &str| match connection.query(&["CONFIG", "GET", name]) {
        Err(error) if error.is(Code::NoAuth) => Err(error),
        other => Ok(other.ok().and_then(|fields| reply::field(&fields, name))),
    };
    let (save, append_only) = (directive("save")?, directive("appendonly")?);
    let settings = save.zip(append_only);
    Ok(settings.map(|(save, append_only)| Settings { save, append_only }))
}
