//! Turns the readings of single nodes into a deployment. The seed's mode decides its kind.

mod cluster;
mod replication;

pub use cluster::short;

use crate::deployment::{Deployment, Kind, Node};
use crate::lossless::Status;
use crate::reading::Reading;
use client::Address;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// What is known about an address.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    /// What the address resolves to.
    pub ip: Option<IpAddr>,
    /// Why the last attempt failed.
    pub error: Option<String>,
    /// That error is a reply.
    pub(crate) is_rejecting: bool,
    /// The last reading that succeeded.
    pub latest: Option<Arc<Reading>>,
}

/// The samples of all addresses.
pub type Samples = BTreeMap<Address, Sample>;

impl Sample {
    fn current(&self) -> Option<&Reading> {
        self.latest.as_deref().filter(|_| self.error.is_none())
    }
}

/// The addresses that the nodes name, which should be read too.
pub(crate) fn named(seed: &Address, samples: &Samples) -> Vec<Address> {
    match kind(seed, samples) {
        Kind::Cluster => cluster::named(seed, samples),
        _ => samples.values().filter_map(Sample::current).flat_map(replication::peers).collect(),
    }
}

/// Builds the deployment that `seed` belongs to.
pub fn assemble(seed: &Address, samples: &Samples) -> Deployment {
    let mut deployment = match kind(seed, samples) {
        Kind::Cluster => cluster::assemble(seed, samples),
        kind => replication::assemble(kind, seed, samples),
    };
    // Containers on one machine have different addresses.
    for node in &mut deployment.nodes {
        if let Some(host) =
            node.latest.as_deref().and_then(|reading| reading.info.field("deployment_host"))
        {
            node.aliases.push((std::mem::replace(&mut node.host, host.into()), node.address.1));
        }
    }
    deployment
}

/// Whether a reading of a serving primary must be out of date, because its shard has a later one.
pub(crate) fn is_replaced(reading: &Reading, samples: &Samples) -> bool {
    let serving = |reading: &Reading| Status::read(&reading.info).filter(|own| own.is_serving);
    let Some(own) = serving(reading) else { return false };
    let mut others = samples.values().filter_map(Sample::current).filter_map(serving);
    others.any(|other| other.shard == own.shard && other.term > own.term)
}

fn kind(seed: &Address, samples: &Samples) -> Kind {
    let mut readings = samples.values().filter_map(|sample| sample.latest.as_deref());
    let mut is_listed = || readings.any(|reading| !reading.cluster_nodes.is_empty());
    match samples.get(seed).and_then(|sample| sample.latest.as_deref()) {
        Some(reading) if reading.is_sentinel() => Kind::Sentinel,
        Some(reading) if !reading.cluster_nodes.is_empty() => Kind::Cluster,
        // A seed that is loading its data may not list its cluster.
        Some(reading) if reading.info.mode() == "cluster" && is_listed() => Kind::Cluster,
        _ => Kind::Replication,
    }
}

/// The node at an address, without its relations.
pub(crate) fn node(address: &Address, samples: &Samples) -> Node {
    let unread = || Sample { error: Some("No reply yet".into()), ..Sample::default() };
    let Sample { ip, error, is_rejecting, latest } =
        samples.get(address).cloned().unwrap_or_else(unread);
    let host = ip.map_or_else(|| address.0.clone(), |ip| ip.to_string());
    Node { address: address.clone(), host, error, is_rejecting, latest, ..Node::default() }
}
