//! What clients reach through a front: a pool of servers, or a cluster.
//!
//! Data has *spots*: in a cluster the slots, in a pool the servers. Keys of one spot can be named
//! in one request.

use super::cluster::Cluster;
use super::link::{Link, Stage};
use crate::pools::counts::PoolCounts;
use crate::pools::{Pool, Ring};
use machine::{Instant, Level, NetError, Now, Out, Span};

/// See the module's documentation.
pub(crate) enum Behind {
    Cluster(Box<Cluster>),
    Pool(Box<Members>),
}

/// A pool, and how its servers are.
pub(crate) struct Members {
    pub(crate) pool: Pool,
    ring: Ring,
    /// For each server, by which number its first connection is known.
    pub(crate) first: Vec<u32>,
    health: Vec<Health>,
    pub(crate) counts: PoolCounts,
    /// Rises when the pool is another one.
    pub(crate) version: u32,
    /// When the next server that was left out may come back.
    pub(crate) again: Option<Instant>,
}

#[derive(Clone, Copy, Default)]
struct Health {
    failures: u32,
    /// Until when it is left out.
    out: Option<Instant>,
}

impl Behind {
    /// The spot of a key; none: no server is there for it.
    #[inline]
    pub(crate) fn spot(&self, key: &[u8], chance: u32) -> Option<u16> {
        match self {
            Behind::Cluster(_) => Some(wire::slot::slot(key)),
            Behind::Pool(members) => members.ring.place(key, chance).map(|index| index as u16),
        }
    }

    /// The server of a spot, by the first of its numbers; and how many it has.
    #[inline]
    pub(crate) fn owner(&self, spot: u16) -> Option<(u32, u32)> {
        match self {
            Behind::Cluster(cluster) => Some((cluster.owner(spot)?, 1)),
            Behind::Pool(members) => {
                let first = members.first.get(usize::from(spot))?;
                Some((*first, members.pool.server_connections.max(1)))
            }
        }
    }

    /// A spot of each server.
    pub(crate) fn spots(&self) -> Vec<u16> {
        match self {
            Behind::Cluster(cluster) => cluster.spots.clone(),
            Behind::Pool(members) => {
                let live = |spot: &u16| members.health[usize::from(*spot)].out.is_none();
                (0..members.first.len() as u16).filter(live).collect()
            }
        }
    }

    /// The spot of all channels: servers of a pool pass no messages on, and those of a cluster
    /// count only their own listeners.
    pub(crate) fn spot_of_channels(&self) -> u16 {
        match self {
            Behind::Cluster(_) => 0,
            Behind::Pool(_) => self.spots().first().copied().unwrap_or(0),
        }
    }

    /// A connection to one of its servers could not be made, or is over.
    pub(crate) fn lost(&mut self, link: &Link, why: Option<NetError>, now: Now, out: &mut Out) {
        let members = match self {
            Behind::Cluster(cluster) => return cluster.doubt(now.mono),
            Behind::Pool(members) => members,
        };
        members.counts.forward_error += link.expected.len() as u64;
        let Some(index) = members.index(link.server) else { return };
        members.counts.count_end(index, link, why);
        // A server may close an idle connection, and that of a request that is too large.
        let is_ready = matches!(link.stage, Stage::Ready(_));
        if !is_ready || link.expected.front().is_some_and(|request| !request.is_large()) {
            members.failed(link.server, now, out);
        }
    }

    /// Rises whenever a spot has another owner.
    #[inline]
    pub(crate) fn version(&self) -> u32 {
        match self {
            Behind::Cluster(cluster) => cluster.version,
            Behind::Pool(members) => members.version,
        }
    }
}

impl Members {
    pub(crate) fn new(pool: Pool, first: Vec<u32>) -> Self {
        let ring = Ring::new(&pool);
        let health = vec![Health::default(); first.len()];
        let counts = PoolCounts::new(&pool);
        Members { pool, ring, first, health, counts, version: 0, again: None }
    }

    /// Goes on counting where another one of the same name stopped.
    pub(crate) fn take_counts(&mut self, old: &Members) {
        let own = std::mem::take(&mut self.counts.servers);
        self.counts = PoolCounts { servers: own, ..old.counts.clone() };
        for (server, counts) in self.pool.servers.iter().zip(&mut self.counts.servers) {
            let mut known = old.pool.servers.iter().zip(&old.counts.servers);
            if let Some((_, old)) = known.find(|(other, _)| other.name == server.name) {
                *counts = old.clone();
            }
        }
    }

    /// Whether any server is left out.
    pub(crate) fn lacks_servers(&self) -> bool {
        self.again.is_some()
    }

    /// A server has answered.
    pub(crate) fn works(&mut self, server: u32) {
        if let Some(index) = self.index(server) {
            self.health[index].failures = 0;
        }
    }

    /// Which of the pool's servers has this number among its connections'; none: it belongs to the
    /// pool no longer.
    pub(crate) fn index(&self, server: u32) -> Option<usize> {
        let ways = self.pool.server_connections.max(1);
        self.first.iter().position(|first| (*first..*first + ways).contains(&server))
    }

    /// A server has failed. After `server_failure_limit` failures in a row it is ejected.
    pub(crate) fn failed(&mut self, server: u32, now: Now, out: &mut Out) {
        let (Some(eject), Some(index)) = (self.pool.eject, self.index(server)) else { return };
        let health = &mut self.health[index];
        health.failures += u32::from(health.out.is_none());
        if health.out.is_some() || health.failures < eject.failures {
            return;
        }
        *health = Health { failures: 0, out: Some(now.mono + eject.pause) };
        self.rebuild(now.mono);
        self.counts.server_ejects += 1;
        self.counts.servers[index].server_ejected_at = now.wall.0;
        let name = &self.pool.servers[index].name;
        out.log(Level::Notice, format_args!("{name} fails, and is left out for a time"));
    }

    /// Brings back who was left out for long enough.
    pub(crate) fn rebuild(&mut self, now: Instant) {
        for health in &mut self.health {
            health.out.take_if(|until| *until <= now);
        }
        let live: Vec<bool> = self.health.iter().map(|health| health.out.is_none()).collect();
        self.ring.rebuild(&live);
        self.again = self.health.iter().filter_map(|health| health.out).min();
    }
}

/// How long a request may look for its server: a failover is over by then.
pub(crate) const PATIENCE: Span = Span::secs(5);
/// How long a request waits before it is tried again.
pub(crate) const PAUSE: Span = Span::millis(20);
/// What it is answered when it has looked in vain.
pub(crate) const ABSENT: &[u8] =
    b"-CLUSTERDOWN The server for this request was not found in time\r\n";
