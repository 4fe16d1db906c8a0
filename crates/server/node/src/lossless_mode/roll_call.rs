//! After enabling under Sentinels, the wait for all replicas before the first of them joins.
//!
//! A replica that has fallen silent may have been promoted without knowing of the mode. As long as
//! no replica has joined, nothing is promised, and this node can still become its replica.

use machine::{Instant, Span};
use replication::Replicas;

/// Redis Sentinel demotes a former primary after 8 s.
const TIMEOUT: Span = Span::secs(12);

/// The wait, if there is one.
#[derive(Default)]
pub(crate) struct RollCall {
    /// The number of replicas when the enabling began.
    expected: usize,
    founded: Option<Instant>,
}

impl RollCall {
    /// The enabling has begun with this many replicas.
    pub(crate) fn new(expected: usize) -> Self {
        RollCall { expected, founded: None }
    }

    /// Whether no replica may join yet.
    pub(super) fn is_open(&self) -> bool {
        self.founded.is_some() && self.expected > 0
    }

    /// Ends the wait once all replicas have answered after the founding, or at the timeout.
    pub(crate) fn advance(&mut self, is_leading: bool, replicas: &Replicas, now: Instant) {
        if self.expected == 0 || !is_leading && self.founded.is_none() {
            return;
        }
        let founded = *self.founded.get_or_insert(now);
        let present = replicas.iter().filter(|(_, replica)| replica.last_seen > founded).count();
        if !is_leading || present >= self.expected || now.since(founded) >= TIMEOUT {
            *self = RollCall::default();
        }
    }
}
