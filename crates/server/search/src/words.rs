//! Splits text into words, and normalises words and tags.

use std::borrow::Cow;
use std::ops::Range;

/// Returns the range of each word of a document or a phrase. A backslash makes a separator part of
/// a word.
///
/// As in Redis, a control character other than a tab does not separate words, not even a line
/// break. RedisVL builds its phrases on that assumption.
pub(crate) fn split(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut offset = 0;
    std::iter::from_fn(move || {
        while offset < text.len() {
            let start = offset;
            let is_control = |byte: u8| byte.is_ascii_control() && byte != b'\t';
            offset += run_len(&text[start..], |byte| is_word_byte(byte) || is_control(byte));
            if !text[start..offset].iter().all(u8::is_ascii_control) {
                return Some(start..offset);
            }
            offset += 1;
        }
        None
    })
}

/// Returns the length of the word that a part of a query begins with, which can be zero.
pub(crate) fn word_len(text: &[u8]) -> usize {
    run_len(text, is_word_byte)
}

fn run_len(text: &[u8], is_member: impl Fn(u8) -> bool) -> usize {
    let mut len = 0;
    while let Some(&byte) = text.get(len) {
        if is_member(byte) {
            len += 1;
        } else if byte == b'\\' && len + 1 < text.len() {
            len += 2;
        } else {
            break;
        }
    }
    len
}

pub(crate) fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Returns a word as it is indexed: in lower case, without escapes and control characters.
pub(crate) fn normalize(word: &[u8]) -> Cow<'_, [u8]> {
    if !word.iter().any(|&byte| byte == b'\\' || byte.is_ascii_control()) {
        return lowercase(word);
    }
    let mut bytes = word.iter().copied();
    let mut plain = Vec::with_capacity(word.len());
    while let Some(byte) = bytes.next() {
        let unescaped = if byte == b'\\' { bytes.next() } else { Some(byte) };
        plain.extend(unescaped.filter(|byte| !byte.is_ascii_control()));
    }
    Cow::Owned(lowercase(&plain).into_owned())
}

/// Removes each backslash that precedes punctuation or white space.
pub(crate) fn unescape(text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return Cow::Borrowed(text);
    }
    let mut plain = Vec::with_capacity(text.len());
    let mut bytes = text.iter().copied().peekable();
    while let Some(byte) = bytes.next() {
        let escaped = bytes.next_if(|next| {
            byte == b'\\' && (next.is_ascii_punctuation() || matches!(next, b' ' | b'\t'..=b'\r'))
        });
        plain.push(escaped.unwrap_or(byte));
    }
    Cow::Owned(plain)
}

/// Converts to lower case. Bytes that are not UTF-8 stay as they are.
pub(crate) fn lowercase(text: &[u8]) -> Cow<'_, [u8]> {
    if text.iter().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
        return Cow::Borrowed(text);
    }
    if text.is_ascii() {
        return Cow::Owned(text.to_ascii_lowercase());
    }
    let mut lower = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        // By character, so that the result does not depend on the letter's place in the word.
        for letter in chunk.valid().chars().flat_map(char::to_lowercase) {
            lower.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        }
        lower.extend_from_slice(chunk.invalid());
    }
    Cow::Owned(lower)
}
