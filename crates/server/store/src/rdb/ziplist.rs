//! Read-only support for ziplists and zipmaps, the encodings that preceded listpacks.
//!
//! ```text
//! ziplist: bytes u32, offset of the last entry u32, count u16, entry*, FF     LE
//! entry:   length of the entry before (u8, or FE u32 LE), encoding, data
//!   00llllll, 01llllll l8, 80 l32 BE     string
//!   C0 n16, D0 n32, E0 n64, F0 n24, FE n8  LE; F1 to FD: 0 to 12
//! zipmap:  count u8, (key length, key, value length, spare u8, value, spare bytes)*, FF
//! length:  u8, or FE u32 LE
//! ```

use crate::pack::Element;

const HEADER: usize = 10;
const END: u8 = 0xFF;
/// A length of four bytes follows.
const WIDE: u8 = 0xFE;
/// Count value that means "too many to store".
const UNKNOWN: u16 = u16::MAX;

/// A validated ziplist.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ziplist<'a> {
    entries: &'a [u8],
    len: usize,
}

impl<'a> Ziplist<'a> {
    /// Validates `bytes` as a ziplist.
    pub(super) fn new(bytes: &'a [u8]) -> Option<Self> {
        let (&[a, b, c, d, e, f, g, h, i, j], rest) = bytes.split_first_chunk::<HEADER>()?;
        let (&end, entries) = rest.split_last()?;
        let (mut at, mut last, mut before, mut len) = (0, 0, 0, 0);
        while at < entries.len() {
            let (previous, _, next) = entry(entries, at)?;
            if previous != before {
                return None;
            }
            (last, before) = (at, next - at);
            at = next;
            len += 1;
        }
        let declared_len = u16::from_le_bytes([i, j]);
        let right = u32::from_le_bytes([a, b, c, d]) as usize == bytes.len()
            && u32::from_le_bytes([e, f, g, h]) as usize == HEADER + last
            && (declared_len == UNKNOWN || usize::from(declared_len) == len)
            && end == END;
        right.then_some(Ziplist { entries, len })
    }

    pub(super) fn len(self) -> usize {
        self.len
    }

    pub(super) fn iter(self) -> impl Iterator<Item = Element<'a>> {
        let mut at = 0;
        std::iter::from_fn(move || {
            let (_, element, next) = entry(self.entries, at)?;
            at = next;
            Some(element)
        })
    }
}

/// Decodes the entry at `at`: the stored previous length, the element and the end offset.
fn entry(bytes: &[u8], at: usize) -> Option<(usize, Element<'_>, usize)> {
    let (previous, at) = length(bytes, at)?;
    let (&first, data) = bytes.get(at..)?.split_first()?;
    let at = at + 1;
    let string = |skip: usize, len: usize| {
        let text = data.get(skip..skip.checked_add(len)?)?;
        Some((previous, Element::Bytes(text), at + skip + len))
    };
    let (n, size) = match first {
        0..=0x3F => return string(0, usize::from(first)),
        0x40..=0x7F => {
            return string(1, usize::from(first & 0x3F) << 8 | usize::from(*data.first()?));
        }
        0x80..=0xBF => return string(4, u32::from_be_bytes(*data.first_chunk()?) as usize),
        0xC0 => (i64::from(i16::from_le_bytes(*data.first_chunk()?)), 2),
        0xD0 => (i64::from(i32::from_le_bytes(*data.first_chunk()?)), 4),
        0xE0 => (i64::from_le_bytes(*data.first_chunk()?), 8),
        0xF0 => {
            let [a, b, c] = *data.first_chunk()?;
            (i64::from(i32::from_le_bytes([0, a, b, c]) >> 8), 3)
        }
        0xFE => (i64::from(i8::from_le_bytes(*data.first_chunk()?)), 1),
        0xF1..=0xFD => (i64::from(first & 0x0F) - 1, 0),
        _ => return None,
    };
    Some((previous, Element::Int(n), at + size))
}

/// A length, and where it ends.
fn length(bytes: &[u8], at: usize) -> Option<(usize, usize)> {
    match *bytes.get(at)? {
        END => None,
        WIDE => {
            let wide = bytes.get(at + 1..)?.first_chunk()?;
            Some((u32::from_le_bytes(*wide) as usize, at + 5))
        }
        len => Some((usize::from(len), at + 1)),
    }
}

/// A validated zipmap.
#[derive(Clone, Copy, Debug)]
pub(super) struct Zipmap<'a> {
    entries: &'a [u8],
    len: usize,
}

impl<'a> Zipmap<'a> {
    /// Validates `bytes` as a zipmap.
    pub(super) fn new(bytes: &'a [u8]) -> Option<Self> {
        let (&declared_len, rest) = bytes.split_first()?;
        let (&end, entries) = rest.split_last()?;
        let (mut at, mut len) = (0, 0);
        while at < entries.len() {
            at = pair(entries, at)?.1;
            len += 1;
        }
        let right = (declared_len >= WIDE || usize::from(declared_len) == len) && end == END;
        right.then_some(Zipmap { entries, len })
    }

    pub(super) fn len(self) -> usize {
        self.len
    }

    /// Keys and values in turn.
    pub(super) fn iter(self) -> impl Iterator<Item = Element<'a>> {
        let mut at = 0;
        let pairs = std::iter::from_fn(move || {
            let (pair, next) = pair(self.entries, at)?;
            at = next;
            Some(pair)
        });
        pairs.flatten().map(Element::Bytes)
    }
}

/// The key and the value at a place, and where they end.
fn pair(bytes: &[u8], at: usize) -> Option<([&[u8]; 2], usize)> {
    let (len, at) = length(bytes, at)?;
    let key = bytes.get(at..at.checked_add(len)?)?;
    let (len, at) = length(bytes, at + key.len())?;
    let (spare, at) = (usize::from(*bytes.get(at)?), at + 1);
    let value = bytes.get(at..at.checked_add(len)?)?;
    let end = at + value.len() + spare;
    (end <= bytes.len()).then_some(([key, value], end))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts<'a>(elements: impl Iterator<Item = Element<'a>>) -> Vec<String> {
        elements.map(|element| element.to_vec().escape_ascii().to_string()).collect()
    }

    /// What Redis 6.2 made of these elements, as its documentation describes the format.
    const ZIPLIST: &[u8] = b"\x31\0\0\0\x24\0\0\0\x09\0\
        \0\x02hi\x04\xF1\x02\xFD\x02\xFE\x80\x03\xC0\0\x01\x04\xF0\0\0\x80\x05\xD0\0\0\0\x80\x06\
        \xE0\0\0\0\0\0\0\0\x80\x0A\x41\0";

    fn ziplist() -> Vec<u8> {
        let mut bytes = ZIPLIST.to_vec();
        bytes.extend([b'x'; 256]);
        bytes.push(END);
        let len = bytes.len() as u32;
        bytes[..4].copy_from_slice(&len.to_le_bytes());
        let last = ZIPLIST.len() as u32 - 3;
        bytes[4..8].copy_from_slice(&last.to_le_bytes());
        bytes
    }

    #[test]
    fn every_kind_of_entry_of_a_ziplist_is_read() {
        let bytes = ziplist();
        let list = Ziplist::new(&bytes).expect("a ziplist");
        let long = "x".repeat(256);
        let want = [
            "hi",
            "0",
            "12",
            "-128",
            "256",
            "-8388608",
            "-2147483648",
            "-9223372036854775808",
            &long,
        ];
        assert_eq!(texts(list.iter()), want);
        assert_eq!(list.len(), 9);
        // After a long entry the length before takes five bytes.
        let body = [&[0, 0x80, 0, 0, 1, 0][..], &[b'y'; 256], &[0xFE, 6, 1, 0, 0, 0x01, b'z']];
        let body = body.concat();
        let head = [(HEADER + body.len() + 1) as u32, (HEADER + 262) as u32];
        let head = head.map(u32::to_le_bytes).concat();
        let bytes = [&head[..], &UNKNOWN.to_le_bytes(), &body, &[END]].concat();
        let list = Ziplist::new(&bytes).expect("a ziplist");
        assert_eq!(texts(list.iter()), ["y".repeat(256), "z".to_owned()]);
    }

    #[test]
    fn damage_to_a_ziplist_is_noticed_or_changes_a_text() {
        let bytes = ziplist();
        for at in 0..bytes.len() {
            assert!(Ziplist::new(&bytes[..at]).is_none(), "cut at {at}");
            for bit in 0..8 {
                let mut other = bytes.clone();
                other[at] ^= 1 << bit;
                if let Some(list) = Ziplist::new(&other) {
                    assert_eq!(list.iter().count(), list.len(), "bit {bit} of {at}");
                    assert!(at >= HEADER, "bit {bit} of {at}");
                }
            }
        }
    }

    #[test]
    fn a_zipmap_is_read_and_its_damage_noticed() {
        let bytes = b"\x02\x03foo\x03\0bar\x05hello\x05\x02world..\xFF";
        let map = Zipmap::new(bytes).expect("a zipmap");
        assert_eq!(
            (texts(map.iter()), map.len()),
            (["foo", "bar", "hello", "world"].map(str::to_owned).to_vec(), 2)
        );
        for at in 0..bytes.len() {
            assert!(Zipmap::new(&bytes[..at]).is_none(), "cut at {at}");
            for bit in 0..8 {
                let mut other = *bytes;
                other[at] ^= 1 << bit;
                if let Some(map) = Zipmap::new(&other) {
                    assert_eq!(map.iter().count(), 2 * map.len());
                }
            }
        }
        let mut unknown = *bytes;
        unknown[0] = 254;
        assert_eq!(Zipmap::new(&unknown).map(Zipmap::len), Some(2));
    }
}
