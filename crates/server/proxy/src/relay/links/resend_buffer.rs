//! Buffer of request bytes that are kept until answered, so that they can be resent.

/// The bytes of a connection's unanswered requests, oldest first.
#[derive(Default)]
pub(crate) struct ResendBuffer {
    bytes: Vec<u8>,
    head: usize,
}

/// The buffer is not compacted while the consumed prefix is smaller than this.
const SMALL: usize = 64 << 10;

impl ResendBuffer {
    #[inline]
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() - self.head
    }

    /// Returns the buffered bytes.
    pub(crate) fn all(&self) -> &[u8] {
        &self.bytes[self.head..]
    }

    /// Discards the oldest `len` bytes.
    #[inline]
    pub(crate) fn consume(&mut self, len: usize) {
        self.head += len;
        if self.head == self.bytes.len() {
            self.bytes.clear();
            self.bytes.shrink_to(SMALL);
            self.head = 0;
        } else if self.head > SMALL && self.head > self.bytes.len() / 2 {
            self.bytes.drain(..self.head);
            self.head = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_goes_first() {
        let mut kept = ResendBuffer::default();
        let piece = vec![1; 50 << 10];
        kept.push(&piece.repeat(4));
        kept.push(b"last");
        for left in (0..4).rev() {
            kept.consume(piece.len());
            assert_eq!(kept.len(), left * piece.len() + 4);
            assert!(kept.bytes.len() <= 2 * kept.len() + SMALL);
        }
        assert_eq!(kept.all(), b"last");
        kept.consume(4);
        assert_eq!((kept.len(), kept.head), (0, 0));
    }
}
