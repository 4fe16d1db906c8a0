//! Normalizes the encoding and line endings of configuration files.

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;

/// The size of the largest configuration or ACL file that is read.
pub const MAX_BYTES: u64 = 256 << 20;
/// The error for a larger one.
pub const TOO_LARGE: &str = "the file is larger than 256 MiB";

/// Removes a byte order mark, converts UTF-16 to UTF-8, and converts CR-only line endings to `\n`.
/// All other bytes are unchanged.
pub fn normalize(text: &[u8]) -> Cow<'_, [u8]> {
    let text = match text {
        [0xEF, 0xBB, 0xBF, text @ ..] => Cow::Borrowed(text),
        [0xFF, 0xFE, text @ ..] => Cow::Owned(wide(text, u16::from_le_bytes)),
        [0xFE, 0xFF, text @ ..] => Cow::Owned(wide(text, u16::from_be_bytes)),
        text => Cow::Borrowed(text),
    };
    // Classic Mac OS line endings.
    if text.contains(&b'\r') && !text.contains(&b'\n') {
        return text.iter().map(|byte| if *byte == b'\r' { b'\n' } else { *byte }).collect();
    }
    text
}

fn wide(text: &[u8], unit: fn([u8; 2]) -> u16) -> Vec<u8> {
    let (pairs, _) = text.as_chunks::<2>();
    let units: Vec<u16> = pairs.iter().map(|pair| unit(*pair)).collect();
    String::from_utf16_lossy(&units).into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_says_the_same_however_it_is_saved() {
        let text = "# K\u{e4}se\nport 1\n";
        let units = || core::iter::once(0xFEFF).chain(text.encode_utf16());
        let little: Vec<u8> = units().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = units().flat_map(u16::to_be_bytes).collect();
        let marked = ["\u{feff}", text].concat().into_bytes();
        let old = text.replace('\n', "\r").into_bytes();
        for saved in [text.as_bytes(), &little, &big, &marked, &old] {
            assert_eq!(normalize(saved), text.as_bytes(), "{saved:?}");
        }
        for kept in [&b"a\r\nb \xff"[..], b"", b"\xff"] {
            assert_eq!(normalize(kept), kept);
        }
    }
}
