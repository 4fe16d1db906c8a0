//! Finds complete requests without a session, for a thread that parses ahead of the decoder.

use super::bulk::count;
use super::{Cursor, Limits, Walk};
use alloc::vec::Vec;
use core::ops::Range;

/// The least that `proto-max-bulk-len` can be. Within a shorter input, no limit can apply.
const MAX_INPUT: usize = 1 << 20;

/// A range in a short buffer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Span(u32, u32);

impl Span {
    /// The range must end below 2^32.
    #[inline]
    pub fn new(range: Range<usize>) -> Self {
        Span(range.start as u32, range.end as u32)
    }

    /// The range, for indexing.
    #[inline]
    pub fn range(self) -> Range<usize> {
        self.0 as usize..self.1 as usize
    }
}

/// If a complete, non-empty array begins at `at`, appends its arguments and returns its extent. The
/// [`Decoder`](super::Decoder) of any authenticated client would find the same.
#[inline]
pub fn find_request(input: &[u8], at: usize, args: &mut Vec<Span>) -> Option<Span> {
    let (limits, known) = (Limits::default(), args.len());
    if input.get(at) != Some(&b'*') || input.len() > MAX_INPUT {
        return None;
    }
    let Ok(Some((left @ 1.., header))) = count(&input[at..], &limits) else { return None };
    let mut cursor = Cursor { at: at + header, left };
    match cursor.walk(input, &limits, |start, end| args.push(Span::new(start..end))) {
        Ok(Walk::Done) => Some(Span::new(at..cursor.at)),
        _ => {
            args.truncate(known);
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Batch, Decoder};
    use super::*;

    #[test]
    fn every_prefix_gives_the_requests_of_the_decoder_up_to_an_unusual_one() {
        let arrays = b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n*3\r\n$3\r\nSET\r\n$0\r\n\r\n$4\r\n*1\r\n\r\n";
        for unusual in [&b"PING\r\n"[..], b"*0\r\n", b"*1\r\n:1\r\n", b"*1\r\n$-1\r\n"] {
            let input = [&arrays[..], unusual, arrays].concat();
            for end in 0..=input.len() {
                let (mut found, mut args, mut at) = (Batch::new(), Vec::new(), 0);
                while let Some(raw) = find_request(&input[..end], at, &mut args) {
                    found.push_found(&input, raw, &core::mem::take(&mut args));
                    at = raw.range().end;
                }
                let (mut decoded, usual) = (Batch::new(), &input[..end.min(arrays.len())]);
                Decoder::new().decode(usual, &mut decoded, &Limits::default()).unwrap();
                assert_eq!((found.len(), args.len()), (decoded.len(), 0), "{end}");
                for i in 0..found.len() {
                    assert_eq!((found.args(i), found.raw(i)), (decoded.args(i), decoded.raw(i)));
                }
            }
        }
    }
}
