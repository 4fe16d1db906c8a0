//! The progress of a link that has been lost with writes in flight, and asks its shard which of
//! them have run.
//!
//! Such a link keeps its ID and its requests, but takes no further ones. It connects to one node
//! after the other, and ends when one has answered.

use machine::{Instant, Span};
use std::collections::BTreeMap;

/// How often the links check whom they should ask.
pub(super) const CHECK_INTERVAL: Span = Span::millis(10);
/// How long a link asks; long enough for two failovers.
const TIMEOUT: Span = Span::secs(10);
/// The longest pause before the same node is asked again.
const MAX_PAUSE: Span = Span::millis(200);

/// Why a node has not given the replies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    Transient,
    /// It has no slots, so asking again is useless unless it becomes the slot's owner.
    NotPrimary,
    NoLog,
}

pub(super) struct Reattachment {
    began: Instant,
    /// The node that had the link, and the slot of its first write.
    origin: u32,
    slot: u16,
    /// The nodes that have refused for a lasting reason.
    refusals: BTreeMap<u32, Refusal>,
    attempts: usize,
    /// Until then, the node that has failed last is not asked again.
    paused_until: Instant,
}

impl Reattachment {
    pub(super) fn new(origin: u32, slot: u16, now: Instant) -> Self {
        Reattachment {
            began: now,
            origin,
            slot,
            refusals: BTreeMap::new(),
            attempts: 0,
            paused_until: now,
        }
    }

    /// The node to ask, unless the link has to give up. The slot's owner is in the right shard,
    /// unless the slot has migrated. Any other primary may then be the right one.
    pub(super) fn next_node(
        &self,
        owner: impl FnOnce(u16) -> Option<u32>,
        primaries: &[u32],
        now: Instant,
    ) -> Option<u32> {
        let is_left = |server: &u32| !self.refusals.contains_key(server);
        let may_have_log = |server: &u32| self.refusals.get(server) != Some(&Refusal::NoLog);
        let other = || {
            let left =
                Vec::from_iter(primaries.iter().copied().chain([self.origin]).filter(is_left));
            left.get(self.attempts.checked_rem(left.len())?).copied()
        };
        owner(self.slot).filter(may_have_log).or_else(other).filter(|_| now < self.began + TIMEOUT)
    }

    pub(super) fn is_paused(&self, now: Instant) -> bool {
        now < self.paused_until
    }

    /// This node has not given the replies.
    pub(super) fn on_failure(&mut self, server: u32, refusal: Refusal, now: Instant) {
        if refusal != Refusal::Transient {
            self.refusals.insert(server, refusal);
        }
        self.attempts += 1;
        self.paused_until = now + Span(now.since(self.began).0 / 4).min(MAX_PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_demoted_node_is_asked_again_after_its_promotion() {
        let (origin, successor, now) = (1, 2, Instant(0));
        let mut reattachment = Reattachment::new(origin, 0, now);
        reattachment.on_failure(origin, Refusal::NotPrimary, now);
        reattachment.on_failure(successor, Refusal::NoLog, now);
        assert_eq!(reattachment.next_node(|_| Some(successor), &[successor], now), None);
        assert_eq!(reattachment.next_node(|_| Some(origin), &[origin], now), Some(origin));
    }
}
