//! Counts the commands that are in the command table but not implemented.
//!
//! The number may only decrease.

use super::Finding;
use wire::command::{Command, flag};

/// The path under which the count appears in the exception list.
pub(crate) const PATH: &str = "crates/protocol/wire/src/command/table.rs";
/// See [`PATH`].
pub(crate) const RULE: &str = "unbuilt";

/// Counts the unimplemented commands, excluding Sentinel-only ones.
pub(crate) fn count_unimplemented() -> usize {
    let of_servers = |command: &&Command| !command.flags.has(flag::ONLY_SENTINEL);
    wire::command::all().iter().filter(of_servers).filter(|command| !command.implemented).count()
}

/// Returns the count as a finding, to compare with the exception list.
pub(crate) fn finding(unbuilt: usize) -> Option<Finding> {
    let message = format!("{unbuilt} commands without a handler");
    let (path, line, size) = (PATH.to_string(), 0, Some(unbuilt));
    (unbuilt > 0).then_some(Finding { path, rule: RULE, line, size, message })
}
