//! How many commands have a row but no handler yet.
//!
//! The number is a ratchet too: a command that was built stays built.

use super::Finding;
use wire::command::{Command, flag};

/// Under which path and rule the number stands in the list of exceptions.
pub(crate) const PATH: &str = "crates/wire/src/command/table.rs";
/// See [`PATH`].
pub(crate) const RULE: &str = "unbuilt";

/// Rows of the command table that are not built. What only Sentinels have is none of the servers'.
pub(crate) fn unbuilt() -> usize {
    let of_servers = |command: &&Command| !command.flags.has(flag::ONLY_SENTINEL);
    wire::command::all().iter().filter(of_servers).filter(|command| !command.implemented).count()
}

/// What the ratchet weighs.
pub(crate) fn finding(unbuilt: usize) -> Option<Finding> {
    let message = format!("{unbuilt} commands without a handler");
    let (path, line, size) = (PATH.to_string(), 0, Some(unbuilt));
    (unbuilt > 0).then_some(Finding { path, rule: RULE, line, size, message })
}
