//! Deployments and faults that the scripted tests share.

use super::deployment::Deployment;
use super::plan::{DeploymentSpec, Plan};
use crate::lossless::Change;
use crate::partitions::separate;
use crate::server::{PORT, ip};
use machine::Span;
use sim::World;

/// The lease, and the time to elect and announce a successor.
pub(super) const BOUND: Span = Span::millis(1100);
/// Enough to discover each other, or to rejoin the in-sync set.
pub(super) const SETTLING: Span = Span::secs(15);

/// Three hosts, each with a server of a deployment and a Sentinel.
pub(super) fn three_hosts(seed: u64) -> Deployment {
    start(seed, &lossless_shape(seed))
}

pub(super) fn lossless_shape(seed: u64) -> DeploymentSpec {
    shape_with_servers(seed, 3)
}

/// All servers are witnesses, so five of them survive a fault on two.
pub(super) fn shape_with_servers(seed: u64, servers: usize) -> DeploymentSpec {
    let mut plan = Plan::new(seed);
    plan.shape.servers = servers;
    let mut shape = DeploymentSpec {
        sentinels: 3,
        quorum: 2,
        colocated: true,
        files: true,
        down_after: Span::secs(30),
        failover_timeout: Span::secs(180),
        latency: Span::micros(500),
        ..plan.with_lossless().shape
    };
    let spec = shape.lossless.as_mut().unwrap();
    spec.min_replicas = 0;
    spec.leases_ms = vec![0; servers];
    shape
}

pub(super) fn start(seed: u64, shape: &DeploymentSpec) -> Deployment {
    let mut site = Deployment::new(seed, shape);
    site.change_lossless(&Change::Enable).unwrap();
    site.run(Span(SETTLING.0 + seed * 17_000_000)).unwrap();
    site
}

/// Applies a fault to the primary. Returns the successor that the other hosts' Sentinels announce.
pub(super) fn fail(
    site: &mut Deployment,
    primary: usize,
    fault: fn(&mut Deployment, usize),
) -> usize {
    let from = site.world.transcript().len();
    fault(site, primary);
    site.run(BOUND).unwrap();
    let others = || (0..3).filter(|host| *host != primary);
    let is_announced = |successor: &usize| {
        let event = format!("+switch-master g {} {PORT} {} {PORT}", ip(primary), ip(*successor));
        let lines = &site.world.transcript()[from..];
        others().all(|other| {
            lines.iter().any(|l| l.host == format!("s{other}") && l.text.contains(&event))
        })
    };
    others().find(is_announced).expect("both Sentinels announce a successor in time")
}

pub(super) fn partition(site: &mut Deployment, server: usize) {
    let (side, hosts) = ([site.programs[server].host], site.hosts());
    separate(&mut site.world, &side, &hosts, World::cut);
}
