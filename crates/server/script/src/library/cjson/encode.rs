//! The JSON encoder.

use super::settings::{AS_NULL, REFUSED, Settings};
use crate::library::TEXT_MAX;
use crate::library::arguments::error;
use crate::raw::{Item, Stack, write};
use mlua::{Error, Lua, Result, Value};

/// Appends a value as JSON.
pub(super) fn encode(
    lua: &Lua,
    value: &Value,
    settings: &Settings,
    out: &mut Vec<u8>,
) -> Result<()> {
    Stack::with(lua, value, |stack| Encoder { stack, settings, out, open: vec![] }.run())?
}

/// Tracks nested tables in a list, because recursion could overflow the thread's stack.
struct Encoder<'a, 'lua> {
    stack: &'a mut Stack<'lua>,
    settings: &'a Settings,
    out: &'a mut Vec<u8>,
    open: Vec<Table>,
}

/// A partly written table. The innermost one is on top of the Lua stack.
enum Table {
    Array {
        written: i32,
        len: i32,
    },
    /// Where its next pair is.
    Object {
        place: i32,
    },
}

impl Encoder<'_, '_> {
    fn run(&mut self) -> Result<()> {
        self.value()?;
        while let Some(table) = self.open.pop() {
            match table {
                Table::Array { written, len } if written < len => {
                    self.separate(written == 0);
                    self.open.push(Table::Array { written: written + 1, len });
                    self.stack.element(written + 1);
                    self.value()?;
                }
                Table::Array { .. } => self.end(b']'),
                Table::Object { place } => match self.stack.next(place) {
                    Some(next) => {
                        self.separate(place == 0);
                        self.open.push(Table::Object { place: next });
                        self.key()?;
                        self.value()?;
                    }
                    None => self.end(b'}'),
                },
            }
            if self.out.len() > TEXT_MAX {
                return Err(error("Cannot serialise, text too long"));
            }
        }
        Ok(())
    }

    fn separate(&mut self, first: bool) {
        if !first {
            self.out.push(b',');
        }
    }

    /// Writes and pops the top value, or opens it if it is a table.
    fn value(&mut self) -> Result<()> {
        match self.stack.top() {
            Item::Nil | Item::Null => self.out.extend_from_slice(b"null"),
            Item::Boolean(true) => self.out.extend_from_slice(b"true"),
            Item::Boolean(false) => self.out.extend_from_slice(b"false"),
            Item::Number(value) => number(value, self.settings, self.out)?,
            Item::Text(text) => string(text, self.out),
            Item::Table => return self.begin(),
            Item::Other(name) => return Err(fault(name, "type not supported")),
        }
        self.leave();
        Ok(())
    }

    /// Pops a written value, and its key if it has one.
    fn leave(&mut self) {
        let key = matches!(self.open.last(), Some(Table::Object { .. }));
        self.stack.pop(1 + usize::from(key));
    }

    fn begin(&mut self) -> Result<()> {
        let depth = self.open.len() + 1;
        if depth > self.settings.encode_depth.get() as usize || !self.stack.reserve() {
            return Err(error(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        let len = self.array_len()?;
        let (bracket, table) = match len {
            1.. => (b'[', Table::Array { written: 0, len }),
            _ => (b'{', Table::Object { place: 0 }),
        };
        // Reject a huge sparse array before writing it.
        if usize::try_from(len).is_ok_and(|len| len > TEXT_MAX / 2) {
            return Err(error("Cannot serialise, text too long"));
        }
        self.out.push(bracket);
        self.open.push(table);
        Ok(())
    }

    fn end(&mut self, bracket: u8) {
        self.out.push(bracket);
        self.leave();
    }

    /// Returns the array length of the top table, or 0 if it is an object: empty, or with keys
    /// other than positive integers.
    fn array_len(&mut self) -> Result<i32> {
        let (mut len, mut count, mut cursor) = (0, 0i32, 0);
        while let Some(next) = self.stack.next(cursor) {
            let index = match self.stack.key() {
                Item::Number(key) if key >= 1.0 && key.trunc() == key => Some(key),
                _ => None,
            };
            self.stack.pop(2);
            let Some(index) = index else { return Ok(0) };
            if index > f64::from(len) {
                // C's cast: an index beyond 31 bits makes an object.
                len = if index <= f64::from(i32::MAX) { index as i32 } else { i32::MIN };
            }
            (count, cursor) = (count + 1, next);
        }
        let ratio = self.settings.sparse_ratio.get();
        let dense = ratio == 0
            || len <= count.wrapping_mul(ratio)
            || len <= self.settings.sparse_safe.get();
        if dense {
            Ok(len)
        } else if self.settings.sparse_convert.get() == 1 {
            Ok(0)
        } else {
            Err(fault("table", "excessively sparse array"))
        }
    }

    /// Writes the key below the value on top.
    fn key(&mut self) -> Result<()> {
        match self.stack.key() {
            Item::Text(text) => string(text, self.out),
            Item::Number(value) => {
                self.out.push(b'"');
                number(value, self.settings, self.out)?;
                self.out.push(b'"');
            }
            other => return Err(fault(name(other), "table key must be a number or string")),
        }
        self.out.push(b':');
        Ok(())
    }
}

fn fault(name: &str, why: &str) -> Error {
    error(format!("Cannot serialise {name}: {why}"))
}

/// The type of a key that is neither text nor a number.
fn name(item: Item) -> &'static str {
    match item {
        Item::Boolean(_) => "boolean",
        Item::Table => "table",
        Item::Other(name) => name,
        _ => "userdata",
    }
}

fn number(value: f64, settings: &Settings, out: &mut Vec<u8>) -> Result<()> {
    match settings.encode_invalid.get() {
        _ if value.is_finite() => {}
        REFUSED => return Err(fault("number", "must not be NaN or Inf")),
        AS_NULL => {
            out.extend_from_slice(b"null");
            return Ok(());
        }
        // C's text may have a sign, which means nothing here.
        _ if value.is_nan() => {
            out.extend_from_slice(b"nan");
            return Ok(());
        }
        _ => {}
    }
    write(value, settings.precision.get() as usize, out);
    Ok(())
}

/// Appends a string in quotes. Redis escapes slashes too, and passes on bytes that are not UTF-8.
fn string(text: &[u8], out: &mut Vec<u8>) {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    out.reserve(text.len() + 2);
    out.push(b'"');
    let mut rest = text;
    while let Some(plain) = rest.iter().position(|&byte| ESCAPED[usize::from(byte)] != 0) {
        out.extend_from_slice(&rest[..plain]);
        let byte = rest[plain];
        match ESCAPED[usize::from(byte)] {
            b'u' => {
                let digits = [byte >> 4, byte & 15].map(|digit| HEX[usize::from(digit)]);
                out.extend_from_slice(b"\\u00");
                out.extend_from_slice(&digits);
            }
            letter => out.extend_from_slice(&[b'\\', letter]),
        }
        rest = &rest[plain + 1..];
    }
    out.extend_from_slice(rest);
    out.push(b'"');
}

/// The escape letter for each byte, or 0 if the byte needs no escape.
const ESCAPED: [u8; 256] = {
    let mut letters = [0; 256];
    let mut byte = 0;
    while byte < 32 {
        letters[byte] = b'u';
        byte += 1;
    }
    letters[0x7F] = b'u';
    letters[8] = b'b';
    letters[9] = b't';
    letters[10] = b'n';
    letters[12] = b'f';
    letters[13] = b'r';
    letters[b'"' as usize] = b'"';
    letters[b'/' as usize] = b'/';
    letters[b'\\' as usize] = b'\\';
    letters
};
