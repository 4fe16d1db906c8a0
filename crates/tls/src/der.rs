//! A reader of the DER elements that certificates consist of. `None` means malformed input.

pub(crate) const BOOLEAN: u8 = 0x01;
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

/// The unread part of a list of elements.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads an element and returns its tag and content.
    pub(crate) fn any(&mut self) -> Option<(u8, &'a [u8])> {
        let [tag, first, rest @ ..] = self.0 else { return None };
        let (len, rest) = match *first {
            0..=0x7f => (usize::from(*first), rest),
            0x81..=0x83 => {
                let (len, rest) = rest.split_at_checked(usize::from(first & 3))?;
                (len.iter().fold(0, |len, byte| len << 8 | usize::from(*byte)), rest)
            }
            _ => return None,
        };
        let (content, rest) = rest.split_at_checked(len)?;
        self.0 = rest;
        Some((*tag, content))
    }

    /// Reads the content of the next element if it has this tag; otherwise reads nothing.
    pub(crate) fn take(&mut self, tag: u8) -> Option<&'a [u8]> {
        (self.0.first() == Some(&tag)).then(|| self.any())?.map(|(_, content)| content)
    }

    /// As [`Reader::take`], for an element that contains others.
    pub(crate) fn enter(&mut self, tag: u8) -> Option<Reader<'a>> {
        self.take(tag).map(Reader)
    }

    /// As [`Reader::take`], including the tag and length.
    pub(crate) fn encoded(&mut self, tag: u8) -> Option<&'a [u8]> {
        let before = self.0;
        self.take(tag)?;
        Some(&before[..before.len() - self.0.len()])
    }

    /// Reads a bit string that consists of whole bytes.
    pub(crate) fn bytes(&mut self) -> Option<&'a [u8]> {
        self.take(BIT_STRING)?.strip_prefix(&[0])
    }

    /// Reads a bit string and returns its first eight flags.
    pub(crate) fn flags(&mut self) -> Option<u8> {
        Some(self.take(BIT_STRING)?.get(1).copied().unwrap_or(0))
    }

    /// Reads a boolean that is omitted when it is false.
    pub(crate) fn is_true(&mut self) -> bool {
        self.take(BOOLEAN).is_some_and(|value| value.iter().any(|byte| *byte != 0))
    }

    /// Reads a time and returns it in Unix seconds.
    pub(crate) fn time(&mut self) -> Option<i64> {
        let (tag, text) = self.any()?;
        let digits = text.strip_suffix(b"Z").filter(|text| text.iter().all(u8::is_ascii_digit))?;
        let (pairs, []) = digits.as_chunks::<2>() else { return None };
        let number = |[tens, ones]: &[u8; 2]| i64::from((tens - b'0') * 10 + (ones - b'0'));
        let numbers: Vec<i64> = pairs.iter().map(number).collect();
        let (year, rest) = match (tag, &numbers[..]) {
            (UTC_TIME, [year @ 0..50, rest @ ..]) => (2000 + year, rest),
            (UTC_TIME, [year, rest @ ..]) => (1900 + year, rest),
            (GENERALIZED_TIME, [century, year, rest @ ..]) => (century * 100 + year, rest),
            _ => return None,
        };
        let [month @ 1..=12, day @ 1..=31, hour, minute, second] = *rest else { return None };
        // Years begin in March here, so that a leap day is the last day of its year.
        let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
        let days = year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day;
        Some((days - 719_469) * 86_400 + hour * 3600 + minute * 60 + second)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_both_formats() {
        assert_eq!(Reader(b"\x17\x0d700101000000Z").time(), Some(0));
        assert_eq!(Reader(b"\x17\x0d240229120000Z").time(), Some(1_709_208_000));
        assert_eq!(Reader(b"\x18\x0f99991231235959Z").time(), Some(253_402_300_799));
        assert_eq!(Reader(b"\x17\x0d241329120000Z").time(), None);
    }
}
