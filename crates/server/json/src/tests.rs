//! Tests through the public interface, and their fixture.

mod commands;
mod documents;
mod limits;
mod model;
mod paths;

use wire::reply::{Protocol, Reply};

use crate::{Document, Read, Write};

/// A key, and the protocol of the client that uses it.
#[derive(Default)]
struct Key {
    document: Option<Document>,
    protocol: Protocol,
}

impl Key {
    fn new(text: &str) -> Key {
        Key { document: Some(document(text)), protocol: Protocol::Resp2 }
    }

    fn resp3(self) -> Key {
        Key { protocol: Protocol::Resp3, ..self }
    }

    fn text(&self) -> String {
        self.document.as_ref().map_or("(missing)".into(), text)
    }

    /// Returns the error, or the lines of the reply without the lengths of its bulk strings.
    fn run(&mut self, name: &str, args: &[&str]) -> String {
        let args: Vec<_> = args.iter().map(|arg| arg.as_bytes()).collect();
        let mut out = Vec::new();
        let reply = &mut Reply::new(&mut out, self.protocol);
        let result = match read_command(name) {
            Some(command) => crate::read(command, self.document.as_ref(), &args, reply),
            None => crate::write(write_command(name), &mut self.document, &args, reply).map(drop),
        };
        result.map_or_else(|error| error.to_string(), |()| summarise(out))
    }

    /// Runs lines of the form `COMMAND ARGUMENT... -> REPLY`.
    #[track_caller]
    fn expect(mut self, script: &str) -> Key {
        for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (command, expected) = line.split_once(" -> ").unwrap();
            let words: Vec<_> = command.split(' ').collect();
            assert_eq!(self.run(words[0], &words[1..]), expected, "{command}");
        }
        self
    }
}

fn summarise(reply: Vec<u8>) -> String {
    let reply = String::from_utf8(reply).unwrap();
    let lines = reply.split_terminator("\r\n").filter_map(|line| match line {
        "$-1" | "_" => Some("nil"),
        _ if line.starts_with('$') => None,
        _ => Some(line),
    });
    lines.collect::<Vec<_>>().join(" ")
}

fn read_command(name: &str) -> Option<Read> {
    use Read::*;
    let all = [Get, Type, StrLen, ArrLen, ArrIndex, ObjKeys, ObjLen, Resp, DebugMemory];
    all.into_iter().find(|command| format!("{command:?}").eq_ignore_ascii_case(name))
}

fn write_command(name: &str) -> Write {
    use Write::*;
    let general = [Set, Merge, Del, Clear, Toggle, NumIncrBy, NumMultBy, NumPowBy, StrAppend];
    let mut all = general.into_iter().chain([ArrAppend, ArrInsert, ArrPop, ArrTrim]);
    all.find(|command| format!("{command:?}").eq_ignore_ascii_case(name)).unwrap()
}

fn document(text: &str) -> Document {
    Document::parse(text.as_bytes()).unwrap()
}

fn text(document: &Document) -> String {
    let mut out = Vec::new();
    document.write_text(&mut out);
    String::from_utf8(out).unwrap()
}

/// Returns the text of `depth` nested arrays.
fn nested(depth: usize) -> String {
    "[".repeat(depth) + &"]".repeat(depth)
}

/// Returns the text of an object whose members `k0`, `k1` and so on hold their numbers.
fn wide_object(members: usize) -> String {
    let members: Vec<_> = (0..members).map(|number| format!(r#""k{number}":{number}"#)).collect();
    format!("{{{}}}", members.join(","))
}
