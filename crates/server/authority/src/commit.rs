//! Tracks the writes that wait for the acknowledgements of replicas.
//!
//! The writes of one event-loop iteration form a numbered *batch*, which ends when a policy says
//! so: [`migration`] for the steps of a slot migration, and [`Batches::release`] for lossless mode.
//! Output waits for a batch number, because those never go back, as replication offsets may.

pub mod migration;

use alloc::collections::VecDeque;
use machine::Instant;

/// The batches that have not ended. They end in the order of their numbers, which start at 1.
#[derive(Default)]
pub struct Batches {
    /// The batches of earlier iterations, oldest first.
    closed: VecDeque<Batch>,
    /// The batch of this iteration, if it has one.
    open: Option<Batch>,
    last: u64,
    ended: u64,
    bytes: u64,
}

/// The writes of one event-loop iteration.
#[derive(Clone, Copy, Default)]
pub struct Batch {
    /// Its number.
    pub number: u64,
    /// The replication offset at its end.
    pub offset: u64,
    /// When it was closed.
    pub since: Instant,
    has_client_writes: bool,
    bytes: u64,
}

impl Batches {
    /// Gives this iteration a batch, if it has none. Returns its number.
    #[inline]
    pub fn open(&mut self) -> u64 {
        self.open_batch().number
    }

    /// The same for a client's write, to which `min-replicas-to-write` applies.
    #[inline]
    pub fn open_for_client(&mut self) -> u64 {
        self.open_batch().has_client_writes = true;
        self.last
    }

    #[inline]
    fn open_batch(&mut self) -> &mut Batch {
        self.open.get_or_insert_with(|| {
            self.last += 1;
            Batch { number: self.last, ..Batch::default() }
        })
    }

    /// Counts memory that is retained until the newest batch ends, if there is one.
    pub fn retain(&mut self, bytes: u64) {
        if let Some(batch) = self.open.as_mut().or(self.closed.back_mut()) {
            batch.bytes += bytes;
            self.bytes += bytes;
        }
    }

    /// Closes this iteration's batch, if it has one, at the end of the replication stream.
    pub fn close(&mut self, offset: u64, now: Instant) {
        self.closed.extend(self.open.take().map(|batch| Batch { offset, since: now, ..batch }));
    }

    /// The policy of lossless mode: ends the batches up to the committed offset. Those in which a
    /// client has written also need `has_min_replicas`.
    pub fn release(&mut self, committed: Option<u64>, has_min_replicas: bool) {
        while self.oldest().is_some_and(|batch| {
            Some(batch.offset) <= committed && (has_min_replicas || !batch.has_client_writes)
        }) {
            self.end_oldest();
        }
    }

    /// The policy for a replica's reads: ends the batches up to the one that has been confirmed.
    pub fn end_through(&mut self, number: u64) {
        while self.oldest().is_some_and(|batch| batch.number <= number) {
            self.end_oldest();
        }
    }

    fn end_oldest(&mut self) {
        if let Some(batch) = self.closed.pop_front() {
            (self.ended, self.bytes) = (batch.number, self.bytes - batch.bytes);
        }
    }

    /// Ends all batches, whatever has been acknowledged.
    pub fn end_all(&mut self) {
        *self = Batches { last: self.last, ended: self.last, ..Batches::default() };
    }

    /// The oldest batch that is closed and has not ended.
    pub fn oldest(&self) -> Option<&Batch> {
        self.closed.front()
    }

    /// Whether this iteration has a batch.
    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Whether any batch has not ended.
    #[inline]
    pub fn is_waiting(&self) -> bool {
        self.last > self.ended
    }

    /// The number of the last batch that has been opened.
    pub fn last(&self) -> u64 {
        self.last
    }

    /// The number of the last batch that has ended.
    #[inline]
    pub fn ended(&self) -> u64 {
        self.ended
    }

    /// The memory that the batches retain.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_end_in_order_and_client_writes_need_enough_replicas() {
        let mut batches = Batches::default();
        for (offset, is_client) in [(10, false), (20, true), (30, false)] {
            if is_client {
                batches.open_for_client();
            }
            batches.open();
            batches.retain(1);
            batches.close(offset, Instant(0));
        }
        for (committed, has_min_replicas, ended) in
            [(None, true, 0), (Some(9), true, 0), (Some(30), false, 1), (Some(30), true, 3)]
        {
            batches.release(committed, has_min_replicas);
            assert_eq!((batches.ended(), batches.bytes()), (ended, 3 - ended));
        }
        assert!(!batches.is_waiting());
    }

    #[test]
    fn numbers_are_not_reused() {
        let mut batches = Batches::default();
        assert_eq!((batches.open(), batches.open()), (1, 1));
        batches.end_all();
        assert_eq!((batches.ended(), batches.open()), (1, 2));
    }
}
