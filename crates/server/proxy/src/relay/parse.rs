//! Re-parses a buffered request, for redirects and retries.

use super::Relay;
use wire::command::{self, Command, CommandId, flag};
use wire::value::{self, Value};

/// What is known about a request, which may be a whole transaction.
#[derive(Default)]
pub(super) struct Parsed {
    pub(super) keys: Vec<Vec<u8>>,
    /// The command if it is EVAL or FCALL, whose errors can have any text.
    pub(super) script: Option<CommandId>,
    /// It changes keys without naming them, as FLUSHALL does.
    pub(super) writes_all: bool,
}

impl Relay {
    pub(super) fn parse(&self, front: u16, mut bytes: &[u8]) -> Parsed {
        use CommandId::{Eval, EvalRo, Evalsha, EvalshaRo, Fcall, FcallRo};
        let (mut parsed, mut in_transaction) = (Parsed::default(), false);
        while let Some(words) = next_request(&mut bytes) {
            let Some(spec) = words.first().and_then(|name| self.command_named(front, name)) else {
                parsed.keys.extend(words.into_iter().nth(1));
                continue;
            };
            let spec = subcommand(spec, &words);
            in_transaction |= spec.id == CommandId::Multi;
            let is_script =
                matches!(spec.id, Eval | EvalRo | Evalsha | EvalshaRo | Fcall | FcallRo);
            // In a transaction its error is an element of the reply.
            parsed.script = (is_script && !in_transaction).then_some(spec.id);
            parsed.writes_all |= spec.keys.is_empty() && spec.flags.has(flag::WRITE);
            let keys = command::key_positions(spec, &words);
            parsed.keys.extend(keys.iter().map(|key| words[key.index].clone()));
        }
        parsed
    }

    /// Whether a request is a transaction.
    pub(super) fn is_transaction(&self, front: u16, mut bytes: &[u8]) -> bool {
        let first = next_request(&mut bytes).and_then(|words| words.into_iter().next());
        let spec = first.and_then(|name| self.command_named(front, &name));
        spec.is_some_and(|spec| spec.id == CommandId::Multi)
    }
}

fn subcommand(spec: &'static Command, words: &[Vec<u8>]) -> &'static Command {
    words.get(1).and_then(|word| command::lookup_sub(spec, word)).unwrap_or(spec)
}

/// Takes the first request off `bytes`, in either form.
pub(super) fn next_request(bytes: &mut &[u8]) -> Option<Vec<Vec<u8>>> {
    if *bytes.first()? != b'*' {
        let (line, rest) = bytes.split_at(memchr::memchr(b'\n', bytes)? + 1);
        *bytes = rest;
        return wire::words::split(line.trim_ascii_end()).ok();
    }
    let (Value::Array(words), len) = value::decode(bytes).ok()?? else { return None };
    *bytes = &bytes[len..];
    words
        .into_iter()
        .map(|word| if let Value::Bulk(word) = word { Some(word) } else { None })
        .collect()
}
