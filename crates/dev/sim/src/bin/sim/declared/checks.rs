//! What must hold at all times, and what it means that a deployment is as declared.

use super::pods::{Set, Site};
use crate::deployment::Outcome;
use deployment::Report;
use node::Node;
use sim::World;
use std::collections::BTreeSet;
use wire::slot::SLOTS;

/// Invariant: a set of servers gets another deployment ID only in a recovery, and the two sets
/// never share one.
pub(super) fn check_identity(site: &mut Site) -> Outcome<()> {
    for set in &mut site.sets {
        for (number, pod) in set.pods.iter().enumerate() {
            let Some(report) = pod.report(&site.world) else { continue };
            // A founder that crashes before anything is stored has founded nothing.
            let Some(id) = report.deployment.filter(|_| report.lossless.shard.is_some()) else {
                continue;
            };
            let id = id.to_string();
            if set.is_founded() && !set.is_recovering && !set.ids.contains(&id) {
                return Err(format!(
                    "server {number} is in the deployment {id}, not {:?}",
                    set.ids
                ));
            }
            set.ids.insert(id);
        }
    }
    if !site.sets[0].ids.is_disjoint(&site.sets[1].ids) {
        return Err("the two deployments have merged".into());
    }
    if site.sets[0].is_recovering {
        check_one_primary_per_generation(&site.sets[0], &site.world)?;
    }
    Ok(())
}

/// Invariant: no generation serves the same slots in two shards. The check of the history covers
/// two primaries of one shard. A generation is known by its deployment ID.
fn check_one_primary_per_generation(set: &Set, world: &World) -> Outcome<()> {
    let reports = set.pods.iter().filter_map(|pod| pod.report(world));
    let primaries: Vec<Report> = reports.filter(|report| report.lossless.is_serving).collect();
    for (index, first) in primaries.iter().enumerate() {
        let is_rival = |second: &&Report| {
            let shares_keys = !first.directives.shape.is_cluster
                || first.cluster.slots.iter().any(|slot| second.cluster.slots.contains(slot));
            second.deployment == first.deployment
                && second.lossless.shard != first.lossless.shard
                && shares_keys
        };
        if let Some(second) = primaries[..index].iter().find(is_rival) {
            return Err(format!(
                "{} and {} are primaries of one generation",
                first.node, second.node
            ));
        }
    }
    Ok(())
}

/// Succeeds if a server's readiness probe does.
pub(super) fn check_ready(set: &Set, number: usize, world: &World) -> Outcome<()> {
    let why = set.pods[number].inspect(world, Node::not_ready).unwrap_or(Some("not running"));
    why.map_or(Ok(()), |why| Err(format!("server {number} is not ready: {why}")))
}

/// Succeeds if the declared servers are ready, and hold all data and all witnesses in the declared
/// shape. Any others may then be removed.
pub(super) fn check_declared(set: &Set, world: &World) -> Outcome<()> {
    (0..set.count).try_for_each(|number| check_ready(set, number, world))?;
    let reports: Vec<Report> =
        set.pods[..set.count].iter().filter_map(|pod| pod.report(world)).collect();
    let primaries: Vec<&Report> =
        reports.iter().filter(|report| report.lossless.is_serving).collect();
    let fail = |what: &str| Err(format!("{what}; {}", describe(set, world)));
    if primaries.len() != set.shape.shards || reports.iter().any(|report| report.activity.is_busy) {
        return fail(&format!("{} shards are serving", primaries.len()));
    }
    if reports.iter().any(|report| report.deployment != reports[0].deployment) {
        return fail("the servers are in different generations");
    }
    for primary in primaries {
        let is_copy = |report: &&Report| {
            report.lossless.shard == primary.lossless.shard
                && report.lossless.is_in_sync
                && primary.lossless.copies.contains(&report.node)
        };
        let copies = reports[..set.shape.data_nodes()].iter().filter(is_copy).count();
        let name = |report: &Report| {
            Some(format!("{}@{}", report.as_witness.witness?, report.address.as_ref()?))
        };
        let present: Vec<String> = reports.iter().filter_map(name).collect();
        let witnesses = primary
            .lossless
            .witnesses
            .iter()
            .filter(|one| present.contains(&one.to_string()))
            .count();
        let share = SLOTS / set.shape.shards;
        if copies != 1 + set.shape.replicas || copies != primary.lossless.copies.len() {
            return fail(&format!(
                "a shard has {copies} of {} copies in place",
                primary.lossless.copies.len()
            ));
        } else if witnesses < 3
            || witnesses != primary.lossless.witnesses.len()
            || primary.lossless.is_changing_witnesses
        {
            return fail(&format!("a shard has {witnesses} witnesses in place"));
        } else if set.shape.is_cluster && primary.cluster.slots.len().abs_diff(share) > share / 50 {
            return fail(&format!("a shard has {} slots", primary.cluster.slots.len()));
        }
    }
    let mut states =
        set.pods[..set.count].iter().map(|pod| pod.inspect(world, Node::deployment_state));
    if states.any(|state| state.flatten().is_some()) {
        fail("the manager has not finished")
    } else {
        Ok(())
    }
}

/// What the servers say about their deployment.
pub(super) fn describe(set: &Set, world: &World) -> String {
    let states = set.pods.iter().filter_map(|pod| pod.inspect(world, Node::deployment_state));
    let reports = set.pods.iter().map(|pod| pod.report(world));
    let slots: Vec<_> =
        reports.map(|report| report.map(|report| report.cluster.slots.plain())).collect();
    let states: BTreeSet<String> = states.flatten().collect();
    format!("the servers report {states:?}, and the slots {slots:?}")
}
