//! Commands that are not in the command table: those of modules or newer servers, and renamed ones.
//!
//! Guessing their keys would put data where it is not found again, and a renamed MONITOR would take
//! over a shared connection. So a server is asked once, by COMMAND INFO.

pub(super) mod rules;

use super::frontends::Frontends;
use std::collections::BTreeMap;
use wire::command::{self, Command, CommandId, flag};
use wire::value::{self, Value};

/// The cached results of COMMAND INFO, by frontend and name.
#[derive(Default)]
pub(crate) struct Commands {
    learned: BTreeMap<(u16, Vec<u8>), UnknownCommand>,
}

/// How to handle a command that is not in the table.
#[derive(Clone, Copy)]
pub(crate) enum UnknownCommand {
    /// It is a new name for this command.
    Renamed(&'static Command),
    /// Routed by the key at this argument position.
    Keyed { key: usize, writes: bool, blocks: bool },
    /// It has no key at a fixed position. Only a cluster can redirect it to the right node.
    Keyless,
    /// It may block, or change the state of its connection or of one server.
    Unsupported,
}

impl UnknownCommand {
    /// Reads the reply to COMMAND INFO for one name; `None` if the server has no such command.
    pub(crate) fn read(reply: &[u8]) -> Option<Self> {
        let (Value::Array(commands), _) = value::decode(reply).ok()?? else { return None };
        let Value::Array(fields) = commands.first()? else { return None };
        let [name, _, Value::Array(flags) | Value::Set(flags), Value::Integer(key), ..] =
            &fields[..]
        else {
            return None;
        };
        if let Some(spec) = command::lookup(name.as_bytes()?) {
            return Some(UnknownCommand::Renamed(spec));
        }
        let has = |flag: &str| flags.iter().any(|word| word.as_bytes() == Some(flag.as_bytes()));
        Some(match usize::try_from(*key) {
            _ if has("admin") || has("pubsub") => UnknownCommand::Unsupported,
            Ok(key @ 1..) => {
                UnknownCommand::Keyed { key, writes: !has("readonly"), blocks: has("blocking") }
            }
            _ if has("blocking") => UnknownCommand::Unsupported,
            _ => UnknownCommand::Keyless,
        })
    }
}

/// What is known about a request, which may be a whole transaction.
#[derive(Default)]
pub(crate) struct Parsed {
    pub(crate) keys: Vec<Vec<u8>>,
    /// The command if it is EVAL or FCALL, whose errors can have any text.
    pub(crate) script: Option<CommandId>,
    /// It changes keys without naming them, as FLUSHALL does.
    pub(crate) writes_all: bool,
}

impl Commands {
    pub(crate) fn get(&self, front: u16, name: &[u8]) -> Option<UnknownCommand> {
        self.learned.get(&(front, name.to_ascii_lowercase())).copied()
    }

    pub(crate) fn insert(&mut self, front: u16, name: &[u8], command: UnknownCommand) {
        self.learned.insert((front, name.to_ascii_lowercase()), command);
    }

    /// Looks up a command by the name that it has on a frontend's servers.
    pub(crate) fn find(
        &self,
        frontends: &Frontends,
        front: u16,
        name: &[u8],
    ) -> Option<&'static Command> {
        frontends.renames(front).find(name).or_else(|| match self.get(front, name)? {
            UnknownCommand::Renamed(spec) => Some(spec),
            _ => None,
        })
    }

    /// Parses a buffered request again, for redirects and retries.
    pub(crate) fn parse(&self, frontends: &Frontends, front: u16, mut bytes: &[u8]) -> Parsed {
        let mut parsed = Parsed::default();
        let mut in_transaction = false;
        while let Some(words) = next_request(&mut bytes) {
            let Some(spec) = words.first().and_then(|name| self.find(frontends, front, name))
            else {
                parsed.keys.extend(words.into_iter().nth(1));
                continue;
            };
            let subcommand = words.get(1).and_then(|word| command::lookup_sub(spec, word));
            let spec = subcommand.unwrap_or(spec);
            in_transaction |= spec.id == CommandId::Multi;
            // In a transaction its error is an element of the reply.
            parsed.script = (spec.is_script() && !in_transaction).then_some(spec.id);
            parsed.writes_all |= spec.keys.is_empty() && spec.flags.has(flag::WRITE);
            let keys = command::key_positions(spec, &words);
            parsed.keys.extend(keys.iter().map(|key| words[key.index].clone()));
        }
        parsed
    }

    /// Whether a request is a transaction.
    pub(crate) fn is_transaction(&self, frontends: &Frontends, front: u16, bytes: &[u8]) -> bool {
        let first = next_request(&mut &*bytes).and_then(|words| words.into_iter().next());
        let spec = first.and_then(|name| self.find(frontends, front, &name));
        spec.is_some_and(|spec| spec.id == CommandId::Multi)
    }
}

/// Takes the first request off `bytes`, in either form.
pub(crate) fn next_request(bytes: &mut &[u8]) -> Option<Vec<Vec<u8>>> {
    if *bytes.first()? != b'*' {
        let (line, rest) = bytes.split_at(memchr::memchr(b'\n', bytes)? + 1);
        *bytes = rest;
        return wire::words::split(line.trim_ascii_end()).ok();
    }
    let (Value::Array(words), len) = value::decode(bytes).ok()?? else { return None };
    *bytes = &bytes[len..];
    let bulk = |word| if let Value::Bulk(word) = word { Some(word) } else { None };
    words.into_iter().map(bulk).collect()
}
