//! A twemproxy pool: its ring, the health of its servers and its statistics.

use crate::pools::stats::PoolStats;
use crate::pools::{Pool, PoolAddress, Ring};
use crate::relay::links::{Link, Links};
use crate::relay::login::Login;
use connector::Target;
use machine::{Instant, Level, NetError, Now, Out};

/// A pool and the health of its servers.
pub(crate) struct PoolState {
    pub(super) pool: Pool,
    pub(super) ring: Ring,
    /// For each server, the server index of its first connection.
    pub(super) first: Vec<u32>,
    health: Vec<Health>,
    pub(super) counts: PoolStats,
    /// Incremented when the pool is reconfigured.
    pub(super) version: u32,
    /// When the next ejected server is restored.
    pub(super) next_restore: Option<Instant>,
}

#[derive(Clone, Copy, Default)]
struct Health {
    failures: u32,
    /// End of the current ejection.
    ejected_until: Option<Instant>,
}

impl PoolState {
    /// Creates the state of a frontend's pool. Its servers keep the indexes and the statistics that
    /// they had in the `old` configuration.
    pub(super) fn new(pool: &Pool, front: u16, old: Option<&Self>, links: &mut Links) -> Self {
        let mut first = Vec::new();
        for server in &pool.servers {
            let same = old.filter(|old| old.pool.server_connections == pool.server_connections);
            let known = same.and_then(|old| {
                let mut servers = old.pool.servers.iter();
                Some(old.first[servers.position(|other| other.endpoint == server.endpoint)?])
            });
            first.push(known.unwrap_or_else(|| {
                let target = match &server.endpoint {
                    PoolAddress::Tcp(target) => target.clone(),
                    PoolAddress::Unix(path) => Target { host: path.clone(), port: 0 },
                };
                let index = links.add_server(&target, front);
                for _ in 1..pool.server_connections {
                    links.add_server(&target, front);
                }
                index
            }));
        }
        PoolState {
            pool: pool.clone(),
            ring: Ring::new(pool),
            health: vec![Health::default(); first.len()],
            first,
            counts: old.map_or_else(|| PoolStats::new(pool), |old| old.counts_for(pool)),
            version: old.map_or(0, |old| old.version + 1),
            next_restore: None,
        }
    }

    /// Carries the statistics over to a new configuration of the pool.
    fn counts_for(&self, pool: &Pool) -> PoolStats {
        let servers = pool.servers.iter().map(|server| {
            let index = self.pool.servers.iter().position(|old| old.name == server.name);
            index.map(|index| self.counts.servers[index].clone()).unwrap_or_default()
        });
        PoolStats { servers: servers.collect(), ..self.counts.clone() }
    }

    pub(crate) fn config(&self) -> &Pool {
        &self.pool
    }

    /// Returns the positions of the servers that are not ejected.
    pub(super) fn live_shards(&self) -> Vec<u16> {
        let is_live = |shard: &u16| self.health[usize::from(*shard)].ejected_until.is_none();
        (0..self.first.len() as u16).filter(is_live).collect()
    }

    /// Connects to the servers if the pool has `preconnect` set.
    pub(crate) fn preconnect(&self, links: &mut Links, out: &mut Out) {
        if self.pool.preconnect {
            let login = links.logins().acquire(&Login::of_pool(&self.pool));
            for &server in &self.first {
                if links.shared(server, login).is_none() {
                    links.open_shared(server, login, out);
                }
            }
        }
    }

    /// Returns the statistics, including those of the current connections.
    pub(crate) fn stats(&self, links: &Links) -> PoolStats {
        let mut counts = self.counts.clone();
        for (_, link) in links.iter() {
            if let Some(index) = self.index(link.server) {
                link.add_traffic_to(&mut counts.servers[index]);
                link.add_queues_to(&mut counts.servers[index]);
            }
        }
        counts
    }

    /// Records that a server connection failed or was closed.
    pub(super) fn lost(&mut self, link: &Link, why: Option<NetError>, now: Now, out: &mut Out) {
        self.counts.forward_error += link.pending().len() as u64;
        let Some(index) = self.index(link.server) else { return };
        let counts = &mut self.counts.servers[index];
        link.add_traffic_to(counts);
        match why {
            None => counts.server_eof += 1,
            Some(NetError::TimedOut) => counts.server_timedout += 1,
            Some(_) => counts.server_err += 1,
        }
        // A server may close an idle connection, and that of a request that is too large.
        if !link.was_ready() || link.pending().front().is_some_and(|request| !request.is_large()) {
            self.failed(link.server, now, out);
        }
    }

    /// Returns whether any server is ejected.
    pub(crate) fn has_ejected(&self) -> bool {
        self.next_restore.is_some()
    }

    /// Resets a server's failure count after a reply.
    pub(super) fn record_success(&mut self, server: u32) {
        if let Some(index) = self.index(server) {
            self.health[index].failures = 0;
        }
    }

    /// Maps a server index to its position in the pool, or `None` if it was removed from the pool.
    fn index(&self, server: u32) -> Option<usize> {
        let connections = self.pool.server_connections.max(1);
        self.first.iter().position(|first| (*first..*first + connections).contains(&server))
    }

    /// A server has failed. After `server_failure_limit` failures in a row it is ejected.
    pub(super) fn failed(&mut self, server: u32, now: Now, out: &mut Out) {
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
    pub(super) fn rebuild(&mut self, now: Instant) {
        for health in &mut self.health {
            health.ejected_until.take_if(|until| *until <= now);
        }
        let live: Vec<bool> =
            self.health.iter().map(|health| health.ejected_until.is_none()).collect();
        self.ring.rebuild(&live);
        self.next_restore = self.health.iter().filter_map(|health| health.ejected_until).min();
    }
}
