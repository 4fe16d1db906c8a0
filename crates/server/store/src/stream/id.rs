//! Stream entry IDs.

use wire::number::parse_u64;

/// A stream entry ID: usually a time in milliseconds, and a sequence number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct Id {
    /// The milliseconds part.
    pub ms: u64,
    /// The sequence number.
    pub seq: u64,
}

/// An ID as clients see it.
pub struct Text {
    bytes: [u8; 41],
    len: usize,
}

/// Redis reads no longer ID, however many zeros it begins with.
const LONGEST: usize = 127;

impl Id {
    /// `0-0`, which no entry has.
    pub const MIN: Id = Id { ms: 0, seq: 0 };
    /// The greatest possible ID.
    pub const MAX: Id = Id { ms: u64::MAX, seq: u64::MAX };

    /// Reads `ms-seq`, or `ms` alone, which gets this `seq`.
    pub fn parse(text: &[u8], seq: u64) -> Option<Id> {
        let mut parts = text.splitn(2, |byte| *byte == b'-');
        let ms = part(parts.next().filter(|_| text.len() <= LONGEST)?)?;
        Some(Id { ms, seq: parts.next().map_or(Some(seq), part)? })
    }

    /// Returns the next ID.
    pub fn next(self) -> Option<Id> {
        self.number().checked_add(1).map(Id::numbered)
    }

    /// Returns the previous ID.
    pub fn previous(self) -> Option<Id> {
        self.number().checked_sub(1).map(Id::numbered)
    }

    /// Encodes the ID as in RDB files.
    pub fn to_bytes(self) -> [u8; 16] {
        self.number().to_be_bytes()
    }

    /// The opposite of [`Id::to_bytes`].
    pub fn from_bytes(bytes: [u8; 16]) -> Id {
        Id::numbered(u128::from_be_bytes(bytes))
    }

    /// `ms-seq`.
    #[inline]
    pub fn text(self) -> Text {
        let (mut digits, mut bytes) = (itoa::Buffer::new(), [b'-'; 41]);
        let ms = digits.format(self.ms).as_bytes();
        bytes[..ms.len()].copy_from_slice(ms);
        let at = ms.len() + 1;
        let seq = digits.format(self.seq).as_bytes();
        bytes[at..at + seq.len()].copy_from_slice(seq);
        Text { bytes, len: at + seq.len() }
    }

    fn number(self) -> u128 {
        u128::from(self.ms) << 64 | u128::from(self.seq)
    }

    fn numbered(number: u128) -> Id {
        Id { ms: (number >> 64) as u64, seq: number as u64 }
    }
}

/// As with C's `strtoull`, blanks, a sign and zeros may come first.
fn part(text: &[u8]) -> Option<u64> {
    parse_u64(text).or_else(|| {
        let number: i128 = std::str::from_utf8(text.trim_ascii_start()).ok()?.parse().ok()?;
        number.try_into().ok()
    })
}

impl std::ops::Deref for Text {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_read_as_redis_reads_them() {
        for (text, ms, seq) in [("5", 5, 9), ("5--0", 5, 0), ("007-+01", 7, 1), (" 1-2", 1, 2)] {
            assert_eq!(Id::parse(text.as_bytes(), 9), Some(Id { ms, seq }), "{text}");
        }
        for text in ["", "-", "+", "1-", "-1", "1--1", "1-2-3", "1 ", "18446744073709551616"] {
            assert_eq!(Id::parse(text.as_bytes(), 0), None, "{text}");
        }
        assert_eq!(Id::parse(&Id::MAX.text(), 0), Some(Id::MAX));
    }

    #[test]
    fn next_and_previous_carry_between_sequence_and_milliseconds() {
        let (last, first) = (Id { ms: 1, seq: u64::MAX }, Id { ms: 2, seq: 0 });
        assert_eq!((last.next(), first.previous()), (Some(first), Some(last)));
        assert_eq!((Id::MAX.next(), Id::MIN.previous()), (None, None));
    }
}
