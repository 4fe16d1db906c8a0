//! Encodes requests.

use alloc::vec::Vec;

/// Appends a request: an array of bulk strings.
pub fn encode<W: AsRef<[u8]> + ?Sized>(words: &[&W], out: &mut Vec<u8>) {
    put_count(words.len(), out);
    for word in words {
        put_word(word.as_ref(), out);
    }
}

/// Appends the header of a request with `words` arguments.
#[inline]
pub fn put_count(words: usize, out: &mut Vec<u8>) {
    put_number(b'*', words, out);
}

/// Appends one argument.
#[inline]
pub fn put_word(word: &[u8], out: &mut Vec<u8>) {
    put_number(b'$', word.len(), out);
    out.extend_from_slice(word);
    out.extend_from_slice(b"\r\n");
}

#[inline]
fn put_number(kind: u8, number: usize, out: &mut Vec<u8>) {
    out.push(kind);
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}
