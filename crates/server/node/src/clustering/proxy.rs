//! Keeps the proxy at `cluster-proxy-port` up to date with this node's settings and slot map.
//!
//! The proxy could send CLUSTER SLOTS, but that command may be renamed or disabled.

use super::topology_replies;
use crate::config::Config;
use cluster::Topology;
use connector::SlotMap;
use machine::{Address, Out};
use wire::reply::{Protocol, Reply};

pub(crate) struct ProxyFeed {
    address: Address,
    /// The slot map that was sent last.
    sent: Vec<u8>,
}

impl ProxyFeed {
    pub(super) fn new(address: Address) -> Self {
        ProxyFeed { address, sent: Vec::new() }
    }

    pub(crate) fn send_settings(&self, config: &Config, out: &mut Out) {
        // A clone would share the users, and the next change would have to copy all of them.
        out.send_message(self.address, Box::new(config.admission.for_proxy()));
        out.send_message(self.address, Box::new(config.proxy_transport()));
    }

    /// Sends the slot map if it has changed.
    pub(crate) fn send_slots(&mut self, topology: &Topology, config: &Config, out: &mut Out) {
        let (mut map, endpoint) = (Vec::new(), &config.cluster.announce.endpoint);
        let tls = config.proxy_transport().connects_with_tls;
        topology_replies::slots(
            topology,
            endpoint,
            cluster::topology::ClientLink { tls, ipv6: topology.me().at.ip.contains(':') },
            &mut Reply::new(&mut map, Protocol::Resp2),
        );
        if map != self.sent {
            self.sent.clone_from(&map);
            out.send_message(self.address, Box::new(SlotMap(map)));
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
