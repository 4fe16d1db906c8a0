//! Listpack entries: an encoding byte, the data, and a back-length for reverse traversal.
//!
//! ```text
//! 0nnnnnnn               integer 0 to 127
//! 10llllll bytes         string of up to 63 bytes
//! 110nnnnn n8            integer of 13 bits, signed
//! 1110llll l8 bytes      string of up to 4,095 bytes
//! F0 l32 bytes           longer string; its length and the integers below are little-endian
//! F1 n16, F2 n24, F3 n32, F4 n64
//! ```
//!
//! The back-length takes one to five bytes of seven bits, most significant first. All but the first
//! have their high bit set, so it can be read from its last byte.

use wire::number::parse_i64;
use wire::reply::Reply;

const STRING_6: u8 = 0x80;
const INT_13: u8 = 0xC0;
const STRING_12: u8 = 0xE0;
const STRING_32: u8 = 0xF0;
const INT_16: u8 = 0xF1;
const INT_24: u8 = 0xF2;
const INT_32: u8 = 0xF3;
const INT_64: u8 = 0xF4;

/// Maximum overhead of a string entry, in bytes.
const MAX_ENTRY_OVERHEAD: usize = 10;

/// An element of a sequence. Canonical 64-bit integers are kept as such.
#[derive(Clone, Copy, Debug)]
pub enum Element<'a> {
    /// An integer; its text is the canonical decimal.
    Int(i64),
    /// Any other text.
    Bytes(&'a [u8]),
}

impl<'a> Element<'a> {
    /// The element of a text.
    #[inline]
    pub fn of(text: &'a [u8]) -> Self {
        integer(text).map_or(Element::Bytes(text), Element::Int)
    }

    /// How many bytes its entry takes.
    #[inline]
    pub fn size(self) -> usize {
        let size = match self {
            Element::Int(n) => integer_size(n),
            Element::Bytes(text) => string_head(text.len()) + text.len(),
        };
        size + back_size(size)
    }

    /// Length of its text.
    pub fn len(self) -> usize {
        match self {
            Element::Int(n) => itoa::Buffer::new().format(n).len(),
            Element::Bytes(bytes) => bytes.len(),
        }
    }

    /// Whether its text is empty.
    pub fn is_empty(self) -> bool {
        matches!(self, Element::Bytes([]))
    }

    /// Appends its text.
    #[inline]
    pub fn write_to(self, out: &mut Vec<u8>) {
        self.with(|text| out.extend_from_slice(text));
    }

    /// Its text.
    pub fn to_vec(self) -> Vec<u8> {
        self.with(<[u8]>::to_vec)
    }

    /// Its text, without copying a string.
    pub fn to_bytes(self) -> std::borrow::Cow<'a, [u8]> {
        if let Element::Bytes(text) = self { text.into() } else { self.to_vec().into() }
    }

    /// Calls `read` with the element's text.
    #[inline]
    pub fn with<R>(self, read: impl FnOnce(&[u8]) -> R) -> R {
        match self {
            Element::Int(n) => read(itoa::Buffer::new().format(n).as_bytes()),
            Element::Bytes(bytes) => read(bytes),
        }
    }

    /// Writes it as a bulk string.
    #[inline]
    pub fn reply(self, reply: &mut Reply<'_>) {
        match self {
            Element::Int(n) => reply.bulk_integer(n),
            Element::Bytes(bytes) => reply.bulk(bytes),
        }
    }
}

impl PartialEq<[u8]> for Element<'_> {
    #[inline]
    fn eq(&self, text: &[u8]) -> bool {
        match *self {
            Element::Int(n) => parse_i64(text) == Some(n),
            Element::Bytes(bytes) => bytes == text,
        }
    }
}

/// A search string, parsed as an integer once for many comparisons.
#[derive(Clone, Copy, Debug)]
pub struct Needle<'a> {
    text: &'a [u8],
    int: Option<i64>,
}

impl<'a> Needle<'a> {
    /// For elements with this text.
    #[inline]
    pub fn new(text: &'a [u8]) -> Self {
        Needle { text, int: integer(text) }
    }

    /// Whether an element has the text.
    #[inline]
    pub fn matches(&self, element: Element<'_>) -> bool {
        match element {
            Element::Int(n) => self.int == Some(n),
            Element::Bytes(bytes) => bytes == self.text,
        }
    }
}

/// The integer that an entry keeps instead of this text.
#[inline]
fn integer(text: &[u8]) -> Option<i64> {
    if text.len() > 20 { None } else { parse_i64(text) }
}

/// How many bytes an entry of this text takes.
pub fn size_of_entry(text: &[u8]) -> usize {
    Element::of(text).size()
}

fn integer_size(n: i64) -> usize {
    match n {
        0..=0x7F => 1,
        -0x1000..=0xFFF => 2,
        -0x8000..=0x7FFF => 3,
        -0x80_0000..=0x7F_FFFF => 4,
        -0x8000_0000..=0x7FFF_FFFF => 5,
        _ => 9,
    }
}

/// Bytes before a string of this length.
fn string_head(len: usize) -> usize {
    match len {
        0..=0x3F => 1,
        0x40..=0xFFF => 2,
        _ => 5,
    }
}

/// Returns the size of the back-length. The largest value of each width takes one extra byte, for
/// compatibility with Redis.
#[inline]
fn back_size(size: usize) -> usize {
    match size {
        0..=0x7F => 1,
        0x80..=0x3FFE => 2,
        0x3FFF..=0x1F_FFFE => 3,
        0x1F_FFFF..=0xFFF_FFFE => 4,
        _ => 5,
    }
}

/// Encodes the back-length at the end of the array and returns its size.
fn back(size: usize) -> ([u8; 5], usize) {
    let width = back_size(size);
    let mut bytes = [0; 5];
    for (index, byte) in bytes.iter_mut().rev().take(width).enumerate() {
        let more = if index + 1 == width { 0 } else { 0x80 };
        *byte = (size >> (7 * index) & 0x7F) as u8 | more;
    }
    (bytes, width)
}

/// Appends the entry of an element. Short ones are written directly.
#[inline]
pub(super) fn append(element: Element<'_>, out: &mut Vec<u8>) {
    match element {
        Element::Int(n @ 0..=0x7F) => out.extend_from_slice(&[n as u8, 1]),
        Element::Int(n @ -0x1000..=0xFFF) => {
            out.extend_from_slice(&[INT_13 | (n >> 8) as u8 & 0x1F, n as u8, 2]);
        }
        Element::Bytes(text) if string_head(text.len()) == 1 && integer(text).is_none() => {
            out.push(STRING_6 | text.len() as u8);
            out.extend_from_slice(text);
            out.push(text.len() as u8 + 1);
        }
        _ => {
            let mut entry = Encoded::new();
            entry.add_element(element);
            out.extend_from_slice(entry.bytes());
        }
    }
}

/// An encoded entry, ready to insert.
pub struct Entry(Encoded);

impl Entry {
    /// The entry of this text.
    #[inline]
    pub fn of(text: &[u8]) -> Self {
        let mut entry = Entry(Encoded::new());
        entry.0.add(text);
        entry
    }

    /// Its bytes.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        self.0.bytes()
    }
}

/// A buffer of encoded entries, on the stack while short.
pub(super) struct Encoded {
    short: [u8; SHORT],
    len: usize,
    long: Vec<u8>,
}

/// A pair of member and score, or of two short words, fits.
const SHORT: usize = 96;

impl Encoded {
    pub(super) fn new() -> Self {
        Encoded { short: [0; SHORT], len: 0, long: Vec::new() }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        if self.long.is_empty() { &self.short[..self.len] } else { &self.long }
    }

    /// Adds an entry of this text.
    #[inline]
    pub(super) fn add(&mut self, text: &[u8]) {
        let size = match integer(text) {
            Some(n) => self.add_integer(n),
            None if self.add_short(text) => return,
            None => self.add_string(text),
        };
        self.add_back(size);
    }

    /// The same for an element.
    #[inline]
    pub(super) fn add_element(&mut self, element: Element<'_>) {
        match element {
            Element::Bytes(text) => self.add(text),
            Element::Int(n) => {
                let size = self.add_integer(n);
                self.add_back(size);
            }
        }
    }

    /// Adds the whole entry of a string of up to 63 bytes if it fits on the stack; whether it does.
    #[inline]
    fn add_short(&mut self, text: &[u8]) -> bool {
        let size = 1 + text.len();
        if string_head(text.len()) > 1 || !self.long.is_empty() {
            return false;
        }
        let room = self.short.get_mut(self.len..self.len + size + 1);
        let Some([first, held @ .., back]) = room else { return false };
        *first = STRING_6 | text.len() as u8;
        held.copy_from_slice(text);
        *back = size as u8;
        self.len += size + 1;
        true
    }

    fn add_integer(&mut self, n: i64) -> usize {
        let size = integer_size(n);
        let [a, b, ..] = n.to_le_bytes();
        match size {
            1 => self.put(&[a]),
            2 => self.put(&[INT_13 | (b & 0x1F), a]),
            _ => {
                self.put(&[INT_16 + if size == 9 { 3 } else { size as u8 - 3 }]);
                self.put(&n.to_le_bytes()[..size - 1]);
            }
        }
        size
    }

    #[inline]
    fn add_string(&mut self, text: &[u8]) -> usize {
        if self.bytes().len() + text.len() + MAX_ENTRY_OVERHEAD > SHORT && self.long.is_empty() {
            self.long.reserve(self.len + text.len() + MAX_ENTRY_OVERHEAD);
            self.long.extend_from_slice(&self.short[..self.len]);
        }
        let [a, b, c, d, ..] = text.len().to_le_bytes();
        match string_head(text.len()) {
            1 => self.put(&[STRING_6 | a]),
            2 => self.put(&[STRING_12 | b, a]),
            _ => self.put(&[STRING_32, a, b, c, d]),
        }
        self.put(text);
        string_head(text.len()) + text.len()
    }

    #[inline]
    fn add_back(&mut self, size: usize) {
        if size < 0x80 {
            return self.put(&[size as u8]);
        }
        let (bytes, width) = back(size);
        self.put(&bytes[5 - width..]);
    }

    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        let end = self.len + bytes.len();
        if self.long.is_empty() && end <= SHORT {
            self.short[self.len..end].copy_from_slice(bytes);
            self.len = end;
            return;
        }
        if self.long.is_empty() {
            self.long.extend_from_slice(&self.short[..self.len]);
        }
        self.long.extend_from_slice(bytes);
    }
}

/// The length of a whole entry by its first byte, where that says it; else 0.
const SPANS: [u8; 256] = {
    let mut spans = [0; 256];
    let mut first = 0;
    while first < 0xE0 {
        spans[first] = match first {
            0..0x80 => 2,
            0x80..0xC0 => first as u8 - STRING_6 + 2,
            _ => 3,
        };
        first += 1;
    }
    spans[INT_16 as usize] = 4;
    spans[INT_24 as usize] = 5;
    spans[INT_32 as usize] = 6;
    spans[INT_64 as usize] = 10;
    spans
};

/// Where a long string's bytes begin and end, by its entry.
#[inline]
fn string_at(bytes: &[u8], at: usize) -> Option<(usize, usize)> {
    let rest = bytes.get(at..)?;
    let (head, len) = match *rest {
        [first @ 0x80..0xC0, ..] => (1, usize::from(first & 0x3F)),
        [first @ 0xE0..0xF0, low, ..] => (2, usize::from(first & 0x0F) << 8 | usize::from(low)),
        [STRING_32, a, b, c, d, ..] => (5, u32::from_le_bytes([a, b, c, d]) as usize),
        _ => return None,
    };
    Some((at + head, at + head + len))
}

/// Where the entry at `at` ends.
#[inline]
pub(super) fn end_of(bytes: &[u8], at: usize) -> Option<usize> {
    match SPANS[usize::from(*bytes.get(at)?)] {
        0 => {
            let end = string_at(bytes, at)?.1;
            Some(end + back_size(end - at))
        }
        span => Some(at + usize::from(span)),
    }
}

/// Where the entry that ends at `end` begins; not before `least`.
#[inline]
pub(super) fn start_of(bytes: &[u8], least: usize, end: usize) -> Option<usize> {
    let mut size = 0;
    for width in 0..5 {
        let at = end.checked_sub(width + 1).filter(|&at| at >= least)?;
        let byte = *bytes.get(at)?;
        size |= usize::from(byte & 0x7F) << (7 * width);
        if byte & 0x80 == 0 {
            return at.checked_sub(size).filter(|&start| start >= least && size > 0);
        }
    }
    None
}

/// What the entry at `at` holds, and where it ends. The most common encodings are decoded inline.
#[inline(always)]
pub(super) fn decode(bytes: &[u8], at: usize) -> Option<(Element<'_>, usize)> {
    match *bytes.get(at)? {
        first @ 0..STRING_6 => Some((Element::Int(first.into()), at + 2)),
        first @ STRING_6..INT_13 => {
            let to = at + 1 + usize::from(first - STRING_6);
            Some((Element::Bytes(bytes.get(at + 1..to)?), to + 1))
        }
        _ => decode_wide(bytes, at),
    }
}

fn decode_wide(bytes: &[u8], at: usize) -> Option<(Element<'_>, usize)> {
    let rest = bytes.get(at..)?;
    let n = match *rest {
        [first @ INT_13..STRING_12, low, ..] => {
            i64::from(i16::from_be_bytes([first & 0x1F, low]) << 3 >> 3)
        }
        [INT_16, a, b, ..] => i64::from(i16::from_le_bytes([a, b])),
        [INT_24, a, b, c, ..] => i64::from(i32::from_le_bytes([0, a, b, c]) >> 8),
        [INT_32, a, b, c, d, ..] => i64::from(i32::from_le_bytes([a, b, c, d])),
        [INT_64, a, b, c, d, e, f, g, h, ..] => i64::from_le_bytes([a, b, c, d, e, f, g, h]),
        _ => {
            let (from, to) = string_at(bytes, at)?;
            return Some((Element::Bytes(bytes.get(from..to)?), to + back_size(to - at)));
        }
    };
    Some((Element::Int(n), at + usize::from(SPANS[usize::from(rest[0])])))
}

/// Finds `needle` from `at` on, skipping `skip` entries between comparisons.
pub(super) fn find(bytes: &[u8], mut at: usize, needle: &Needle<'_>, skip: usize) -> Option<usize> {
    if needle.int.is_some() {
        loop {
            let (element, mut next) = decode(bytes, at)?;
            if needle.matches(element) {
                return Some(at);
            }
            for _ in 0..skip {
                next = end_of(bytes, next)?;
            }
            at = next;
        }
    }
    // Texts of one length mostly differ in their last byte, and comparing whole ones is a call.
    let (text, last) = (needle.text, needle.text.last());
    loop {
        let first = *bytes.get(at)?;
        if (0x80..0xC0).contains(&first) || SPANS[usize::from(first)] == 0 {
            let (from, to) = string_at(bytes, at)?;
            if to - from == text.len() {
                let held = bytes.get(from..to)?;
                if held.last() == last && held == text {
                    return Some(at);
                }
            }
        }
        for _ in 0..=skip {
            at = end_of(bytes, at)?;
        }
    }
}

/// Validates the entry at `at` and returns its end offset.
#[inline]
pub(super) fn check(bytes: &[u8], at: usize) -> Option<usize> {
    let span = SPANS[usize::from(*bytes.get(at)?)];
    if span > 0 {
        let end = at + usize::from(span);
        return (*bytes.get(end - 1)? == span - 1).then_some(end);
    }
    let to = string_at(bytes, at)?.1;
    let (want, width) = back(to - at);
    (bytes.get(to..to + width)? == &want[5 - width..]).then_some(to + width)
}
