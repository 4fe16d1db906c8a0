//! Normalizes the encoding and line endings of the files that people edit.

use alloc::borrow::Cow;
use encoding_rs::{Encoding, UTF_8};

/// The size of the largest configuration or ACL file that is read.
pub const MAX_BYTES: u64 = 256 << 20;
/// The error for a larger one.
pub const TOO_LARGE: &str = "the file is larger than 256 MiB";

/// Applies [`decode`], and converts CR-only line endings to `\n`.
pub fn normalize(text: &[u8]) -> Cow<'_, [u8]> {
    let text = decode(text);
    // Classic Mac OS line endings.
    if text.contains(&b'\r') && !text.contains(&b'\n') {
        return text.iter().map(|byte| if *byte == b'\r' { b'\n' } else { *byte }).collect();
    }
    text
}

/// Removes a byte order mark, and converts the text to UTF-8 if the mark says that it is UTF-16.
///
/// Other text is not validated, because a password or a Lua string may contain any bytes.
pub fn decode(text: &[u8]) -> Cow<'_, [u8]> {
    match Encoding::for_bom(text) {
        None => Cow::Borrowed(text),
        Some((encoding, mark_len)) if encoding == UTF_8 => Cow::Borrowed(&text[mark_len..]),
        Some((encoding, _)) => Cow::Owned(encoding.decode(text).0.into_owned().into_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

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
        assert_eq!(normalize(b"\xef\xbb\xbfrequirepass \xe4"), &b"requirepass \xe4"[..]);
    }
}
