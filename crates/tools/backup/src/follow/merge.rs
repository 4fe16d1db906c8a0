//! Merges the replication streams of all shards into one log.
//!
//! - A stream is read only up to the offset of a poll, or the log could have a write that a
//!   failover discards.
//! - A write counts only if its shard owns the slot at that offset, or a migration's copies and
//!   deletions would be replayed.
//! - A TAKE marker waits for the GIVE of its job, until all other streams are past it, or a slot's
//!   writes could change their order.
//! - A time is confirmed only by a poll that reports the slots that the markers predict, or a
//!   migration without markers would look like deletions.
//! - A flush waits for the other streams, and gets a later time than all their writes so far, or
//!   the time before it would lack earlier writes that arrived later.

use crate::command::{self, Malformed};
use crate::segment::{Body, Cursor, Position, Transfer};
use crate::snapshot::Located;
use object_storage::SpillBuffer;
use planner::Slots;
use std::collections::VecDeque;
use std::sync::mpsc::Sender;
use wire::command::{CommandId, flag, key_positions};
use wire::slot::slot;

#[cfg(test)]
mod tests;

/// For how many milliseconds the markers may disagree with the polls.
const MISMATCH_TIMEOUT: u64 = 5000;
/// By how many milliseconds flushes in quick succession may be dated after the latest poll.
const MAX_FLUSH_DELAY: u64 = 1000;

/// What a primary has reported about itself.
#[derive(Clone, Default)]
pub(super) struct Poll {
    /// All writes up to this time are below `offset`.
    pub(super) time: u64,
    pub(super) offset: u64,
    pub(super) slots: Slots,
    /// It has a slot that is being migrated key by key.
    pub(super) is_open: bool,
    /// How many primaries it knows.
    pub(super) primaries: usize,
    /// See [`memory::in_use`](crate::memory::in_use).
    pub(super) memory: u64,
    /// The keys in all its databases at `offset`.
    pub(super) keys: u64,
    /// It is the first of its connection, so the writes up to it may be old when they arrive.
    pub(super) is_first: bool,
}

/// The next bytes of a stream, and the latest poll.
#[derive(Default)]
pub(super) struct Chunk {
    pub(super) bytes: Vec<u8>,
    /// The offset after each read, and its time.
    pub(super) arrivals: Vec<(u64, u64)>,
    pub(super) poll: Poll,
}

/// Why the log cannot continue.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Gap {
    #[error("slots have been migrated key by key")]
    KeyByKey,
    #[error("slots have a new owner, and the replication streams do not show how")]
    Ownership,
    #[error("a replication stream has the unknown command {0}")]
    Unknown(String),
    #[error("a replication stream is invalid")]
    Malformed(#[from] Malformed),
    #[error("the backlog of a new shard no longer shows which database it has selected")]
    Database,
    #[error("the system clock has been set back by {0}")]
    Clock(String),
    #[error("{0}")]
    Lost(String),
}

/// Asks for the position in the log that corresponds to a snapshot. It is dropped if there is none.
pub(super) struct Locate {
    pub(super) cursor: Cursor,
    pub(super) answer: Sender<Located>,
}

/// One shard's replication stream.
#[derive(Default)]
pub(super) struct Stream {
    pub(super) cursor: Cursor,
    pub(super) poll: Poll,
    pub(super) locate: Option<Locate>,
    /// The job whose GIVE it waits for.
    awaited: Option<String>,
    flush: Flush,
    /// The database that is selected before the first SELECT that has been read.
    initial_database: Option<u32>,
    /// The bytes after the cursor.
    buffer: SpillBuffer,
    arrivals: VecDeque<(u64, u64)>,
    /// A long transaction is not parsed again until the buffer has this length.
    needed: usize,
    /// The time of the last write.
    clock: u64,
    /// The time of the last poll that it has reached, and of the last that has also agreed.
    reached: u64,
    confirmed: u64,
    mismatch_since: Option<u64>,
}

/// Whether a stream's next command or transaction has a FLUSHALL, FLUSHDB or SWAPDB.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Flush {
    #[default]
    None,
    Waiting {
        arrival: u64,
        scope: Scope,
    },
    Released,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    Database,
    Server,
}

/// A command or transaction.
struct Unit {
    len: usize,
    /// What it flushes, if anything.
    flush: Option<Scope>,
}

/// What the streams write to.
#[derive(Default)]
pub(super) struct Log {
    /// The number of the segment that is being filled.
    pub(super) number: u64,
    pub(super) body: Body,
    pub(super) transfers: Vec<Transfer>,
    /// The time and name of each command in `body` that has emptied or replaced a database.
    pub(super) events: Vec<(u64, String)>,
    /// The latest time of any command.
    pub(super) latest: u64,
    /// The latest time of any command that was read from a backlog.
    pub(super) caught_up: u64,
}

/// Moves all streams on as far as the rules allow.
pub(super) fn advance(streams: &mut [&mut Stream], log: &mut Log) -> Result<(), Gap> {
    loop {
        let awaited: Vec<_> = streams.iter().filter_map(|stream| stream.awaited.clone()).collect();
        let owners = streams.iter().filter(|stream| stream.has_slots());
        let passed = owners.map(|stream| stream.reached).min().unwrap_or(0);
        let mut has_changed = false;
        for stream in streams.iter_mut() {
            let before = stream.progress();
            stream.advance(&awaited, passed, log)?;
            has_changed |= before != stream.progress();
        }
        if !has_changed && !release_flushes(streams, log) {
            break;
        }
    }
    // A stream that lags may still explain the mismatch.
    let running = || streams.iter().filter(|stream| stream.awaited.is_none());
    let owners = running().filter(|stream| stream.has_slots());
    let reached = owners.map(|stream| stream.reached).min().unwrap_or(u64::MAX);
    let mismatches = streams.iter().filter_map(|stream| stream.mismatch_since);
    let deadline = reached.min(latest_poll(streams));
    match mismatches.chain(log.transfers.iter().map(|transfer| transfer.time)).min() {
        Some(since) if since + MISMATCH_TIMEOUT < deadline || running().next().is_none() => {
            Err(Gap::Ownership)
        }
        _ => Ok(()),
    }
}

fn latest_poll(streams: &[&mut Stream]) -> u64 {
    streams.iter().map(|stream| stream.poll.time).max().unwrap_or(0)
}

/// Gives the waiting flushes one time, once no other stream can have an earlier write. Returns
/// whether there are any.
///
/// FLUSHALL goes last: it is sent to all shards, so another flush that waits with it is earlier.
fn release_flushes(streams: &mut [&mut Stream], log: &Log) -> bool {
    let waiting = streams.iter().filter_map(|stream| stream.waiting_flush());
    let Some(scope) = waiting.clone().map(|(_, scope)| scope).min() else { return false };
    let arrivals = waiting.filter(|(_, other)| *other == scope).map(|(arrival, _)| arrival);
    let arrival = arrivals.fold(0, u64::max);
    let lags = |stream: &Stream| stream.has_slots() && stream.reached < arrival;
    if streams.iter().any(|stream| !stream.is_waiting() && lags(stream)) {
        return false;
    }
    let has_room = log.latest < latest_poll(streams) + MAX_FLUSH_DELAY;
    let time = arrival.max(log.latest + u64::from(has_room));
    for stream in streams {
        if stream.waiting_flush().is_some_and(|(_, other)| other == scope) {
            stream.clock = stream.clock.max(time);
            stream.flush = Flush::Released;
        }
    }
    true
}

/// The time up to which the log has all writes of all slots, or 0.
pub(super) fn end<'s>(streams: impl Iterator<Item = &'s Stream>, log: &Log) -> u64 {
    let owners = streams.filter(|stream| stream.has_slots()).map(|stream| stream.confirmed);
    let end = owners.chain(log.transfers.iter().map(|transfer| transfer.time - 1)).min();
    // A restore to an earlier time would lack old writes that are dated by their arrival.
    end.filter(|end| *end >= log.caught_up).unwrap_or(0)
}

/// The first command or transaction, unless it is incomplete.
fn unit<'b>(bytes: &'b [u8], words: &mut Vec<&'b [u8]>) -> Result<Option<Unit>, Malformed> {
    let (mut unit, mut is_open) = (Unit { len: 0, flush: None }, false);
    while let Some(len) = command::parse(&bytes[unit.len..], words)? {
        unit.len += len;
        if command::is_flush(words) {
            let is_all = command::is(words, "flushall");
            unit.flush = unit.flush.max(Some(if is_all { Scope::Server } else { Scope::Database }));
        }
        is_open |= command::is(words, "multi");
        if !is_open || command::is(words, "exec") {
            return Ok(Some(unit));
        }
    }
    Ok(None)
}

/// The job and the slots of a marker of this kind (docs/internals/formats.md#slot-markers).
fn marker(words: &[&[u8]], kind: &str) -> Option<(String, Slots)> {
    let [_, text] = words else { return None };
    let job = str::from_utf8(text.strip_prefix(b"migration ")?).ok()?.strip_prefix(kind)?;
    let range = |text: &str| {
        let (first, last) = text.split_once('-')?;
        Some((first.parse().ok()?, last.parse().ok()?))
    };
    let ranges = job.split(',').skip(5).map(range).collect::<Option<_>>()?;
    let is_ping = words[0].eq_ignore_ascii_case(b"ping");
    Some((job.split(',').next()?.trim().into(), Slots::from_runs(ranges).filter(|_| is_ping)?))
}

impl Stream {
    pub(super) fn new(cursor: Cursor) -> Self {
        Stream { initial_database: cursor.database, cursor, ..Stream::default() }
    }

    /// Whether it waits for another stream, and needs no further bytes meanwhile.
    pub(super) fn is_waiting(&self) -> bool {
        self.awaited.is_some() || self.waiting_flush().is_some()
    }

    fn waiting_flush(&self) -> Option<(u64, Scope)> {
        match self.flush {
            Flush::Waiting { arrival, scope } => Some((arrival, scope)),
            Flush::None | Flush::Released => None,
        }
    }

    /// How many keys the shard has at the cursor, if that is known.
    pub(super) fn keys(&self) -> Option<u64> {
        let Stream { cursor, poll, .. } = self;
        (cursor.offset == poll.offset && cursor.slots == poll.slots).then_some(poll.keys)
    }

    fn has_slots(&self) -> bool {
        !self.cursor.slots.is_empty()
    }

    /// Changes whenever another stream may be able to continue.
    fn progress(&self) -> impl PartialEq + use<> {
        (self.cursor.offset, self.awaited.is_some(), self.reached)
    }

    /// Discards what has not been merged, which a new connection reads again.
    pub(super) fn restart(&mut self, cursor: Cursor) {
        let Stream { clock, reached, confirmed, .. } = *self;
        *self = Stream { cursor, clock, reached, confirmed, ..Stream::default() };
    }

    pub(super) fn receive(&mut self, chunk: Chunk) {
        self.buffer.extend_from_slice(&chunk.bytes);
        self.arrivals.extend(chunk.arrivals);
        self.poll = chunk.poll;
    }

    /// `passed`: all streams that own slots have been merged up to this time.
    fn advance(&mut self, awaited: &[String], passed: u64, log: &mut Log) -> Result<(), Gap> {
        if self.poll.is_open {
            return Err(Gap::KeyByKey);
        }
        let mut buffer = std::mem::take(&mut self.buffer);
        let polled = self.poll.offset.saturating_sub(self.cursor.offset) as usize;
        let committed = polled.max(end_of_give(&buffer, awaited));
        let (mut at, mut words, end) = (0, Vec::new(), committed.min(buffer.len()));
        while end == committed || end >= self.needed {
            // A restarted server sends newlines in place of the pub/sub messages that it has lost.
            let newlines =
                buffer[at..end.max(at)].iter().take_while(|byte| **byte == b'\n').count();
            at += self.pass(newlines, false);
            self.answer_locate(log);
            if !self.has_slots() {
                let (skipped, is_found) = self.find_take(&buffer[at..end], end == committed);
                at += self.pass(skipped, true);
                if !is_found {
                    break;
                }
            }
            let Some(Unit { len, flush }) = unit(&buffer[at..end], &mut words)? else {
                self.needed = 2 * (end - at);
                break;
            };
            let time = self.arrival(self.cursor.offset + len as u64);
            if !self.follow_marker(&words, [time, passed], log) {
                break;
            }
            if let Some(scope) = flush.filter(|_| self.flush != Flush::Released) {
                self.flush = Flush::Waiting { arrival: time, scope };
                break;
            }
            self.flush = Flush::None;
            let count = log.body.count;
            self.append(&buffer[at..at + len], &mut words, time, log)?;
            let is_marker = words.get(1).is_some_and(|text| text.starts_with(b"migration "));
            (at, self.needed) = (at + self.pass(len, is_marker || log.body.count > count), 0);
        }
        buffer.consume(at);
        self.buffer = buffer;
        if self.cursor.offset == self.poll.offset && self.poll.time > self.reached {
            self.reached = self.poll.time;
            let agrees = self.poll.slots == self.cursor.slots;
            self.confirmed = if agrees { self.reached } else { self.confirmed };
            self.mismatch_since = self.mismatch_since.or(Some(self.reached)).filter(|_| !agrees);
        }
        Ok(())
    }

    /// Moves the cursor past `len` bytes, and returns that length.
    fn pass(&mut self, len: usize, has_effect: bool) -> usize {
        self.cursor.offset += len as u64;
        self.cursor.idle_bytes = if has_effect { 0 } else { self.cursor.idle_bytes + len as u64 };
        len
    }

    fn answer_locate(&mut self, log: &Log) {
        let Cursor { offset, slots, .. } = &self.cursor;
        if let Some(Locate { cursor, answer }) =
            self.locate.take_if(|locate| locate.cursor.offset <= *offset)
            && (cursor.offset, &cursor.slots) == (*offset, slots)
        {
            let position = Position { segment: log.number, index: log.body.count };
            // The snapshot may have failed meanwhile.
            let _ = answer.send(Located { position, time: self.clock });
        }
    }

    /// When the stream reached this offset.
    fn arrival(&mut self, offset: u64) -> u64 {
        while self.arrivals.front().is_some_and(|(end, _)| *end < offset) {
            self.arrivals.pop_front();
        }
        self.arrivals.front().map_or(self.clock, |(_, time)| *time)
    }

    /// Returns false if the stream has to wait. A successor may repeat a marker.
    fn follow_marker(&mut self, words: &[&[u8]], [time, passed]: [u64; 2], log: &mut Log) -> bool {
        let own = &mut self.cursor.slots;
        if let Some((job, slots)) = marker(words, "give") {
            let slots = slots.without(&slots.without(own));
            *own = own.without(&slots);
            let transfer = Transfer { job, slots, time: time.max(self.clock) };
            if !transfer.slots.is_empty() {
                log.transfers.push(transfer);
            }
        } else if let Some((job, slots)) = marker(words, "take") {
            for transfer in log.transfers.iter_mut().filter(|transfer| transfer.job == job) {
                let left = transfer.slots.without(&slots);
                *own = own.union(&transfer.slots.without(&left));
                (transfer.slots, self.clock) = (left, self.clock.max(transfer.time));
            }
            log.transfers.retain(|transfer| !transfer.slots.is_empty());
            // A new shard's backlog may have the markers of migrations from before the log.
            self.awaited = (!slots.without(own).is_empty() && passed < time).then_some(job);
            self.mismatch_since = self.awaited.as_ref().map(|_| time);
        }
        self.awaited.is_none()
    }

    /// Adds the writes of a command or transaction to the log, all with the same time.
    fn append<'b>(
        &mut self,
        mut bytes: &'b [u8],
        words: &mut Vec<&'b [u8]>,
        arrival: u64,
        log: &mut Log,
    ) -> Result<(), Gap> {
        let (time, first) = (self.clock.max(arrival), log.body.count);
        while let Some(len) = command::parse(bytes, words)? {
            let raw;
            (raw, bytes) = bytes.split_at(len);
            let unknown = || Gap::Unknown(command::name(words));
            let spec = command::identify(words).ok_or_else(unknown)?;
            let Cursor { database, slots, .. } = &mut self.cursor;
            match spec.id {
                CommandId::Select => *database = Some(command::number(words, 1).ok_or(Malformed)?),
                CommandId::RestoreAsking => return Err(Gap::KeyByKey),
                // Scripts are replicated by their effects, unless an old server is told otherwise.
                CommandId::Eval | CommandId::Evalsha | CommandId::ClusterFlushslot => {
                    return Err(unknown());
                }
                CommandId::Trimslots => {}
                _ if !spec.flags.has(flag::WRITE) => {}
                _ => {
                    let key = key_positions(spec, words).first().map(|key| words[key.index]);
                    if key.is_some_and(|key| !slots.contains(slot(key))) {
                        continue;
                    }
                    if command::is_flush(words) {
                        log.events.push((time, command::name(words)));
                    }
                    let database = database.ok_or(Gap::Database)?;
                    log.body.push(time, database, key.is_none().then_some(slots), raw);
                }
            }
        }
        if log.body.count > first {
            (self.clock, log.latest) = (time, log.latest.max(time));
            if self.poll.is_first {
                log.caught_up = log.caught_up.max(time);
            }
        }
        Ok(())
    }

    /// How many bytes precede the first TAKE, or else can be skipped, and whether there is one.
    ///
    /// Only SELECT matters until then. The stream of a new shard may begin within a value, which
    /// may even look like commands, but then its end does not.
    fn find_take(&mut self, bytes: &[u8], is_complete: bool) -> (usize, bool) {
        let (mut at, mut words) = (0, Vec::new());
        while at < bytes.len() {
            match command::parse(&bytes[at..], &mut words) {
                Ok(Some(_)) if marker(&words, "take").is_some() => return (at, true),
                Ok(Some(len)) => {
                    if command::is(&words, "select") {
                        self.cursor.database = command::number(&words, 1);
                    }
                    at += len;
                }
                Ok(None) if !is_complete => break,
                Ok(None) | Err(Malformed) => {
                    self.cursor.database = self.initial_database;
                    at += 1 + bytes[at + 1..].iter().take_while(|byte| **byte != b'*').count();
                }
            }
        }
        (at, false)
    }
}

/// The end of the last GIVE that another stream waits for. Its TAKE proves that it is committed,
/// which no poll does if the primary has become a replica after giving away its last slots.
fn end_of_give(bytes: &[u8], awaited: &[String]) -> usize {
    let (mut at, mut end, mut words) = (0, 0, Vec::new());
    while let (false, Ok(Some(len))) =
        (awaited.is_empty(), command::parse(&bytes[at..], &mut words))
    {
        at += len;
        if marker(&words, "give").is_some_and(|(job, _)| awaited.contains(&job)) {
            end = at;
        }
    }
    end
}
