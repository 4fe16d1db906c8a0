//! The MessagePack decoder.

use crate::library::SLOTS_MAX;
use crate::library::arguments::error;
use crate::raw::Plan;
use mlua::{Error, Result};

/// Decodes up to `limit` values from `start`, and also returns the end offset. `slots` is the
/// number of Lua 5.1 stack slots already in use; as in Redis, the stack size limits nesting and the
/// number of results.
pub(super) fn unpack(
    text: &[u8],
    start: usize,
    limit: i64,
    slots: usize,
) -> Result<(Plan<'_>, usize)> {
    let mut reader = Reader { text, at: start, plan: Plan::new(text), open: vec![], slots };
    let mut count = 0;
    while count < limit && reader.at < text.len() {
        reader.value()?;
        count += 1;
    }
    Ok((reader.plan, reader.at))
}

struct Reader<'a> {
    text: &'a [u8],
    at: usize,
    plan: Plan<'a>,
    open: Vec<Table>,
    slots: usize,
}

/// A partly decoded table.
struct Table {
    /// Remaining items, counting keys and values.
    left: u64,
    map: bool,
    /// The error for an invalid last key, raised once its value has been read.
    fault: Option<&'static str>,
}

/// The error that a value would cause if used as a table key.
type Key = Option<&'static str>;

const NIL: Key = Some("table index is nil");
const NAN: Key = Some("table index is NaN");

impl Reader<'_> {
    /// Decodes one value, including nested ones.
    fn value(&mut self) -> Result<()> {
        loop {
            let open = self.open.len();
            let key = self.item()?;
            // A newly opened table is not complete yet.
            if open == self.open.len() && self.complete(key)? {
                return Ok(());
            }
        }
    }

    /// Counts a complete value and closes the tables it completes. Returns whether none is open.
    fn complete(&mut self, mut key: Key) -> Result<bool> {
        while let Some(table) = self.open.last_mut() {
            table.left -= 1;
            if table.map && table.left % 2 == 1 {
                table.fault = key;
                self.slots += 1;
            } else if table.map {
                table.fault.map_or(Ok(()), |why| Err(error(why)))?;
                self.slots -= 1;
            }
            if table.left > 0 {
                return Ok(false);
            }
            self.slots -= if table.map { 1 } else { 2 };
            self.open.pop();
            self.plan.end();
            key = None;
        }
        self.slots += 1;
        Ok(true)
    }

    /// Decodes a scalar or a table header.
    fn item(&mut self) -> Result<Key> {
        let tag = self.take::<1>()?[0];
        self.reserve("too many return values at once; use unpack_one or unpack_limit instead.")?;
        let number = match tag {
            0x00..0x80 => f64::from(tag),
            0xE0.. => f64::from(tag as i8),
            0x80..0x90 => return self.table(u64::from(tag & 15), true),
            0x90..0xA0 => return self.table(u64::from(tag & 15), false),
            0xA0..0xC0 => return self.string(usize::from(tag & 31)),
            0xC0 => {
                self.plan.nil();
                return Ok(NIL);
            }
            0xC2 | 0xC3 => {
                self.plan.boolean(tag == 0xC3);
                return Ok(None);
            }
            0xCA => f64::from(f32::from_be_bytes(self.take()?)),
            0xCB => f64::from_be_bytes(self.take()?),
            0xCC => f64::from(self.take::<1>()?[0]),
            0xCD => f64::from(u16::from_be_bytes(self.take()?)),
            0xCE => f64::from(u32::from_be_bytes(self.take()?)),
            // Redis reads the larger half of them as negative.
            0xCF | 0xD3 => i64::from_be_bytes(self.take()?) as f64,
            0xD0 => f64::from(i8::from_be_bytes(self.take()?)),
            0xD1 => f64::from(i16::from_be_bytes(self.take()?)),
            0xD2 => f64::from(i32::from_be_bytes(self.take()?)),
            0xD9..=0xDF => return self.long(tag),
            _ => return Err(error("Bad data format in input.")),
        };
        self.plan.number(number);
        Ok(if number.is_nan() { NAN } else { None })
    }

    /// Decodes a string or table with a separate length field.
    fn long(&mut self, tag: u8) -> Result<Key> {
        let len = match tag {
            0xD9 => u32::from(self.take::<1>()?[0]),
            0xDA | 0xDC | 0xDE => u32::from(u16::from_be_bytes(self.take()?)),
            _ => u32::from_be_bytes(self.take()?),
        };
        match tag {
            0xD9..=0xDB => self.string(len as usize),
            _ => self.table(len.into(), tag >= 0xDE),
        }
    }

    fn string(&mut self, len: usize) -> Result<Key> {
        let rest = self.text.len() - self.at;
        if rest < len {
            return Err(missing());
        }
        self.plan.text(self.at..self.at + len);
        self.at += len;
        Ok(None)
    }

    fn table(&mut self, len: u64, map: bool) -> Result<Key> {
        if map {
            self.plan.map()
        } else {
            self.plan.array()
        }
        self.slots += 1;
        if !map {
            self.reserve("in function mp_decode_to_lua_array")?;
            self.slots += 1;
        }
        if len > 0 {
            self.open.push(Table { left: if map { 2 * len } else { len }, map, fault: None });
        } else {
            self.slots -= if map { 1 } else { 2 };
            self.plan.end();
        }
        Ok(None)
    }

    /// Fails with a stack overflow if Lua 5.1's stack would be full.
    fn reserve(&self, what: &str) -> Result<()> {
        if self.slots < SLOTS_MAX { Ok(()) } else { Err(error(format!("stack overflow ({what})"))) }
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let bytes = self.text[self.at..].first_chunk().ok_or_else(missing)?;
        self.at += N;
        Ok(*bytes)
    }
}

fn missing() -> Error {
    error("Missing bytes in input.")
}
