//! The servers that have lately polled this one.
//!
//! A server that has been removed from `deployment-peers` may still be running. No other server
//! polls it, but it trusts its users after each of its own polls. So each report names its recent
//! readers, and a revocation waits for those that do not answer. The same holds for a clone, which
//! has the node ID of a server that answers, but another run ID.

use crate::declaration::MAX_PEERS;
use crate::report::Report;
use crate::settings::quorum::TRUST_TIME;
use machine::Instant;
use std::collections::BTreeMap;

/// The last option of DEPLOYMENT REPORT, which is followed by the sender's `NODE-ID:RUN-ID`.
const FROM: &str = "FROM";
/// Leaves room for removed servers in the largest deployment.
const MAX_POLLERS: usize = 2 * MAX_PEERS;

/// When each process last polled this server, by node ID and run ID.
#[derive(Debug, Default)]
pub struct Pollers(BTreeMap<(String, String), Instant>);

impl Pollers {
    /// The option with which the server with this report ends a poll.
    pub(super) fn option(own: &Report) -> Vec<String> {
        let option = |_| vec![FROM.into(), format!("{}:{}", own.node, own.run)];
        own.deployment.map(option).unwrap_or_default()
    }

    /// Records the sender of a poll with these arguments, and returns the remaining arguments.
    pub fn take_option<'w>(&mut self, words: &'w [&'w [u8]], now: Instant) -> &'w [&'w [u8]] {
        match words {
            [rest @ .., option, sender] if *option == FROM.as_bytes() => {
                if let Some((node, run)) = String::from_utf8_lossy(sender).split_once(':') {
                    self.record(node, run, now);
                }
                rest
            }
            _ => words,
        }
    }

    pub(super) fn record(&mut self, node: &str, run: &str, now: Instant) {
        let process = (node.into(), run.into());
        if let Some(polled) = self.0.get_mut(&process) {
            *polled = now;
            return;
        }
        self.0.retain(|_, polled| now.since(*polled) < TRUST_TIME);
        let is_id = |id: &str| id.len() == 40 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
        if is_id(node) && is_id(run) && self.0.len() < MAX_POLLERS {
            self.0.insert(process, now);
        }
    }

    /// The processes that may still trust a report of this server. Each is named by its node ID,
    /// or by its run ID if several have that node ID.
    pub fn recent(&self, now: Instant) -> Vec<&str> {
        let recent = self.0.iter().filter(|(_, polled)| now.since(**polled) < TRUST_TIME);
        let recent: Vec<&(String, String)> = recent.map(|(process, _)| process).collect();
        let mut names = Vec::new();
        for processes in recent.chunk_by(|one, other| one.0 == other.0) {
            match processes {
                [(node, _)] => names.push(node.as_str()),
                _ => names.extend(processes.iter().map(|(_, run)| run.as_str())),
            }
        }
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processes_with_one_node_id_are_named_by_their_run_ids() {
        let [node, original, clone] = ["a", "b", "c"].map(|digit| digit.repeat(40));
        let mut pollers = Pollers::default();
        pollers.record(&node, &original, Instant(0));
        assert_eq!(pollers.recent(Instant(0)), [&node]);
        pollers.record(&node, &clone, Instant(1));
        assert_eq!(pollers.recent(Instant(1)), [&original, &clone]);
        assert_eq!(pollers.recent(Instant(0) + TRUST_TIME), [&node]);
    }
}
