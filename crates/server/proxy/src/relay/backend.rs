//! The backend of a frontend: a pool of servers or a cluster.
//!
//! Keys map to *shards*: hash slots in a cluster, servers in a pool. One
//! request can name several keys of the same shard.

use super::cluster::Cluster;
use super::link::{Link, LinkState};
use crate::pools::stats::PoolStats;
use crate::pools::{Pool, Ring};
use machine::{Instant, Level, NetError, Now, Out, Span};

/// The runtime state of a backend.
pub(crate) enum Backend {
    Cluster(Box<Cluster>),
    Pool(Box<PoolState>),
}

/// A pool and the health of its servers.
pub(crate) struct PoolState {
    pub(crate) pool: Pool,
    ring: Ring,
    /// For each server, the server index of its first connection.
    pub(crate) first: Vec<u32>,
    health: Vec<Health>,
    pub(crate) counts: PoolStats,
    /// Incremented when the pool is reconfigured.
    pub(crate) version: u32,
    /// When the next ejected server is restored.
    pub(crate) next_restore: Option<Instant>,
}

#[derive(Clone, Copy, Default)]
struct Health {
    failures: u32,
    /// End of the current ejection.
    ejected_until: Option<Instant>,
}

impl Backend {
    /// Returns the shard of a key, or `None` if no server is live.
    #[inline]
    pub(crate) fn shard_of(&self, key: &[u8], random: u32) -> Option<u16> {
        match self {
            Backend::Cluster(_) => Some(wire::slot::slot(key)),
            Backend::Pool(members) => {
                members.ring.server_for(key, random).map(|index| index as u16)
            }
        }
    }

    /// Returns the first server index of a shard's owner, and its number of connections.
    #[inline]
    pub(crate) fn owner(&self, shard: u16) -> Option<(u32, u32)> {
        match self {
            Backend::Cluster(cluster) => Some((cluster.owner(shard)?, 1)),
            Backend::Pool(members) => {
                let first = members.first.get(usize::from(shard))?;
                Some((*first, members.pool.server_connections.max(1)))
            }
        }
    }

    /// Returns one shard of each live server.
    pub(crate) fn shards(&self) -> Vec<u16> {
        match self {
            Backend::Cluster(cluster) => cluster.shards.clone(),
            Backend::Pool(members) => {
                let live =
                    |shard: &u16| members.health[usize::from(*shard)].ejected_until.is_none();
                (0..members.first.len() as u16).filter(live).collect()
            }
        }
    }

    /// Returns the shard used for all pub/sub channels. Pool servers do not propagate messages, and
    /// cluster nodes count only their own subscribers.
    pub(crate) fn pubsub_shard(&self) -> u16 {
        match self {
            Backend::Cluster(_) => 0,
            Backend::Pool(_) => self.shards().first().copied().unwrap_or(0),
        }
    }

    /// Records that a server connection failed or was closed.
    pub(crate) fn lost(&mut self, link: &Link, why: Option<NetError>, now: Now, out: &mut Out) {
        let members = match self {
            Backend::Cluster(cluster) => return cluster.refresh_soon(now.mono),
            Backend::Pool(members) => members,
        };
        members.counts.forward_error += link.pending.len() as u64;
        let Some(index) = members.index(link.server) else { return };
        members.counts.count_end(index, link, why);
        // A server may close an idle connection, and that of a request that is too large.
        let is_ready = matches!(link.stage, LinkState::Ready(_));
        if !is_ready || link.pending.front().is_some_and(|request| !request.is_large()) {
            members.failed(link.server, now, out);
        }
    }

    /// Returns a counter that increases whenever a shard changes owner.
    #[inline]
    pub(crate) fn version(&self) -> u32 {
        match self {
            Backend::Cluster(cluster) => cluster.version,
            Backend::Pool(members) => members.version,
        }
    }
}

impl PoolState {
    pub(crate) fn new(pool: Pool, first: Vec<u32>) -> Self {
        let ring = Ring::new(&pool);
        let health = vec![Health::default(); first.len()];
        let counts = PoolStats::new(&pool);
        PoolState { pool, ring, first, health, counts, version: 0, next_restore: None }
    }

    /// Carries the statistics over from the previous configuration of the pool.
    pub(crate) fn take_counts(&mut self, old: &PoolState) {
        let own = std::mem::take(&mut self.counts.servers);
        self.counts = PoolStats { servers: own, ..old.counts.clone() };
        for (server, counts) in self.pool.servers.iter().zip(&mut self.counts.servers) {
            let mut known = old.pool.servers.iter().zip(&old.counts.servers);
            if let Some((_, old)) = known.find(|(other, _)| other.name == server.name) {
                *counts = old.clone();
            }
        }
    }

    /// Returns whether any server is ejected.
    pub(crate) fn has_ejected(&self) -> bool {
        self.next_restore.is_some()
    }

    /// Resets a server's failure count after a reply.
    pub(crate) fn record_success(&mut self, server: u32) {
        if let Some(index) = self.index(server) {
            self.health[index].failures = 0;
        }
    }

    /// Maps a server index to its position in the pool, or `None` if it was removed from the pool.
    pub(crate) fn index(&self, server: u32) -> Option<usize> {
        let ways = self.pool.server_connections.max(1);
        self.first.iter().position(|first| (*first..*first + ways).contains(&server))
    }

    /// A server has failed. After `server_failure_limit` failures in a row it is ejected.
    pub(crate) fn failed(&mut self, server: u32, now: Now, out: &mut Out) {
        let (Some(eject), Some(index)) = (self.pool.eject, self.index(server)) else { return };
        let health = &mut self.health[index];
        health.failures += u32::from(health.ejected_until.is_none());
        if health.ejected_until.is_some() || health.failures < eject.failures {
            return;
        }
        *health = Health { failures: 0, ejected_until: Some(now.mono + eject.pause) };
        self.rebuild(now.mono);
        self.counts.server_ejects += 1;
        self.counts.servers[index].server_ejected_at = now.wall.0;
        let name = &self.pool.servers[index].name;
        out.log(Level::Notice, format_args!("Ejecting {name} for server_retry_timeout"));
    }

    /// Restores the servers whose ejection has ended, and rebuilds the ring.
    pub(crate) fn rebuild(&mut self, now: Instant) {
        for health in &mut self.health {
            health.ejected_until.take_if(|until| *until <= now);
        }
        let live: Vec<bool> =
            self.health.iter().map(|health| health.ejected_until.is_none()).collect();
        self.ring.rebuild(&live);
        self.next_restore = self.health.iter().filter_map(|health| health.ejected_until).min();
    }
}

/// How long a request is retried; long enough for a failover.
pub(crate) const RETRY_TIMEOUT: Span = Span::secs(5);
/// Delay before a request is retried.
pub(crate) const RETRY_DELAY: Span = Span::millis(20);
/// The reply after the retry timeout.
pub(crate) const RETRY_TIMEOUT_ERROR: &[u8] =
    b"-CLUSTERDOWN The server for this request was not found in time\r\n";
