//! The failovers that the dashboard shows: those in the nodes' event histories, and those that it
//! has observed itself on servers that keep none.

use crate::doctor::Failover;
use client::Address;
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use survey::{Deployment, Role};

const MAX_OBSERVED: usize = 50;
/// How far a Sentinel's record of a failover may be from its observation.
const SAME_FAILOVER_MS: u64 = 60_000;

#[derive(Default)]
pub(crate) struct Timeline {
    /// Each replica's primary, and when that last replied.
    replicas: BTreeMap<Address, (Address, Option<u64>)>,
    observed: VecDeque<Failover>,
}

impl Timeline {
    pub(crate) fn observe(&mut self, now: u64, deployment: &Deployment) {
        let mut before = std::mem::take(&mut self.replicas);
        for (index, node) in deployment.nodes.iter().enumerate() {
            let previous = before.remove(&node.address);
            if let Some(primary) = node.primary.map(|primary| &deployment.nodes[primary]) {
                let contact = primary.reading().map(|_| now).or(previous.and_then(|last| last.1));
                self.replicas.insert(node.address.clone(), (primary.address.clone(), contact));
            } else if let Some((old_primary, contact)) = previous
                && node.role == Role::Primary
                && node.latest.as_ref().is_some_and(|reading| !reading.has_history())
            {
                let has_failed = |old: usize| deployment.nodes[old].error.is_some();
                let contact =
                    contact.filter(|_| deployment.find(&old_primary).is_some_and(has_failed));
                self.observed.truncate(MAX_OBSERVED - 1);
                self.observed.push_front(Failover {
                    time: now,
                    shard: deployment.shard_of(index).map(|shard| shard.name.clone()),
                    old_primary: Some(old_primary),
                    new_primary: Some(node.address.clone()),
                    downtime_ms: contact.map(|contact| now.saturating_sub(contact)),
                    ..Failover::default()
                });
            }
        }
    }

    /// Newest first.
    pub(crate) fn failovers(&self, deployment: &Deployment) -> Vec<Failover> {
        let recorded = crate::doctor::failovers(deployment);
        let is_recorded = |observed: &Failover| {
            recorded.iter().any(|other| {
                other.new_primary == observed.new_primary
                    && other.time.abs_diff(observed.time) <= SAME_FAILOVER_MS
            })
        };
        let observed = self.observed.iter().filter(|observed| !is_recorded(observed));
        let mut all: Vec<Failover> = observed.chain(&recorded).cloned().collect();
        all.sort_by_key(|failover| Reverse(failover.time));
        all
    }
}
