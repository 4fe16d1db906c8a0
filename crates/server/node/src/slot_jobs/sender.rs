//! What the source sends on a link: the copy of the slots, interleaved with the writes to the keys
//! that have been copied.

use super::link_command;
use machine::{ConnId, Instant, Out, Span};
use std::collections::{BTreeSet, VecDeque};
use store::aof::Encoder;
use store::functions::{self, Functions};
use store::indexes::Definitions;
use store::keyspace::Keyspace;
use store::rdb::{Encoded, Piece, payload};
use store::slot_copy::SlotCopy;
use store::snapshot::Records;
use store::table::Hash;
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
/// Writers do not wait for a target that has acknowledged nothing for this long. For one that has
/// resumed after such a stall, they wait longer.
const MIN_STALL: Span = Span::millis(250);
const MAX_STALL: Span = Span::secs(5);
/// Writers wait regardless of their credit at this backlog. It builds up behind a large value.
const STOP_BACKLOG: u64 = 128 << 20;
/// The job fails at this backlog, not counting its largest command. It takes a stalled target.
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
    /// The hashes of the keys that `queue` has yet to copy, and of those that commands behind them
    /// write. Commands on other keys do not wait for the copy of a large value.
    delayed_keys: BTreeSet<Hash>,
    stage: Stage,
    /// Bytes of the commands in `queue`.
    waiting: u64,
    /// Bytes passed to the connection, and how many of them the target's shard has committed.
    sent: u64,
    acknowledged: u64,
    /// When `acknowledged` last rose.
    progressed: Instant,
    /// How long after that writers wait for the target.
    max_stall: Span,
    /// For each unacknowledged piece of the copy, its end on the link and its length.
    in_flight: VecDeque<(u64, u64)>,
    in_flight_bytes: u64,
    /// The length of the largest command or piece.
    largest: u64,
    /// While writers are throttled, the bytes that they may still add: half of what is
    /// acknowledged.
    credit: Option<i64>,
    /// The target has not been sent the script cache.
    needs_scripts: bool,
    /// The function libraries that the target has been sent, if any.
    sent_libraries: Option<functions::Version>,
    /// The same for the definitions of the search indexes.
    sent_indexes: Option<Definitions>,
}

/// The copy.
impl Sender {
    pub(super) fn new(slots: SlotSet, now: Instant) -> Self {
        Sender {
            copy: SlotCopy::new(slots),
            encoder: Encoder::for_migration(),
            queue: VecDeque::new(),
            delayed_keys: BTreeSet::new(),
            stage: Stage::Copying,
            waiting: 0,
            sent: 0,
            acknowledged: 0,
            progressed: now,
            max_stall: MIN_STALL,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            largest: 0,
            credit: None,
            needs_scripts: true,
            sent_libraries: None,
            sent_indexes: None,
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
                self.queue.pop_front_if(|item| matches!(item, Item::Commands(_)))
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
        let (records, is_new) = match self.queue.pop_front() {
            Some(Item::Keys(records)) => (records, false),
            _ => (self.copy.advance(keyspace), true),
        };
        let mut piece = Encoded::default();
        if self.encoder.records(&records, &mut piece) {
            keyspace.snapshot().discard(records);
            if self.first_keys().is_none() {
                self.delayed_keys.clear();
            }
        } else {
            if is_new {
                self.delay_keys(&records, keyspace);
            }
            self.queue.push_front(Item::Keys(records));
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

    fn delay_keys(&mut self, records: &Records, keyspace: &Keyspace) {
        self.delayed_keys.extend(records.iter().map(|record| keyspace.hash(record.key)));
    }

    /// The position of the first keys in the queue.
    fn first_keys(&self) -> Option<usize> {
        self.queue.iter().position(|item| matches!(item, Item::Keys(_)))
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
            self.delay_keys(&records, keyspace);
            self.queue.push_back(Item::Keys(records));
        }
    }

    /// Forwards the encoded effects of a command, and the `request` itself if it is one of them.
    pub(crate) fn forward(
        &mut self,
        keyspace: &Keyspace,
        mut db: u32,
        mut effects: &[u8],
        request: Option<&[&[u8]]>,
    ) {
        let mut args = Vec::new();
        while let Some(rest) = split_command(effects, &mut args) {
            match args[..] {
                [b"SELECT", number] => db = parse_usize(number).map_or(db, |index| index as u32),
                _ => self.forward_command(keyspace, db, &args),
            }
            effects = rest;
        }
        if let Some(args) = request {
            self.forward_command(keyspace, db, args);
        }
    }

    /// Replaces the target's copy of keys that an undo has restored.
    pub(super) fn resend(&mut self, keyspace: &Keyspace, keys: &BTreeSet<(u32, Vec<u8>)>) {
        let mut records = Records::default();
        for (db, key) in keys {
            if self.copy.covers(keyspace, key) {
                self.forward_command(keyspace, *db, &[b"DEL", key]);
                SlotCopy::copy_again(keyspace, *db, key, &mut records);
            }
        }
        if !records.is_empty() {
            self.delay_keys(&records, keyspace);
            self.queue.push_back(Item::Keys(records));
        }
    }

    /// Whether the caller has to forward the whole script cache. True once for each link.
    pub(crate) fn take_need_for_scripts(&mut self) -> bool {
        std::mem::take(&mut self.needs_scripts)
    }

    /// Sends the function libraries, unless the target has been sent the same.
    pub(crate) fn forward_libraries(&mut self, libraries: &Functions) {
        let sent = self.sent_libraries.as_ref();
        let is_current = sent.map_or(libraries.is_empty(), |sent| libraries.is(sent));
        if !is_current && self.stage < Stage::Ended {
            self.sent_libraries = Some(libraries.version());
            self.push_control(&[link_command::LIBRARIES, &payload::encode_functions(libraries)]);
        }
    }

    /// Sends the definitions of the search indexes, unless the target has been sent the same.
    pub(crate) fn forward_indexes(&mut self, definitions: &Definitions) {
        let sent = self.sent_indexes.as_ref();
        let is_current = sent.map_or(definitions.is_empty(), |sent| definitions.is_same(sent));
        if !is_current && self.stage < Stage::Ended {
            self.sent_indexes = Some(definitions.clone());
            let commands = Vec::from_iter(definitions.commands().map(|(_, command)| command));
            let words =
                [link_command::INDEXES].into_iter().chain(commands.iter().map(Vec::as_slice));
            self.push_control(&Vec::from_iter(words));
        }
    }

    /// Forwards a note about a script.
    pub(crate) fn forward_note(&mut self, note: &str) {
        if self.stage < Stage::Ended {
            self.insert(self.queue.len(), 0, &[b"PING", note.as_bytes()]);
        }
    }

    fn forward_command(&mut self, keyspace: &Keyspace, db: u32, args: &[&[u8]]) {
        let Some(spec) = args.first().and_then(|name| command::lookup(name)) else { return };
        let spec = args.get(1).and_then(|word| command::lookup_sub(spec, word)).unwrap_or(spec);
        if self.stage < Stage::Ended
            && keys_of(spec, args).any(|key| self.copy.covers(keyspace, key))
        {
            let at = self.position_for(keys_of(spec, args).map(|key| keyspace.hash(key)));
            let len = self.insert(at, db, args) as i64;
            self.credit = self.credit.map(|credit| (credit - len).max(-MAX_CREDIT));
        }
    }

    /// Where in the queue a command on the keys with these hashes belongs.
    fn position_for(&mut self, hashes: impl Iterator<Item = Hash>) -> usize {
        if self.delayed_keys.is_empty() {
            return self.queue.len();
        }
        let hashes: Vec<Hash> = hashes.collect();
        if hashes.iter().any(|hash| self.delayed_keys.contains(hash)) {
            self.delayed_keys.extend(hashes);
            return self.queue.len();
        }
        self.first_keys().unwrap_or(self.queue.len())
    }

    /// Adds a command before position `at` of the queue, and returns its length. The link is in
    /// database 0 between any two items, because they can overtake each other.
    fn insert(&mut self, at: usize, db: u32, args: &[&[u8]]) -> u64 {
        let has_room = |item: &Item| matches!(item, Item::Commands(bytes) if bytes.len() < 1 << 20);
        let at = at.checked_sub(1).filter(|at| has_room(&self.queue[*at])).unwrap_or_else(|| {
            self.queue.insert(at, Item::Commands(Vec::new()));
            at
        });
        let Item::Commands(bytes) = &mut self.queue[at] else { return 0 };
        let before = bytes.len();
        let select = |to: u32, bytes: &mut Vec<u8>| {
            if db != 0 {
                encode(&["SELECT", &to.to_string()], bytes);
            }
        };
        select(db, bytes);
        encode(args, bytes);
        select(0, bytes);
        let len = (bytes.len() - before) as u64;
        (self.waiting, self.largest) = (self.waiting + len, self.largest.max(len));
        len
    }

    fn push_control(&mut self, words: &[&[u8]]) {
        self.insert(self.queue.len(), 0, &[&[b"CLUSTER", &b"SYNCSLOTS"[..]], words].concat());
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
            if self.is_out_of_credit() {
                let stall = Span(now.since(self.progressed).0.saturating_mul(2));
                self.max_stall = stall.clamp(self.max_stall, MAX_STALL);
            }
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
        self.is_out_of_credit() && now.since(self.progressed) < self.max_stall
    }

    fn is_out_of_credit(&self) -> bool {
        self.credit.is_some_and(|credit| credit <= 0 || self.backlog() > STOP_BACKLOG)
            && self.backlog() > CUTOVER_BACKLOG / 2
    }

    /// Whether the target is so close behind that a pause would be short.
    pub(crate) fn may_cut_over(&self) -> bool {
        let has_keys = self.first_keys().is_some();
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
        let (line, length) = connector::line(bytes, usize::MAX).ok()??;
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
    use store::keyspace::DbSlot;
    use store::value::{BigString, NewEntryValue};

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
                sender.forward(&keyspace, 0, b"", Some(&[b"SET", b"k", &value]));
            }
            sender.send(ConnId(0), &mut keyspace, 0, &mut out);
            sender.acknowledge(sender.acknowledged + 100_000, now);
            sender.may_cut_over()
        });
        assert!(caught_up.is_some());
    }

    /// A source whose link sends to nowhere.
    struct Source {
        sender: Sender,
        keyspace: Keyspace,
        out: Out,
    }

    impl Source {
        /// With a string `{k}large` of this many MiB.
        fn new(mebibytes: usize) -> Self {
            let (mut keyspace, slot) = (Keyspace::new(1, true, [1; 16]), wire::slot::slot(b"k"));
            let value = BigString::Shared(vec![0; mebibytes << 20].into());
            let (hash, key) = (keyspace.hash(b"{k}large"), b"{k}large");
            keyspace.edit(DbSlot::new(0, slot), hash, key).put(NewEntryValue::Big(value), None);
            let sender = Sender::new([slot].into_iter().collect(), Instant(0));
            Source { sender, keyspace, out: Out::new(Stopwatch::Virtual(0)) }
        }

        /// Returns the first bytes of each part of the output.
        fn send(&mut self) -> Vec<String> {
            self.sender.send(ConnId(0), &mut self.keyspace, MAX_STEPS, &mut self.out);
            let (len, (output, pool)) = (self.out.queued(ConnId(0)), self.out.output_of(ConnId(0)));
            let start = |part: &[u8]| String::from_utf8_lossy(&part[..part.len().min(200)]).into();
            let parts = output.writable().map(start).collect();
            output.advance(len, pool);
            parts
        }

        /// Runs until the cutover. In each millisecond, writers want to append 500 KB to `key`, and
        /// the target applies `rate` bytes. Returns the writers' longest wait, in milliseconds.
        fn migrate(mut self, key: &[u8], rate: impl Fn(u64) -> u64) -> u64 {
            let (value, mut wait, mut longest) = (vec![b'v'; 500_000], 0, 0);
            for millis in 0..100_000 {
                let now = Instant(0) + Span::millis(millis);
                self.send();
                let sender = &mut self.sender;
                sender.acknowledge(sender.acknowledged + rate(millis), now);
                if sender.queue.is_empty() {
                    sender.on_ready(now);
                }
                if sender.may_cut_over() {
                    return longest;
                }
                wait = if sender.throttles(now) { wait + 1 } else { 0 };
                longest = wait.max(longest);
                if wait == 0 {
                    sender.forward(&self.keyspace, 0, b"", Some(&[b"APPEND", key, &value]));
                }
                assert!(!sender.has_overflowed(), "after {millis} ms");
            }
            panic!("the target does not catch up");
        }
    }

    #[test]
    fn writes_do_not_fail_the_copy_of_a_large_value() {
        assert!(Source::new(600).migrate(b"{k}other", |_| 500_000) < 10);
        Source::new(600).migrate(b"{k}large", |_| 500_000);
    }

    #[test]
    fn a_target_that_stalls_most_of_the_time_catches_up() {
        Source::new(1).migrate(b"{k}other", |millis| if millis % 500 < 450 { 0 } else { 500_000 });
    }

    #[test]
    fn only_commands_that_do_not_depend_on_a_large_value_overtake_it() {
        let mut source = Source::new(20);
        source.send();
        for line in
            ["SET {k}a 1", "RENAME {k}large {k}b", "DEL {k}c {k}b", "SET {k}c 1", "DEL {k}a"]
        {
            let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            source.sender.forward(&source.keyspace, 0, b"", Some(&args));
        }
        let words = |parts: Vec<String>| -> Vec<String> {
            let words = parts.iter().flat_map(|part| part.lines());
            words
                .filter(|word| word.starts_with("{k}") && *word != "{k}large")
                .map(Into::into)
                .collect()
        };
        assert_eq!(words(source.send()), ["{k}a", "{k}a"]);
        let mut later = Vec::new();
        while !source.sender.queue.is_empty() {
            source.sender.acknowledge(u64::MAX >> 1, Instant(0));
            later.extend(words(source.send()));
        }
        assert_eq!(later, ["{k}b", "{k}c", "{k}b", "{k}c"]);
    }
}
