//! Parses `struct` format strings.

use crate::library::arguments::{Arguments, error};
use mlua::Result;

/// Maximum integer size in bytes. Only eight of them are significant.
const INTEGER_MAX: usize = 32;

/// The alignment of C's `double`, which `!` alone means.
const ALIGNMENT: usize = 8;

pub(super) struct Format<'a> {
    text: &'a [u8],
    /// Low bytes first.
    little: bool,
    align: usize,
    /// Used for errors; the format is the first argument.
    arguments: &'a Arguments<'a>,
}

/// A format option with its size, byte order and alignment.
pub(super) struct Field {
    pub(super) kind: Kind,
    pub(super) size: usize,
    little: bool,
    align: usize,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Integer {
        signed: bool,
    },
    Float,
    Double,
    Pad,
    /// A fixed number of bytes; size 0 means variable length.
    Chars,
    /// A string and a zero byte.
    Terminated,
    /// A modifier or an unknown option, handled by [`Format::control`].
    Control(u8),
}

impl<'a> Format<'a> {
    /// The format ends at a zero byte, as C's strings do.
    pub(super) fn new(text: &'a [u8], arguments: &'a Arguments<'a>) -> Self {
        let text = text.split(|&byte| byte == 0).next().unwrap_or_default();
        Self { text, little: true, align: 1, arguments }
    }

    pub(super) fn next(&mut self) -> Result<Option<Field>> {
        let Some((&option, rest)) = self.text.split_first() else { return Ok(None) };
        self.text = rest;
        let signed = option.is_ascii_lowercase();
        let (kind, size) = match option {
            b'b' | b'B' => (Kind::Integer { signed }, 1),
            b'h' | b'H' => (Kind::Integer { signed }, 2),
            b'l' | b'L' | b'T' => (Kind::Integer { signed }, 8),
            b'i' | b'I' => (Kind::Integer { signed }, self.number(4)?),
            b'f' => (Kind::Float, 4),
            b'd' => (Kind::Double, 8),
            b'x' => (Kind::Pad, 1),
            b'c' => (Kind::Chars, self.number(1)?),
            b's' => (Kind::Terminated, 0),
            _ => (Kind::Control(option), 0),
        };
        if matches!(kind, Kind::Integer { .. }) && size > INTEGER_MAX {
            let limit = format!("larger than limit of {INTEGER_MAX}");
            return Err(error(format!("integral size {size} is {limit}")));
        }
        Ok(Some(Field { kind, size, little: self.little, align: self.align }))
    }

    /// Applies a modifier: byte order, alignment or a space.
    pub(super) fn control(&mut self, option: u8) -> Result<()> {
        match option {
            b' ' => {}
            b'<' => self.little = true,
            b'>' => self.little = false,
            b'!' => {
                let align = self.number(ALIGNMENT)?;
                if !align.is_power_of_two() {
                    return Err(error(format!("alignment {align} is not a power of 2")));
                }
                self.align = align;
            }
            _ => {
                let option = String::from_utf8_lossy(&[option]).into_owned();
                return Err(self.arguments.bad(1, &format!("invalid format option '{option}'")));
            }
        }
        Ok(())
    }

    /// Parses the optional number after an option.
    fn number(&mut self, default: usize) -> Result<usize> {
        let count = self.text.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (digits, rest) = self.text.split_at(count);
        self.text = rest;
        let number = digits
            .iter()
            .try_fold(0i32, |sum, digit| sum.checked_mul(10)?.checked_add(i32::from(digit - b'0')));
        match number {
            _ if digits.is_empty() => Ok(default),
            Some(number) => Ok(number as usize),
            None => Err(error("integral size overflow")),
        }
    }
}

impl Field {
    /// Returns the padding needed before this field at offset `len`.
    pub(super) fn padding(&self, len: usize) -> usize {
        if self.size == 0 || self.kind == Kind::Chars {
            return 0;
        }
        let size = self.size.min(self.align);
        // Sizes that are not a power of two are padded by the same formula.
        (size.wrapping_sub(len & (size - 1))) & (size - 1)
    }

    /// Converts between little-endian and the field's byte order.
    pub(super) fn ordered<const N: usize>(&self, mut bytes: [u8; N]) -> [u8; N] {
        if !self.little {
            bytes.reverse();
        }
        bytes
    }

    /// Appends an integer. Beyond eight bytes there are zeros, whatever its sign.
    pub(super) fn put(&self, value: u64, out: &mut Vec<u8>) {
        let mut bytes = [0; INTEGER_MAX];
        bytes[..8].copy_from_slice(&value.to_le_bytes());
        let bytes = &mut bytes[..self.size];
        if !self.little {
            bytes.reverse();
        }
        out.extend_from_slice(bytes);
    }

    /// The integer in these bytes.
    pub(super) fn get(&self, bytes: &[u8], signed: bool) -> f64 {
        let join = |sum: u64, &byte: &u8| sum << 8 | u64::from(byte);
        let value =
            if self.little { bytes.iter().rev().fold(0, join) } else { bytes.iter().fold(0, join) };
        if !signed {
            return value as f64;
        }
        // Beyond eight bytes the shift wraps modulo 64, as it does on the CPU in Redis.
        let sign = u64::MAX.wrapping_shl((self.size as u32 * 8).wrapping_sub(1));
        (if value & sign == 0 { value } else { value | sign }) as i64 as f64
    }
}
