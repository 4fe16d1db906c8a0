//! Collects statistics and serves the stats port.

use super::Relay;
use super::backend::Backend;
use super::link::{Link, LinkState};
use crate::pools::Pool;
use crate::pools::stats::{PoolStats, ProcessStats, ServerStats, json};
use machine::{ConnId, Instant, NetError, Now, Out, Token};

/// Listener token of the stats port.
pub(super) const STATISTICS: Token = Token(u64::MAX);

/// Process-wide counters.
#[derive(Default)]
pub(super) struct ProcessCounters {
    /// The start time.
    pub(super) began: Option<Instant>,
    /// How many listeners there have been.
    pub(super) listeners: u64,
}

impl PoolStats {
    /// Adds the counters of a server connection that failed or was closed.
    pub(super) fn count_end(&mut self, server: usize, link: &Link, why: Option<NetError>) {
        let counts = &mut self.servers[server];
        counts.add(link);
        match why {
            None => counts.server_eof += 1,
            Some(NetError::TimedOut) => counts.server_timedout += 1,
            Some(_) => counts.server_err += 1,
        }
    }
}

impl ServerStats {
    fn add(&mut self, link: &Link) {
        self.requests += link.traffic.requests;
        self.request_bytes += link.traffic.request_bytes;
        self.responses += link.traffic.replies;
        self.response_bytes += link.traffic.reply_bytes;
    }

    /// Adds the counters and queue sizes of a current connection.
    fn add_open(&mut self, link: &Link) {
        self.add(link);
        let (waiting, bytes) = (link.pending.len() as u64, link.resend_buffer.len() as u64);
        if matches!(link.stage, LinkState::Ready(_)) {
            self.server_connections += 1;
            self.out_queue += waiting;
            self.out_queue_bytes += bytes;
        } else {
            self.in_queue += waiting;
            self.in_queue_bytes += bytes;
        }
    }
}

impl Relay {
    pub(super) fn count_client(&mut self, front: u16) {
        if let Backend::Pool(members) = &mut self.backends[usize::from(front)] {
            members.counts.client_connections += 1;
        }
    }

    pub(super) fn count_departure(&mut self, front: u16, failed: bool) {
        let Backend::Pool(members) = &mut self.backends[usize::from(front)] else { return };
        members.counts.client_connections -= 1;
        members.counts.client_err += u64::from(failed);
        members.counts.client_eof += u64::from(!failed);
    }

    /// Sends the statistics and closes the connection.
    pub(super) fn send_statistics(&mut self, conn: ConnId, now: Now, out: &mut Out) {
        let pools: Vec<(&Pool, PoolStats)> =
            (0..self.backends.len()).filter_map(|front| self.counts_of(front)).collect();
        let open = self.sessions.len() + self.links.iter().count() + self.listeners.len();
        let process = ProcessStats {
            source: self.setup.host.clone(),
            uptime: now.mono.since(self.counters.began.unwrap_or(now.mono)).0 / 1_000_000_000,
            timestamp: now.wall.0 / 1_000_000,
            total_connections: self.sessions.last_id()
                + self.links.total_opened()
                + self.counters.listeners,
            curr_connections: open as u64,
        };
        let text = json(&process, pools.iter().map(|(pool, counts)| (*pool, counts)));
        out.queue(conn, text.as_bytes());
        out.close_after_flush(conn);
    }

    fn counts_of(&self, front: usize) -> Option<(&Pool, PoolStats)> {
        let Backend::Pool(members) = &self.backends[front] else { return None };
        let mut counts = members.counts.clone();
        let own = |link: &&Link| usize::from(self.servers[link.server as usize].1) == front;
        for link in self.links.iter().filter(own) {
            if let Some(index) = members.index(link.server) {
                counts.servers[index].add_open(link);
            }
        }
        Some((&members.pool, counts))
    }
}
