//! Keeps the proxy at `proxy-port` up to date with this node's settings and slot map.
//!
//! The proxy could send CLUSTER SLOTS, but that command may be renamed or disabled.

use super::topology_replies;
use crate::shared_settings::is_own_user;
use cluster::Topology;
use cluster::topology::{ClientLink, NodeView};
use config::Config;
use connector::{DeploymentMap, ShardRoute, SlotMap, Target};
use machine::{Address, Out};
use session::acl::DEFAULT_USER;
use wire::reply::{Protocol, Reply};

pub(crate) struct ProxyFeed {
    address: Address,
    /// The slot map that was sent last.
    sent: Option<SlotMap>,
    is_in_deployment: bool,
}

impl ProxyFeed {
    pub(super) fn new(address: Address) -> Self {
        ProxyFeed { address, sent: None, is_in_deployment: false }
    }

    /// Records whether this node is in a deployment. Returns whether that has changed.
    pub(super) fn set_in_deployment(&mut self, is_member: bool) -> bool {
        std::mem::replace(&mut self.is_in_deployment, is_member) != is_member
    }

    pub(crate) fn send_settings(&self, config: &Config, out: &mut Out) {
        // A clone would share the users, and the next change would have to copy all of them.
        out.send_message(self.address, Box::new(config.admission.for_proxy()));
        out.send_message(self.address, Box::new(config.proxy_transport()));
    }

    /// Sends the slot map if it has changed.
    pub(crate) fn send_slots(&mut self, topology: &Topology, config: &Config, out: &mut Out) {
        let (mut reply, prefer) = (Vec::new(), &config.cluster.announce.endpoint);
        let (me, tls) = (topology.me(), config.proxy_transport().connects_with_tls);
        let link = ClientLink { tls, ipv6: me.at.ip.contains(':') };
        topology_replies::slots(
            topology,
            prefer,
            link,
            &mut Reply::new(&mut reply, Protocol::Resp2),
        );
        let target = |node: &NodeView| Target {
            host: topology_replies::endpoint(&node.at, prefer, link).into(),
            port: node.at.client_port(tls),
        };
        let own = target(me);
        let is_unique = topology.nodes.iter().filter(|node| target(node) == own).count() == 1;
        let deployment = self.is_in_deployment.then(|| DeploymentMap {
            shards: shard_routes(topology, target),
            forwards_passwords: !is_own_user(config, DEFAULT_USER),
        });
        let map =
            SlotMap { reply, own: is_unique.then_some(own), ip: me.at.ip.parse().ok(), deployment };
        if self.sent.as_ref() != Some(&map) {
            self.sent = Some(map.clone());
            out.send_message(self.address, Box::new(map));
        }
    }
}

/// The primaries, each with its replicas: this node first, then by host, then by zone.
fn shard_routes(topology: &Topology, target: impl Fn(&NodeView) -> Target) -> Vec<ShardRoute> {
    let me = topology.me();
    let is_failing = |node: &NodeView| node.pfail || node.fail || node.no_address;
    let route = |primary: &NodeView| {
        let replicas = topology.nodes.iter().filter(|node| node.primary == Some(primary.id));
        let mut replicas: Vec<&NodeView> = replicas.filter(|node| !is_failing(node)).collect();
        // Nodes that are equally far from the replicas choose different ones.
        replicas.sort_by_key(|node| {
            (
                !node.myself,
                node.at.ip != me.at.ip,
                node.at.zone != me.at.zone,
                node.id < me.id,
                node.id,
            )
        });
        let replicas = replicas.into_iter().map(&target).collect();
        ShardRoute { primary: target(primary), is_failing: is_failing(primary), replicas }
    };
    topology
        .nodes
        .iter()
        .filter(|node| node.primary.is_none() && !node.handshake)
        .map(route)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::Stopwatch;
    use std::sync::Arc;

    #[test]
    fn a_change_of_users_copies_none_while_the_proxy_has_the_settings() {
        let (mut config, mut out) = (Config::default(), Out::new(Stopwatch::Virtual(0)));
        config.admission.acl.set_user(b"first", &[]).unwrap();
        ProxyFeed::new(Address(2)).send_settings(&config, &mut out);
        config.admission.acl.set_user(b"second", &[]).unwrap();
        assert_eq!(Arc::strong_count(config.admission.acl.user(b"first").unwrap()), 1);
    }
}
