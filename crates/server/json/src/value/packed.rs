//! The packed encoding, which holds a small value with all its descendants in one run of bytes.
//!
//! A value starts with a tag, from which its length follows in constant time. An array or object
//! has the header `tag, total length (2 bytes), children (1 byte)`. Its *items* follow: the
//! elements of an array, or the alternating names and values of an object.

use super::digits;
use crate::number::Number;

/// The longest packed value. A change to a packed value copies up to this many bytes.
pub(crate) const MAX_LEN: usize = 4096;
/// The most children of a packed array or object, which is searched linearly.
pub(crate) const MAX_CHILDREN: usize = 64;
pub(crate) const CONTAINER_HEADER: usize = 4;
pub(crate) const STRING_HEADER: usize = 3;

pub(crate) const NULL: u8 = 0;
pub(crate) const FALSE: u8 = 1;
pub(crate) const TRUE: u8 = 2;
pub(crate) const INT8: u8 = 3;
pub(crate) const INT32: u8 = 4;
pub(crate) const INT64: u8 = 5;
pub(crate) const UNSIGNED: u8 = 6;
/// A string that JSON text holds without escapes. The total length follows the tag.
pub(crate) const PLAIN_STRING: u8 = 7;
/// A string with a quote, a backslash or a control character.
pub(crate) const ESCAPED_STRING: u8 = 8;
pub(crate) const ARRAY: u8 = 9;
pub(crate) const OBJECT: u8 = 10;
/// A double as [digits]. The number of its characters is added to the tag.
pub(crate) const FLOAT: u8 = 11;
/// A plain string whose length is in the other 7 bits of the tag.
pub(crate) const SHORT_STRING: u8 = 0x80;

/// Returns the length of the value with which `bytes` starts.
#[inline]
pub(crate) fn len(bytes: &[u8]) -> usize {
    match bytes[0] {
        tag @ SHORT_STRING.. => 1 + usize::from(tag - SHORT_STRING),
        tag @ FLOAT.. => 1 + usize::from(tag - FLOAT).div_ceil(2),
        tag @ ..=UNSIGNED => [1, 1, 1, 2, 5, 9, 9][usize::from(tag)],
        _ => usize::from(u16::from_le_bytes([bytes[1], bytes[2]])),
    }
}

/// Returns the number of children of an array or object.
pub(crate) fn child_count(container: &[u8]) -> usize {
    usize::from(container[3])
}

#[inline]
pub(crate) fn number(value: &[u8]) -> Option<Number> {
    fn payload<const N: usize>(value: &[u8]) -> [u8; N] {
        *value[1..].first_chunk().expect("the tag states the length")
    }
    Some(match value[0] {
        INT8 => Number::Integer(i8::from_le_bytes(payload(value)).into()),
        INT32 => Number::Integer(i32::from_le_bytes(payload(value)).into()),
        INT64 => Number::Integer(i64::from_le_bytes(payload(value))),
        UNSIGNED => Number::Unsigned(u64::from_le_bytes(payload(value))),
        tag @ FLOAT..SHORT_STRING => {
            Number::Float(digits::decode((tag - FLOAT).into(), &value[1..]))
        }
        _ => return None,
    })
}

#[inline]
pub(crate) fn string(value: &[u8]) -> Option<&[u8]> {
    match value[0] {
        SHORT_STRING.. => Some(&value[1..]),
        PLAIN_STRING | ESCAPED_STRING => Some(&value[STRING_HEADER..]),
        _ => None,
    }
}

/// Iterates over consecutive packed values.
#[derive(Clone, Debug)]
pub(crate) struct Items<'b>(pub(crate) &'b [u8]);

impl<'b> Items<'b> {
    pub(crate) fn of(container: &'b [u8]) -> Self {
        Items(&container[CONTAINER_HEADER..])
    }
}

impl<'b> Iterator for Items<'b> {
    type Item = &'b [u8];

    #[inline]
    fn next(&mut self) -> Option<&'b [u8]> {
        if self.0.is_empty() {
            return None;
        }
        self.0.split_off(..len(self.0))
    }
}

/// Returns where an existing child starts within its array or object.
pub(crate) fn child_offset(container: &[u8], position: usize) -> usize {
    item_offset(container, if container[0] == OBJECT { 2 * position + 1 } else { position })
}

/// Returns where the first `items` items of an array or object end.
pub(crate) fn item_offset(container: &[u8], items: usize) -> usize {
    (0..items).fold(CONTAINER_HEADER, |offset, _| offset + len(&container[offset..]))
}

/// Encodes a number in the first bytes of the result.
#[inline]
pub(crate) fn encode_number(number: Number) -> [u8; 1 + digits::MAX_CHARS / 2] {
    fn tagged<const N: usize, const LEN: usize>(tag: u8, payload: [u8; N]) -> [u8; LEN] {
        let mut encoded = [tag; LEN];
        encoded[1..=N].copy_from_slice(&payload);
        encoded
    }
    match number {
        Number::Integer(value) if i8::try_from(value).is_ok() => tagged(INT8, value.to_le_bytes()),
        Number::Integer(value) if i32::try_from(value).is_ok() => {
            tagged(INT32, value.to_le_bytes())
        }
        Number::Integer(value) => tagged(INT64, value.to_le_bytes()),
        Number::Unsigned(value) => tagged(UNSIGNED, value.to_le_bytes()),
        Number::Float(value) => {
            let (chars, codes) = digits::encode(value);
            tagged(FLOAT + chars as u8, codes)
        }
    }
}

pub(crate) fn string_fits(text: &[u8]) -> bool {
    STRING_HEADER + text.len() <= MAX_LEN
}

/// Appends a string that [fits](string_fits). `plain` says that it needs no escapes.
#[inline]
pub(crate) fn push_string(text: &[u8], plain: bool, out: &mut Vec<u8>) {
    if plain && text.len() < usize::from(SHORT_STRING) {
        out.push(SHORT_STRING + text.len() as u8);
    } else {
        let [low, high] = ((STRING_HEADER + text.len()) as u16).to_le_bytes();
        out.extend_from_slice(&[if plain { PLAIN_STRING } else { ESCAPED_STRING }, low, high]);
    }
    out.extend_from_slice(text);
}

/// Returns the header of an array or object of `len` bytes in total.
pub(crate) fn header(tag: u8, len: usize, children: usize) -> [u8; CONTAINER_HEADER] {
    let [low, high] = (len as u16).to_le_bytes();
    [tag, low, high, children as u8]
}

/// Adjusts the length in the header of a container after a descendant was replaced.
pub(crate) fn resize(container: &mut [u8], removed: usize, added: usize) {
    let len = (len(container) + added - removed) as u16;
    container[1..3].copy_from_slice(&len.to_le_bytes());
}
