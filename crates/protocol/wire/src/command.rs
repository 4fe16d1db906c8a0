//! The command table: arity, flags, key specs and documentation of every command.

pub mod arguments;
mod builder;
mod find;
mod flags;
mod id;
pub mod keys;
pub mod search;
mod table;
#[cfg(test)]
mod tests;

pub use find::{lookup, lookup_sub};
pub use flags::{Categories, Flags, Group, category, flag};
pub use id::CommandId;

/// The number of commands and subcommands.
pub const COUNT: usize = table::COUNT;
pub use keys::{KeyPosition, KeyPositions, KeySpec, key_positions, uses};

/// The specification of a command or subcommand.
#[derive(Clone, Copy, Debug)]
pub struct Command {
    /// Its ID, by which [`get`] finds it.
    pub id: CommandId,
    /// The command it is a subcommand of.
    pub parent: Option<CommandId>,
    /// In lower case; a subcommand's own name only.
    pub name: &'static str,
    /// The number of arguments, the name (and the subcommand's) included; at least that many if
    /// negative.
    pub arity: i16,
    /// What it may do and when it is allowed.
    pub flags: Flags,
    /// ACL categories, the implied ones included.
    pub categories: Categories,
    /// Where its keys are.
    pub keys: &'static [KeySpec],
    /// First key, last key (negative: from the end) and step, as in the COMMAND reply.
    pub legacy_keys: (i16, i16, i16),
    /// Index of the first key (or shard channel); 0 if there is none or it must be searched for.
    pub first_key: u8,
    /// Exactly one argument is a key (or shard channel): the one at `first_key`.
    pub one_key: bool,
    /// The Redis version that introduced it.
    pub since: &'static str,
    /// The version that deprecated it.
    pub deprecated: Option<&'static str>,
    /// Its documentation group.
    pub group: Group,
    /// Its time complexity.
    pub complexity: &'static str,
    /// What it does, in one sentence.
    pub summary: &'static str,
    /// Hints to clients and proxies.
    pub tips: &'static [&'static str],
    /// Its subcommands, by name.
    pub subcommands: &'static [CommandId],
    /// It is an internal command, used between servers.
    pub system: bool,
    /// Whether Holdfast implements it. If not, it must be treated as an unknown command.
    pub implemented: bool,
}

/// Returns the specification of a command.
#[inline]
pub fn get(id: CommandId) -> &'static Command {
    &table::TABLE[id as usize]
}

/// Returns all commands and subcommands in ID order.
pub fn all() -> &'static [Command] {
    &table::TABLE
}

impl Command {
    /// Whether a request of this many arguments, the name included, is well-formed.
    #[inline]
    pub fn accepts(&self, args: usize) -> bool {
        let least = usize::from(self.arity.unsigned_abs());
        if self.arity < 0 { args >= least } else { args == least }
    }

    /// Whether it runs a script or a function.
    pub fn is_script(&self) -> bool {
        use CommandId::{Eval, EvalRo, Evalsha, EvalshaRo, Fcall, FcallRo};
        matches!(self.id, Eval | EvalRo | Evalsha | EvalshaRo | Fcall | FcallRo)
    }

    /// The name with its parent's: `get`, `config|get`.
    pub fn full_name(&self) -> impl core::fmt::Display + use<> {
        FullName(self.name, self.parent.map(|parent| get(parent).name))
    }
}

struct FullName(&'static str, Option<&'static str>);

impl core::fmt::Display for FullName {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self.1 {
            Some(parent) => write!(f, "{parent}|{}", self.0),
            None => f.write_str(self.0),
        }
    }
}
