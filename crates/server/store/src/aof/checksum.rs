//! The checksums in an AOF file.
//!
//! The annotation `#CRC64:LENGTH HEX` ends a *section*: the bytes since the previous such line, or
//! since the start of the file. With a length of 0 it verifies nothing, and only begins a section
//! after bytes that another process has written.

use crate::rdb::crc64::Crc64;

const PREFIX: &str = "#CRC64:";

/// The bytes since the last checksum line.
#[derive(Default)]
pub struct Section {
    crc: Crc64,
    len: u64,
}

/// What a checksum line says about the section before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// It only begins the next section.
    Unchecked,
    /// The section is as it was written.
    Intact,
    /// Bytes of the section have been changed, added or removed.
    Changed,
}

impl Section {
    /// Adds bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.crc.update(bytes);
        self.len += bytes.len() as u64;
    }

    /// The number of bytes so far.
    pub fn size(&self) -> u64 {
        self.len
    }

    /// Returns the line that ends this section, and begins the next section.
    pub fn end(&mut self) -> String {
        let Section { crc, len } = std::mem::take(self);
        format!("{PREFIX}{len} {:016x}\r\n", crc.value())
    }

    /// Whether an annotation with these words is a checksum line.
    pub fn is_ended_by(words: &[&[u8]]) -> bool {
        words.first().is_some_and(|word| word.starts_with(PREFIX.as_bytes()))
    }

    /// Compares this section with the words of its checksum line, and begins the next section.
    pub fn verify(&mut self, words: &[&[u8]]) -> Verdict {
        let (expected, found) = (self.end(), words.join(&b' '));
        if found == Section::default().end().trim_end().as_bytes() {
            Verdict::Unchecked
        } else if found == expected.trim_end().as_bytes() {
            Verdict::Intact
        } else {
            Verdict::Changed
        }
    }
}
