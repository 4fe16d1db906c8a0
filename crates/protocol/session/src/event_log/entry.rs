//! One event of the history, as a reply and as a line of the file: `TIME EVENT NAME=VALUE ...`.

use machine::{Instant, Now};
use std::fmt::Display;
use wire::number::parse_i64;
use wire::reply::Reply;
use wire::words;

/// The fields that are replied as integers. Any other is text, even if it consists of digits.
const INTEGER_FIELDS: [&str; 5] = ["offset", "last-contact", "epoch", "votes", "quorum"];
/// Values are truncated to this many bytes, because clients and peers choose some of them.
const MAX_VALUE_LEN: usize = 300;
/// A longer line is damaged.
const MAX_LINE_LEN: usize = 4096;

/// An event with its time and fields.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    time_ms: i64,
    event: String,
    fields: Vec<(String, Vec<u8>)>,
}

impl Entry {
    /// An event that happens now.
    pub fn new(event: &str, now: Now) -> Self {
        Entry { time_ms: now.wall.millis() as i64, event: event.into(), fields: Vec::new() }
    }

    /// Adds a field.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl Display) -> Self {
        let mut value = value.to_string();
        value.truncate(value.floor_char_boundary(MAX_VALUE_LEN));
        self.fields.push((name.into(), value.into()));
        self
    }

    /// Adds a field if its value is known.
    #[must_use]
    pub fn with_some(self, name: &str, value: Option<impl Display>) -> Self {
        value.into_iter().fold(self, |entry, value| entry.with(name, value))
    }

    /// Adds `last-contact` as Unix time, if it is known.
    #[must_use]
    pub fn with_last_contact(self, at: Option<Instant>, now: Now) -> Self {
        let unix_ms = |at| now.wall.millis().saturating_sub(now.mono.since(at).as_millis());
        self.with_some("last-contact", at.map(unix_ms))
    }

    pub(super) fn event(&self) -> &str {
        &self.event
    }

    pub(super) fn reply(&self, reply: &mut Reply<'_>) {
        reply.map(2 + self.fields.len());
        reply.field("time").integer(self.time_ms);
        reply.field("event").bulk(self.event.as_bytes());
        for (name, value) in &self.fields {
            reply.bulk(name.as_bytes());
            match parse_i64(value).filter(|_| INTEGER_FIELDS.contains(&name.as_str())) {
                Some(number) => reply.integer(number),
                None => reply.bulk(value),
            }
        }
    }

    /// Appends the entry's line, with its line ending.
    pub(super) fn write(&self, text: &mut Vec<u8>) {
        text.extend_from_slice(format!("{} {}", self.time_ms, self.event).as_bytes());
        for (name, value) in &self.fields {
            text.extend_from_slice(format!(" {name}=").as_bytes());
            if words::needs_quotes(value) {
                words::quote(value, text)
            } else {
                text.extend_from_slice(value)
            }
        }
        text.push(b'\n');
    }

    /// Reads a line, whether or not this version knows its event and fields.
    pub(super) fn parse(line: &[u8]) -> Option<Self> {
        if line.len() > MAX_LINE_LEN || line.contains(&0) {
            return None;
        }
        let words = words::split(line).ok()?;
        let [time, event, fields @ ..] = &words[..] else { return None };
        let field = |word: &Vec<u8>| {
            let (name, value) = word.split_at(word.iter().position(|byte| *byte == b'=')?);
            Some((parse_name(name)?, value[1..].to_vec()))
        };
        Some(Entry {
            time_ms: parse_i64(time).filter(|time| *time >= 0)?,
            event: parse_name(event)?,
            fields: fields.iter().map(field).collect::<Option<_>>()?,
        })
    }
}

fn parse_name(word: &[u8]) -> Option<String> {
    let is_valid = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.".contains(byte);
    (!word.is_empty() && word.iter().all(is_valid)).then(|| String::from_utf8_lossy(word).into())
}
