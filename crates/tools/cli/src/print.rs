//! Reply formatting.

mod json;
mod typed;

use client::{Connection, LongString};
use std::io::{self, Write};
use wire::value::Value;

/// An output style.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// Human-readable, with types and element numbers.
    Typed,
    /// The bytes as they are.
    Raw,
    Csv,
    Json,
    /// JSON that is ASCII only.
    QuotedJson,
}

/// A style and what separates replies in it.
#[derive(Clone)]
pub(super) struct Format {
    pub(super) style: Style,
    /// Delimiter between the elements of a raw array (`-d`).
    pub(super) between: Vec<u8>,
    /// Delimiter after a raw reply (`-D`).
    pub(super) after: Vec<u8>,
}

impl Format {
    pub(super) fn new(style: Style) -> Self {
        Format { style, between: b"\n".to_vec(), after: b"\n".to_vec() }
    }

    /// Prints a reply with the end of its line.
    pub(super) fn reply(&self, value: &Value, out: &mut dyn Write) -> io::Result<()> {
        match self.style {
            Style::Typed => return typed::value(value, "", out),
            Style::Raw => {
                self.raw(value, out)?;
                return out.write_all(&self.after);
            }
            Style::Csv => csv(value, out)?,
            Style::Json => json::value(value, false, out)?,
            Style::QuotedJson => json::value(value, true, out)?,
        }
        out.write_all(b"\n")
    }

    /// Prints the bytes of a reply alone.
    pub(super) fn raw(&self, value: &Value, out: &mut dyn Write) -> io::Result<()> {
        client::reply::write_raw(value, &self.between, out)
    }

    /// Prints a long string while it arrives, as [`Format::reply`] would print it whole.
    pub(super) fn long(
        &self,
        long: &LongString,
        connection: &mut Connection,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let plain = self.style == Style::Raw || (self.style == Style::Typed && long.verbatim);
        let escape: fn(&[u8], &mut Vec<u8>) = match self.style {
            Style::Json => json::escape,
            Style::QuotedJson => json::escape_to_ascii,
            _ => wire::words::escape,
        };
        if plain {
            connection.stream_long_string(long, |bytes| out.write_all(bytes))?;
            return out.write_all(if long.verbatim && self.style == Style::Typed {
                b"\n"
            } else {
                &self.after
            });
        }
        let mut escaped = vec![b'"'];
        connection.stream_long_string(long, |bytes| {
            escape(bytes, &mut escaped);
            out.write_all(&escaped)?;
            escaped.clear();
            Ok(())
        })?;
        out.write_all(b"\"\n")
    }
}

/// Text in quotes.
fn quoted(text: &[u8], out: &mut dyn Write) -> io::Result<()> {
    let mut quoted = Vec::with_capacity(text.len() + 2);
    wire::words::quote(text, &mut quoted);
    out.write_all(&quoted)
}

/// Prints CSV. Nested maps and arrays are flattened.
fn csv(value: &Value, out: &mut dyn Write) -> io::Result<()> {
    let mut list = |items: &mut dyn Iterator<Item = &Value>| {
        for (at, item) in items.enumerate() {
            if at > 0 {
                out.write_all(b",")?;
            }
            csv(item, out)?;
        }
        Ok(())
    };
    match value {
        Value::Array(items) | Value::Set(items) | Value::Push(items) => list(&mut items.iter()),
        Value::Map(pairs) => list(&mut pairs.iter().flat_map(|(key, value)| [key, value])),
        Value::Error(text) => out.write_all(b"ERROR,").and_then(|()| quoted(text, out)),
        Value::Simple(text) | Value::Bulk(text) | Value::Verbatim { text, .. } => quoted(text, out),
        Value::Double(digits) | Value::BigNumber(digits) => out.write_all(digits),
        Value::Integer(n) => write!(out, "{n}"),
        Value::Boolean(on) => write!(out, "{on}"),
        Value::Null => out.write_all(b"NULL"),
        Value::Attributed { value, .. } => csv(value, out),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reply that these bytes are, in a style.
    fn shown(style: Style, bytes: &[u8]) -> String {
        let (value, _) = wire::value::decode(bytes).expect("a reply").expect("all of it");
        let mut out = Vec::new();
        Format::new(style).reply(&value, &mut out).expect("memory takes it");
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn replies_look_as_redis_cli_shows_them() {
        let nested = b"*3\r\n:1\r\n*2\r\n$3\r\na\"b\r\n$-1\r\n-ERR x\r\n";
        let map = b"%2\r\n$1\r\na\r\n*2\r\n:1\r\n:2\r\n$1\r\nb\r\n*1\r\n,1.50\r\n";
        for (style, reply, text) in [
            (
                Style::Typed,
                &nested[..],
                "1) (integer) 1\n2) 1) \"a\\\"b\"\n   2) (nil)\n3) (error) ERR x\n",
            ),
            (Style::Raw, nested, "1\na\"b\n\nERR x\n\n"),
            (Style::Csv, nested, "1,\"a\\\"b\",NULL,ERROR,\"ERR x\"\n"),
            (Style::Json, nested, "[1,[\"a\\\"b\",null],error:\"ERR x\"]\n"),
            (
                Style::Typed,
                map,
                "1# \"a\" => \n   1) (integer) 1\n   2) (integer) 2\n\
                 2# \"b\" => 1) (double) 1.50\n",
            ),
            (Style::Raw, map, "a 1\n2\nb 1.50\n"),
            (Style::Csv, map, "\"a\",1,2,\"b\",1.50\n"),
            (Style::Json, map, "{\"a\":[1,2],\"b\":[1.50]}\n"),
            (Style::Typed, b"~0\r\n", "(empty set)\n"),
            (Style::Typed, b"%0\r\n", "(empty hash)\n"),
            (Style::Typed, b"~1\r\n#t\r\n", "1~ (true)\n"),
            (Style::Typed, b"=6\r\ntxt:a\n\r\n", "a\n\n"),
            (Style::Json, b"%1\r\n:1\r\n$3\r\n\x01\"\\\r\n", "{\"1\":\"\\u0001\\\"\\\\\"}\n"),
            (Style::QuotedJson, b"$3\r\n\x01\"\xe4\r\n", "\"\\\\x01\\\\\\\"\\\\xe4\"\n"),
        ] {
            assert_eq!(shown(style, reply), text, "{}", reply.escape_ascii());
        }
    }
}
