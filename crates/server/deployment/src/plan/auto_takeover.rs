//! `lossless-auto-takeover`: restarts a shard whose in-sync servers have all crashed.

use super::{Next, Planned, step};
use crate::observation::{Node, Observation};
use crate::order::Order;
use crate::rule::Rule;

/// Once all of them are back with their directories, and so with their node IDs, the one with the
/// most data takes over. Without persistence, that is an empty one.
pub(super) fn take_over<'o>(seen: &Observation<'o>) -> Planned {
    for lost in seen.members().filter(|node| node.lossless.service.is_lost()) {
        let shard = seen.members().filter(|node| node.lossless.shard == lost.lossless.shard);
        let is_back = |node: &Node<'o>| {
            node.lossless.service.is_lost()
                && node.directives.may_take_over
                && node.lossless.term == lost.lossless.term
        };
        let copies = lost
            .lossless
            .copies
            .iter()
            .map(|id| shard.clone().find(|node| node.node == *id).filter(is_back));
        let is_whole = copies.collect::<Option<Vec<_>>>().is_some() || !Rule::WholeSet.applies();
        if !is_whole || shard.clone().any(|node| !node.lossless.service.is_lost()) {
            continue;
        }
        // A server that had left the set may have saved later than those in it.
        let eligible = shard.filter(|node| node.directives.may_take_over);
        if let Some(best) = eligible.max_by_key(|node| {
            (node.lossless.data_term, node.replication.offset, !node.replication.is_replica)
        }) {
            if best.replication.has_lost_files {
                return Err(Next::Problem(format!(
                    "{best} has not found its data files, which may have the newest data. Restore \
                     them or the directives that name them, or run holdfast lossless recover"
                )));
            }
            let text = format!(
                "Making {best} the only copy of its shard, all of whose in-sync servers have \
                 crashed. Writes after offset {} are lost",
                best.replication.offset
            );
            return step(best, Order::Takeover, text);
        }
    }
    Ok(())
}
