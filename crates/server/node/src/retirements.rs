//! Decides whether a proxy resumes a client whose connection this server closes.

use machine::{Instant, Span};
use std::collections::{BTreeSet, VecDeque};

/// For how long into an outage a primary hides its errors from the clients of proxies.
const HIDING_TIME: Span = Span::secs(10);
/// How long the ID of a disconnected client is kept. Its proxy reconnects at once, unless it has
/// stopped reading because the client is slow.
const MEMORY_TIME: Span = Span::secs(60);

#[derive(Default)]
pub(crate) struct Retirements {
    /// Since when this primary has rejected data commands.
    outage_began: Option<Instant>,
    /// The clients that were disconnected on purpose, and when.
    disconnected: BTreeSet<u64>,
    by_time: VecDeque<(Instant, u64)>,
}

impl Retirements {
    /// Whether a failover may still be the reason why this server rejects a command.
    pub(crate) fn expects_failover(&self, now: Instant) -> bool {
        self.outage_began.is_none_or(|began| now.since(began) < HIDING_TIME)
    }

    /// This server has disconnected a client, for example because of CLIENT KILL or `timeout`.
    pub(crate) fn on_disconnected(&mut self, client: u64, now: Instant) {
        self.disconnected.insert(client);
        self.by_time.push_back((now, client));
    }

    pub(crate) fn was_disconnected(&self, client: u64) -> bool {
        self.disconnected.contains(&client)
    }

    /// Called from cron.
    pub(crate) fn tick(&mut self, has_outage: bool, now: Instant) {
        self.outage_began = has_outage.then(|| self.outage_began.unwrap_or(now));
        while let Some((_, client)) = self.by_time.pop_front_if(|(at, _)| *at + MEMORY_TIME <= now)
        {
            self.disconnected.remove(&client);
        }
    }
}
