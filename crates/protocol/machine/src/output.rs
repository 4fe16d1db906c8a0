//! The queue of bytes that wait to be written to one connection.

use crate::Ticket;
use alloc::{collections::VecDeque, sync::Arc, vec::Vec};
use core::ops::Range;

/// The shared buffer that holds a piece of output, and the offset of the piece in it.
pub type SharedOrigin<'a> = (&'a Arc<[u8]>, usize);

/// An output barrier: bytes queued after it are held until its condition is met.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OutputBarrier {
    /// A file operation, such as an fsync, has succeeded.
    Ticket(Ticket),
    /// The machine has called [`Out::acknowledged`](crate::Out::acknowledged) with at least this.
    Offset(u64),
    /// The machine has called [`Out::replicated`](crate::Out::replicated) with at least this.
    Replicated(u64),
    /// The machine has called [`Out::committed`](crate::Out::committed) with at least this.
    Committed(u64),
}

/// The values up to which numbered barriers are open.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OpenBarriers {
    /// For [`OutputBarrier::Offset`].
    pub offset: u64,
    /// For [`OutputBarrier::Replicated`].
    pub replicated: u64,
    /// For [`OutputBarrier::Committed`].
    pub committed: u64,
}

impl OpenBarriers {
    /// Whether a barrier is open. `is_done` tells whether a file operation has succeeded.
    pub fn include(self, barrier: OutputBarrier, is_done: impl Fn(Ticket) -> bool) -> bool {
        match barrier {
            OutputBarrier::Ticket(ticket) => is_done(ticket),
            OutputBarrier::Offset(offset) => offset <= self.offset,
            OutputBarrier::Replicated(number) => number <= self.replicated,
            OutputBarrier::Committed(number) => number <= self.committed,
        }
    }
}

enum Segment {
    Own(Vec<u8>),
    Shared(Arc<[u8]>, Range<usize>),
    Gate(OutputBarrier),
}

/// The output queue of one connection: owned bytes, shared bytes and barriers, in order.
///
/// The common case, a few owned bytes written at once, touches only `tail`.
#[derive(Default)]
pub struct Output {
    /// What comes before `tail`.
    segments: VecDeque<Segment>,
    /// The bytes queued last.
    tail: Vec<u8>,
    /// How much of the first segment (or of `tail`, if there is none) has been written.
    written: usize,
    /// Bytes queued and not yet written.
    queued: usize,
    /// Bytes written since the connection was opened.
    sent: u64,
}

impl Output {
    /// Bytes queued and not yet written, gated ones included.
    pub fn queued(&self) -> usize {
        self.queued
    }

    /// Bytes written since the connection was opened.
    pub fn sent(&self) -> u64 {
        self.sent
    }

    /// Memory used by the queue in bytes, including pending shared bytes.
    pub fn footprint(&self) -> usize {
        self.queued + self.tail.capacity() - self.tail.len() + self.list()
    }

    fn list(&self) -> usize {
        self.segments.capacity() * size_of::<Segment>()
    }

    /// Bytes that dropping the queue would free: its buffers, plus the full size of shared buffers
    /// that nothing else references.
    pub fn exclusive(&self) -> usize {
        let pieces = self.segments.iter().map(|segment| match segment {
            Segment::Own(bytes) => bytes.capacity(),
            Segment::Shared(bytes, _) if Arc::strong_count(bytes) == 1 => bytes.len(),
            Segment::Shared(..) | Segment::Gate(_) => 0,
        });
        pieces.sum::<usize>() + self.tail.capacity() + self.list()
    }

    pub(crate) fn take_tail(&mut self) -> Vec<u8> {
        if self.tail.len() >= SEGMENT_SIZE - SEGMENT_SIZE / 8 {
            self.tail.shrink_to_fit();
            self.close_tail();
            self.tail.reserve_exact(SEGMENT_SIZE);
        }
        core::mem::take(&mut self.tail)
    }

    /// Gives back what [`Output::take_tail`] lent, with more bytes at its end.
    pub(crate) fn put_tail(&mut self, tail: Vec<u8>, added: usize) {
        self.tail = tail;
        self.queued += added;
    }

    /// Queues bytes without copying them.
    pub fn append(&mut self, bytes: Vec<u8>) {
        if bytes.is_empty() {
            return;
        }
        self.close_tail();
        self.queued += bytes.len();
        self.segments.push_back(Segment::Own(bytes));
    }

    /// Queues a part of a shared buffer.
    pub fn share(&mut self, bytes: Arc<[u8]>, range: Range<usize>) {
        if range.is_empty() {
            return;
        }
        self.close_tail();
        self.queued += range.len();
        self.segments.push_back(Segment::Shared(bytes, range));
    }

    pub(crate) fn gate(&mut self, gate: OutputBarrier) {
        self.close_tail();
        self.segments.push_back(Segment::Gate(gate));
    }

    pub(crate) fn gate_queued(&mut self, gate: OutputBarrier) {
        self.close_tail();
        self.segments.push_front(Segment::Gate(gate));
    }

    /// Whether output waits for an [`OutputBarrier::Committed`] above `committed`.
    pub(crate) fn awaits_commit(&self, committed: u64) -> bool {
        self.segments.iter().any(|segment| match segment {
            Segment::Gate(OutputBarrier::Committed(number)) => *number > committed,
            _ => false,
        })
    }

    fn close_tail(&mut self) {
        if !self.tail.is_empty() {
            let tail = core::mem::take(&mut self.tail);
            self.segments.push_back(Segment::Own(tail));
        }
    }

    /// Removes the leading barriers for which `is_open` is true. Returns whether bytes are
    /// writable.
    pub fn open_gates(&mut self, mut is_open: impl FnMut(OutputBarrier) -> bool) -> bool {
        while let Some(Segment::Gate(gate)) = self.segments.front() {
            if !is_open(*gate) {
                return false;
            }
            self.segments.pop_front();
        }
        self.queued > 0
    }

    /// Whether the queue contains a barrier.
    pub fn is_gated(&self) -> bool {
        self.segments.iter().any(|s| matches!(s, Segment::Gate(_)))
    }

    /// The bytes that may be written now, up to the first barrier.
    pub fn writable(&self) -> impl Iterator<Item = &[u8]> {
        let mut skip = self.written;
        let gated = self.is_gated();
        let head = self.segments.iter().map_while(|s| match s {
            Segment::Own(bytes) => Some(bytes.as_slice()),
            Segment::Shared(bytes, range) => Some(&bytes[range.clone()]),
            Segment::Gate(_) => None,
        });
        let tail = (!gated).then_some(self.tail.as_slice());
        head.chain(tail)
            .map(move |bytes| &bytes[core::mem::take(&mut skip)..])
            .filter(|b| !b.is_empty())
    }

    /// The first unwritten piece, which is empty at a barrier, and its origin if it is shared.
    pub fn front(&self) -> (&[u8], Option<SharedOrigin<'_>>) {
        match self.segments.front() {
            None => (&self.tail[self.written..], None),
            Some(Segment::Own(bytes)) => (&bytes[self.written..], None),
            Some(Segment::Shared(bytes, range)) => {
                let start = range.start + self.written;
                (&bytes[start..range.end], Some((bytes, start)))
            }
            Some(Segment::Gate(_)) => (&[], None),
        }
    }

    /// Returns the bytes that were last recorded as written to the front of the queue.
    pub fn put_back(&mut self, bytes: Vec<u8>) {
        if bytes.is_empty() {
            return;
        }
        let written = core::mem::take(&mut self.written);
        match self.segments.iter_mut().find(|segment| !matches!(segment, Segment::Gate(_))) {
            Some(Segment::Shared(_, range)) => range.start += written,
            Some(Segment::Own(first)) => drop(first.drain(..written)),
            _ => drop(self.tail.drain(..written)),
        }
        self.queued += bytes.len();
        self.sent = self.sent.saturating_sub(bytes.len() as u64);
        self.segments.push_front(Segment::Own(bytes));
    }

    /// The whole queue if it is one contiguous slice: the fast path for writing.
    pub fn plain(&self) -> Option<&[u8]> {
        self.segments.is_empty().then(|| &self.tail[self.written..])
    }

    /// Records that `n` bytes were written. Emptied buffers go to `pool` for reuse.
    pub fn advance(&mut self, mut n: usize, pool: &mut Vec<Vec<u8>>) {
        self.queued -= n;
        self.sent += n as u64;
        while let Some(front) = self.segments.front() {
            let len = match front {
                Segment::Own(bytes) => bytes.len(),
                Segment::Shared(_, range) => range.len(),
                Segment::Gate(_) => return,
            } - self.written;
            if n < len {
                self.written += n;
                return;
            }
            n -= len;
            self.written = 0;
            if let Some(Segment::Own(bytes)) = self.segments.pop_front() {
                recycle(bytes, pool);
            }
        }
        self.end_list();
        self.written += n;
        if self.written == self.tail.len() {
            self.written = 0;
            recycle(core::mem::take(&mut self.tail), pool);
        } else if self.written >= COMPACT && self.written * 2 >= self.tail.len() {
            // A reader that never quite catches up must not keep what it has read in memory.
            self.tail.drain(..self.written);
            self.written = 0;
        }
    }

    /// Discards all output. A non-empty buffer may have grown very large, so it is not pooled.
    pub fn clear(&mut self, pool: &mut Vec<Vec<u8>>) {
        self.segments.clear();
        self.end_list();
        self.written = 0;
        self.queued = 0;
        self.sent = 0;
        let tail = core::mem::take(&mut self.tail);
        if tail.is_empty() {
            recycle(tail, pool);
        }
    }

    /// Frees the empty segment list if it has grown large.
    fn end_list(&mut self) {
        const KEEP: usize = 64;
        if self.segments.capacity() > KEEP {
            self.segments = VecDeque::new();
        }
    }
}

/// A slow reader's output is kept in pieces of about this size. One growing buffer would take up to
/// three times its content while it is reallocated.
const SEGMENT_SIZE: usize = 1 << 20;

/// Written bytes from which the unwritten ones are moved to the front of the buffer.
const COMPACT: usize = 64 * 1024;

/// Keeps a few buffers of ordinary size; a huge one is returned to the allocator.
fn recycle(mut buffer: Vec<u8>, pool: &mut Vec<Vec<u8>>) {
    const KEEP: usize = 64;
    const LARGEST: usize = 256 * 1024;
    if buffer.capacity() > 0 && buffer.capacity() <= LARGEST && pool.len() < KEEP {
        buffer.clear();
        pool.push(buffer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    fn own(output: &mut Output, bytes: &[u8]) {
        let mut tail = output.take_tail();
        tail.extend_from_slice(bytes);
        output.put_tail(tail, bytes.len());
    }

    fn text(output: &Output) -> Vec<u8> {
        output.writable().flatten().copied().collect()
    }

    #[test]
    fn shared_bytes_keep_their_place_between_own_ones() {
        let (mut output, mut pool) = (Output::default(), vec![]);
        own(&mut output, b"ab");
        output.share(Arc::from(&b"xcdy"[..]), 1..3);
        own(&mut output, b"ef");
        assert_eq!(text(&output), b"abcdef");
        assert_eq!(output.queued(), 6);
        for left in [&b"bcdef"[..], b"cdef", b"def", b"ef", b"f", b""] {
            output.advance(1, &mut pool);
            assert_eq!(text(&output), left);
            assert_eq!(output.queued(), left.len());
        }
        assert_eq!(pool.len(), 2);
    }

    #[test]
    fn bytes_that_are_put_back_precede_a_partly_written_piece() {
        for written in 2..6 {
            let (mut output, mut pool) = (Output::default(), vec![]);
            own(&mut output, b"abc");
            output.share(Arc::from(&b"xdey"[..]), 1..3);
            own(&mut output, b"fg");
            output.advance(written + 1, &mut pool);
            assert_eq!(output.front().0[0], b"abcdefg"[written + 1]);
            output.put_back(b"abcdefg"[1..=written].to_vec());
            assert_eq!((text(&output), output.queued(), output.sent()), (b"bcdefg".into(), 6, 1));
        }
    }

    #[test]
    fn memory_of_a_long_queue_is_given_back() {
        let (mut output, mut pool) = (Output::default(), vec![]);
        let shared: Arc<[u8]> = Arc::from(&b"shared"[..]);
        for _ in 0..1000 {
            own(&mut output, b"own");
            output.share(Arc::clone(&shared), 0..6);
        }
        assert!(output.footprint() >= 9000 + 2000 * size_of::<Segment>());
        let own = output.exclusive();
        assert!(own >= 3000, "{own}");
        output.share(Arc::from(vec![0; 5000]), 1..2);
        assert_eq!(output.exclusive() - own, 5000);
        output.advance(9001, &mut pool);
        assert!(output.footprint() < 4096);
        (0..1000).for_each(|_| output.share(Arc::clone(&shared), 0..6));
        output.clear(&mut pool);
        assert!(output.footprint() < 4096);
        let kept = pool.len();
        output.put_tail(vec![0; 150_000], 150_000);
        output.clear(&mut pool);
        assert_eq!(pool.len(), kept, "nobody has taken it");
    }

    #[test]
    fn a_long_queue_takes_little_more_memory_than_its_bytes() {
        let (mut output, mut pool) = (Output::default(), vec![]);
        own(&mut output, b"sent");
        output.advance(3, &mut pool);
        (0..17_000).for_each(|_| own(&mut output, &[7; 1000]));
        assert!(output.exclusive() < 19_000_000, "{}", output.exclusive());
        assert_eq!(text(&output), [&b"t"[..], &vec![7; 17_000_000]].concat());
    }

    #[test]
    fn an_output_barrier_holds_back_only_later_output() {
        let (mut output, mut pool) = (Output::default(), vec![]);
        own(&mut output, b"free");
        output.gate(OutputBarrier::Offset(7));
        own(&mut output, b"held");
        assert_eq!(text(&output), b"free");
        assert!(output.plain().is_none());
        output.advance(4, &mut pool);
        assert!(!output.open_gates(|g| g == OutputBarrier::Offset(6)));
        assert_eq!(text(&output), b"");
        assert!(output.open_gates(|g| g == OutputBarrier::Offset(7)));
        assert_eq!(text(&output), b"held");
    }

    #[test]
    fn a_barrier_in_front_holds_back_partly_written_output() {
        let (mut output, mut pool) = (Output::default(), vec![]);
        own(&mut output, b"sent|held");
        output.advance(5, &mut pool);
        output.gate_queued(OutputBarrier::Committed(3));
        assert!(output.awaits_commit(2) && !output.awaits_commit(3));
        assert_eq!(text(&output), b"");
        assert!(output.open_gates(|_| true));
        assert_eq!(text(&output), b"held");
    }
}
