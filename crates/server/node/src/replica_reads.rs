//! Makes the reads of a member's replica linearizable.
//!
//! A read runs at once, and its reply is held until the primary has confirmed that the replica had
//! every acknowledged write, and nothing that a failover can discard.
//! See docs/internals/replica-reads.md.

mod exchange;
mod primary_clock;

use crate::delayed_request::DelayedRequest;
use crate::lossless_mode::HeldReplies;
use exchange::{Answer, Exchange, Question};
use lossless::{Address, CopyId, LinkOptions, LinkPurpose, Links, ProcessId};
use machine::{ConnId, Event, Instant, Now, Out, Span, UnixMicros};
use primary_clock::PrimaryClock;
use replication::ReplicationId;
use std::ops::RangeInclusive;

/// How long reads wait for a replica to be in sync, or for a confirmation. That covers a failover.
const TIMEOUT: Span = Span::secs(3);
/// The delay before a server that has not confirmed is asked again.
const RETRY: Span = Span::millis(10);
/// A connection that has not been needed for this long is closed.
const MAX_IDLE: Span = Span::secs(60);

/// What happens to a new read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    Run,
    Wait,
    Reject,
}

/// The state of the replica.
pub(crate) struct ReplicaState {
    pub(crate) copy: CopyId,
    pub(crate) replication_id: ReplicationId,
    pub(crate) is_linked: bool,
    /// It believes that it is in sync. No safety rule depends on that.
    pub(crate) is_in_sync: bool,
}

/// Why the held replies will never be confirmed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Unconfirmed {
    #[error("this replica may have lacked acknowledged writes when it ran their reads")]
    Behind,
    #[error("this replica's data has been replaced or changed since it ran their reads")]
    OtherCopy,
    #[error("no primary has confirmed their reads in time")]
    Timeout,
}

/// The reads that wait for the primary, and the connection to it.
pub(crate) struct ReplicaReads {
    links: Links,
    exchange: Exchange,
    /// The copy on which the held reads have run. `None` on a server that confirms no reads.
    copy: Option<CopyId>,
    clock: Option<PrimaryClock>,
    /// The last time that the replica was in sync, or at which its link came up.
    waits_since: Instant,
    was_linked: bool,
    is_in_sync: bool,
    /// A confirmation has timed out, and none has arrived since.
    is_cut_off: bool,
    next_question: Instant,
    needed_at: Instant,
    /// Requests that wait for the replica to be in sync.
    awaiting_sync: Vec<DelayedRequest>,
    /// Requests that need a reading of the primary's clock, each with its batch.
    awaiting_clock: Vec<(u64, DelayedRequest)>,
    /// Requests to run again, each with the reading that it has waited for.
    ready: Vec<(DelayedRequest, Option<UnixMicros>)>,
    /// That reading, while its request runs.
    fresh_reading: Option<UnixMicros>,
    deadline: Option<Instant>,
}

impl ReplicaReads {
    pub(crate) fn new(process: ProcessId) -> Self {
        ReplicaReads {
            links: Links::new(LinkPurpose::ReadConfirmation),
            exchange: Exchange::new(process),
            copy: None,
            clock: None,
            waits_since: Instant(0),
            was_linked: false,
            is_in_sync: false,
            is_cut_off: false,
            next_question: Instant(0),
            needed_at: Instant(0),
            awaiting_sync: Vec::new(),
            awaiting_clock: Vec::new(),
            ready: Vec::new(),
            fresh_reading: None,
            deadline: None,
        }
    }
}

/// Requests.
impl ReplicaReads {
    pub(crate) fn admission(&self, now: Instant) -> Admission {
        if self.is_cut_off {
            Admission::Reject
        } else if self.is_in_sync {
            Admission::Run
        } else if self.copy.is_none() || now.since(self.waits_since) < TIMEOUT {
            Admission::Wait
        } else {
            Admission::Reject
        }
    }

    /// The primary's time for a request that runs now.
    pub(crate) fn time(&self, now: Now) -> UnixMicros {
        let estimate = self.clock.map(|clock| clock.estimate(now.mono));
        self.fresh_reading.or(estimate).unwrap_or(now.wall)
    }

    /// The expiry times for which a request needs a new reading of the primary's clock.
    pub(crate) fn doubtful_times(&self, now: Instant) -> Option<RangeInclusive<u64>> {
        let times = self.clock.map_or(0..=u64::MAX, |clock| clock.doubtful_times(now));
        self.fresh_reading.is_none().then_some(times)
    }

    pub(crate) fn await_sync(&mut self, request: DelayedRequest) {
        self.awaiting_sync.push(request);
    }

    /// Postpones a request until its batch is confirmed.
    pub(crate) fn await_clock(&mut self, batch: u64, request: DelayedRequest) {
        self.awaiting_clock.push((batch, request));
    }

    #[inline]
    pub(crate) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(crate) fn take_ready(&mut self) -> Vec<(DelayedRequest, Option<UnixMicros>)> {
        std::mem::take(&mut self.ready)
    }

    pub(crate) fn set_fresh_reading(&mut self, reading: Option<UnixMicros>) {
        self.fresh_reading = reading;
    }

    /// A client has disconnected.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.awaiting_sync.retain(|request| request.conn != conn);
        self.awaiting_clock.retain(|(_, request)| request.conn != conn);
        self.ready.retain(|(request, _)| request.conn != conn);
    }
}

/// The end of an event-loop iteration.
impl ReplicaReads {
    /// Whether [`ReplicaReads::stop`] has anything to do.
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.copy.is_some() || !self.awaiting_sync.is_empty()
    }

    /// Releases the replies that the primary has confirmed.
    ///
    /// # Errors
    /// The clients of all held replies have to be disconnected.
    pub(crate) fn release(
        &mut self,
        state: &ReplicaState,
        held: &mut HeldReplies,
        now: Now,
        out: &mut Out,
    ) -> Result<(), Unconfirmed> {
        held.close_replica_batch(now.mono);
        self.follow_state(state, now.mono);
        let result = if self.copy.replace(state.copy).is_some_and(|old| old != state.copy) {
            // The reply to a request in flight would be about the former copy.
            self.disconnect(now.mono, out);
            Err(Unconfirmed::OtherCopy)
        } else if let Some((question, answer)) = self.exchange.answered.take() {
            self.on_answer((question, answer), state, held, now, out)
        } else if held.wait(now.mono) >= TIMEOUT {
            self.is_cut_off = true;
            Err(Unconfirmed::Timeout)
        } else {
            Ok(())
        };
        if result.is_err() {
            self.end_clock_waits(u64::MAX, None);
        }
        if self.admission(now.mono) != Admission::Wait {
            self.ready.extend(self.awaiting_sync.drain(..).map(|request| (request, None)));
        }
        result
    }

    fn follow_state(&mut self, state: &ReplicaState, now: Instant) {
        let has_linked = state.is_linked && !self.was_linked;
        if self.is_in_sync || has_linked || self.copy.is_none() {
            self.waits_since = now;
        }
        self.is_cut_off &= !has_linked;
        self.was_linked = state.is_linked;
        self.is_in_sync = state.is_in_sync;
    }

    fn on_answer(
        &mut self,
        (Question { batch, asked_at }, answer): (Question, Answer),
        state: &ReplicaState,
        held: &mut HeldReplies,
        now: Now,
        out: &mut Out,
    ) -> Result<(), Unconfirmed> {
        let reading = match answer {
            // With another replication ID, the primary may lack writes that the reads have seen.
            Answer::Confirmed(confirmation)
                if confirmation.replication_id == state.replication_id.as_str() =>
            {
                if held.awaited_offset().is_some_and(|offset| offset < confirmation.needed_offset) {
                    return Err(Unconfirmed::Behind);
                }
                UnixMicros(confirmation.clock)
            }
            Answer::Unsupported if state.is_linked => now.wall,
            _ => {
                self.next_question = now.mono + RETRY;
                return Ok(());
            }
        };
        self.clock = Some(PrimaryClock { reading, asked_at });
        self.is_cut_off = false;
        held.release_through(batch, out);
        self.end_clock_waits(batch, Some(reading));
        Ok(())
    }

    fn end_clock_waits(&mut self, last: u64, reading: Option<UnixMicros>) {
        let count = self.awaiting_clock.partition_point(|(batch, _)| *batch <= last);
        let ended = self.awaiting_clock.drain(..count);
        self.ready.extend(ended.map(|(_, request)| (request, reading)));
    }

    /// Whether [`ReplicaReads::ask`] has anything to do.
    pub(crate) fn uses_link(&self, held: &HeldReplies) -> bool {
        self.needs_confirmation(held) || self.deadline.is_some()
    }

    fn needs_confirmation(&self, held: &HeldReplies) -> bool {
        held.is_waiting() || self.is_cut_off && self.is_in_sync
    }

    /// Asks the primary to confirm the held replies, unless a request is in flight.
    pub(crate) fn ask(
        &mut self,
        primary: Option<Address>,
        held: &HeldReplies,
        now: Instant,
        out: &mut Out,
    ) {
        let is_needed = self.needs_confirmation(held);
        if is_needed {
            self.needed_at = now;
        }
        let primary = primary.filter(|_| now.since(self.needed_at) < MAX_IDLE);
        if self.exchange.primary != primary {
            self.disconnect(now, out);
            self.exchange.primary = primary;
        }
        let is_due = is_needed && self.next_question <= now;
        self.exchange.wanted = self.copy.filter(|_| is_due).map(|copy| (copy, held.last_batch()));
        self.links.advance(&mut self.exchange, now, out);
        // The timeouts need no precision, and cron ends an iteration every 100 ms.
        let period = if is_needed && self.exchange.sent.is_none() { RETRY } else { MAX_IDLE };
        self.deadline = self.exchange.primary.is_some().then_some(now + period);
    }

    /// Closes the connection, and forgets what it has shown.
    fn disconnect(&mut self, now: Instant, out: &mut Out) {
        self.exchange = Exchange::new(self.exchange.process);
        self.clock = None;
        self.deadline = None;
        self.links.advance(&mut self.exchange, now, out);
    }

    /// The server no longer has its reads confirmed. The postponed requests run again.
    pub(crate) fn stop(&mut self, now: Instant, out: &mut Out) {
        self.disconnect(now, out);
        self.end_clock_waits(u64::MAX, None);
        self.ready.extend(self.awaiting_sync.drain(..).map(|request| (request, None)));
        self.copy = None;
        self.was_linked = false;
        self.is_in_sync = false;
        self.is_cut_off = false;
    }

    /// When an iteration has to end next.
    #[inline]
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }
}

/// The connection.
impl ReplicaReads {
    pub(crate) fn configure(&mut self, options: LinkOptions) {
        self.links.configure(options);
    }

    pub(crate) fn owns(&self, event: &Event<'_>) -> bool {
        self.links.owns_event(event)
    }

    pub(crate) fn on_link_event(&mut self, event: Event<'_>, now: Instant, out: &mut Out) {
        self.links.handle(event, &mut self.exchange, now, out);
    }
}
