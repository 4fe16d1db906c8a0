//! Command help, from COMMAND DOCS or, failing that, from the built-in command table.

use super::session::Session;
use std::io::{self, Write};
use wire::command::arguments::Argument;
use wire::value::Value;

/// A command or subcommand.
#[derive(Default)]
pub(super) struct Entry {
    /// In upper case, with its parent's: `CONFIG SET`.
    pub(super) name: String,
    /// As in `key value [EX seconds]`.
    pub(super) arguments: String,
    summary: String,
    group: String,
    since: String,
}

/// All commands, sorted by name.
pub(super) struct Docs {
    pub(super) entries: Vec<Entry>,
    /// Such as `@string`.
    pub(super) groups: Vec<String>,
}

impl Docs {
    /// Asks the server, if there is one.
    pub(super) fn load(session: &mut Session) -> Self {
        let mut entries = Vec::new();
        if session.is_connected()
            && let Ok(reply) = session.call(&[b"COMMAND", b"DOCS"])
        {
            for (name, about) in pairs(&reply) {
                entry(&name, about, &mut entries);
            }
        }
        if entries.is_empty() {
            entries = wire::command::all().iter().map(Entry::from).collect();
        }
        entries.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let mut groups: Vec<String> =
            entries.iter().map(|entry| format!("@{}", entry.group)).collect();
        groups.sort_unstable();
        groups.dedup();
        Docs { entries, groups }
    }

    /// The command that a line begins with, and the number of words in its name.
    pub(super) fn find(&self, words: &[Vec<u8>]) -> Option<(&Entry, usize)> {
        let counted = self.entries.iter().map(|entry| (entry, entry.words().count()));
        let matching = counted.filter(|(entry, count)| {
            words.get(..*count).is_some_and(|typed| entry.begins_with(typed))
        });
        matching.max_by_key(|(_, count)| *count)
    }

    /// Prints help for a command or a group, or general help.
    pub(super) fn help(&self, words: &[Vec<u8>], out: &mut dyn Write) -> io::Result<()> {
        let Some(first) = words.first() else { return out.write_all(HELP.as_bytes()) };
        let group = first.strip_prefix(b"@");
        for entry in &self.entries {
            let wanted = match group {
                Some(group) => entry.group.as_bytes().eq_ignore_ascii_case(group),
                None => entry.begins_with(words),
            };
            if wanted {
                entry.print(group.is_none(), out)?;
            }
        }
        out.write_all(b"\r\n")
    }
}

const HELP: &str = "\
Type a command, such as \"set greeting hello\", or:
      \"help <command>\"    show a command's summary and arguments
      \"help @<group>\"     list the commands of a group; Tab completes group names
      \"5 incr n\"          repeat a command five times
      \"connect <host> <port>\"  connect to another server
      \":set nohints\"      disable argument hints; \":set hints\" enables them
      \"clear\"             clear the screen
      \"quit\"              exit
Lines such as \":set nohints\" can also go in ~/.redisclirc.
";

impl Entry {
    fn words(&self) -> impl Iterator<Item = &str> {
        self.name.split(' ')
    }

    /// Whether these are the first words of its name, or all.
    fn begins_with(&self, words: &[Vec<u8>]) -> bool {
        words.len() <= self.words().count()
            && self.words().zip(words).all(|(own, word)| own.as_bytes().eq_ignore_ascii_case(word))
    }

    fn print(&self, group: bool, out: &mut dyn Write) -> io::Result<()> {
        write!(out, "\r\n  \x1b[1m{}\x1b[0m \x1b[90m{}\x1b[0m\r\n", self.name, self.arguments)?;
        write!(out, "  \x1b[33msummary:\x1b[0m {}\r\n", self.summary)?;
        write!(out, "  \x1b[33msince:\x1b[0m {}\r\n", self.since)?;
        if group {
            write!(out, "  \x1b[33mgroup:\x1b[0m {}\r\n", self.group)?;
        }
        Ok(())
    }
}

impl From<&wire::command::Command> for Entry {
    fn from(command: &wire::command::Command) -> Self {
        let arguments = command.arguments();
        let all: Vec<String> = arguments.iter().map(|argument| shape(argument).text()).collect();
        Entry {
            name: command.full_name().to_string().replace('|', " ").to_ascii_uppercase(),
            arguments: all.join(" "),
            summary: command.summary.to_string(),
            group: command.group.name().to_string(),
            since: command.since.to_string(),
        }
    }
}

/// The pairs of a map, which is a flat list in the older protocol.
fn pairs(value: &Value) -> Vec<(String, &Value)> {
    match value {
        Value::Map(pairs) => pairs.iter().map(|(name, value)| (text(name), value)).collect(),
        Value::Array(items) => {
            items.as_chunks::<2>().0.iter().map(|pair| (text(&pair[0]), &pair[1])).collect()
        }
        _ => Vec::new(),
    }
}

fn text(value: &Value) -> String {
    String::from_utf8_lossy(value.as_bytes().unwrap_or_default()).into_owned()
}

/// Adds what the server says of a command, and of its subcommands.
fn entry(name: &str, about: &Value, entries: &mut Vec<Entry>) {
    let mut entry = Entry { name: name.replace('|', " ").to_ascii_uppercase(), ..Entry::default() };
    for (field, value) in pairs(about) {
        match &*field {
            "summary" => entry.summary = text(value),
            "since" => entry.since = text(value),
            "group" => entry.group = text(value),
            "arguments" => {
                let all: Vec<String> =
                    value.items().iter().map(|argument| parse_argument(argument).text()).collect();
                entry.arguments = all.join(" ");
            }
            "subcommands" => {
                for (name, about) in pairs(value) {
                    self::entry(&name, about, entries);
                }
            }
            _ => {}
        }
    }
    entries.push(entry);
}

/// The parts of an argument that determine its syntax.
#[derive(Default)]
struct ArgumentSyntax {
    name: String,
    kind: String,
    token: Option<String>,
    flags: Vec<String>,
    parts: Vec<ArgumentSyntax>,
}

fn shape(argument: &Argument) -> ArgumentSyntax {
    ArgumentSyntax {
        name: argument.name.to_string(),
        kind: argument.kind.to_string(),
        token: argument.token.map(String::from),
        flags: argument.flags.iter().map(|flag| (*flag).to_string()).collect(),
        parts: argument.parts.iter().map(shape).collect(),
    }
}

/// Parses an argument from a COMMAND DOCS reply.
fn parse_argument(value: &Value) -> ArgumentSyntax {
    let mut shape = ArgumentSyntax::default();
    for (field, value) in pairs(value) {
        match &*field {
            "name" => shape.name = text(value),
            "type" => shape.kind = text(value),
            "token" => shape.token = Some(text(value)),
            "flags" => shape.flags = value.items().iter().map(text).collect(),
            "arguments" => shape.parts = value.items().iter().map(parse_argument).collect(),
            _ => {}
        }
    }
    shape
}

impl ArgumentSyntax {
    /// As in `[EX seconds]` or `key [key ...]`.
    fn text(&self) -> String {
        let or_empty = |text: &str| if text.is_empty() { "\"\"".into() } else { text.to_string() };
        let parts = |between: &str| {
            self.parts.iter().map(ArgumentSyntax::text).collect::<Vec<_>>().join(between)
        };
        let repeated = match &*self.kind {
            "oneof" => parts("|"),
            "block" => parts(" "),
            "pure-token" => String::new(),
            _ => or_empty(&self.name),
        };
        let mut token = self.token.as_deref().map(or_empty).unwrap_or_default();
        if !token.is_empty() && self.kind != "pure-token" {
            token.push(' ');
        }
        let has = |flag: &str| self.flags.iter().any(|own| own == flag);
        let mut text = format!("{token}{repeated}");
        if has("multiple") {
            let token = if has("multiple_token") { &token } else { "" };
            text.push_str(&format!(" [{token}{repeated} ...]"));
        }
        if has("optional") { format!("[{text}]") } else { text }
    }
}
