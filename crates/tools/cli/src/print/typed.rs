//! The human-readable reply format.

use super::quoted;
use std::io::{self, Write};
use wire::value::Value;

/// Prints a value, prefixing every line but the first with `indent`.
pub(super) fn value(value: &Value, indent: &str, out: &mut dyn Write) -> io::Result<()> {
    match value {
        Value::Array(items) => return list(items, "array", ')', indent, out),
        Value::Set(items) => return list(items, "set", '~', indent, out),
        Value::Push(items) => return list(items, "push", ')', indent, out),
        Value::Map(pairs) => return map(pairs, indent, out),
        Value::Attributed { value, .. } => return self::value(value, indent, out),
        Value::Simple(text) | Value::BigNumber(text) | Value::Verbatim { text, .. } => {
            out.write_all(text)?;
        }
        Value::Error(text) => out.write_all(b"(error) ").and_then(|()| out.write_all(text))?,
        Value::Bulk(bytes) => quoted(bytes, out)?,
        Value::Integer(n) => write!(out, "(integer) {n}")?,
        Value::Double(digits) => {
            out.write_all(b"(double) ").and_then(|()| out.write_all(digits))?
        }
        Value::Boolean(on) => write!(out, "({on})")?,
        Value::Null => out.write_all(b"(nil)")?,
    }
    out.write_all(b"\n")
}

fn list(
    items: &[Value],
    name: &str,
    mark: char,
    indent: &str,
    out: &mut dyn Write,
) -> io::Result<()> {
    if items.is_empty() {
        return writeln!(out, "(empty {name})");
    }
    let width = digits(items.len());
    let deeper = format!("{indent}{:width$}  ", "");
    for (at, item) in items.iter().enumerate() {
        let indent = if at == 0 { "" } else { indent };
        write!(out, "{indent}{:>width$}{mark} ", at + 1)?;
        value(item, &deeper, out)?;
    }
    Ok(())
}

fn map(pairs: &[(Value, Value)], indent: &str, out: &mut dyn Write) -> io::Result<()> {
    if pairs.is_empty() {
        return writeln!(out, "(empty hash)");
    }
    let width = digits(pairs.len());
    let deeper = format!("{indent}{:width$}  ", "");
    for (at, (key, item)) in pairs.iter().enumerate() {
        let indent = if at == 0 { "" } else { indent };
        write!(out, "{indent}{:>width$}# ", at + 1)?;
        let mut line = Vec::new();
        value(key, &deeper, &mut line)?;
        line.pop();
        out.write_all(&line)?;
        out.write_all(b" => ")?;
        if takes_lines(item) {
            write!(out, "\n{deeper}")?;
        }
        value(item, &deeper, out)?;
    }
    Ok(())
}

fn digits(count: usize) -> usize {
    count.to_string().len()
}

/// Whether a value is printed on several lines.
fn takes_lines(value: &Value) -> bool {
    match value {
        Value::Array(items) | Value::Set(items) | Value::Push(items) => match &items[..] {
            [] => false,
            [only] => takes_lines(only),
            _ => true,
        },
        Value::Map(pairs) => match &pairs[..] {
            [] => false,
            [(_, only)] => takes_lines(only),
            _ => true,
        },
        _ => false,
    }
}
