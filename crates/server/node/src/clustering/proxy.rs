//! Keeps the proxy at `cluster-proxy-port` up to date with this node's settings and slot map.
//!
//! The proxy could send CLUSTER SLOTS, but that command may be renamed or disabled.

use super::topology_replies;
use crate::config::Config;
use cluster::Topology;
use cluster::topology::{ClientLink, NodeView};
use connector::{SlotMap, Target};
use machine::{Address, Out};
use wire::reply::{Protocol, Reply};

pub(crate) struct ProxyFeed {
    address: Address,
    /// The slot map that was sent last.
    sent: Option<SlotMap>,
}

impl ProxyFeed {
    pub(super) fn new(address: Address) -> Self {
        ProxyFeed { address, sent: None }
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
        let own = Target {
            host: topology_replies::endpoint(&me.at, prefer, link).into(),
            port: me.at.client_port(tls),
        };
        let is_own = |node: &&NodeView| {
            node.at.client_port(tls) == own.port
                && topology_replies::endpoint(&node.at, prefer, link) == own.host
        };
        let is_unique = topology.nodes.iter().filter(is_own).count() == 1;
        let map = SlotMap { reply, own: is_unique.then_some(own), ip: me.at.ip.parse().ok() };
        if self.sent.as_ref() != Some(&map) {
            self.sent = Some(map.clone());
            out.send_message(self.address, Box::new(map));
        }
    }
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
