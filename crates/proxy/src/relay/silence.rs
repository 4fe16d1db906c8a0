//! Timeouts of unresponsive servers.

use super::Relay;
use super::behind::Behind;
use machine::{Instant, NetError, Now, Out, Span};

/// Maximum interval between checks.
const EVERY: Span = Span::millis(100);
/// After this long without a reply, the cluster's slot map is refreshed.
const DOUBT: Span = Span::millis(500);
/// How long a node that no longer owns slots has to answer with a redirect.
const GRACE: Span = Span::secs(1);

/// The result of checking a connection's oldest request.
enum Verdict {
    Fine,
    Doubtful,
    Over,
}

impl Relay {
    /// Looks for connections whose oldest request has waited for too long.
    pub(super) fn look_for_silence(&mut self, now: Now, out: &mut Out) {
        if now.mono < self.looked + self.period() {
            return;
        }
        self.looked = now.mono;
        let oldest: Vec<_> = self.links.oldest().collect();
        for (id, server, (blocks, since)) in oldest {
            match self.judge(server, blocks, now.mono.since(since)) {
                Verdict::Fine => {}
                Verdict::Doubtful => {
                    let front = self.servers[server as usize].1;
                    if let Behind::Cluster(cluster) = &mut self.behind[usize::from(front)] {
                        cluster.doubt(now.mono);
                    }
                }
                Verdict::Over => self.lost(id, Some(NetError::TimedOut), now, out),
            }
        }
    }

    fn judge(&self, server: u32, blocks: bool, silent: Span) -> Verdict {
        match &self.behind[usize::from(self.servers[server as usize].1)] {
            Behind::Cluster(cluster) if silent > GRACE && !cluster.servers.contains(&server) => {
                Verdict::Over
            }
            _ if blocks => Verdict::Fine,
            Behind::Pool(members) if members.pool.timeout.is_some_and(|most| silent > most) => {
                Verdict::Over
            }
            Behind::Cluster(_) if silent > DOUBT => Verdict::Doubtful,
            _ => Verdict::Fine,
        }
    }

    /// Returns the check interval. A pool's timeout is exceeded by at most a quarter.
    fn period(&self) -> Span {
        let timeouts = self.behind.iter().filter_map(|behind| match behind {
            Behind::Pool(members) => members.pool.timeout,
            Behind::Cluster(_) => None,
        });
        timeouts.map(|timeout| Span(timeout.0 / 4)).fold(EVERY, Span::min).max(Span::millis(1))
    }

    /// Returns the time of the next check.
    pub(super) fn next_look(&self) -> Option<Instant> {
        self.links.is_busy().then(|| self.looked + self.period())
    }
}
