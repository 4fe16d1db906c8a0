//! Waits until gossip has spread the roles of replicas.
//!
//! Redis announces CLUSTER REPLICATE only in its next heartbeats. Until they arrive, the primary
//! ignores a manual failover by that replica, and the other primaries deny it their votes.

use crate::cluster::session::Session;
use client::wait_until;
use planner::{Address, text};
use std::time::Duration;

/// Two nodes exchange heartbeats within half of `cluster-node-timeout`.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The node IDs of a replica and of its primary.
pub(crate) type Replication = (String, String);

/// Waits until each of `nodes` that replies knows these replicas. Returns a warning if some do not.
pub(crate) fn wait_until_known(
    session: &mut Session,
    nodes: &[Address],
    replicas: &[Replication],
) -> Option<String> {
    let mut unaware = nodes.to_vec();
    let is_known = wait_until(TIMEOUT, || {
        unaware.retain(|node| {
            let Ok(member) = session.member(node) else { return false };
            let is_other_role = |(id, primary): &Replication| {
                let mut lines = member.others.iter().chain([&member.node]);
                !lines.any(|line| line.id == *id && line.primary.as_ref() == Some(primary))
            };
            replicas.iter().any(is_other_role)
        });
        unaware.is_empty()
    });
    let names: Vec<String> = unaware.iter().map(text).collect();
    (!is_known).then(|| {
        format!(
            "[WARNING] After {} s, the role of a replica has not reached {}. A failover may fail \
             until it has.",
            TIMEOUT.as_secs(),
            names.join(", ")
        )
    })
}
