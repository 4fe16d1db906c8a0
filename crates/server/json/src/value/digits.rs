//! The packed form of a double: its shortest text, with two characters in each byte.
//!
//! Formatting a double takes several times as long as expanding these digits, and a document is
//! usually written as text more often than its numbers are used. The text identifies the double
//! exactly, and is never larger than an inline value.

/// The longest text, as in `-1.2345678901234567e-308`.
pub(crate) const MAX_CHARS: usize = 24;

/// Each character but `e` is at the position that its lower 4 bits give.
const ALPHABET: &[u8; 16] = b"0123456789e??-.?";
const EXPONENT_CODE: u8 = 10;

/// The two characters of each byte.
const PAIRS: [[u8; 2]; 256] = {
    let mut pairs = [[0; 2]; 256];
    let mut byte = 0;
    while byte < pairs.len() {
        pairs[byte] = [ALPHABET[byte % 16], ALPHABET[byte / 16]];
        byte += 1;
    }
    pairs
};

/// Returns the number of characters of a finite double, and their codes followed by padding.
#[inline]
pub(crate) fn encode(value: f64) -> (usize, [u8; MAX_CHARS / 2]) {
    let mut buffer = zmij::Buffer::new();
    let formatted = buffer.format_finite(value).as_bytes();
    let (mut text, mut chars) = ([0; MAX_CHARS], formatted.len());
    text[..chars].copy_from_slice(formatted);
    // Redis writes `1e16`, not `1e+16`.
    if value.abs() >= 1e16
        && let Some(plus) = formatted.iter().position(|&byte| byte == b'+')
    {
        text[plus..].rotate_left(1);
        chars -= 1;
    }
    let codes = text.map(|byte| if byte == b'e' { EXPONENT_CODE } else { byte % 16 });
    (chars, std::array::from_fn(|index| codes[2 * index] | codes[2 * index + 1] << 4))
}

pub(crate) fn decode(chars: usize, codes: &[u8]) -> f64 {
    let mut text = [0; MAX_CHARS];
    expand(codes, &mut text);
    let text = str::from_utf8(&text[..chars]).expect("the alphabet is ASCII");
    text.parse().expect("a formatted double parses")
}

#[inline]
pub(crate) fn write_text(chars: usize, codes: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[0; MAX_CHARS]);
    expand(codes, &mut out[start..]);
    out.truncate(start + chars);
}

#[inline]
fn expand(codes: &[u8], text: &mut [u8]) {
    for (pair, &byte) in text.as_chunks_mut().0.iter_mut().zip(codes) {
        *pair = PAIRS[usize::from(byte)];
    }
}
