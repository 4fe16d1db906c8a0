//! The servers that have lately polled this one.
//!
//! A server that has been removed from `deployment-peers` may still be running. No other server
//! polls it, but it trusts its users after each of its own polls. So each report names its recent
//! readers, and a revocation waits for those that do not answer.

use crate::declaration::MAX_PEERS;
use crate::report::Report;
use crate::settings::quorum::TRUST_TIME;
use machine::Instant;
use std::collections::BTreeMap;

/// The last option of DEPLOYMENT REPORT, which is followed by the sender's node ID.
const FROM: &str = "FROM";
/// Leaves room for removed servers in the largest deployment.
const MAX_POLLERS: usize = 2 * MAX_PEERS;

/// When each node ID last polled this server.
#[derive(Debug, Default)]
pub struct Pollers(BTreeMap<String, Instant>);

impl Pollers {
    /// The option with which the server with this report ends a poll.
    pub(super) fn option(own: &Report) -> Vec<String> {
        if own.deployment.is_some() { vec![FROM.into(), own.node.clone()] } else { Vec::new() }
    }

    /// Records the sender of a poll with these arguments, and returns the remaining arguments.
    pub fn take_option<'w>(&mut self, words: &'w [&'w [u8]], now: Instant) -> &'w [&'w [u8]] {
        match words {
            [rest @ .., option, node] if *option == FROM.as_bytes() => {
                self.record(&String::from_utf8_lossy(node), now);
                rest
            }
            _ => words,
        }
    }

    pub(super) fn record(&mut self, node: &str, now: Instant) {
        if let Some(polled) = self.0.get_mut(node) {
            *polled = now;
            return;
        }
        self.0.retain(|_, polled| now.since(*polled) < TRUST_TIME);
        let is_id = node.len() == 40 && node.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if is_id && self.0.len() < MAX_POLLERS {
            self.0.insert(node.into(), now);
        }
    }

    /// The node IDs of the servers that may still trust a report of this one.
    pub fn recent(&self, now: Instant) -> impl Iterator<Item = &str> {
        let recent = self.0.iter().filter(move |(_, polled)| now.since(**polled) < TRUST_TIME);
        recent.map(|(node, _)| node.as_str())
    }
}
