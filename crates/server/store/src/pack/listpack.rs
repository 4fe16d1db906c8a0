//! Redis's listpacks, which are packs with another header and a byte at the end.
//!
//! ```text
//! bytes u32 LE, count u16 LE (65535: more than the field can say), entry*, FF
//! ```

use super::{Element, Pack, entry};

/// What a listpack has in front of its entries.
const HEADER: usize = 6;

/// What stands behind the last entry.
const END: u8 = 0xFF;

/// Bytes of a listpack's header and terminator.
pub const LISTPACK_OVERHEAD: usize = HEADER + 1;

/// Count value that means "too many to store".
const UNKNOWN: u16 = u16::MAX;

/// Validates a sequence of entries and returns their count. External input is validated once and
/// trusted afterwards.
pub fn check(entries: &[u8]) -> Option<usize> {
    let (mut at, mut count) = (0, 0);
    while at < entries.len() {
        at = entry::check(entries, at)?;
        count += 1;
    }
    Some(count)
}

/// The entries of a listpack, checked, and how many they are.
pub fn from_listpack(bytes: &[u8]) -> Option<(&[u8], usize)> {
    let mut reader = ListpackReader::new(bytes)?;
    (reader.count, reader.at) = (check(reader.entries)?, reader.entries.len());
    reader.is_complete().then_some((reader.entries, reader.count))
}

/// Checks and decodes the entries of a listpack in one pass. It ends at an invalid entry.
pub(crate) struct ListpackReader<'a> {
    entries: &'a [u8],
    at: usize,
    count: usize,
    declared_count: u16,
}

impl<'a> ListpackReader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Option<Self> {
        let (&[a, b, c, d, e, f], rest) = bytes.split_first_chunk::<HEADER>()?;
        let (entries, declared_count) = (rest.strip_suffix(&[END])?, u16::from_le_bytes([e, f]));
        let is_whole = u32::from_le_bytes([a, b, c, d]) as usize == bytes.len();
        is_whole.then_some(ListpackReader { entries, at: 0, count: 0, declared_count })
    }

    /// Whether all entries have been read, and are as many as the header declares.
    pub(crate) fn is_complete(&self) -> bool {
        self.at == self.entries.len()
            && (self.declared_count == UNKNOWN || usize::from(self.declared_count) == self.count)
    }
}

impl<'a> Iterator for ListpackReader<'a> {
    type Item = Element<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Element<'a>> {
        let (element, end) = entry::decode(self.entries, self.at)?;
        let size = end - 1 - self.at;
        if size >= 0x80 || self.entries.get(end - 1) != Some(&(size as u8)) {
            entry::check(self.entries, self.at)?;
        }
        (self.at, self.count) = (end, self.count + 1);
        Some(element)
    }
}

/// Appends a pack as a listpack. Its length must fit in four bytes, as that of any pack does.
pub fn write_listpack(pack: Pack<'_>, out: &mut Vec<u8>) {
    let mut listpack = Listpack::begin(out);
    listpack.out.extend_from_slice(pack.entries());
    listpack.count = pack.len();
    listpack.end();
}

/// A listpack that is being appended to other bytes.
pub struct Listpack<'o> {
    out: &'o mut Vec<u8>,
    start: usize,
    count: usize,
}

impl<'o> Listpack<'o> {
    /// Starts an empty listpack.
    pub fn begin(out: &'o mut Vec<u8>) -> Self {
        let start = out.len();
        out.extend_from_slice(&[0; HEADER]);
        Listpack { out, start, count: 0 }
    }

    /// How many entries it has.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Adds an entry for each element.
    #[inline]
    pub fn extend<'e>(&mut self, elements: impl IntoIterator<Item = Element<'e>>) {
        for element in elements {
            self.push(element);
        }
    }

    /// Adds an entry.
    #[inline]
    pub fn push(&mut self, element: Element<'_>) {
        entry::append(element, self.out);
        self.count += 1;
    }

    /// Writes the terminator and fills in the header.
    pub fn end(self) {
        self.out.push(END);
        let whole = &mut self.out[self.start..];
        let (bytes, count) = (whole.len() as u32, u16::try_from(self.count).unwrap_or(UNKNOWN));
        whole[..4].copy_from_slice(&bytes.to_le_bytes());
        whole[4..HEADER].copy_from_slice(&count.to_le_bytes());
    }
}
