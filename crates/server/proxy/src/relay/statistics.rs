//! The nutcracker-compatible stats port.

use super::backends::Backends;
use super::frontends::Frontends;
use super::links::Links;
use crate::pools::stats::{ProcessStats, json};
use machine::{Action, Instant, ListenOn, Now, Out, Token};
use session::Sessions;

/// Listener token of the stats port.
pub(crate) const STATS_PORT: Token = Token(u64::MAX);

/// The stats port.
pub(crate) struct Statistics {
    address: Option<ListenOn>,
    host: String,
    started: Instant,
}

impl Statistics {
    pub(crate) fn new(address: Option<ListenOn>, host: String) -> Self {
        Statistics { address, host, started: Instant(0) }
    }

    /// Opens the port, if it is configured.
    pub(crate) fn start(&mut self, now: Instant, out: &mut Out) {
        self.started = now;
        if let Some(on) = self.address.clone() {
            out.act(Action::Listen { token: STATS_PORT, on, backlog: 511 });
        }
    }

    /// Returns the text that the port sends.
    pub(crate) fn json(
        &self,
        frontends: &Frontends,
        backends: &Backends,
        sessions: &Sessions,
        links: &Links,
        now: Now,
    ) -> String {
        let pools = backends.fronts().filter_map(|front| backends[front].pool());
        let pools: Vec<_> = pools.map(|pool| (pool.config(), pool.stats(links))).collect();
        let process = ProcessStats {
            source: self.host.clone(),
            uptime: now.mono.since(self.started).0 / 1_000_000_000,
            timestamp: now.wall.0 / 1_000_000,
            total_connections: sessions.last_id()
                + links.total_opened()
                + frontends.total_listeners(),
            curr_connections: (sessions.len() + links.len() + frontends.open_listeners()) as u64,
        };
        json(&process, pools.iter().map(|(pool, counts)| (*pool, counts)))
    }
}
