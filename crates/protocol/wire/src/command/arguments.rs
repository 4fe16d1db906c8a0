//! Argument descriptions for COMMAND DOCS.
//!
//! `arguments.txt` has one line per command. Each argument is
//! `NAME:TYPE#KEYS?*+@SINCE<UNTIL=TOKEN`, where only the name is required. `#` gives the key spec
//! index, `?` marks it optional, `*` repeatable, and `+` repeatable with its token. `{ … }`
//! encloses alternatives and `( … )` a block. The default type is `pure-token` if there is a token,
//! otherwise `string`.

use super::Command;
use alloc::string::ToString;
use alloc::vec::Vec;

const TABLE: &str = include_str!("arguments.txt");

/// One argument, or a group of them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Argument {
    /// The argument's name.
    pub name: &'static str,
    /// Its type, as COMMAND DOCS names it.
    pub kind: &'static str,
    /// Index of the key spec that covers it.
    pub keys: Option<i64>,
    /// The literal token that precedes or constitutes it.
    pub token: Option<&'static str>,
    /// The first version that has it.
    pub since: Option<&'static str>,
    /// The version that deprecated it.
    pub until: Option<&'static str>,
    /// Its flags, as COMMAND DOCS names them.
    pub flags: Vec<&'static str>,
    /// The nested arguments of a `oneof` or `block`.
    pub parts: Vec<Argument>,
}

impl Command {
    /// Returns the descriptions of the command's arguments.
    pub fn arguments(&self) -> Vec<Argument> {
        let name = self.full_name().to_string();
        let line = TABLE.lines().find_map(|line| line.strip_prefix(&*name)?.strip_prefix(' '));
        line.map_or_else(Vec::new, |line| group(&mut line.split(' ')))
    }
}

/// Reads up to the end of a group.
fn group(words: &mut dyn Iterator<Item = &'static str>) -> Vec<Argument> {
    let mut all: Vec<Argument> = Vec::new();
    while let Some(word) = words.next().filter(|word| !matches!(*word, "}" | ")")) {
        let kind = match word {
            "{" => "oneof",
            "(" => "block",
            _ => {
                all.push(argument(word));
                continue;
            }
        };
        let parts = group(words);
        if let Some(whole) = all.last_mut() {
            (whole.kind, whole.parts) = (kind, parts);
        }
    }
    all
}

fn argument(word: &'static str) -> Argument {
    let cut = |text: &'static str, by: char| match text.split_once(by) {
        Some((head, tail)) => (head, Some(tail)),
        None => (text, None),
    };
    let (word, token) = cut(word, '=');
    let (word, until) = cut(word, '<');
    let (word, since) = cut(word, '@');
    let plain = word.trim_end_matches(['?', '*', '+']);
    let flags = word[plain.len()..].chars().map(|mark| match mark {
        '?' => "optional",
        '*' => "multiple",
        _ => "multiple_token",
    });
    let (plain, keys) = cut(plain, '#');
    let kind = plain.rsplit_once(':').and_then(|(name, kind)| Some((name, full(kind)?)));
    let untyped = if token.is_some() { "pure-token" } else { "string" };
    let (name, kind) = kind.unwrap_or((plain, untyped));
    let keys = keys.and_then(|number| number.parse().ok());
    Argument { name, kind, keys, token, since, until, flags: flags.collect(), parts: Vec::new() }
}

/// Redis's word for a type.
fn full(kind: &str) -> Option<&'static str> {
    Some(match kind {
        "int" => "integer",
        "num" => "double",
        "key" => "key",
        "pattern" => "pattern",
        "string" => "string",
        "time" => "unix-time",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::super::{all, lookup};
    use super::*;

    #[test]
    fn a_line_is_read_whole() {
        let set = lookup(b"SET").expect("it is there").arguments();
        let names: Vec<&str> = set.iter().map(|argument| argument.name).collect();
        assert_eq!(names, ["key", "value", "condition", "get", "expiration"]);
        assert_eq!((set[0].kind, set[0].keys), ("key", Some(0)));
        assert_eq!((set[2].kind, set[2].since), ("oneof", Some("2.6.12")));
        assert_eq!(set[2].flags, ["optional"]);
        let nx = &set[2].parts[0];
        assert_eq!((nx.name, nx.kind, nx.token), ("nx", "pure-token", Some("NX")));
        let kill = argument("ip:port:string?@6.2.0=LADDR");
        assert_eq!((kill.name, kill.kind, kill.token), ("ip:port", "string", Some("LADDR")));
    }

    #[test]
    fn every_line_names_a_known_command() {
        for line in TABLE.lines() {
            let name = line.split(' ').next().expect("a name");
            assert!(all().iter().any(|row| row.full_name().to_string() == name), "{name}");
        }
    }
}
