//! Conditions on a string's value, and DELEX, DELIFEQ and DIGEST.

use super::args::{is, text};
use super::{Context, Handler, Request, finish};
use crate::string::StringRef;
use crate::value::View;
use std::hash::Hasher;
use twox_hash::XxHash3_64;
use wire::command::CommandId;

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Delex, |cx, request| finish(delex(cx, request), cx)),
    (CommandId::Delifeq, |cx, request| finish(delifeq(cx, request), cx)),
    (CommandId::Digest, |cx, request| finish(digest(cx, request), cx)),
];

/// A comparison of a key's string with an argument.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Comparison {
    /// Whether the argument is a digest instead of a value.
    of_digest: bool,
    /// Whether the two must be equal or differ.
    equal: bool,
}

impl Comparison {
    const IFEQ: Comparison = Comparison { of_digest: false, equal: true };

    /// Parses IFEQ, IFNE, IFDEQ or IFDNE.
    pub(super) fn parse(word: &[u8]) -> Option<Self> {
        let index = ["ifeq", "ifne", "ifdeq", "ifdne"].iter().position(|name| is(word, name))?;
        Some(Comparison { of_digest: index >= 2, equal: index % 2 == 0 })
    }

    /// Compares a value with the argument. A missing key differs from everything.
    pub(super) fn holds(
        self,
        value: Option<View<'_>>,
        argument: &[u8],
    ) -> Result<bool, &'static str> {
        let Some(value) = value else { return Ok(!self.equal) };
        let string = StringRef::of(value).ok_or(text::WRONG_TYPE)?;
        if self.of_digest && argument.len() != 16 {
            return Err("ERR must be exactly 16 hexadecimal characters");
        }
        let equal = if self.of_digest {
            is(argument, &hex_digest(&string))
        } else {
            string.len() == argument.len()
                && string.runs(0..string.len()).all(|(at, run)| argument[at..].starts_with(run))
        };
        Ok(equal == self.equal)
    }
}

fn delex(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let key = request.arg(1);
    let matches = match request.args[2..] {
        [] => cx.data.peek(request.hash, key).is_some(),
        [word, argument] => match cx.data.read(request.hash, key).map(|entry| entry.view()) {
            None => false,
            Some(View::Packed(..) | View::Large(_)) => {
                return Err("ERR Key should be of string type if conditions are specified");
            }
            value => Comparison::parse(word)
                .ok_or("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")?
                .holds(value, argument)?,
        },
        _ => return Err("ERR wrong number of arguments for 'delex' command"),
    };
    delete_if(cx, request, matches);
    Ok(())
}

fn delifeq(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let edit = cx.data.edit_existing(request.hash, request.arg(1));
    let value = edit.and_then(|edit| edit.into_entry()).map(|entry| entry.view());
    let matches = Comparison::IFEQ.holds(value, request.arg(2))?;
    delete_if(cx, request, matches);
    Ok(())
}

fn delete_if(cx: &mut Context<'_>, request: &Request<'_>, matches: bool) {
    if matches {
        cx.data.delete(request.hash, request.arg(1));
    }
    cx.reply.integer(i64::from(matches));
}

fn digest(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    match cx.data.read_string(request.hash, request.arg(1))? {
        Some(string) => cx.reply.bulk(hex_digest(&string).as_bytes()),
        None => cx.reply.null(),
    }
    Ok(())
}

/// Returns the 64-bit XXH3 hash in hexadecimal.
fn hex_digest(string: &StringRef<'_>) -> String {
    let hash = match string {
        StringRef::Contiguous(bytes) => XxHash3_64::oneshot(bytes),
        StringRef::Paged(_) => {
            let mut hasher = XxHash3_64::new();
            string.runs(0..string.len()).for_each(|(_, run)| hasher.write(run));
            hasher.finish()
        }
    };
    format!("{hash:016x}")
}
