//! Percent coding, in which `%XX` stands for any byte.

use alloc::vec::Vec;
pub use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_encode as encode};

/// The bytes that are encoded in an attribute of an INFO field, such as a name.
pub const INFO_SEPARATORS: &AsciiSet = &CONTROLS.add(b',').add(b'=').add(b'%');

/// Returns `None` if a `%` is not followed by two hexadecimal digits.
pub fn decode(text: &[u8]) -> Option<Vec<u8>> {
    let decoded = Vec::from_iter(percent_encoding::percent_decode(text));
    // The crate copies an invalid escape, whereas each valid one shortens the text by two bytes.
    let escapes = text.iter().filter(|byte| **byte == b'%').count();
    (decoded.len() + 2 * escapes == text.len()).then_some(decoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_escape_must_be_complete() {
        assert_eq!(decode(b"a%2541%fF").as_deref(), Some(&b"a%41\xff"[..]));
        for text in ["%", "a%4", "%zz", "%%41", "%41%"] {
            assert_eq!(decode(text.as_bytes()), None, "{text}");
        }
    }
}
