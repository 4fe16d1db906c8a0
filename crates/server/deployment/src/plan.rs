//! The planner: a pure function from an [`Observation`] to the next step.
//!
//! It keeps no state, so any server can continue where another has stopped. Steps that only add a
//! copy or a working witness come first. All others wait until the deployment is healthy and calm.

mod auto_takeover;
mod copies;
mod exchange;
mod founding;
mod layout;
mod libraries;
mod slots;
#[cfg(test)]
mod tests;
mod witnesses;

use crate::observation::{Node, Observation};
use crate::order::Order;
use crate::rule::Rule;
use layout::Layout;
use lossless::Address;

pub(crate) use founding::candidate;

/// What the manager does next, unless the deployment is as declared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Next {
    Step(Step),
    /// Nothing, until something that is under way has ended.
    Wait(String),
    /// Nothing, because of a fault or of the configuration.
    Problem(String),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Step {
    pub(crate) to: Address,
    pub(crate) order: Order,
    /// A sentence for the log.
    pub(crate) text: String,
}

/// `Ok` means that this part of the plan has nothing to do.
type Planned<T = ()> = Result<T, Next>;

fn step<T>(node: Node<'_>, order: Order, text: String) -> Planned<T> {
    Rule::CurrentGeneration.assert(!node.is_superseded);
    Err(Next::Step(Step { to: node.polled_at.clone(), order, text }))
}

/// Returns the next step, or `None` if the deployment is as declared.
pub(crate) fn next(seen: &Observation<'_>) -> Option<Next> {
    plan(seen).err()
}

fn plan(seen: &Observation<'_>) -> Planned {
    check_permission(seen)?;
    founding::found(seen)?;
    founding::admit(seen)?;
    let layout = Layout::new(seen);
    slots::assign(seen, &layout)?;
    auto_takeover::take_over(seen)?;
    witnesses::repair(seen, &layout, witnesses::PATIENCE)?;
    copies::rescue(seen, &layout)?;
    exchange::proceed(seen, &layout)?;
    copies::repair(&layout)?;
    copies::relieve_small_primaries(&layout)?;
    witnesses::check_successors(seen)?;
    libraries::reconcile(seen)?;
    if seen.own.shared.is_sharing_users {
        return Err(Next::Wait("Sharing the users".into()));
    }
    if Rule::Healthy.applies() {
        check_health(seen, &layout)?;
    }
    slots::scale(seen, &layout)?;
    copies::relocate(seen, &layout)?;
    witnesses::spread(seen, &layout)?;
    copies::forget(seen)?;
    exchange::begin(seen, &layout)?;
    // A sick primary that has been replaced is in sync until the next write. One sick host must
    // not cause a second failover.
    seen.nodes.iter().copied().try_for_each(check_sickness)?;
    slots::spread_primaries(seen, &layout)?;
    seen.absent.first().map_or(Ok(()), |absent| Err(Next::Problem(absent.why.clone())))
}

fn check_sickness(node: Node<'_>) -> Planned {
    match node.lossless.sickness {
        Some(sickness) => Err(Next::Problem(format!("{node} {}", sickness.description()))),
        None => Ok(()),
    }
}

fn check_permission(seen: &Observation<'_>) -> Planned {
    let mut nodes = seen.nodes.clone();
    nodes.sort_by_key(|node| &node.report.node);
    let twins = nodes.windows(2).find(|pair| pair[0].node == pair[1].node);
    if let Some([a, b]) = twins.filter(|_| Rule::DistinctIds.applies()) {
        return Err(Next::Problem(format!(
            "{a} and {b} have the same node ID, because a directory was copied. Restart the copy \
             in an empty directory"
        )));
    }
    match seen.nodes.iter().find(|node| node.directives.is_paused) {
        Some(node) => Err(Next::Problem(format!("{node} has deployment-paused yes"))),
        None => Ok(()),
    }
}

/// Holds back the steps that move or remove anything.
fn check_health(seen: &Observation<'_>, layout: &Layout<'_>) -> Planned {
    let patience = seen.declaration.replace_after;
    let awaited = seen.absent.iter().find(|peer| peer.duration < patience || layout.lacks_nodes());
    let problem = awaited.map(|peer| peer.why.clone()).or_else(|| layout.outage(seen));
    let problem = problem.or_else(|| seen.disagreement()).or_else(|| founding::shortage(seen));
    problem.map_or(Ok(()), |why| Err(Next::Problem(why)))?;
    let is_busy = |node: &Node<'_>| {
        node.activity.is_starting || node.activity.is_busy || node.lossless.is_changing_witnesses
    };
    let wait = if let Some(node) = layout.shards.iter().find_map(layout::Shard::syncing) {
        check_sickness(node)?;
        format!("Waiting for {node} to be in sync")
    } else if let Some(node) = seen.nodes.iter().copied().find(is_busy) {
        format!(
            "Waiting for {node}, which is starting, stopping, failing over, saving its data or \
             migrating slots"
        )
    } else {
        return Ok(());
    };
    Err(Next::Wait(wait))
}

/// Holds back a step that is not urgent while servers come and go.
fn when_calm(seen: &Observation<'_>, planned: Planned) -> Planned {
    match planned {
        Err(Next::Step(step)) if !seen.is_calm => {
            Err(Next::Wait(format!("Waiting until the membership is stable: {}", step.text)))
        }
        planned => planned,
    }
}

/// The run IDs of the servers that have their place. A rolling update may continue after them.
pub(crate) fn ready(seen: &Observation<'_>) -> Vec<String> {
    let layout = Layout::new(seen);
    let is_settled = witnesses::repair(seen, &layout, machine::Span(0)).is_ok()
        && !seen.members().any(|node| node.lossless.is_changing_witnesses);
    let is_needed = copies::repair(&layout).is_err();
    // A server that returns as a spare may have been replaced by one that has no copy yet.
    let is_refilling = layout.shards.iter().any(|shard| {
        let copies = shard.nodes().filter(|node| shard.is_in_sync(*node)).count();
        copies <= layout.shape.replicas && shard.syncing().is_some()
    });
    let has_place = |node: &Node<'_>| match layout.shard_of(*node) {
        Some(shard) => shard.is_in_sync(*node),
        None => layout.is_whole && !is_refilling && !(is_needed && layout.keeps(*node)),
    };
    let ready =
        seen.members().filter(|node| is_settled && !node.activity.is_starting && has_place(node));
    ready.filter(|node| !witnesses::may_need(seen, *node)).map(|node| node.run.clone()).collect()
}
