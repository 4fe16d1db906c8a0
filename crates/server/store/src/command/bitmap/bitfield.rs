//! BITFIELD and BITFIELD_RO.

use super::{Context, Request, check_offset, string_of};
use crate::command::Data;
use crate::command::args::{is, text};
use crate::events::Event;
use crate::string::{self, StringRef};
use smallvec::SmallVec;
use wire::number::parse_i64;

/// An integer within the string.
#[derive(Clone, Copy)]
struct Field {
    /// In bits.
    offset: u64,
    /// In bits, from 1 to 64.
    width: u32,
    signed: bool,
}

#[derive(Clone, Copy)]
enum Action {
    Get,
    Set(i64, Overflow),
    Increment(i64, Overflow),
}

#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

type Operations = SmallVec<(Field, Action), 4>;

pub(super) fn bitfield(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    may_write: bool,
) -> Result<(), &'static str> {
    let mut operations = Operations::new();
    parse(&cx.data, &request.args[2..], &mut operations)?;
    let writes = operations.iter().filter(|(_, action)| !matches!(action, Action::Get));
    if let Some(len) = writes.map(|(field, _)| field.end_byte()).max() {
        if !may_write {
            return Err("ERR BITFIELD_RO only supports the GET subcommand");
        }
        // A field may end a few bytes beyond `proto-max-bulk-len`, but not beyond this limit.
        if len > string::STRING_MAX {
            return Err(text::TOO_LONG);
        }
        return write(cx, request, &operations, len);
    }
    let string = cx.data.read_string(request.hash, request.arg(1))?.unwrap_or(StringRef::EMPTY);
    cx.reply.array(operations.len());
    for (field, _) in &operations {
        cx.reply.integer(field.extract(field.window(&string)));
    }
    Ok(())
}

/// Runs the operations on a string that first grows to at least `len` bytes.
fn write(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    operations: &[(Field, Action)],
    len: usize,
) -> Result<(), &'static str> {
    let key = request.arg(1);
    let mut edit = cx.data.edit(request.hash, key);
    let grows = string_of(&edit)?.len() < len;
    if grows {
        string::write(&mut edit, len - 1, &[0]);
    }
    let mut changes = 0;
    cx.reply.array(operations.len());
    for &(field, action) in operations {
        let window = field.window(&string_of(&edit)?);
        let old = field.extract(window);
        let new = match action {
            Action::Get => {
                cx.reply.integer(old);
                continue;
            }
            Action::Set(value, overflow) => field.fit_argument(value, overflow),
            Action::Increment(by, overflow) => {
                field.fit(i128::from(old) + i128::from(by), overflow)
            }
        };
        let Some(new) = new else {
            cx.reply.null();
            continue;
        };
        cx.reply.integer(if matches!(action, Action::Set(..)) { old } else { new });
        if new != old {
            let (at, bytes) = (field.first_byte(), field.insert(window, new).to_be_bytes());
            string::write(&mut edit, at, &bytes[..field.end_byte() - at]);
        }
        changes += u64::from(grows || new != old);
    }
    let new = edit.has_added();
    if changes > 0 {
        cx.data.effects.verbatim(changes);
        cx.data.notify_write(Event::SETBIT, key, new);
    } else if grows {
        // Every write overflowed. Redis sends no notification, but replicas need the padding.
        cx.data.effects.verbatim(1);
        cx.data.notify_write(Event::MODIFIED, key, new);
    }
    Ok(())
}

fn parse(
    data: &Data<'_>,
    mut words: &[&[u8]],
    operations: &mut Operations,
) -> Result<(), &'static str> {
    let mut overflow = Overflow::Wrap;
    loop {
        words = match words {
            [] => return Ok(()),
            [name, kind, offset, rest @ ..] if is(name, "get") => {
                operations.push((Field::parse(data, kind, offset)?, Action::Get));
                rest
            }
            [name, kind, offset, value, rest @ ..] if is(name, "set") || is(name, "incrby") => {
                let field = Field::parse(data, kind, offset)?;
                let value = parse_i64(value).ok_or(text::NOT_INTEGER)?;
                let action = if is(name, "set") { Action::Set } else { Action::Increment };
                operations.push((field, action(value, overflow)));
                rest
            }
            [name, mode, rest @ ..] if is(name, "overflow") => {
                overflow = match mode {
                    mode if is(mode, "wrap") => Overflow::Wrap,
                    mode if is(mode, "sat") => Overflow::Saturate,
                    mode if is(mode, "fail") => Overflow::Fail,
                    _ => return Err("ERR Invalid OVERFLOW type specified"),
                };
                rest
            }
            _ => return Err(text::SYNTAX),
        };
    }
}

impl Field {
    fn parse(data: &Data<'_>, kind: &[u8], offset: &[u8]) -> Result<Self, &'static str> {
        let (signed, width) = match kind.split_first().map(|(sign, n)| (sign, parse_i64(n))) {
            Some((b'i', Some(width @ 1..=64))) => (true, width),
            Some((b'u', Some(width @ 1..=63))) => (false, width),
            _ => {
                return Err("ERR Invalid bitfield type. Use something like i16 u8. Note that u64 \
                            is not supported but i64 is.");
            }
        };
        let offset = match offset {
            [b'#', index @ ..] => parse_i64(index).and_then(|index| index.checked_mul(width)),
            bits => parse_i64(bits),
        };
        Ok(Field { offset: check_offset(data, offset)?, width: width as u32, signed })
    }

    fn first_byte(self) -> usize {
        (self.offset / 8) as usize
    }

    fn end_byte(self) -> usize {
        (self.offset + u64::from(self.width)).div_ceil(8) as usize
    }

    /// Reads the bytes that start with the field's first one.
    fn window(self, string: &StringRef<'_>) -> u128 {
        u128::from_be_bytes(string.read(self.first_byte()))
    }

    /// Returns the number of bits that follow the field in its window.
    fn shift(self) -> u32 {
        128 - self.width - (self.offset % 8) as u32
    }

    fn extract(self, window: u128) -> i64 {
        self.truncate((window >> self.shift()) as u64)
    }

    fn insert(self, window: u128, value: i64) -> u128 {
        let mask = ((1 << self.width) - 1) << self.shift();
        window & !mask | u128::from(value as u64) << self.shift() & mask
    }

    /// Interprets the lowest bits as a value of this field.
    fn truncate(self, bits: u64) -> i64 {
        let unused = 64 - self.width;
        if self.signed {
            (bits << unused) as i64 >> unused
        } else {
            (bits << unused >> unused) as i64
        }
    }

    fn max(self) -> i64 {
        i64::MAX >> (63 + u32::from(self.signed) - self.width)
    }

    /// Returns the value to store, or `None` if it overflows and must not be stored.
    fn fit(self, value: i128, overflow: Overflow) -> Option<i64> {
        let min = if self.signed { !self.max() } else { 0 };
        let clamped = value.clamp(min.into(), self.max().into());
        match overflow {
            Overflow::Wrap => Some(self.truncate(value as u64)),
            Overflow::Saturate => Some(clamped as i64),
            Overflow::Fail => (clamped == value).then_some(clamped as i64),
        }
    }

    /// Like [`Field::fit`], for the argument of SET. Redis treats a negative one as too large if
    /// the field is unsigned, or if its distance from the maximum overflows. Replicas must agree.
    fn fit_argument(self, value: i64, overflow: Overflow) -> Option<i64> {
        let too_far = self.width < 64 && self.max().checked_sub(value).is_none();
        let as_unsigned = !self.signed || too_far;
        self.fit(if as_unsigned { (value as u64).into() } else { value.into() }, overflow)
    }
}
