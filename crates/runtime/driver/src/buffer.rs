//! Buffers that are filled without being zeroed first.
//!
//! The invariant of this module: a [`Stream::read`] that returns `n` has written the first `n`
//! bytes of the slice it was given, and `n` is not larger than that slice.

use crate::stream::Stream;
use std::collections::VecDeque;
use std::io;
use std::mem::MaybeUninit;
use std::sync::Arc;

/// Reads at most `most` bytes to the end of `buffer`.
#[inline]
pub(crate) fn fill(
    buffer: &mut Vec<u8>,
    most: usize,
    stream: &mut impl Stream,
) -> io::Result<usize> {
    reserve(buffer, most);
    let n = stream.read(&mut buffer.spare_capacity_mut()[..most])?;
    assert!(n <= most);
    // SAFETY: the first `n` spare bytes have just been written, and `n` is within the capacity.
    unsafe { buffer.set_len(buffer.len() + n) };
    Ok(n)
}

/// Moves as many bytes as fit from the front of `queue`, and returns their number.
#[inline]
pub(crate) fn move_front(queue: &mut VecDeque<u8>, into: &mut [MaybeUninit<u8>]) -> usize {
    let count = queue.len().min(into.len());
    let (front, back) = queue.as_slices();
    let split = front.len().min(count);
    into[..split].write_copy_of_slice(&front[..split]);
    into[split..count].write_copy_of_slice(&back[..count - split]);
    queue.drain(..count);
    count
}

#[inline]
fn reserve(buffer: &mut Vec<u8>, room: usize) {
    if buffer.capacity() - buffer.len() < room {
        // A long request is kept in here: doubling would take twice its length.
        buffer.reserve_exact(room.max(buffer.len() / 4));
        if buffer.len() >= LARGE {
            // The outgrown buffers would stay resident for seconds: four times this one's length.
            crate::allocator::purge_soon();
        }
    }
}

/// When a buffer of this length grows, the allocator returns its unused pages to the system.
const LARGE: usize = 8 << 20;

/// Input that the state machine has not consumed yet.
#[derive(Default)]
pub(crate) struct Unconsumed {
    pub(crate) bytes: Vec<u8>,
    pub(crate) start: usize,
}

/// A kept buffer larger than this is given back as soon as it is empty.
const KEEP: usize = 16 * 1024;

impl Unconsumed {
    /// What is kept.
    #[inline]
    pub(crate) fn unread(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() - self.start
    }

    pub(crate) fn extend(&mut self, bytes: &[u8]) {
        reserve(&mut self.bytes, bytes.len());
        self.bytes.extend_from_slice(bytes);
    }

    /// Stores a buffer whose first `start` bytes are consumed.
    pub(crate) fn put(&mut self, bytes: Vec<u8>, start: usize) {
        (self.bytes, self.start) = (bytes, start);
        if self.len() == 0 {
            self.clear();
        } else if self.start > KEEP && self.start * 2 > self.bytes.len() {
            self.bytes.drain(..self.start);
            self.start = 0;
        }
    }

    /// Forgets everything kept.
    #[inline]
    pub(crate) fn clear(&mut self) {
        self.start = 0;
        if self.bytes.capacity() > KEEP {
            self.bytes = Vec::new();
        } else {
            self.bytes.clear();
        }
    }
}

/// A partly received body, in the allocation that the state machine will get.
pub(crate) struct Body {
    bytes: Arc<[MaybeUninit<u8>]>,
    /// How many of the first bytes have been written.
    filled: usize,
}

impl Body {
    /// Creates a body of `len` bytes that starts with `arrived`.
    pub(crate) fn new(len: usize, arrived: &[u8]) -> Self {
        let mut body = Body { bytes: Arc::new_uninit_slice(len), filled: 0 };
        body.extend(arrived);
        body
    }

    /// Takes the missing bytes from the start of `bytes`, and returns their number.
    pub(crate) fn extend(&mut self, bytes: &[u8]) -> usize {
        let space = self.space();
        let count = space.len().min(bytes.len());
        space[..count].write_copy_of_slice(&bytes[..count]);
        self.filled += count;
        count
    }

    fn space(&mut self) -> &mut [MaybeUninit<u8>] {
        let bytes = Arc::get_mut(&mut self.bytes).expect("a growing body is not shared");
        &mut bytes[self.filled..]
    }

    /// Reads at most `most` missing bytes. Returns the number read and the number requested.
    pub(crate) fn fill(
        &mut self,
        most: usize,
        stream: &mut impl Stream,
    ) -> io::Result<(usize, usize)> {
        let space = self.space();
        let asked = space.len().min(most);
        let n = stream.read(&mut space[..asked])?;
        assert!(n <= asked);
        self.filled += n;
        Ok((n, asked))
    }

    /// The length that it will have.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether every byte has come.
    pub(crate) fn is_complete(&self) -> bool {
        self.filled == self.bytes.len()
    }

    /// The whole body.
    pub(crate) fn finish(self) -> Arc<[u8]> {
        assert!(self.is_complete());
        // SAFETY: `filled` counts initialised bytes from the front, and it equals the length.
        unsafe { self.bytes.assume_init() }
    }
}
