//! Resolves the names in `+name` and `-name` rules.
//!
//! An ACL file from Redis 8 or Valkey may name commands that Holdfast lacks. Such a rule is kept
//! and has no effect. Any other unknown name is an error: a misspelt `-flushall` must be noticed.

use super::user::{RuleError, has_spaces};
use wire::command::{self, Command, CommandId, category};

/// The categories of arrays and of the other modules that come with Redis 8 and Valkey.
const ABSENT_CATEGORIES: &str = "array bloom cms cuckoo tdigest timeseries topk";

/// The commands of Redis 8.8 and Valkey 9.1 that are not in the command table.
const ABSENT_COMMANDS: &str = "arcount ardel ardelrange arget argetrange argrep arinfo arinsert \
    arlastitems arlen armget armset arnext arop arring arscan arseek arset vadd vcard vdim vemb \
    vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim cluster|migration backup \
    backup|abort backup|cleanup backup|help backup|list backup|seal backup|start backup|status";

/// What a rule allows or denies.
pub(super) enum Target<'r> {
    /// A command with its subcommands, or one subcommand.
    Command(&'static Command),
    Category(u32),
    /// A command, but only with this first argument.
    FirstArgument(CommandId, &'r [u8]),
    /// Something that Holdfast does not have.
    Absent,
}

/// Resolves a lowercase name. `rename-command` does not apply to rules.
pub(super) fn resolve(name: &[u8], allows: bool) -> Result<Target<'_>, RuleError> {
    if let Some(name) = name.strip_prefix(b"@") {
        let absent = is_listed(ABSENT_CATEGORIES, name).then_some(Target::Absent);
        let target = category::by_name(name).map(Target::Category).or(absent);
        return target.ok_or(RuleError::UnknownName);
    }
    if let Some(spec) = find(name) {
        return Ok(Target::Command(spec));
    }
    let bar = name.iter().rposition(|byte| *byte == b'|');
    // By convention, a module's commands are named `module.command`.
    let is_of_module = name[..bar.unwrap_or(name.len())].contains(&b'.') && !has_spaces(name);
    if is_of_module || is_listed(ABSENT_COMMANDS, name) {
        return Ok(Target::Absent);
    }
    let bar = bar.filter(|_| allows).ok_or(RuleError::UnknownName)?;
    let (spec, first) = (find(&name[..bar]).ok_or(RuleError::UnknownName)?, &name[bar + 1..]);
    match first {
        _ if spec.parent.is_some() => Err(RuleError::SubcommandArgument),
        [] => Err(RuleError::Syntax),
        _ if !spec.subcommands.is_empty() => Err(RuleError::UnknownName),
        _ if has_spaces(first) => Err(RuleError::Syntax),
        _ => Ok(Target::FirstArgument(spec.id, first)),
    }
}

/// Looks up `command` or `command|subcommand`.
fn find(name: &[u8]) -> Option<&'static Command> {
    let mut parts = name.splitn(2, |byte| *byte == b'|');
    let spec = command::lookup(parts.next()?)?;
    parts.next().map_or(Some(spec), |subcommand| command::lookup_sub(spec, subcommand))
}

fn is_listed(list: &str, name: &[u8]) -> bool {
    list.split(' ').any(|known| known.as_bytes() == name)
}
