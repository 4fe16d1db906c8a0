//! Argument parsing and error replies of the stream commands.

use crate::command::args::text;
use crate::stream::Id;
use std::borrow::Cow;
use wire::number::parse_i64;

/// The text of an error reply, which may quote any bytes.
pub(super) struct ErrorReply(pub(super) Cow<'static, [u8]>);

impl From<&'static str> for ErrorReply {
    fn from(text: &'static str) -> Self {
        ErrorReply(text.as_bytes().into())
    }
}

impl AsRef<[u8]> for ErrorReply {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl ErrorReply {
    pub(super) fn of(parts: &[&[u8]]) -> Self {
        ErrorReply(parts.concat().into())
    }

    /// A stream has no such group.
    pub(super) fn no_group(key: &[u8], group: &[u8]) -> Self {
        ErrorReply::of(&[
            b"NOGROUP No such consumer group '",
            group,
            b"' for key name '",
            key,
            b"'",
        ])
    }

    /// The key or the group does not exist.
    pub(super) fn no_key_or_group(key: &[u8], group: &[u8], more: &[u8]) -> Self {
        ErrorReply::of(&[
            b"NOGROUP No such key '",
            key,
            b"' or consumer group '",
            group,
            b"'",
            more,
        ])
    }

    /// A subcommand has invalid arguments.
    pub(super) fn subcommand(args: &[&[u8]]) -> Self {
        let what = b"ERR unknown subcommand or wrong number of arguments for '";
        ErrorReply::of(&[what, args[1], b"'. Try ", &args[0].to_ascii_uppercase(), b" HELP."])
    }
}

pub(super) const NO_KEY: &str = "ERR no such key";
const NO_ID: &str = "ERR Invalid stream ID specified as stream command argument";

pub(super) fn integer(word: &[u8]) -> Result<i64, &'static str> {
    parse_i64(word).ok_or(text::NOT_INTEGER)
}

/// Parses a count; negative values become 0.
pub(super) fn count(word: &[u8]) -> Result<usize, &'static str> {
    Ok(integer(word)?.max(0) as usize)
}

/// A count of which 0 stands for all.
pub(super) fn or_all(count: usize) -> usize {
    if count == 0 { usize::MAX } else { count }
}

pub(super) fn id(word: &[u8]) -> Result<Id, &'static str> {
    Id::parse(word, 0).ok_or(NO_ID)
}

/// Parses all IDs before any is used.
pub(super) fn ids(words: &[&[u8]]) -> Result<smallvec::SmallVec<Id, 4>, &'static str> {
    words.iter().map(|word| id(word)).collect()
}

/// An ID, `-` or `+`; `seq` stands in for a missing second part.
pub(super) fn bound(word: &[u8], seq: u64) -> Result<Id, &'static str> {
    match word {
        b"-" => Ok(Id::MIN),
        b"+" => Ok(Id::MAX),
        _ => Id::parse(word, seq).ok_or(NO_ID),
    }
}

/// The first ID of a range; `(` leaves the named one out.
pub(super) fn start(word: &[u8]) -> Result<Id, &'static str> {
    let Some(word) = word.strip_prefix(b"(") else { return bound(word, 0) };
    id(word)?.next().ok_or("ERR invalid start ID for the interval")
}

/// The last ID of a range; `(` makes it exclusive.
pub(super) fn end(word: &[u8]) -> Result<Id, &'static str> {
    let Some(word) = word.strip_prefix(b"(") else { return bound(word, u64::MAX) };
    Id::parse(word, u64::MAX).ok_or(NO_ID)?.previous().ok_or("ERR invalid end ID for the interval")
}
