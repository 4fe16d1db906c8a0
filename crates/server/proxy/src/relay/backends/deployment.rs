//! What the proxy of a self-managing cluster knows about its shards, besides their slots.

use crate::relay::links::Links;
use connector::{DeploymentMap, Target};
use machine::{Instant, Span};
use std::collections::BTreeMap;

/// For how long a replica gets no reads after it has failed.
const AVOID_TIME: Span = Span::secs(1);

/// The servers of a deployment, by their indexes.
#[derive(Default)]
pub(crate) struct Deployment {
    /// The replicas of each primary, the nearest first.
    replicas: BTreeMap<u32, Vec<u32>>,
    failing_primaries: Vec<u32>,
    avoided_until: BTreeMap<u32, Instant>,
    forwards_passwords: bool,
}

impl Deployment {
    /// Applies the map of a node, whose host is that of an endpoint without one.
    pub(super) fn update(
        &mut self,
        map: &DeploymentMap,
        (front, host): (u16, &str),
        links: &mut Links,
    ) {
        let mut index = |target: &Target| {
            let host = if target.host.is_empty() { host } else { &target.host };
            links.server_index(&Target { host: host.into(), port: target.port }, front)
        };
        self.replicas.clear();
        self.failing_primaries.clear();
        for shard in &map.shards {
            let primary = index(&shard.primary);
            self.replicas.insert(primary, shard.replicas.iter().map(&mut index).collect());
            self.failing_primaries.extend(shard.is_failing.then_some(primary));
        }
        self.forwards_passwords = map.forwards_passwords;
    }

    /// Whether a node has to check the password of the default user too.
    pub(crate) fn forwards_passwords(&self) -> bool {
        self.forwards_passwords
    }

    pub(super) fn primaries(&self) -> impl Iterator<Item = u32> {
        self.replicas.keys().copied()
    }

    pub(crate) fn is_failing(&self, primary: u32) -> bool {
        self.failing_primaries.contains(&primary)
    }

    pub(crate) fn is_replica(&self, server: u32) -> bool {
        self.replicas.values().any(|replicas| replicas.contains(&server))
    }

    /// The nearest replica of a primary that has not failed lately.
    pub(crate) fn replica_of(&self, primary: u32, now: Instant) -> Option<u32> {
        let is_usable =
            |server: &u32| self.avoided_until.get(server).is_none_or(|until| *until <= now);
        self.replicas.get(&primary)?.iter().copied().find(is_usable)
    }

    /// A server has failed, or has refused a read.
    pub(super) fn avoid(&mut self, server: u32, now: Instant) {
        self.avoided_until.insert(server, now + AVOID_TIME);
    }
}
