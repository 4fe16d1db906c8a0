//! Fast path: decodes small keys that are complete in the input without the state machine.
//!
//! Anything unusual or invalid falls back to [`Reader::next`](super::Reader::next), which reports
//! the error.

use super::super::batch::{Meta, Small, SmallValue};
use super::super::build::{are_different, is_before};
use super::super::format::{code, encoding, length, node, opcode};
use super::super::lzf;
use super::Settings;
use crate::intset;
use crate::list::ChunkLimit;
use crate::pack::{self, Element, Entry, Pack};
use crate::value::{INLINE_MAX, PACKED_MAX, Packing};
use wire::number::{parse_f64, parse_i64};

/// A string as it is written.
enum Text<'a> {
    Plain(&'a [u8]),
    Int(i64),
    Compressed { packed: &'a [u8], len: usize },
}

/// Decodes a key and value into `bytes` and advances `input`. Returns `None` and consumes nothing
/// if the key is incomplete or not eligible.
#[inline]
pub(super) fn key(
    input: &mut &[u8],
    db: u32,
    settings: &Settings,
    bytes: &mut Vec<u8>,
) -> Option<Small> {
    let (mut rest, before) = (*input, bytes.len());
    let key = key_of(&mut rest, db, settings, bytes);
    match &key {
        Some(_) => *input = rest,
        None => bytes.truncate(before),
    }
    key
}

#[inline]
fn key_of(input: &mut &[u8], db: u32, settings: &Settings, bytes: &mut Vec<u8>) -> Option<Small> {
    let (meta, code) = meta(input)?;
    if code > code::SET_LISTPACK {
        return None;
    }
    let key = put_text(input, bytes)?;
    let value = match code {
        code::STRING => string(input, bytes)?,
        code::SET => members(input, settings, bytes)?,
        code::SET_INTSET => integers(input, settings, bytes)?,
        code::HASH_LISTPACK | code::ZSET_LISTPACK | code::SET_LISTPACK | code::LIST_QUICKLIST_2 => {
            packed(code, input, settings, bytes)?
        }
        _ => return None,
    };
    let hash = settings.hasher.hash(&bytes[key.0..key.1]);
    Some(Small { db, hash, meta, key, value })
}

/// Reads a key's metadata and type byte.
#[inline]
fn meta(input: &mut &[u8]) -> Option<(Meta, u8)> {
    let mut meta = Meta::default();
    loop {
        match take(input)? {
            [opcode::EXPIRES_MS] => meta.expires = super::expiry(i64::from_le_bytes(take(input)?)),
            [opcode::IDLE] => meta.idle = Some(number(input)? as u64),
            [opcode::FREQ] => meta.freq = Some(take::<1>(input)?[0]),
            [code] => return Some((meta, code)),
        }
    }
}

#[inline]
fn take<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    let (array, rest) = input.split_first_chunk::<N>()?;
    *input = rest;
    Some(*array)
}

/// Reads a plain length of up to 32 bits.
#[inline]
fn number(input: &mut &[u8]) -> Option<usize> {
    let [first] = take(input)?;
    match first {
        0..length::BITS_14 => Some(first.into()),
        length::BITS_14..length::BITS_32 => {
            let [second] = take(input)?;
            Some(usize::from(first & 0x3F) << 8 | usize::from(second))
        }
        length::BITS_32 => Some(u32::from_be_bytes(take(input)?) as usize),
        _ => None,
    }
}

#[inline]
fn text<'a>(input: &mut &'a [u8]) -> Option<Text<'a>> {
    Some(match input.first()? {
        0..length::ENCODED => {
            let len = number(input)?;
            let (bytes, rest) = input.split_at_checked(len)?;
            *input = rest;
            Text::Plain(bytes)
        }
        first => {
            let encoding = first & !length::ENCODED;
            *input = &input[1..];
            match encoding {
                encoding::INT8 => Text::Int(i8::from_le_bytes(take(input)?).into()),
                encoding::INT16 => Text::Int(i16::from_le_bytes(take(input)?).into()),
                encoding::INT32 => Text::Int(i32::from_le_bytes(take(input)?).into()),
                encoding::LZF => {
                    let (packed, len) = (number(input)?, number(input)?);
                    let (packed, rest) = input.split_at_checked(packed)?;
                    *input = rest;
                    Text::Compressed { packed, len }
                }
                _ => return None,
            }
        }
    })
}

impl Text<'_> {
    /// Appends the string if it has at most `most` bytes, and returns its range.
    #[inline]
    fn put(self, most: usize, bytes: &mut Vec<u8>) -> Option<(usize, usize)> {
        let from = bytes.len();
        match self {
            Text::Plain(text) if text.len() <= most => bytes.extend_from_slice(text),
            Text::Int(n) => bytes.extend_from_slice(itoa::Buffer::new().format(n).as_bytes()),
            Text::Compressed { packed, len } if len <= most => {
                bytes.resize(from + len, 0);
                lzf::decompress(packed, &mut bytes[from..])?;
            }
            _ => return None,
        }
        Some((from, bytes.len()))
    }
}

#[inline]
fn put_text(input: &mut &[u8], bytes: &mut Vec<u8>) -> Option<(usize, usize)> {
    text(input)?.put(PACKED_MAX, bytes)
}

#[inline]
fn string(input: &mut &[u8], bytes: &mut Vec<u8>) -> Option<SmallValue> {
    let text = text(input)?;
    if let Text::Int(n) = text {
        return Some(SmallValue::Int(n));
    }
    let (from, to) = text.put(INLINE_MAX, bytes)?;
    let int = if to - from <= INTEGER_TEXT { parse_i64(&bytes[from..to]) } else { None };
    Some(int.map_or(SmallValue::Bytes(from, to), SmallValue::Int))
}

/// No text of an integer is longer.
const INTEGER_TEXT: usize = 20;

/// The members of a set that does not begin with an integer.
fn members(input: &mut &[u8], settings: &Settings, bytes: &mut Vec<u8>) -> Option<SmallValue> {
    let (count, limits) = (number(input)?, &settings.thresholds);
    let from = bytes.len();
    let few = (1..=limits.set_entries.min(u64::from(u16::MAX))).contains(&(count as u64));
    if !few || count as u64 > limits.intset_entries {
        return None;
    }
    bytes.extend_from_slice(&(count as u16).to_le_bytes());
    for index in 0..count {
        let Text::Plain(text) = text(input)? else { return None };
        let integer = index == 0 && text.len() <= INTEGER_TEXT && parse_i64(text).is_some();
        if integer || text.len() as u64 > limits.set_value {
            return None;
        }
        bytes.extend_from_slice(Entry::of(text).bytes());
    }
    let pack = Pack::new(&bytes[from..]);
    let is_valid = pack.bytes().len() <= PACKED_MAX && are_different(pack.iter(), settings.hasher);
    is_valid.then_some(SmallValue::Packed(Packing::Set, from, bytes.len()))
}

fn integers(input: &mut &[u8], settings: &Settings, bytes: &mut Vec<u8>) -> Option<SmallValue> {
    let at = put_text(input, bytes)?;
    let set = intset::from_rdb(&bytes[at.0..at.1])?;
    let len = intset::Intset::new(&set).len() as u64;
    if !(1..=settings.thresholds.intset_entries).contains(&len) || set.len() > PACKED_MAX {
        return None;
    }
    let from = bytes.len();
    bytes.extend_from_slice(&set);
    Some(SmallValue::Packed(Packing::Integers, from, bytes.len()))
}

/// A collection that is a listpack within its thresholds, or a list of one.
fn packed(
    code: u8,
    input: &mut &[u8],
    settings: &Settings,
    bytes: &mut Vec<u8>,
) -> Option<SmallValue> {
    /// Size of the listpack's total-length field; a pack starts at the count after it.
    const LENGTH: usize = 4;
    if code == code::LIST_QUICKLIST_2 {
        let one = number(input)? == 1 && number(input)? as u64 == node::PACKED;
        one.then_some(())?;
    }
    let (from, to) = put_text(input, bytes)?;
    let (_, count) = pack::from_listpack(&bytes[from..to])?;
    let (from, to) = (from + LENGTH, to - 1);
    let pack = Pack::new(&bytes[from..to]);
    // A pack cannot represent an unknown count.
    if count == 0 || count != pack.len() || count >= usize::from(u16::MAX) || to - from > PACKED_MAX
    {
        return None;
    }
    let (limits, hasher) = (&settings.thresholds, settings.hasher);
    let pairs = |most: u64| count.is_multiple_of(2) && count as u64 / 2 <= most;
    let (packing, is_valid) = match code {
        code::HASH_LISTPACK => {
            let is_valid =
                pairs(limits.hash_entries) && are_different(pack.iter().step_by(2), hasher);
            (Packing::Hash, is_valid)
        }
        code::ZSET_LISTPACK => {
            let is_valid = pairs(limits.zset_entries) && is_ranking(pack);
            (Packing::Zset, is_valid && are_different(pack.iter().step_by(2), hasher))
        }
        code::SET_LISTPACK => {
            let few = count as u64 <= limits.set_entries;
            (Packing::Set, few && are_different(pack.iter(), hasher))
        }
        _ => (Packing::List, ChunkLimit::new(limits.list_size).stays_packed(pack, &[])),
    };
    is_valid.then_some(SmallValue::Packed(packing, from, to))
}

/// Whether the scores are valid and the members are in sorted-set order.
fn is_ranking(pack: Pack<'_>) -> bool {
    let (mut elements, mut last) = (pack.iter(), None);
    while let (Some(member), Some(score)) = (elements.next(), elements.next()) {
        let score = match score {
            Element::Int(n) => Some(n as f64),
            Element::Bytes(text) => parse_f64(text),
        };
        let Some(new) = score.map(|score| (score, member)) else { return false };
        if last.is_some_and(|last| !is_before(last, new)) {
            return false;
        }
        last = Some(new);
    }
    true
}
