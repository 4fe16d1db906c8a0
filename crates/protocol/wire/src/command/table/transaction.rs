//! Commands of the group `transactions`.

use crate::command::Command;
use crate::command::CommandId as Id;
use crate::command::builder::{command, key_range};
use crate::command::category::IN_TRANSACTION;
use crate::command::flag::{ALLOW_BUSY, FAST, LOADING, NOSCRIPT, SKIP_SLOWLOG, STALE};
use crate::command::keys::uses::RO;

pub(super) const ROWS: [Command; 5] = [
    command(
        Id::Discard,
        "discard",
        1,
        NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY,
        IN_TRANSACTION,
    )
    .about("2.0.0", "O(N)", "Drops the queued commands of a transaction."),
    command(Id::Exec, "exec", 1, NOSCRIPT | LOADING | STALE | SKIP_SLOWLOG, IN_TRANSACTION).about(
        "1.2.0",
        "",
        "Runs the queued commands of a transaction.",
    ),
    command(Id::Multi, "multi", 1, NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY, IN_TRANSACTION)
        .about("1.2.0", "O(1)", "Begins a transaction."),
    command(
        Id::Unwatch,
        "unwatch",
        1,
        NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY,
        IN_TRANSACTION,
    )
    .about("2.2.0", "O(1)", "Forgets all watched keys."),
    command(Id::Watch, "watch", -2, NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY, IN_TRANSACTION)
        .about("2.2.0", "O(1)", "Makes the next transaction depend on keys staying as they are.")
        .keys(&[key_range(1, -1, 1, RO)]),
];
