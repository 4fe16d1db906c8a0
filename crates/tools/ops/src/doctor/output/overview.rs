//! What a deployment is, which server is its primary, and where applications connect.

use client::table::{align, plural};
use serde::Serialize;
use survey::units::name;
use survey::{Deployment, Kind, Node, Role};

/// The most addresses that the text names.
const SHOWN: usize = 3;

/// The first lines of `doctor` and of the dashboard.
#[derive(Serialize)]
pub struct Overview {
    /// Such as `Replica set 'shop'`.
    title: String,
    /// The primary of the only shard, while it serves.
    primary: Option<String>,
    /// The reachable addresses for applications.
    addresses: Vec<String>,
    /// What those addresses are, such as `any proxy port`.
    entry: String,
}

impl Overview {
    /// Summarises a survey.
    pub fn of(deployment: &Deployment) -> Self {
        let title = match (deployment.kind, deployment.name()) {
            (Kind::Cluster, Some(name)) => format!("Self-managing cluster '{name}'"),
            (_, Some(name)) => format!("Replica set '{name}'"),
            (Kind::Cluster, None) => "Manual cluster".into(),
            (Kind::Sentinel, None) => "Sentinel setup".into(),
            _ if deployment.nodes.len() == 1 => "Single server".into(),
            _ => "Replication".into(),
        };
        let primary = match Vec::from_iter(deployment.serving())[..] {
            [shard] if deployment.is_served(shard) => Some(deployment.nodes[shard.primary].name()),
            _ => None,
        };
        let reachable = deployment.nodes.iter().filter(|node| node.error.is_none());
        let proxies = Vec::from_iter(reachable.clone().filter_map(proxy_address));
        let with_role =
            |role| reachable.clone().filter(|node| node.role == role).map(Node::name).collect();
        let (entry, addresses) = match deployment.kind {
            _ if !proxies.is_empty() => ("any proxy port", proxies),
            Kind::Cluster => ("any node, in cluster mode", with_role(Role::Primary)),
            Kind::Sentinel => ("the Sentinels", with_role(Role::Sentinel)),
            Kind::Replication if deployment.is_declared() => {
                ("the primary, or holdfast proxy --deployment", Vec::from_iter(primary.clone()))
            }
            Kind::Replication => ("the primary", Vec::from_iter(primary.clone())),
        };
        Overview { title, primary, addresses, entry: entry.into() }
    }

    pub(super) fn lines(&self, deployment: &Deployment) -> Vec<String> {
        let primary = self.primary.clone().unwrap_or_else(|| {
            let served = deployment.serving().filter(|shard| deployment.is_served(shard)).count();
            let shards = plural(deployment.serving().count() as u64, "shard");
            format!("{served} of {shards} served")
        });
        let mut addresses = self.addresses[..self.addresses.len().min(SHOWN)].join(" ");
        if self.addresses.len() > SHOWN {
            addresses += &format!(" and {} more", self.addresses.len() - SHOWN);
        } else if addresses.is_empty() {
            addresses += "none is reachable";
        }
        align(&[
            ["setup".into(), self.title.clone()],
            ["primary".into(), primary],
            ["connect to".into(), format!("{}: {addresses}", self.entry)],
        ])
    }
}

fn proxy_address(node: &Node) -> Option<String> {
    let reading = node.reading().filter(|reading| !reading.is_superseded())?;
    let port = reading.config.text("proxy-port")?.parse().ok().filter(|port| *port > 0)?;
    Some(name(&(node.address.0.clone(), port)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::fixtures::Fixture;

    #[test]
    fn a_cluster_stays_one_while_its_seed_is_loading() {
        let cluster = Fixture::cluster(&[("a:1", "0-99"), ("b:1", "100-16383"), ("c:1", "b:1")]);
        let loading = cluster.change("a:1", |reading| {
            reading.cluster_nodes.clear();
            reading.info.0.insert_str(0, "redis_mode:cluster\r\nloading:1\r\n");
        });
        let deployment = loading.assemble("a:1");
        let lines = Overview::of(&deployment).lines(&deployment);
        assert_eq!(lines[..2], ["setup       Manual cluster", "primary     1 of 2 shards served"]);
        assert_eq!(deployment.nodes.len(), 3);
    }
}
