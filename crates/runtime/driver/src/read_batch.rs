//! Batched request processing, the hot path: read the ready connections, deliver their input in
//! order, then write the replies.
//!
//! Batching lets the state machine prefetch memory for all requests at once and keeps each stage's
//! code in the CPU cache.

use crate::buffer::fill;
use crate::conn::Link;
use crate::executor::Executor;
use machine::{ConnId, Instant, Machine, READ_BATCH};
use std::collections::VecDeque;
use std::mem;
use std::ops::Range;

/// A batch with this many bytes takes no more input.
pub(crate) const FULL: usize = 32 * 1024;

/// Replies of this size are written at once, before they leave the CPU cache.
const FLUSH_THRESHOLD: usize = 8 * 1024;

/// A batch of input from several connections.
#[derive(Default)]
pub(crate) struct ReadBatch {
    /// The inputs, concatenated.
    bytes: Vec<u8>,
    parts: VecDeque<(ConnId, Range<usize>)>,
    /// Bit mask of the inputs that may be slow, lowest bit first.
    lasting: u32,
    /// When this iteration began to read.
    pub(crate) since: Instant,
}

impl ReadBatch {
    fn is_full(&self) -> bool {
        self.parts.len() == READ_BATCH || self.bytes.len() >= FULL
    }
}

impl<M: Machine> Executor<M> {
    /// Reads up to `most` ready connections into the batch. Returns how many it read.
    pub(crate) fn read_batch(&mut self, most: usize) -> usize {
        let mut count = 0;
        while count < most && !self.round.is_full() {
            let Some(id) = self.pending.ready.pop_front() else { break };
            if let Some(conn) = self.conns.get(id).filter(|conn| conn.ready) {
                let alone = conn.is_read_alone();
                if alone && count > 0 {
                    // Deliver the earlier connections first.
                    self.pending.ready.push_front(id);
                    break;
                }
                conn.ready = false;
                self.read(id);
                if alone {
                    count = 1;
                    break;
                }
            }
            count += 1;
        }
        self.look_ahead();
        count
    }

    /// Appends a connection's unconsumed input and up to `most` new bytes to the batch.
    #[inline]
    pub(crate) fn take_in(&mut self, id: ConnId, most: usize) {
        let Some(conn) = self.conns.get(id) else { return };
        let Link::Local(stream) = &mut conn.link else { return };
        let bytes = &mut self.round.bytes;
        let start = bytes.len();
        bytes.extend_from_slice(conn.rest.unread());
        match fill(bytes, most, stream) {
            Ok(n) if n > 0 => {
                self.round.parts.push_back((id, start..bytes.len()));
                conn.rest.clear();
                if n == most || conn.ending {
                    self.read_again(id);
                }
                self.metrics.net_input += n as u64;
            }
            result => {
                bytes.truncate(start);
                self.read_failed(id, result);
            }
        }
    }

    /// Lets the state machine preview the batch.
    fn look_ahead(&mut self) {
        let ReadBatch { parts, bytes, lasting, .. } = &mut self.round;
        *lasting = 0;
        if parts.len() > 1 {
            let mut inputs = [(ConnId(0), &[][..]); READ_BATCH];
            for (input, (id, range)) in inputs.iter_mut().zip(&*parts) {
                *input = (*id, &bytes[range.clone()]);
            }
            *lasting = self.machine.prefetch(&inputs[..parts.len()]);
        }
    }

    /// Whether the whole batch has been delivered.
    pub(crate) fn is_batch_delivered(&self) -> bool {
        self.round.parts.is_empty()
    }

    /// Delivers the batch until the iteration's time is up, and writes the replies.
    pub(crate) fn deliver_batch(&mut self) {
        let bytes = mem::take(&mut self.round.bytes);
        let mut queued = 0;
        while let Some((id, range)) = self.round.parts.pop_front() {
            let lasts = self.round.lasting & 1 != 0;
            self.round.lasting >>= 1;
            if queued >= FLUSH_THRESHOLD || lasts && queued > 0 {
                self.answer();
                queued = 0;
            }
            self.deliver_part(id, &bytes[range]);
            queued += self.out.queued(id);
            if !self.is_batch_delivered() && self.is_long_turn() {
                break;
            }
        }
        self.round.bytes = bytes;
        if self.is_batch_delivered() {
            self.round.bytes.clear();
        }
        self.answer();
    }

    #[inline]
    fn deliver_part(&mut self, id: ConnId, bytes: &[u8]) {
        // A call before this one may have closed it, or paused it.
        let Some(conn) = self.conns.get(id).filter(|conn| conn.closing.is_none()) else { return };
        let done = if conn.is_reading() { self.deliver(id, bytes, 0, None) } else { 0 };
        if done < bytes.len()
            && let Some(conn) = self.conns.get(id)
        {
            conn.rest.bytes.extend_from_slice(&bytes[done..]);
        }
    }
}
