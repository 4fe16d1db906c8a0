//! What enabling and disabling lossless mode share: finding the servers, and saving the result.

use crate::lossless::error::{Error, Result};
use crate::lossless::server;
use client::Address;
use std::time::Duration;
use survey::{Access, Deployment, Node};

/// How long the servers may take to follow a change, unless [`Conversion::timeout`] is set.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// Turns a primary with its replicas, or a cluster, into a deployment or back.
pub struct Conversion<'r> {
    /// The result of the survey. Remove from it the shards that are not to be changed.
    pub deployment: Deployment,
    /// How long the servers may take to follow a change.
    pub timeout: Duration,
    pub(super) access: Access,
    /// Receives progress lines, and warnings that start with `[WARNING]`.
    pub(super) report: &'r dyn Fn(&str),
}

impl<'r> Conversion<'r> {
    /// Surveys the servers that `seed` leads to.
    pub fn new(seed: &Address, access: &Access, report: &'r dyn Fn(&str)) -> Self {
        let deployment = survey::survey(seed, access);
        Conversion { deployment, timeout: DEFAULT_TIMEOUT, access: access.clone(), report }
    }

    /// The `deployment-name` of the shards' servers, if any has one.
    pub(super) fn declared_name(&self) -> Option<&str> {
        let servers = self.deployment.shards.iter().flat_map(|shard| shard.servers());
        servers.map(|index| &self.deployment.nodes[index]).find_map(declared_name)
    }

    /// The servers that are in the deployment or can join it, including those that cannot be read.
    /// The primaries with keys come first, then their replicas, then the servers without data.
    pub(super) fn servers(&self) -> Result<Vec<&Node>> {
        let deployment = &self.deployment;
        if deployment.serving().next().is_none() {
            let text = deployment.error().unwrap_or("No primary serves any keys.");
            return Err(Error::Refused(text.into()));
        }
        let mut indexes = Vec::from_iter(deployment.serving().map(|shard| shard.primary));
        indexes.extend(deployment.serving().flat_map(|shard| deployment.lossless_replicas(shard)));
        for shard in deployment.shards.iter().filter(|shard| !deployment.has_keyspace(shard)) {
            indexes.extend(shard.servers());
        }
        // Sentinels know nothing of the spares.
        let name = self.declared_name();
        for (index, node) in deployment.nodes.iter().enumerate() {
            if name.is_some() && declared_name(node) == name && !indexes.contains(&index) {
                indexes.push(index);
            }
        }
        Ok(indexes.into_iter().map(|index| &deployment.nodes[index]).collect())
    }

    /// Sends CONFIG REWRITE to all these servers, even if some fail. Returns those that have no
    /// configuration file, or cannot write it.
    pub(super) fn save<'n>(&self, servers: &[&'n Node]) -> Result<Vec<&'n Node>> {
        let (mut unsaved, mut failure) = (Vec::new(), None);
        for node in servers {
            match server::save_configuration(&self.access.servers, node.endpoint()) {
                Ok(true) => {}
                Ok(false) => unsaved.push(*node),
                Err(error @ client::Error::Reply(..)) => {
                    self.warn(&error.to_string());
                    unsaved.push(*node);
                }
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.map_or(Ok(unsaved), |error| Err(error.into()))
    }

    pub(super) fn set(&self, node: &Node, pairs: &[(&str, &[u8])]) -> client::Result<()> {
        server::set(&self.access.servers, node, pairs)
    }

    pub(super) fn warn(&self, text: &str) {
        (self.report)(&format!("[WARNING] {text}"));
    }
}

pub(super) fn declared_name(node: &Node) -> Option<&str> {
    node.reading()?.info.field("deployment_name")
}

/// A sentence about a server that cannot be read.
pub(super) fn read_failure(node: &Node) -> Option<String> {
    let error = node.error.as_ref()?.trim_end_matches('.');
    Some(format!("{} cannot be read: {error}.", node.name()))
}

pub(super) fn names(nodes: &[&Node]) -> String {
    nodes.iter().map(|node| node.name()).collect::<Vec<_>>().join(", ")
}
