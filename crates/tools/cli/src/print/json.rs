//! Replies as JSON.

use std::io::{self, Write};
use wire::value::Value;

/// Prints a value. Non-ASCII bytes are escaped only if `ascii` is set.
pub(super) fn value(value: &Value, ascii: bool, out: &mut dyn Write) -> io::Result<()> {
    match value {
        Value::Simple(text) | Value::Bulk(text) | Value::Verbatim { text, .. } => {
            string(text, ascii, out)
        }
        Value::Error(text) => out.write_all(b"error:").and_then(|()| string(text, ascii, out)),
        Value::Integer(n) => write!(out, "{n}"),
        Value::Double(digits) | Value::BigNumber(digits) => out.write_all(digits),
        Value::Boolean(on) => write!(out, "{on}"),
        Value::Null => out.write_all(b"null"),
        Value::Array(items) | Value::Set(items) | Value::Push(items) => {
            out.write_all(b"[")?;
            for (at, item) in items.iter().enumerate() {
                comma(at, out)?;
                self::value(item, ascii, out)?;
            }
            out.write_all(b"]")
        }
        Value::Map(pairs) => {
            out.write_all(b"{")?;
            for (at, (name, item)) in pairs.iter().enumerate() {
                comma(at, out)?;
                key(name, ascii, out)?;
                out.write_all(b":")?;
                self::value(item, ascii, out)?;
            }
            out.write_all(b"}")
        }
        Value::Attributed { value, .. } => self::value(value, ascii, out),
    }
}

fn comma(at: usize, out: &mut dyn Write) -> io::Result<()> {
    out.write_all(if at > 0 { b"," } else { b"" })
}

/// Prints a map key, which in JSON is always a string.
fn key(name: &Value, ascii: bool, out: &mut dyn Write) -> io::Result<()> {
    let mut text = Vec::new();
    value(name, ascii, &mut text)?;
    if matches!(name, Value::Error(_)) || text.starts_with(b"\"") {
        return out.write_all(&text);
    }
    out.write_all(b"\"")?;
    out.write_all(&text)?;
    out.write_all(b"\"")
}

fn string(text: &[u8], ascii: bool, out: &mut dyn Write) -> io::Result<()> {
    let mut quoted = vec![b'"'];
    if ascii {
        escape_to_ascii(text, &mut quoted)
    } else {
        escape(text, &mut quoted)
    }
    quoted.push(b'"');
    out.write_all(&quoted)
}

/// Escapes the content of a JSON string.
pub(super) fn escape(text: &[u8], out: &mut Vec<u8>) {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    for &byte in text {
        match byte {
            b'"' | b'\\' => out.extend([b'\\', byte]),
            b'\n' => out.extend(b"\\n"),
            b'\r' => out.extend(b"\\r"),
            b'\t' => out.extend(b"\\t"),
            0x08 => out.extend(b"\\b"),
            0x0c => out.extend(b"\\f"),
            0..0x20 => {
                let digits = [HEX[usize::from(byte >> 4)], HEX[usize::from(byte & 15)]];
                out.extend(b"\\u00");
                out.extend(digits);
            }
            _ => out.push(byte),
        }
    }
}

/// Escapes a string in its quoted form, so that its backslash escapes become JSON text too.
pub(super) fn escape_to_ascii(text: &[u8], out: &mut Vec<u8>) {
    let mut escaped = Vec::with_capacity(text.len());
    wire::words::escape(text, &mut escaped);
    escape(&escaped, out);
}
