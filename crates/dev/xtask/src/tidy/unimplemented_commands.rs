//! Counts the commands that are in the command table but not implemented.
//!
//! The number may only decrease.

use super::Finding;
use wire::command::{Command, flag};

/// The path under which the count appears in the exception list.
pub(crate) const PATH: &str = "crates/protocol/wire/src/command/table.rs";
/// See [`PATH`].
pub(crate) const RULE: &str = "unbuilt";

/// Prints the count, without Sentinel-only commands, and returns it for the exception list.
pub(crate) fn check() -> Option<Finding> {
    let of_servers = |command: &&Command| !command.flags.has(flag::ONLY_SENTINEL);
    let commands = wire::command::all().iter().filter(of_servers);
    let unbuilt = commands.filter(|command| !command.implemented).count();
    println!("{unbuilt} commands in the command table are not implemented");
    let message = format!("{unbuilt} commands without a handler");
    let (path, line, size) = (PATH.to_string(), 0, Some(unbuilt));
    (unbuilt > 0).then_some(Finding { path, rule: RULE, line, size, message })
}
