//! Deployments and faults that the scripted tests share.

use super::deployment::Deployment;
use super::plan::{DeploymentSpec, Plan};
use super::programs;
use crate::partitions::separate;
use crate::server::{PORT, ip};
use machine::Span;
use sim::World;

/// The lease, and the time to elect and announce a successor.
pub(super) const BOUND: Span = Span::millis(1100);
/// Enough to discover each other, or to rejoin the in-sync set.
pub(super) const SETTLING: Span = Span::secs(15);

/// Three hosts, each with a server and a witness, which is a Sentinel unless `is_plain`.
pub(super) fn three_hosts(seed: u64, is_plain: bool) -> Deployment {
    start(seed, &lossless_shape(seed, is_plain))
}

pub(super) fn lossless_shape(seed: u64, is_plain: bool) -> DeploymentSpec {
    let mut shape = DeploymentSpec {
        servers: 3,
        sentinels: 3,
        quorum: 2,
        colocated: true,
        files: true,
        down_after: Span::secs(30),
        failover_timeout: Span::secs(180),
        latency: Span::micros(500),
        ..Plan::new(seed).with_lossless(is_plain).shape
    };
    use_sentinels_as_witnesses(&mut shape);
    let spec = shape.lossless.as_mut().unwrap();
    (spec.from_start, spec.min_replicas, spec.leases_ms) = (true, 0, vec![0; 3]);
    shape
}

pub(super) fn use_sentinels_as_witnesses(shape: &mut DeploymentSpec) {
    let witnesses = [3, 4, 5].map(|witness| programs::address(shape, witness).to_string());
    shape.lossless.as_mut().unwrap().witnesses = vec![witnesses.join(" "); 3];
}

pub(super) fn start(seed: u64, shape: &DeploymentSpec) -> Deployment {
    let mut site = Deployment::new(seed, shape);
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
