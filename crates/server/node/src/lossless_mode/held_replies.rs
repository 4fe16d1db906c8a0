//! Holds replies until the writes that they depend on are committed.
//!
//! A reply waits behind an output barrier for the last [batch](authority::commit) that it has
//! written or read. On a replica, a batch has the reads of one iteration, and waits for the
//! primary's [confirmation](crate::replica_reads).

use super::expiry_window::ExpiryWindow;
use super::flight::Flights;
use super::replica_work::ReplicaWork;
use crate::backpressure::Backpressure;
use crate::data::EXPIRY_SHARE;
use crate::recent_writes::RecentWrites;
use authority::commit::Batches;
use machine::{ConnId, Instant, Out, OutputBarrier, Span};
use session::{Awaited, Session, Sessions};
use store::table::Hash;

/// Clients whose replies are held are not read while this many bytes of replies and writes wait.
const MAX_BYTES: u64 = 32 << 20;
/// A batch that has waited for this long is unlikely to be committed soon.
const STUCK: Span = Span::secs(2);
/// A longer time between two iterations means that this node has not been running.
const STALL: Span = Span::secs(1);
/// How long a reader of the replication stream may take for the largest burst of writes.
const BURST_TIME: Span = Span::secs(60);

/// The replies that wait for uncommitted batches.
pub(crate) struct HeldReplies {
    is_on: bool,
    batches: Batches,
    recent: RecentWrites,
    /// The last batch with a pub/sub message that waits for it.
    messages: u64,
    /// The last batch with a note about the message history.
    history_note: u64,
    /// The clients that have read in this iteration without waiting for a batch.
    readers: Vec<ConnId>,
    /// The replication offset at the end of the last iteration.
    end: u64,
    /// The offset at this primary's election.
    inherited_offset: u64,
    /// On a replica, the offset at the first read of this iteration.
    first_read_offset: u64,
    /// The most bytes that were recently uncommitted at once, and when.
    burst: (u64, Instant),
    /// When the last iteration ended.
    last_iteration: Instant,
    /// When this node last continued after a stall.
    resumed: Instant,
    is_stuck: bool,
    replica_work: ReplicaWork,
    expiry: ExpiryWindow,
    flights: Flights,
    pressure: Backpressure,
}

impl Default for HeldReplies {
    fn default() -> Self {
        let warning = "Too many replies wait for the in-sync replicas, delaying their clients";
        HeldReplies {
            is_on: false,
            batches: Batches::default(),
            recent: RecentWrites::default(),
            messages: 0,
            history_note: 0,
            readers: Vec::new(),
            end: 0,
            inherited_offset: 0,
            first_read_offset: 0,
            burst: (0, Instant(0)),
            last_iteration: Instant(0),
            resumed: Instant(0),
            is_stuck: false,
            replica_work: ReplicaWork::default(),
            expiry: ExpiryWindow::default(),
            flights: Flights::default(),
            pressure: Backpressure::new(Awaited::HeldReplies, MAX_BYTES, warning),
        }
    }
}

/// Recording what replies depend on.
impl HeldReplies {
    /// Whether replies wait for commits.
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on
    }

    /// Starts or continues holding replies. Any data may be uncommitted, up to offset `end`.
    pub(crate) fn begin(&mut self, end: u64) {
        (self.is_on, self.end) = (true, end);
        self.inherited_offset = end;
        self.replica_work = ReplicaWork::default();
        self.expiry = ExpiryWindow::default();
        self.flights = Flights::default();
        self.record_change();
    }

    /// The offset up to which earlier primaries may have committed.
    pub(crate) fn inherited_offset(&self) -> u64 {
        self.inherited_offset
    }

    /// Records a client's write to one key, or to any (`None`). Returns its batch.
    #[inline]
    pub(crate) fn record_write(&mut self, key: Option<Hash>) -> u64 {
        let batch = self.batches.open_for_client();
        self.recent.note(key, batch);
        self.flights.add_write();
        batch
    }

    /// Records a change of unknown keys that needs no replica, such as an eviction. Returns its
    /// batch.
    pub(crate) fn record_change(&mut self) -> u64 {
        let batch = self.batches.open();
        self.recent.note(None, batch);
        batch
    }

    /// Records this many bytes of deletions by active expiry, up to replication offset `end`.
    pub(crate) fn record_expiry(&mut self, bytes: u64, end: u64) {
        self.expiry.add(bytes, end, || self.batches.open());
    }

    /// Whether active expiry has to wait for the replicas.
    pub(crate) fn delays_expiry(&self) -> bool {
        self.expiry.is_waiting()
    }

    /// If a message that this client publishes now has to be committed, returns the batch that it
    /// waits for. That is the case if it `is_kept` for a failover, or may reveal an uncommitted
    /// write. A transaction or script may have yet to make that write.
    pub(crate) fn record_message(&mut self, is_kept: bool, session: &mut Session) -> Option<u64> {
        let follows_write = session.written.lossless > self.batches.ended();
        // A successor without that note might take its older history for a complete one.
        let follows_note = self.history_note > self.batches.ended() && !self.is_stuck;
        let waits = is_kept || follows_write || follows_note;
        if !waits && session.transaction.running.is_none() {
            return None;
        }
        session.written.lossless = self.batches.open();
        if is_kept {
            self.hold_messages();
        }
        Some(session.written.lossless)
    }

    /// Makes every PUBLISH wait for its commit until this iteration's batch is committed.
    pub(crate) fn record_history_note(&mut self) {
        self.history_note = self.batches.open();
    }

    /// Makes the delivery of this iteration's messages wait for its batch.
    pub(crate) fn hold_messages(&mut self) {
        self.messages = self.batches.open();
    }

    /// Makes the client's next reply wait until those messages are committed.
    pub(crate) fn await_messages(&self, session: &mut Session) {
        session.written.lossless = session.written.lossless.max(self.messages);
    }

    /// Makes the client's next reply wait for this iteration's batch, which changes no key. With
    /// `is_write`, the in-sync set has to be large enough for a write.
    pub(crate) fn await_commit(&mut self, is_write: bool, session: &mut Session) {
        session.written.lossless =
            if is_write { self.batches.open_for_client() } else { self.batches.open() };
    }

    /// Makes the client's next reply wait for every earlier write and held message.
    pub(crate) fn await_all_writes(&self, session: &mut Session) {
        session.written.lossless = session.written.lossless.max(self.latest());
    }

    fn latest(&self) -> u64 {
        self.recent.batch(None).max(self.messages)
    }

    /// The batches of the last writes.
    #[inline]
    pub(crate) fn recent(&self) -> &RecentWrites {
        &self.recent
    }

    /// Records a read of data from this batch. Returns false if it would wait too long.
    #[inline]
    pub(crate) fn record_read(&mut self, batch: u64, session: &mut Session) -> bool {
        if batch <= self.batches.ended() {
            if self.readers.last() != Some(&session.conn) {
                self.readers.push(session.conn);
            }
            return true;
        }
        if !self.is_stuck {
            session.written.lossless = session.written.lossless.max(batch);
        }
        !self.is_stuck
    }

    /// The barrier for output that may reveal any earlier write or held message.
    pub(crate) fn barrier(&self) -> Option<OutputBarrier> {
        let latest = self.latest();
        (latest > self.batches.ended()).then_some(OutputBarrier::Committed(latest))
    }

    /// Counts held replies. Over the limit, the client's next request waits.
    pub(crate) fn add_replies(&mut self, bytes: usize, session: &mut Session, out: &mut Out) {
        if self.is_waiting() {
            self.batches.retain(bytes as u64);
            self.pressure.apply(session, out);
        }
    }

    /// A client has disconnected.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.readers.retain(|reader| *reader != conn);
    }
}

/// The reads of a replica.
impl HeldReplies {
    /// Records a read of the data at this replication offset. Returns its batch.
    pub(crate) fn record_replica_read(&mut self, offset: u64) -> u64 {
        if !self.batches.is_open() {
            self.first_read_offset = offset;
        }
        self.batches.open()
    }

    /// Closes the iteration's batch, at the oldest data that its reads have seen.
    pub(crate) fn close_replica_batch(&mut self, now: Instant) {
        self.batches.close(self.first_read_offset, now);
    }

    pub(crate) fn last_batch(&self) -> u64 {
        self.batches.last()
    }

    /// Releases the batches up to this one.
    pub(crate) fn release_through(&mut self, batch: u64, out: &mut Out) {
        self.batches.end_through(batch);
        out.committed(self.batches.ended());
    }
}

/// The end of an event-loop iteration.
impl HeldReplies {
    /// Whether the replicas may be too busy with a huge write to answer.
    pub(crate) fn awaits_busy_replicas(&self, now: Instant) -> bool {
        self.is_on && self.replica_work.explains_silence(now)
    }

    /// Closes the iteration's batch at replication offset `end`. If the lease has expired since
    /// the iteration's reads were admitted, their replies wait for the next one.
    pub(crate) fn close_batch(&mut self, end: u64, has_lease: bool, now: Instant, out: &mut Out) {
        if !has_lease && !self.readers.is_empty() {
            let barrier = OutputBarrier::Committed(self.batches.open());
            self.readers.iter().for_each(|conn| out.gate_queued(*conn, barrier));
        }
        self.readers.clear();
        if now.since(std::mem::replace(&mut self.last_iteration, now)) > STALL {
            self.resumed = now;
        }
        let written = end.saturating_sub(std::mem::replace(&mut self.end, end));
        if self.batches.is_open() {
            self.batches.retain(written);
            self.replica_work.add(written, end, now);
        }
        self.replica_work.end_iteration(now);
        self.batches.close(end, now);
        if self.batches.bytes() >= self.recent_burst(now) {
            self.burst = (self.batches.bytes(), now);
        }
    }

    /// Whether the replication stream up to `end` waits for the commit of the last
    /// [flight](super::flight).
    pub(crate) fn delays_flight(&mut self, end: u64, now: Instant) -> bool {
        let oldest = self.batches.oldest().map(|batch| (batch.number, batch.since));
        self.flights.must_wait(end, oldest, now)
    }

    /// The replicas and the AOF have been passed everything up to this replication offset.
    pub(crate) fn on_flight_sent(&mut self, end: u64) {
        self.flights.on_sent(self.batches.last(), end);
    }

    /// When an iteration has to end next.
    #[inline]
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.flights.deadline()
    }

    /// The bytes before replication offset `end` that do not count towards a replica's output
    /// limit. The backpressure bounds them, and their clients wait until the replicas have them.
    pub(crate) fn exempt_bytes(&self, end: u64, now: Instant) -> u64 {
        self.recent_burst(now) + end.saturating_sub(self.end)
    }

    fn recent_burst(&self, now: Instant) -> u64 {
        let (bytes, at) = self.burst;
        if now.since(at) < BURST_TIME { bytes } else { 0 }
    }

    /// Releases the batches up to the committed offset. `may_write`: the in-sync set is large
    /// enough.
    pub(crate) fn release(&mut self, committed: Option<u64>, may_write: bool, out: &mut Out) {
        self.batches.release(committed, may_write);
        out.committed(self.batches.ended());
        if self.expiry.on_commit(self.batches.ended()) {
            out.more_work(EXPIRY_SHARE);
        }
    }

    /// The in-sync replicas have applied everything up to this offset.
    #[inline]
    pub(crate) fn on_commit(&mut self, committed: u64, now: Instant) {
        self.replica_work.on_commit(committed, now);
    }

    /// Starts or ends the backpressure, and notices a batch that is stuck.
    pub(crate) fn update(&mut self, sessions: &mut Sessions, now: Instant, out: &mut Out) {
        // After its own stall, this node has yet to read the acknowledgements that have arrived.
        let has_listened = self.is_stuck || now.since(self.resumed) >= STUCK;
        self.is_stuck = self.wait(now) >= STUCK && has_listened && !self.awaits_busy_replicas(now);
        self.pressure.update(self.batches.bytes(), sessions, out);
    }

    /// Disconnects the clients whose replies are held. An error would tell them that their
    /// commands were not executed. Returns their number.
    pub(crate) fn disconnect(&self, sessions: &mut Sessions, out: &mut Out) -> usize {
        let is_held = |session: &&Session| {
            session.written.lossless > self.batches.ended() || out.awaits_commit(session.conn)
        };
        let held =
            sessions.iter().filter(|session| !session.closing || out.queued(session.conn) > 0);
        let held: Vec<ConnId> = held.filter(is_held).map(|session| session.conn).collect();
        for conn in &held {
            sessions.interrupt(*conn, out);
        }
        held.len()
    }

    /// Stops holding replies, and releases those that are held.
    pub(crate) fn end(&mut self, sessions: &mut Sessions, out: &mut Out) {
        (self.is_on, self.is_stuck) = (false, false);
        self.batches.end_all();
        self.flights = Flights::default();
        self.readers.clear();
        out.committed(self.batches.ended());
        self.pressure.update(0, sessions, out);
    }

    /// Whether any batch is uncommitted.
    #[inline]
    pub(crate) fn is_waiting(&self) -> bool {
        self.batches.is_waiting()
    }

    /// The replication offset of the oldest uncommitted batch.
    pub(crate) fn awaited_offset(&self) -> Option<u64> {
        self.batches.oldest().map(|batch| batch.offset)
    }

    /// How long that batch has waited.
    pub(crate) fn wait(&self, now: Instant) -> Span {
        self.batches.oldest().map_or(Span(0), |batch| now.since(batch.since))
    }

    /// Whether it has waited for so long that reads of its keys are rejected.
    pub(crate) fn is_stuck(&self) -> bool {
        self.is_stuck
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::{Peer, Stopwatch};

    #[test]
    fn a_message_waits_until_a_note_about_the_history_is_committed() {
        let (conn, mut out) = (ConnId(0), Out::new(Stopwatch::Virtual(0)));
        let (mut held, mut sessions) = (HeldReplies::default(), Sessions::default());
        let peer = Peer::Unix { path: String::from("socket") };
        sessions.open(conn, peer, Instant(0), session::acl::Acl::default().default_user());
        let session = sessions.get_mut(conn).unwrap();
        held.begin(0);
        held.record_history_note();
        held.close_batch(10, true, Instant(0), &mut out);
        assert!(held.record_message(false, session).is_some());
        held.close_batch(10, true, Instant(0), &mut out);
        held.release(Some(10), true, &mut out);
        assert_eq!(held.record_message(false, session), None);
    }
}
