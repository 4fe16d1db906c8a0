//! Intsets: the compact encoding of sets that contain only integers.
//!
//! ```text
//! width u8 (2, 4 or 8), integer*, LE, ascending
//! ```
//!
//! The width grows to fit the widest integer inserted. As in Redis it never shrinks, so the RDB
//! bytes are identical. Reading never panics; malformed input is read as far as it is valid.

use crate::pack::Buffer;

/// A set without integers.
pub const EMPTY: [u8; 1] = [2];

/// Bytes of the width.
const HEADER: usize = 1;

/// A read-only view of an intset.
#[derive(Clone, Copy, Debug)]
pub struct Intset<'a> {
    width: usize,
    ints: &'a [u8],
}

impl<'a> Intset<'a> {
    /// Reads `bytes`, width and integers.
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Self {
        match bytes {
            [width @ (2 | 4 | 8), ints @ ..] => Intset { width: usize::from(*width), ints },
            _ => Intset { width: 2, ints: &[] },
        }
    }

    /// How many integers there are.
    #[inline]
    pub fn len(self) -> usize {
        self.ints.len() / self.width
    }

    /// Whether there is none.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Returns the integer at an index in ascending order.
    #[inline]
    pub fn get(self, index: usize) -> Option<i64> {
        let at = index.checked_mul(self.width)?;
        let bytes = self.ints.get(at..)?.get(..self.width)?;
        Some(match *bytes {
            [a, b] => i64::from(i16::from_le_bytes([a, b])),
            [a, b, c, d] => i64::from(i32::from_le_bytes([a, b, c, d])),
            _ => bytes.first_chunk().map_or(0, |bytes| i64::from_le_bytes(*bytes)),
        })
    }

    /// Whether an integer is in the set.
    #[inline]
    pub fn contains(self, value: i64) -> bool {
        self.find(value).is_ok()
    }

    /// Iterates in ascending order.
    #[inline]
    pub fn iter(self) -> impl DoubleEndedIterator<Item = i64> + ExactSizeIterator + 'a {
        (0..self.len()).map(move |index| self.get(index).unwrap_or_default())
    }

    /// The index of an integer, or else where it belongs.
    fn find(self, value: i64) -> Result<usize, usize> {
        let (mut from, mut to) = (0, self.len());
        // Sets often grow upwards.
        if self.get(to.wrapping_sub(1)).is_none_or(|last| last < value) {
            return Err(to);
        }
        while from < to {
            let middle = from.midpoint(to);
            match self.get(middle).unwrap_or_default().cmp(&value) {
                std::cmp::Ordering::Less => from = middle + 1,
                std::cmp::Ordering::Equal => return Ok(middle),
                std::cmp::Ordering::Greater => to = middle,
            }
        }
        Err(from)
    }

    /// Appends the set as RDB files have it: width and count in four bytes each, integers.
    pub fn write_rdb(self, out: &mut Vec<u8>) {
        out.reserve(8 + self.ints.len());
        out.extend_from_slice(&(self.width as u32).to_le_bytes());
        out.extend_from_slice(&(self.len() as u32).to_le_bytes());
        out.extend_from_slice(&self.ints[..self.len() * self.width]);
    }
}

/// Validates and converts an RDB intset. An oversized width, as left by removals, and an empty set
/// are valid.
pub fn from_rdb(bytes: &[u8]) -> Option<Vec<u8>> {
    let (&[width @ (2 | 4 | 8), 0, 0, 0, a, b, c, d], ints) = bytes.split_first_chunk::<8>()?
    else {
        return None;
    };
    let count = u32::from_le_bytes([a, b, c, d]) as usize;
    if ints.len() != count.checked_mul(usize::from(width))? {
        return None;
    }
    let set = Intset { width: usize::from(width), ints };
    let ascending = set.iter().zip(set.iter().skip(1)).all(|(low, high)| low < high);
    ascending.then(|| [&[width], ints].concat())
}

/// Encodes integers that are in ascending order.
pub(crate) fn from_sorted(values: &[i64]) -> Vec<u8> {
    let ends = values.first().into_iter().chain(values.last());
    let width = ends.map(|end| width_of(*end)).fold(2, usize::max);
    let mut bytes = Vec::with_capacity(HEADER + values.len() * width);
    bytes.push(width as u8);
    for value in values {
        bytes.extend_from_slice(&value.to_le_bytes()[..width]);
    }
    bytes
}

/// Bytes that an integer needs.
fn width_of(value: i64) -> usize {
    match value {
        -0x8000..=0x7FFF => 2,
        -0x8000_0000..=0x7FFF_FFFF => 4,
        _ => 8,
    }
}

/// Inserts an integer and returns whether it is new. An empty buffer is an empty set.
pub fn insert(buffer: &mut impl Buffer, value: i64) -> bool {
    let set = Intset::new(buffer.bytes());
    if width_of(value) > set.width || buffer.bytes().is_empty() {
        let widened = widened(set, value);
        let len = buffer.bytes().len();
        buffer.splice(0..len, &widened);
        return true;
    }
    let Err(index) = set.find(value) else { return false };
    let (at, width) = (HEADER + index * set.width, set.width);
    buffer.splice(at..at, &value.to_le_bytes()[..width]);
    true
}

/// A set with a larger width and an integer that needs it, which is before or after all others.
fn widened(set: Intset<'_>, value: i64) -> Vec<u8> {
    let width = width_of(value);
    let mut bytes = Vec::with_capacity(HEADER + (set.len() + 1) * width);
    bytes.push(width as u8);
    let mut add = |n: i64| bytes.extend_from_slice(&n.to_le_bytes()[..width]);
    if value < 0 {
        add(value);
    }
    set.iter().for_each(&mut add);
    if value >= 0 {
        add(value);
    }
    bytes
}

/// Removes an integer and returns whether it existed.
pub fn remove(buffer: &mut impl Buffer, value: i64) -> bool {
    let set = Intset::new(buffer.bytes());
    let Ok(index) = set.find(value) else { return false };
    let (at, width) = (HEADER + index * set.width, set.width);
    buffer.splice(at..at + width, &[]);
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_width_grows_with_the_widest_and_stays() {
        let mut bytes = vec![];
        assert!(insert(&mut bytes, 5) && insert(&mut bytes, -3) && !insert(&mut bytes, 5));
        assert_eq!(bytes, [2, 0xFD, 0xFF, 5, 0]);
        assert!(insert(&mut bytes, 0x8000));
        assert_eq!(bytes, [4, 0xFD, 0xFF, 0xFF, 0xFF, 5, 0, 0, 0, 0, 0x80, 0, 0]);
        assert!(insert(&mut bytes, i64::MIN) && bytes[0] == 8);
        assert!(remove(&mut bytes, i64::MIN) && !remove(&mut bytes, i64::MIN));
        assert!(remove(&mut bytes, 0x8000) && bytes[0] == 8);
        assert_eq!(Intset::new(&bytes).iter().collect::<Vec<_>>(), [-3, 5]);
    }

    #[test]
    fn an_rdb_file_has_four_bytes_of_width_and_of_count() {
        let saved = [2, 0, 0, 0, 2, 0, 0, 0, 0xFD, 0xFF, 5, 0];
        let bytes = from_rdb(&saved).expect("a set");
        assert_eq!(bytes, [2, 0xFD, 0xFF, 5, 0]);
        let mut out = vec![];
        Intset::new(&bytes).write_rdb(&mut out);
        assert_eq!(out, saved);
        let mut twice = saved;
        twice[8..].copy_from_slice(&[5, 0, 5, 0]);
        assert_eq!(from_rdb(&twice), None);
        for at in 0..8 {
            let mut other = saved;
            other[at] ^= 1;
            assert_eq!(from_rdb(&other), None, "changed at {at}");
            assert_eq!(from_rdb(&saved[..at]), None);
        }
        assert_eq!(from_rdb(&saved[..11]), None);
    }

    #[test]
    fn any_bytes_are_read_without_harm() {
        for bytes in [&[][..], &[3, 1, 2], &[8, 1, 2, 3], &[4, 1, 0, 0, 0, 9]] {
            let set = Intset::new(bytes);
            assert!(!set.contains(7) && set.iter().count() == set.len());
            assert_eq!(set.get(set.len()), None);
        }
    }
}
