//! The reads that run in the background, and the clients that wait for them.
//!
//! One read runs on another thread at a time, and one KEYS command in steps on this thread, so that
//! few replies are being built.
//! See docs/internals/long-requests.md.

use crate::delayed_request::DelayedRequest;
use machine::{AnyMessage, ConnId, Job, Out, Ticket};
use std::collections::VecDeque;
use store::command::Cost;
use store::frozen_read::{FrozenRead, ReadResult};

/// A read whose client waits.
pub(crate) struct LongRead {
    pub(crate) request: DelayedRequest,
    /// The stopwatch when it arrived.
    pub(crate) ticks: u64,
    /// The stopwatch when its work began.
    pub(crate) started: u64,
    pub(crate) cost: Cost,
}

struct Running {
    ticket: Ticket,
    bytes: u64,
    /// `None` if its client has left.
    read: Option<LongRead>,
}

/// The running read and those behind it.
#[derive(Default)]
pub(crate) struct LongReads {
    running: Option<Running>,
    /// The job of a client that has left stays here, because dropping its keys can be slow.
    queued: VecDeque<(Option<LongRead>, FrozenRead)>,
    /// The KEYS command that the keyspace is listing for, unless its client has left.
    listing: Option<LongRead>,
    is_listing: bool,
    /// The ticks of the stopwatch that its steps have taken.
    listing_ticks: u64,
    /// The KEYS commands behind it, which have not taken effect yet.
    queued_listings: VecDeque<DelayedRequest>,
    /// `long_reads`.
    count: u64,
}

impl LongReads {
    pub(crate) fn add(&mut self, read: LongRead, frozen: FrozenRead, out: &mut Out) {
        self.count += 1;
        self.queued.push_back((Some(read), frozen));
        self.start_next(out);
    }

    fn start_next(&mut self, out: &mut Out) {
        if self.running.is_some() {
            return;
        }
        let Some((read, frozen)) = self.queued.pop_front() else { return };
        let read = read.map(|read| LongRead { started: out.ticks(), ..read });
        let cost = read.as_ref().map(|read| read.cost);
        let job = Job::new(move |_| match cost {
            Some(cost) => Box::new(frozen.run(cost.buffer_bytes())),
            None => Box::new(()),
        });
        let bytes = cost.map_or(0, |cost| (cost.buffer_bytes() + cost.work_bytes) as u64);
        self.running = Some(Running { ticket: out.offload_job(job.awaited()), bytes, read });
    }

    /// Whether a finished job is the running read.
    pub(crate) fn awaits(&self, ticket: Ticket) -> bool {
        self.running.as_ref().is_some_and(|running| running.ticket == ticket)
    }

    /// Takes the result of that job, and starts the next. Returns the result if a client waits.
    pub(crate) fn finish(
        &mut self,
        result: AnyMessage,
        out: &mut Out,
    ) -> Option<(LongRead, ReadResult)> {
        let read = self.running.take()?.read;
        self.start_next(out);
        Some((read?, *result.downcast().ok()?))
    }

    /// Gives up a client's read.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.queued_listings.retain(|request| request.conn != conn);
        let running = self.running.iter_mut().map(|running| &mut running.read);
        let queued = self.queued.iter_mut().map(|(read, _)| read);
        for read in running.chain([&mut self.listing]).chain(queued) {
            read.take_if(|read| read.request.conn == conn);
        }
    }

    /// The memory that the running read is expected to need. No key is evicted for it.
    pub(crate) fn running_bytes(&self) -> u64 {
        self.running.as_ref().map_or(0, |running| running.bytes)
    }

    /// The memory that the replies of the queued reads are expected to take.
    pub(crate) fn queued_bytes(&self) -> u64 {
        self.queued.iter().flat_map(|(read, _)| read).map(|read| read.cost.reply_bytes as u64).sum()
    }

    /// How many reads have been started in the background.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Resets that count, for CONFIG RESETSTAT.
    pub(crate) fn reset_count(&mut self) {
        self.count = 0;
    }
}

/// KEYS.
impl LongReads {
    #[inline]
    pub(crate) fn is_listing(&self) -> bool {
        self.is_listing
    }

    pub(crate) fn begin_listing(&mut self, read: LongRead) {
        self.count += 1;
        self.listing = Some(read);
        self.is_listing = true;
    }

    /// Whether the client of the running listing still waits.
    pub(crate) fn is_listing_awaited(&self) -> bool {
        self.listing.is_some()
    }

    pub(crate) fn count_listing(&mut self, ticks: u64) {
        self.listing_ticks += ticks;
    }

    /// Ends the listing at these ticks. Its user is not charged for the time between the steps.
    pub(crate) fn end_listing(&mut self, ticks: u64) -> Option<LongRead> {
        self.is_listing = false;
        let started = ticks - std::mem::take(&mut self.listing_ticks);
        self.listing.take().map(|read| LongRead { started, ..read })
    }

    pub(crate) fn queue_listing(&mut self, request: DelayedRequest) {
        self.queued_listings.push_back(request);
    }

    /// Whether this client's KEYS command is the last in the queue.
    pub(crate) fn is_last_queued(&self, conn: ConnId) -> bool {
        self.queued_listings.back().is_some_and(|request| request.conn == conn)
    }

    /// Takes the next KEYS command, if it can run.
    #[inline]
    pub(crate) fn next_listing(&mut self) -> Option<DelayedRequest> {
        self.queued_listings.pop_front_if(|_| !self.is_listing)
    }
}
