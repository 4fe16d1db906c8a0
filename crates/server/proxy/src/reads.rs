//! Which requests a proxy may send to a replica.

use wire::command::{Command, CommandId, flag};

/// Whether a replica answers a command as its primary would, and the primary need not know of it.
pub(crate) fn is_replica_read(spec: &Command) -> bool {
    spec.flags.has(flag::READONLY)
        && !spec.flags.has(flag::BLOCKING)
        && !spec.flags.has(flag::MAY_REPLICATE)
        // TOUCH is meant for the primary's eviction, and EVAL_RO has to reach its script cache.
        && !matches!(spec.id, CommandId::Touch | CommandId::EvalRo)
}
