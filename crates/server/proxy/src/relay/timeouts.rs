//! Timeouts of unresponsive servers.

use super::Relay;
use super::backend::Backend;
use super::link::Link;
use machine::{Instant, NetError, Now, Out, Span};

/// Maximum interval between checks.
const CHECK_INTERVAL: Span = Span::millis(100);
/// After this long without a reply, a cluster node gets no further requests, and the slot map is
/// refreshed.
const STALLED_AFTER: Span = Span::millis(100);
/// After this long, the checks that wait for it are sent to another node.
const REPEAT_AFTER: Span = Span::millis(500);
/// How long a node that no longer owns slots has to answer with a redirect: from the request, and
/// from the change of the slot map.
const GRACE: Span = Span::secs(1);
const GRACE_AFTER_CHANGE: Span = Span::millis(250);

/// The result of checking a connection's oldest request.
enum Verdict {
    Fine,
    Doubtful,
    Over,
}

impl Relay {
    /// Looks for connections whose oldest request has waited for too long.
    pub(super) fn check_timeouts(&mut self, now: Now, out: &mut Out) {
        if now.mono < self.last_timeout_check + self.period() {
            return;
        }
        self.last_timeout_check = now.mono;
        let oldest: Vec<_> = self.links.oldest().collect();
        for (id, server, (blocks, since)) in oldest {
            match self.judge(server, blocks, since, now.mono) {
                Verdict::Fine => {}
                Verdict::Doubtful => {
                    let front = self.servers[server as usize].1;
                    if let Backend::Cluster(cluster) = &mut self.backends[usize::from(front)] {
                        cluster.refresh_soon(now.mono);
                        let shards = cluster.shards.len();
                        self.links.get_mut(id).into_iter().for_each(Link::stall);
                        if now.mono.since(since) > REPEAT_AFTER {
                            self.repeat_checks(id, shards, now, out);
                        }
                    }
                }
                Verdict::Over => self.lost(id, Some(NetError::TimedOut), now, out),
            }
        }
    }

    fn judge(&mut self, server: u32, blocks: bool, since: Instant, now: Instant) -> Verdict {
        let (backend, silent) =
            (&mut self.backends[usize::from(self.servers[server as usize].1)], now.since(since));
        if let Backend::Cluster(cluster) = backend
            && !cluster.servers.contains(&server)
            && (silent > GRACE || silent.min(cluster.map_age(now)) > GRACE_AFTER_CHANGE)
        {
            return Verdict::Over;
        }
        match backend {
            _ if blocks => Verdict::Fine,
            Backend::Pool(members) if members.pool.timeout.is_some_and(|most| silent > most) => {
                Verdict::Over
            }
            Backend::Cluster(_) if silent > STALLED_AFTER => Verdict::Doubtful,
            _ => Verdict::Fine,
        }
    }

    /// Returns the check interval. A pool's timeout is exceeded by at most a quarter.
    fn period(&self) -> Span {
        let timeouts = self.backends.iter().filter_map(|backend| match backend {
            Backend::Pool(members) => members.pool.timeout,
            Backend::Cluster(_) => None,
        });
        timeouts
            .map(|timeout| Span(timeout.0 / 4))
            .fold(CHECK_INTERVAL, Span::min)
            .max(Span::millis(1))
    }

    /// Returns the time of the next check.
    pub(super) fn next_timeout_check(&self) -> Option<Instant> {
        self.links.is_busy().then(|| self.last_timeout_check + self.period())
    }
}
