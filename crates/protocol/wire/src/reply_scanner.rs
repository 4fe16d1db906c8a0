//! Finds reply boundaries without decoding, for code that only forwards replies.

use crate::{ProtocolError, number};
use alloc::vec::Vec;

/// Maximum line length. It is large because errors and scripts' status replies are single lines.
const LINE_MAX: usize = 64 << 20;

/// Incrementally finds the end of a reply, without rescanning earlier bytes.
#[derive(Clone, Debug, Default)]
pub struct ReplyScanner {
    /// Where the next element begins.
    at: usize,
    /// How many elements are still to come; 0: a new reply begins.
    left: u64,
    /// The element's line has been searched for its end up to this offset.
    searched: usize,
}

impl ReplyScanner {
    /// Returns the length of the first reply in `bytes`. If it is incomplete, returns `None`; call
    /// again with the same bytes extended.
    pub fn find(&mut self, bytes: &[u8]) -> Result<Option<usize>, ProtocolError> {
        if self.left == 0 {
            self.left = 1;
        }
        while self.left > 0 {
            let Some(&kind) = bytes.get(self.at) else { return Ok(None) };
            let from = self.searched.max(self.at);
            let Some(end) = memchr::memchr(b'\n', &bytes[from..]).map(|end| from + end) else {
                self.searched = bytes.len();
                let is_long = bytes.len() - self.at > LINE_MAX;
                return if is_long { Err(ProtocolError::InvalidReply) } else { Ok(None) };
            };
            let line = bytes[self.at + 1..end].strip_suffix(b"\r");
            let line = line.ok_or(ProtocolError::InvalidReply)?;
            let (elements, body) = following(kind, line)?;
            let behind = (end + 1).checked_add(body).ok_or(ProtocolError::InvalidReply)?;
            if bytes.len() < behind {
                // Its line is found at once the next time.
                self.searched = end;
                return Ok(None);
            }
            self.left = (self.left - 1).checked_add(elements).ok_or(ProtocolError::InvalidReply)?;
            self.at = behind;
        }
        let len = self.at;
        *self = ReplyScanner::default();
        Ok(Some(len))
    }

    /// The bytes of an incomplete reply that have been scanned.
    pub fn scanned(&self) -> usize {
        self.at
    }

    /// The next call of [`ReplyScanner::find`] gets only the bytes that follow those.
    pub fn forget_scanned(&mut self) {
        self.searched = self.searched.saturating_sub(core::mem::take(&mut self.at));
    }
}

/// Finds the ends of requests or replies in a stream whose earlier bytes are gone.
#[derive(Clone, Debug, Default)]
pub struct StreamScanner {
    /// How many elements are still to begin.
    left: u64,
    /// How many bytes of the last element are still to come.
    body: usize,
    /// The start of an incomplete line.
    line: Vec<u8>,
}

impl StreamScanner {
    /// Whether the next byte begins a value.
    pub fn is_idle(&self) -> bool {
        self.left == 0 && self.body == 0
    }

    /// Returns how many of the next `bytes` complete a value, or `None` if that needs more.
    pub fn advance(&mut self, bytes: &[u8]) -> Result<Option<usize>, ProtocolError> {
        // Only the lines with a number matter, and none of them is longer.
        const KEPT: usize = 32;
        self.left += u64::from(self.is_idle());
        let mut at = 0;
        loop {
            let skipped = self.body.min(bytes.len() - at);
            (at, self.body) = (at + skipped, self.body - skipped);
            if self.body > 0 || self.left == 0 {
                return Ok(self.is_idle().then_some(at));
            }
            let end = memchr::memchr(b'\n', &bytes[at..]);
            let mut line = &bytes[at..end.map_or(bytes.len(), |end| at + end)];
            if end.is_none() || !self.line.is_empty() {
                self.line.extend(line.iter().take(KEPT - self.line.len()));
                line = &self.line;
            }
            let Some(end) = end else { return Ok(None) };
            let (kind, text) = line.split_first().ok_or(ProtocolError::InvalidReply)?;
            let (elements, body) = following(*kind, text.strip_suffix(b"\r").unwrap_or(text))?;
            self.left = (self.left - 1).checked_add(elements).ok_or(ProtocolError::InvalidReply)?;
            (at, self.body) = (at + end + 1, body);
            self.line.clear();
        }
    }
}

/// How many elements, and how many bytes, follow the first line of an element.
#[inline]
fn following(kind: u8, line: &[u8]) -> Result<(u64, usize), ProtocolError> {
    let count = || number::parse_usize(line).ok_or(ProtocolError::InvalidReply);
    Ok(match kind {
        b'+' | b'-' | b':' | b'_' | b',' | b'#' | b'(' => (0, 0),
        b'$' | b'*' if line == b"-1" => (0, 0),
        b'$' | b'!' | b'=' => (0, count()?.checked_add(2).ok_or(ProtocolError::InvalidReply)?),
        b'*' | b'~' | b'>' => (count()? as u64, 0),
        b'%' => ((count()? as u64).saturating_mul(2), 0),
        // Attributes, followed by the value that they describe.
        b'|' => ((count()? as u64).saturating_mul(2).saturating_add(1), 0),
        _ => return Err(ProtocolError::UnknownType(kind)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value;
    use proptest::prelude::*;

    const REPLIES: [&[u8]; 12] = [
        b"+OK\r\n",
        b"-ERR no\r\n",
        b":12\r\n",
        b"$-1\r\n",
        b"$5\r\na\r\nb\n\r\n",
        b"*-1\r\n",
        b"*0\r\n",
        b"*3\r\n$1\r\na\r\n*1\r\n:1\r\n$0\r\n\r\n",
        b"%1\r\n+a\r\n~2\r\n#t\r\n_\r\n",
        b"|1\r\n+ttl\r\n:9\r\n*1\r\n,1.5\r\n",
        b">2\r\n=7\r\ntxt:abc\r\n(123\r\n",
        b"!3\r\nERR\r\n",
    ];

    proptest! {
        /// As the reader of whole values sees it, however the bytes come.
        #[test]
        fn ends_where_a_reader_ends(
            which in proptest::collection::vec(0..REPLIES.len(), 1..8),
            step in 1usize..9,
        ) {
            let bytes: Vec<u8> = which.iter().flat_map(|i| REPLIES[*i]).copied().collect();
            let (mut extent, mut start, mut seen) = (ReplyScanner::default(), 0, 0);
            while start < bytes.len() {
                seen = (seen + step).min(bytes.len());
                while let Some(len) = extent.find(&bytes[start..seen]).expect("replies") {
                    let whole = value::decode(&bytes[start..]).expect("replies");
                    prop_assert_eq!(Some(len), whole.map(|(_, len)| len));
                    start += len;
                }
            }
            let (mut stream, mut at, mut lengths) = (StreamScanner::default(), 0, alloc::vec![0]);
            while at < bytes.len() {
                let piece = &bytes[at..(at + step).min(bytes.len())];
                let end = stream.advance(piece).expect("replies");
                at += end.unwrap_or(piece.len());
                lengths.extend(end.map(|_| at));
            }
            let lengths = lengths.windows(2).map(|ends| ends[1] - ends[0]);
            prop_assert!(lengths.eq(which.iter().map(|i| REPLIES[*i].len())));
        }
    }

    #[test]
    fn invalid_replies_are_rejected() {
        for bytes in [&b"x\r\n"[..], b"$a\r\n", b"*-2\r\n", b"+OK\n", b"$99999999999999999999\r\n"]
        {
            assert!(ReplyScanner::default().find(bytes).is_err(), "{bytes:?}");
        }
    }
}
