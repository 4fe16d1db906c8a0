//! The backend of each frontend: a pool of servers or a cluster.
//!
//! Keys map to *shards*: hash slots in a cluster, servers in a pool. One
//! request can name several keys of the same shard.

pub(super) mod cluster;
mod deployment;
mod pool;

use super::config::BackendConfig;

use super::links::{Link, LinkId, Links};

use crate::pools::Pool;
use crate::pools::stats::PoolStats;
use cluster::{Cluster, Redirect};
use deployment::Deployment;
use machine::{Instant, NetError, Now, Out, Span, Status};
use pool::PoolState;
use std::ops::{Index, IndexMut, Range};
use wire::slot::SLOTS;

/// Maximum interval between checks for unresponsive servers.
const CHECK_INTERVAL: Span = Span::millis(100);
/// After this long without a reply, a cluster node gets no further requests, and the slot map is
/// refreshed.
const STALLED_AFTER: Span = Span::millis(100);
/// How long a node that no longer owns slots has to answer with a redirect: from the request, and
/// from the change of the slot map.
const GRACE: Span = Span::secs(1);
const GRACE_AFTER_CHANGE: Span = Span::millis(250);

/// The backends, by frontend index.
#[derive(Default)]
pub(crate) struct Backends {
    all: Vec<Backend>,
    last_timeout_check: Instant,
}

/// The runtime state of a backend.
pub(crate) enum Backend {
    Cluster(Box<Cluster>),
    Pool(Box<PoolState>),
}

/// How long a server has sent nothing on a connection, and what kind of request waits there.
#[derive(Clone, Copy)]
pub(crate) struct Silence {
    pub(crate) server: u32,
    pub(crate) wait: Span,
    pub(crate) blocks: bool,
    pub(crate) prefers_replica: bool,
}

/// The result of checking a connection's oldest request.
pub(crate) enum Verdict {
    Fine,
    /// The request is a blocking command, which may wait for any time.
    Blocked,
    Stalled,
    TimedOut,
}

impl Index<u16> for Backends {
    type Output = Backend;

    #[inline]
    fn index(&self, front: u16) -> &Backend {
        &self.all[usize::from(front)]
    }
}

impl IndexMut<u16> for Backends {
    #[inline]
    fn index_mut(&mut self, front: u16) -> &mut Backend {
        &mut self.all[usize::from(front)]
    }
}

impl Backends {
    /// The indexes of all frontends.
    pub(crate) fn fronts(&self) -> Range<u16> {
        0..self.all.len() as u16
    }

    /// Adds the backend of a new frontend, and returns the frontend's index.
    pub(crate) fn add(&mut self, config: &BackendConfig, links: &mut Links) -> u16 {
        let front = self.all.len() as u16;
        self.all.push(match config {
            BackendConfig::Cluster(seeds) => Backend::Cluster(Cluster::new(seeds, front).into()),
            BackendConfig::Pool(pool) => {
                Backend::Pool(PoolState::new(pool, front, None, links).into())
            }
        });
        front
    }

    /// Applies a new configuration of a pool.
    pub(crate) fn replace_pool(&mut self, front: u16, pool: &Pool, links: &mut Links) {
        if let Backend::Pool(state) = &mut self[front] {
            **state = PoolState::new(pool, front, Some(state), links);
        }
    }

    /// Updates the slot map from an error received on a connection, and returns the redirect in it.
    pub(crate) fn apply_redirect(
        &mut self,
        id: LinkId,
        error: &[u8],
        links: &mut Links,
        now: Instant,
    ) -> Option<Redirect> {
        let &Link { server, front, .. } = links.get(id)?;
        let cluster = self[front].cluster_mut()?;
        let redirect = cluster::redirect(error, links.target(server))?;
        if let Redirect::Moved(slot, target) = &redirect {
            cluster.moved(*slot, links.server_index(target, front));
            cluster.refresh_soon(now);
        }
        if let Some(deployment) = &mut cluster.deployment {
            deployment.avoid(server, now);
        }
        Some(redirect)
    }

    /// Returns whether a check for unresponsive servers is due, and if so records it.
    pub(crate) fn start_timeout_check(&mut self, now: Instant) -> bool {
        let is_due = self.next_timeout_check() <= now;
        if is_due {
            self.last_timeout_check = now;
        }
        is_due
    }

    /// A pool's timeout is exceeded by at most a quarter.
    fn next_timeout_check(&self) -> Instant {
        let timeouts = self.all.iter().filter_map(|backend| backend.pool()?.pool.timeout);
        let interval = timeouts.map(|timeout| Span(timeout.0 / 4)).fold(CHECK_INTERVAL, Span::min);
        self.last_timeout_check + interval.max(Span::millis(1))
    }

    pub(crate) fn deadline(&self, links: &Links) -> Option<Instant> {
        let timers = self.all.iter().filter_map(|backend| match backend {
            Backend::Cluster(cluster) => Some(cluster.deadline()),
            Backend::Pool(state) => state.next_restore,
        });
        timers.chain((links.len() > 0).then(|| self.next_timeout_check())).min()
    }

    /// Whether any backend is a pool, or a cluster with a slot map.
    pub(crate) fn can_route(&self) -> bool {
        self.all.iter().any(|backend| match backend {
            Backend::Cluster(cluster) => !cluster.servers.is_empty(),
            Backend::Pool(_) => true,
        })
    }
}

impl Backend {
    pub(crate) fn is_cluster(&self) -> bool {
        matches!(self, Backend::Cluster(_))
    }

    pub(crate) fn cluster_mut(&mut self) -> Option<&mut Cluster> {
        if let Backend::Cluster(cluster) = self { Some(cluster) } else { None }
    }

    /// Whether a server of a cluster has slots. `None` for a pool.
    pub(crate) fn is_primary(&self, server: u32) -> Option<bool> {
        if let Backend::Cluster(cluster) = self {
            Some(cluster.servers.contains(&server))
        } else {
            None
        }
    }

    /// The servers of a cluster that have slots.
    pub(crate) fn slot_owners(&self) -> &[u32] {
        if let Backend::Cluster(cluster) = self { &cluster.servers } else { &[] }
    }

    /// The primaries of a cluster, including those of a deployment that have no slots.
    pub(crate) fn all_primaries(&self) -> Vec<u32> {
        let Backend::Cluster(cluster) = self else { return Vec::new() };
        let others = cluster.deployment.iter().flat_map(Deployment::primaries);
        let others = others.filter(|server| !cluster.servers.contains(server));
        cluster.servers.iter().copied().chain(others).collect()
    }

    /// Present for a cluster whose nodes share their settings.
    pub(crate) fn deployment(&self) -> Option<&Deployment> {
        if let Backend::Cluster(cluster) = self { cluster.deployment.as_ref() } else { None }
    }

    pub(crate) fn pool(&self) -> Option<&PoolState> {
        if let Backend::Pool(state) = self { Some(state) } else { None }
    }

    /// Updates the statistics of a pool. A cluster has none.
    pub(crate) fn count(&mut self, update: impl FnOnce(&mut PoolStats)) {
        if let Backend::Pool(state) = self {
            update(&mut state.counts);
        }
    }

    /// Schedules an early refresh of a cluster's slot map.
    pub(crate) fn refresh_soon(&mut self, now: Instant) {
        if let Backend::Cluster(cluster) = self {
            cluster.refresh_soon(now);
        }
    }

    /// Returns the shard of a key, or `None` if no server is live.
    #[inline]
    pub(crate) fn shard_of(&self, key: &[u8], random: u32) -> Option<u16> {
        match self {
            Backend::Cluster(_) => Some(wire::slot::slot(key)),
            Backend::Pool(state) => state.ring.server_for(key, random).map(|index| index as u16),
        }
    }

    /// Returns the first server index of a shard's owner, and its number of connections.
    #[inline]
    pub(crate) fn owner(&self, shard: u16) -> Option<(u32, u32)> {
        match self {
            Backend::Cluster(cluster) => Some((cluster.owner(shard)?, 1)),
            Backend::Pool(state) => {
                let first = state.first.get(usize::from(shard))?;
                Some((*first, state.pool.server_connections.max(1)))
            }
        }
    }

    /// Returns one shard of each live server.
    pub(crate) fn shards(&self) -> Vec<u16> {
        match self {
            Backend::Cluster(cluster) => cluster.shards.clone(),
            Backend::Pool(state) => state.live_shards(),
        }
    }

    /// Returns the shard used for all pub/sub channels. Pool servers do not propagate messages, and
    /// cluster nodes count only their own subscribers. A rebalancing moves a shard's lowest slots,
    /// so the last slot stays where it is.
    pub(crate) fn pubsub_shard(&self) -> u16 {
        match self {
            Backend::Cluster(_) => SLOTS as u16 - 1,
            Backend::Pool(_) => self.shards().first().copied().unwrap_or(0),
        }
    }

    /// Returns a shard for a request that any server can run, the same one each time for a client.
    /// Falls back to shard 0 while no server is known.
    pub(crate) fn any_shard(&self, generation: u32) -> u16 {
        let shards = self.shards();
        shards.get(generation as usize % shards.len().max(1)).copied().unwrap_or(0)
    }

    /// Returns a counter that increases whenever a shard changes owner.
    #[inline]
    pub(crate) fn version(&self) -> u32 {
        match self {
            Backend::Cluster(cluster) => cluster.version,
            Backend::Pool(state) => state.version,
        }
    }

    /// Records that a server connection failed or was closed.
    pub(crate) fn lost(&mut self, link: &Link, why: Option<NetError>, now: Now, out: &mut Out) {
        match self {
            Backend::Cluster(cluster) => {
                cluster.refresh_soon(now.mono);
                // A server closes idle connections without having failed.
                if let Some(deployment) =
                    cluster.deployment.as_mut().filter(|_| !link.pending().is_empty())
                {
                    deployment.avoid(link.server, now.mono);
                }
            }
            Backend::Pool(state) => state.lost(link, why, now, out),
        }
    }

    /// Updates a pool server's health. As in nutcracker, LOADING, OOM and BUSY count as failures.
    #[cold]
    pub(crate) fn check_health(&mut self, link: &mut Link, reply: &[u8], now: Now, out: &mut Out) {
        let errors = [&b"-LOADING "[..], b"-OOM ", b"-BUSY "];
        let is_failure = errors.iter().any(|error| reply.starts_with(error));
        // The next reply is checked too, and ends the series of failures.
        link.set_proven(!is_failure);
        match self {
            Backend::Pool(state) if is_failure => state.failed(link.server, now, out),
            Backend::Pool(state) => state.record_success(link.server),
            Backend::Cluster(_) => {}
        }
    }

    /// Judges a server that has been silent on a connection.
    pub(crate) fn judge(&mut self, silence: Silence, now: Instant) -> Verdict {
        let Silence { server, wait, blocks, prefers_replica } = silence;
        let may_read = prefers_replica
            && self.deployment().is_some_and(|deployment| deployment.is_replica(server));
        if let Backend::Cluster(cluster) = self
            && !cluster.servers.contains(&server)
        {
            let since_change = wait.min(cluster.map_age(now));
            // A blocked request has been waiting for an element, and not for its redirect.
            let is_late = if blocks {
                since_change > GRACE
            } else {
                wait > GRACE || !may_read && since_change > GRACE_AFTER_CHANGE
            };
            if is_late {
                return Verdict::TimedOut;
            }
        }
        match self {
            _ if blocks => Verdict::Blocked,
            Backend::Pool(state) if state.pool.timeout.is_some_and(|timeout| wait > timeout) => {
                Verdict::TimedOut
            }
            Backend::Cluster(_) if wait > STALLED_AFTER => Verdict::Stalled,
            _ => Verdict::Fine,
        }
    }

    /// Refreshes a cluster's slot map or restores a pool's ejected servers, if that is due.
    pub(crate) fn wake(&mut self, links: &mut Links, now: Instant, out: &mut Out) {
        match self {
            Backend::Cluster(cluster) => {
                if cluster.start_refresh(now) {
                    cluster.refresh(links, now, out);
                }
            }
            Backend::Pool(state) if state.next_restore.is_some_and(|at| at <= now) => {
                state.rebuild(now);
            }
            Backend::Pool(_) => {}
        }
    }

    /// Adds the backend's fields for the metrics port.
    pub(crate) fn report(&self, status: &mut Status) {
        match self {
            Backend::Cluster(cluster) => {
                let known = (0..SLOTS as u16).filter(|slot| cluster.owner(*slot).is_some());
                status.field("proxy_slots", known.count());
            }
            Backend::Pool(state) => {
                status.field("pool", &state.pool.name);
                status.field("pool_clients", state.counts.client_connections);
                status.field("pool_ejected_servers", state.first.len() - self.shards().len());
                status.field("pool_ejections", state.counts.server_ejects);
                status.field("pool_forward_errors", state.counts.forward_error);
            }
        }
    }
}
