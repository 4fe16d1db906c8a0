//! What the source sends on a link: the copy of the slots, interleaved with the writes to the keys
//! that have been copied.

use super::link_command;
use machine::{ConnId, Instant, Out, Span};
use std::collections::VecDeque;
use store::aof::Encoder;
use store::keyspace::Keyspace;
use store::rdb::{Encoded, Piece};
use store::slot_copy::SlotCopy;
use store::snapshot::Records;
use wire::bus::SlotSet;
use wire::command::{self, Command};
use wire::number::parse_usize;
use wire::request::encode;

/// The copy pauses while this many of its bytes are not acknowledged.
const COPY_WINDOW: u64 = 4 << 20;
/// The most pieces of the copy in one event-loop iteration.
const MAX_STEPS: u32 = 32;
/// The cutover may begin when at most this many bytes are not acknowledged.
const CUTOVER_BACKLOG: u64 = 128 << 10;
/// Writers are throttled from this backlog on.
const THROTTLE_BACKLOG: u64 = 32 << 20;
/// And if the target has not caught up this long after it became ready.
const CATCH_UP_TIME: Span = Span::secs(2);
/// The most that throttled writers may add at once.
const MAX_CREDIT: i64 = 256 << 10;
/// Writers do not wait for a target that has acknowledged nothing for this long.
const STALL: Span = Span::millis(250);
/// The job fails at this backlog, not counting its largest command.
pub(crate) const MAX_BACKLOG: u64 = 256 << 20;

/// Data that waits for its turn on the link.
enum Item {
    Keys(Records),
    Commands(Vec<u8>),
}

/// How far a link has come.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Stage {
    Copying,
    /// All keys are in the queue or have been sent.
    Copied,
    /// The target has stored the copy and can take the slots, since this time.
    Ready(Instant),
    /// No more data follows.
    Ended,
    /// The target has been told to take the slots.
    Confirmed,
}

/// The sending side of a link.
pub(crate) struct Sender {
    copy: SlotCopy,
    encoder: Encoder,
    queue: VecDeque<Item>,
    stage: Stage,
    /// Bytes of the commands in `queue`.
    waiting: u64,
    /// Bytes passed to the connection, and how many of them the target's shard has committed.
    sent: u64,
    acknowledged: u64,
    /// When `acknowledged` last rose.
    progressed: Instant,
    /// For each unacknowledged piece of the copy, its end on the link and its length.
    in_flight: VecDeque<(u64, u64)>,
    in_flight_bytes: u64,
    /// The length of the largest command or piece.
    largest: u64,
    /// While writers are throttled, the bytes that they may still add: half of what is
    /// acknowledged.
    credit: Option<i64>,
}

/// The copy.
impl Sender {
    pub(super) fn new(slots: SlotSet, now: Instant) -> Self {
        Sender {
            copy: SlotCopy::new(slots),
            encoder: Encoder::for_migration(),
            queue: VecDeque::new(),
            stage: Stage::Copying,
            waiting: 0,
            sent: 0,
            acknowledged: 0,
            progressed: now,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            largest: 0,
            credit: None,
        }
    }

    /// For a target that has the complete copy from an earlier link.
    pub(super) fn ended(now: Instant) -> Self {
        Sender { stage: Stage::Ended, ..Sender::new(SlotSet::default(), now) }
    }

    /// Sends the queued commands, and up to `units` pieces of the copy.
    pub(super) fn send(
        &mut self,
        conn: ConnId,
        keyspace: &mut Keyspace,
        units: u32,
        out: &mut Out,
    ) {
        let mut steps = units.min(MAX_STEPS);
        loop {
            if self.stage == Stage::Copying && self.copy.remaining() == 0 {
                self.stage = Stage::Copied;
                self.push_control(&[link_command::COPIED]);
            }
            if let Some(Item::Commands(bytes)) =
                self.queue.pop_front_if(|it| matches!(it, Item::Commands(_)))
            {
                (self.waiting, self.sent) =
                    (self.waiting - bytes.len() as u64, self.sent + bytes.len() as u64);
                out.queue_owned(conn, bytes);
            } else if self.in_flight_bytes >= COPY_WINDOW
                || self.queue.is_empty() && self.is_copied()
            {
                return;
            } else if steps == 0 {
                return out.more_work(50);
            } else {
                steps -= 1;
                self.send_piece(conn, keyspace, out);
            }
        }
    }

    fn send_piece(&mut self, conn: ConnId, keyspace: &mut Keyspace, out: &mut Out) {
        let records = match self.queue.pop_front() {
            Some(Item::Keys(records)) => records,
            _ => self.copy.advance(keyspace),
        };
        let mut piece = Encoded::default();
        match self.encoder.records(&records, &mut piece) {
            true => keyspace.snapshot().discard(records),
            false => self.queue.push_front(Item::Keys(records)),
        }
        let len = piece.len() as u64;
        if len > 0 {
            (self.sent, self.in_flight_bytes) = (self.sent + len, self.in_flight_bytes + len);
            self.largest = self.largest.max(len);
            self.in_flight.push_back((self.sent, len));
        }
        for part in piece {
            match part {
                Piece::Own(bytes) => out.queue_owned(conn, bytes),
                Piece::Shared(page) => {
                    out.queue_shared(conn, page.bytes, page.start..page.start + page.len)
                }
            }
        }
    }

    /// Drops what has not been sent. It may hold the last reference to a large collection.
    pub(super) fn discard(self, keyspace: &mut Keyspace) {
        for item in self.queue {
            if let Item::Keys(records) = item {
                keyspace.snapshot().discard(records);
            }
        }
    }

    pub(crate) fn is_copied(&self) -> bool {
        self.stage >= Stage::Copied
    }

    /// Whether commands with several keys need [`Sender::prepare`].
    pub(crate) fn is_within_slot(&self) -> bool {
        self.copy.is_within_slot()
    }
}

/// Forwarding writes.
impl Sender {
    /// Before a command writes several keys, makes sure that the target has all or none of them.
    pub(crate) fn prepare(&mut self, keyspace: &Keyspace, spec: &'static Command, args: &[&[u8]]) {
        let records = self.copy.gather(keyspace, &keys_of(spec, args).collect::<Vec<_>>());
        if !records.is_empty() {
            self.queue.push_back(Item::Keys(records));
        }
    }

    /// Forwards the encoded effects of a command, and the `request` itself if it is one of them.
    pub(crate) fn forward(
        &mut self,
        keyspace: &Keyspace,
        mut effects: &[u8],
        request: Option<&[&[u8]]>,
    ) {
        let mut args = Vec::new();
        while let Some(rest) = split_command(effects, &mut args) {
            self.forward_command(keyspace, &args);
            effects = rest;
        }
        request.into_iter().for_each(|args| self.forward_command(keyspace, args));
    }

    fn forward_command(&mut self, keyspace: &Keyspace, args: &[&[u8]]) {
        let Some(spec) = args.first().and_then(|name| command::lookup(name)) else { return };
        let spec = args.get(1).and_then(|word| command::lookup_sub(spec, word)).unwrap_or(spec);
        if self.stage < Stage::Ended
            && keys_of(spec, args).any(|key| self.copy.covers(keyspace, key))
        {
            let len = self.push(args) as i64;
            self.credit = self.credit.map(|credit| (credit - len).max(-MAX_CREDIT));
        }
    }

    /// Appends a command to the queue, and returns its length.
    fn push(&mut self, args: &[&[u8]]) -> u64 {
        if !matches!(self.queue.back(), Some(Item::Commands(bytes)) if bytes.len() < 1 << 20) {
            self.queue.push_back(Item::Commands(Vec::new()));
        }
        let Some(Item::Commands(bytes)) = self.queue.back_mut() else { return 0 };
        let before = bytes.len();
        encode(args, bytes);
        let len = (bytes.len() - before) as u64;
        (self.waiting, self.largest) = (self.waiting + len, self.largest.max(len));
        len
    }

    fn push_control(&mut self, words: &[&[u8]]) {
        self.push(&[&[b"CLUSTER", &b"SYNCSLOTS"[..]], words].concat());
    }
}

/// Flow control and the cutover.
impl Sender {
    /// Bytes that the target has not acknowledged.
    pub(crate) fn backlog(&self) -> u64 {
        self.sent - self.acknowledged + self.waiting
    }

    /// Bytes that the queue holds.
    pub(super) fn waiting(&self) -> u64 {
        self.waiting
    }

    pub(crate) fn has_overflowed(&self) -> bool {
        self.backlog() > MAX_BACKLOG + self.largest
    }

    pub(super) fn acknowledge(&mut self, offset: u64, now: Instant) {
        let added = offset.min(self.sent).saturating_sub(self.acknowledged);
        if added > 0 {
            (self.acknowledged, self.progressed) = (self.acknowledged + added, now);
            self.credit = self.credit.map(|credit| (credit + added as i64 / 2).min(MAX_CREDIT));
        }
        while let Some((_, len)) = self.in_flight.pop_front_if(|(end, _)| *end <= offset) {
            self.in_flight_bytes -= len;
        }
    }

    pub(super) fn on_ready(&mut self, now: Instant) {
        if self.stage == Stage::Copied {
            self.stage = Stage::Ready(now);
        }
    }

    /// Whether writers to the slots have to wait for the target.
    pub(crate) fn throttles(&mut self, now: Instant) -> bool {
        let is_late = matches!(self.stage, Stage::Ready(since) if now.since(since) > CATCH_UP_TIME);
        if is_late || self.backlog() > THROTTLE_BACKLOG {
            self.credit.get_or_insert(MAX_CREDIT);
        }
        self.credit.is_some_and(|credit| credit <= 0)
            && self.backlog() > CUTOVER_BACKLOG / 2
            && now.since(self.progressed) < STALL
    }

    /// Whether the target is so close behind that a pause would be short.
    pub(crate) fn may_cut_over(&self) -> bool {
        let has_keys = self.queue.iter().any(|item| matches!(item, Item::Keys(_)));
        matches!(self.stage, Stage::Ready(_)) && self.backlog() <= CUTOVER_BACKLOG && !has_keys
    }

    /// Asks for an acknowledgement. Returns the offset to wait for, if no keys are in the queue.
    pub(crate) fn request_ack(&mut self) -> u64 {
        self.push_control(&[link_command::ACK]);
        self.sent + self.waiting
    }

    pub(crate) fn is_acknowledged(&self, offset: u64) -> bool {
        self.acknowledged >= offset
    }

    /// Ends the data after GIVE. With `epoch`, GIVE is committed, and the target may take the
    /// slots.
    pub(crate) fn end(&mut self, epoch: Option<u64>) {
        if self.is_copied() && self.stage < Stage::Ended {
            self.stage = Stage::Ended;
            self.push_control(&[link_command::LAST]);
        }
        if let Some(epoch) = epoch.filter(|_| self.stage == Stage::Ended) {
            self.stage = Stage::Confirmed;
            self.push_control(&[link_command::GIVEN, epoch.to_string().as_bytes()]);
        }
    }
}

fn keys_of<'a>(spec: &'static Command, args: &'a [&'a [u8]]) -> impl Iterator<Item = &'a [u8]> {
    command::key_positions(spec, args).into_iter().filter_map(|key| args.get(key.index).copied())
}

/// Reads the first command that this node has encoded in `bytes`, and returns the rest.
fn split_command<'a>(mut bytes: &'a [u8], args: &mut Vec<&'a [u8]>) -> Option<&'a [u8]> {
    let header = |bytes: &mut &'a [u8]| {
        let (line, length) = client::line(bytes, usize::MAX).ok()??;
        *bytes = &bytes[length..];
        parse_usize(line.get(1..)?)
    };
    args.clear();
    for _ in 0..header(&mut bytes)? {
        let len = header(&mut bytes)?;
        args.push(bytes.get(..len)?);
        bytes = bytes.get(len + 2..)?;
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::Stopwatch;

    /// Writers want 300 KB per millisecond, and the target applies 100 KB.
    #[test]
    fn a_target_that_is_slower_than_the_writers_catches_up_in_short_waits() {
        let (mut keyspace, mut out) =
            (Keyspace::new(1, true, [1; 16]), Out::new(Stopwatch::Virtual(0)));
        let mut sender = Sender::new([wire::slot::slot(b"k")].into_iter().collect(), Instant(0));
        sender.send(ConnId(0), &mut keyspace, 1, &mut out);
        sender.on_ready(Instant(0));
        let (value, mut wait) = (vec![b'v'; 300_000], 0);
        let caught_up = (1..5000).find(|millis| {
            let now = Instant(0) + Span::millis(*millis);
            wait = if sender.throttles(now) { wait + 1 } else { 0 };
            assert!(wait < 10 && sender.backlog() < THROTTLE_BACKLOG + (1 << 20));
            if wait == 0 {
                sender.forward(&keyspace, b"", Some(&[b"SET", b"k", &value]));
            }
            sender.send(ConnId(0), &mut keyspace, 0, &mut out);
            sender.acknowledge(sender.acknowledged + 100_000, now);
            sender.may_cut_over()
        });
        assert!(caught_up.is_some());
    }
}
