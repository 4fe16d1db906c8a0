//! Gives all shards the same function libraries again, after a change has reached only some.

use super::{Planned, step};
use crate::observation::Observation;
use crate::order::Order;

/// A change that has been confirmed is on every shard. So a difference comes from a change that has
/// failed, and the manager may complete that change or undo it.
///
/// The shard with the most libraries sends all of them. That deletes none, and each step leaves
/// fewer differences.
pub(super) fn reconcile(seen: &Observation<'_>) -> Planned {
    let owners =
        seen.nodes.iter().filter(|node| node.lossless.is_serving && !node.cluster.slots.is_empty());
    let Some(source) =
        owners.clone().max_by_key(|node| (node.functions.library_count, &node.report.node))
    else {
        return Ok(());
    };
    if owners.clone().all(|node| node.functions.has_settled_libraries)
        && owners
            .clone()
            .any(|node| node.functions.library_digest != source.functions.library_digest)
    {
        let text = format!("The shards' function libraries differ. Sharing those of {source}");
        return step(*source, Order::ShareLibraries, text);
    }
    Ok(())
}
