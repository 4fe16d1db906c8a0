//! The latest pub/sub messages of a replica set, with which a proxy continues its subscribers on
//! the next primary. See docs/internals/exactly-once.md.
//!
//! The primary and its replicas give each message the same position: the one after that of the
//! previous message. Each primary begins at a random position. So a server that has a subscriber's
//! position also has the messages that have led to it.

use machine::{Instant, Span};
use session::Topic;
use std::collections::VecDeque;
use wire::number::parse_u64;

/// The most bytes that are kept.
const MAX_BYTES: usize = 2 << 20;
/// What an entry takes in addition to its channel and message.
const ENTRY_OVERHEAD: usize = 64;
/// After this many bytes, idle subscribers are sent the position, before theirs is dropped.
const REFRESH_BYTES: usize = MAX_BYTES / 4;
/// How long a primary keeps the history without a subscriber. A proxy gives up long before that.
const LIFETIME: Span = Span::secs(60);

/// A message, or a step to another position if it has no topic.
struct Entry {
    position: u64,
    topic: Option<Topic>,
    channel_len: u32,
    /// The channel and the message.
    bytes: Box<[u8]>,
}

impl Entry {
    /// Appends the line `POSITION KIND CHANNEL_LENGTH LENGTH`, and that many bytes.
    fn encode(&self, into: &mut Vec<u8>) {
        let kind = match self.topic {
            None => 0,
            Some(Topic::Shard) => 2,
            Some(_) => 1,
        };
        let (position, channel_len, len) = (self.position, self.channel_len, self.bytes.len());
        into.extend_from_slice(format!("{position} {kind} {channel_len} {len}\n").as_bytes());
        into.extend_from_slice(&self.bytes);
    }

    /// Removes the first entry from `text`, unless there is no valid one.
    fn take(text: &mut &[u8]) -> Option<Entry> {
        let [position, kind, channel_len, len] = take_numbers(text)?;
        let topic = *[None, Some(Topic::Channel), Some(Topic::Shard)].get(kind as usize)?;
        let channel_len = u32::try_from(channel_len).ok().filter(|_| channel_len <= len)?;
        let bytes = text.split_off(..len as usize)?.into();
        Some(Entry { position, topic, channel_len, bytes })
    }
}

/// Removes a line of numbers from `text`. A greater number than 63 bits hold might overflow.
fn take_numbers<const N: usize>(text: &mut &[u8]) -> Option<[u64; N]> {
    let mut parts = text.splitn(2, |byte| *byte == b'\n');
    let words = parts.next()?.split(|byte| *byte == b' ');
    *text = parts.next().unwrap_or_default();
    let numbers = words.map(|word| parse_u64(word).filter(|number| number >> 63 == 0));
    numbers.collect::<Option<Vec<u64>>>()?.try_into().ok()
}

/// Whether a primary should keep the history.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Demand {
    Subscribers,
    /// Subscribers may be on their way from the previous primary.
    NoSubscriber,
    /// It cannot commit messages, and has to deliver them without.
    Impossible,
}

/// The messages, oldest first.
#[derive(Default)]
pub(crate) struct MessageHistory {
    /// The position before the first entry. 0: no history is kept.
    start: u64,
    entries: VecDeque<Entry>,
    bytes: usize,
    is_own: bool,
    /// How often a replica had come online when the position was last sent to the replicas.
    joins: u64,
    /// The messages, and their bytes, since the subscribers were last sent the position.
    unannounced: (usize, usize),
    has_new_note: bool,
    unused_since: Option<Instant>,
}

/// Reading.
impl MessageHistory {
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.start != 0
    }

    /// Whether this server has set the position since it became the primary.
    #[inline]
    pub(crate) fn is_own(&self) -> bool {
        self.is_own
    }

    /// The memory of the entries.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The position of the latest message, or 0.
    pub(crate) fn position(&self) -> u64 {
        self.entries.back().map_or(self.start, |entry| entry.position)
    }

    /// The topic, channel and text of each message after this position, if the history has it.
    pub(crate) fn after(
        &self,
        position: u64,
    ) -> Option<impl Iterator<Item = (Topic, &[u8], &[u8])>> {
        let found = self.entries.iter().rposition(|entry| entry.position == position);
        let is_start = self.is_on() && position == self.start;
        let first = found.map(|index| index + 1).or(is_start.then_some(0))?;
        Some(self.entries.range(first..).filter_map(|entry| {
            let (channel, message) = entry.bytes.split_at(entry.channel_len as usize);
            Some((entry.topic?, channel, message))
        }))
    }
}

/// Changes.
impl MessageHistory {
    /// Adds a message that is in the replication stream, if a history is kept.
    pub(crate) fn push(&mut self, topic: Topic, channel: &[u8], message: &[u8]) {
        if !self.is_on() {
            return;
        }
        let (position, len) = (self.position() + 1, channel.len() + message.len());
        self.unannounced = (self.unannounced.0 + 1, self.unannounced.1 + len + ENTRY_OVERHEAD);
        if len > MAX_BYTES {
            return self.restart_at(position);
        }
        let (channel_len, bytes) = (channel.len() as u32, [channel, message].concat().into());
        self.add(Entry { position, topic: Some(topic), channel_len, bytes });
    }

    fn add(&mut self, entry: Entry) {
        self.bytes += entry.bytes.len() + ENTRY_OVERHEAD;
        self.entries.push_back(entry);
        while self.bytes > MAX_BYTES
            && let Some(oldest) = self.entries.pop_front()
        {
            self.bytes -= oldest.bytes.len() + ENTRY_OVERHEAD;
            self.start = oldest.position;
        }
    }

    fn restart_at(&mut self, position: u64) {
        (self.start, self.entries, self.bytes) = (position, VecDeque::new(), 0);
    }

    /// The messages so far are kept only if they have led to the position `previous`.
    fn step(&mut self, previous: u64, next: u64) {
        if !self.is_on() || self.position() != previous || next == 0 {
            self.restart_at(next);
        } else if next != previous {
            self.add(Entry { position: next, topic: None, channel_len: 0, bytes: Box::default() });
        }
    }

    /// Applies the primary's note: `PREVIOUS NEXT`, which sets the position. After a replica has
    /// come online, a copy of the history follows that line.
    pub(crate) fn apply_note(&mut self, mut text: &[u8]) {
        let [previous, next] = take_numbers(&mut text).unwrap_or_default();
        if !text.is_empty() && self.replace_with_copy(text).is_none() {
            self.restart_at(0);
        }
        self.step(previous, next);
        self.on_role_change();
    }

    /// Appends a line with the position before the first entry, and the entries.
    fn encode_copy(&self, into: &mut Vec<u8>) {
        into.extend_from_slice(format!("\n{}\n", self.start).as_bytes());
        self.entries.iter().for_each(|entry| entry.encode(into));
    }

    fn replace_with_copy(&mut self, mut copy: &[u8]) -> Option<()> {
        let [start] = take_numbers(&mut copy)?;
        self.restart_at(start);
        while !copy.is_empty() {
            self.add(Entry::take(&mut copy)?);
        }
        Some(())
    }

    /// Another primary may have continued from the current position.
    pub(crate) fn on_role_change(&mut self) {
        (self.is_own, self.unused_since) = (false, None);
    }
}

/// The primary.
impl MessageHistory {
    /// Begins, continues or ends the history. Returns the argument of a PING for the replicas, if
    /// they need one. `joins` counts how often a replica has come online.
    pub(crate) fn lead(
        &mut self,
        (demand, joins): (Demand, u64),
        random: impl FnOnce() -> u64,
        now: Instant,
    ) -> Option<Vec<u8>> {
        let previous = self.position();
        self.unused_since =
            (demand == Demand::NoSubscriber).then(|| self.unused_since.unwrap_or(now));
        let is_kept = match demand {
            Demand::Subscribers => true,
            Demand::NoSubscriber => {
                self.is_on() && self.unused_since.is_some_and(|since| now.since(since) < LIFETIME)
            }
            Demand::Impossible => false,
        };
        let next = match (is_kept, self.is_own && self.is_on() == is_kept) {
            // Also at the start of a term: a replica may have a history that this server has lost.
            (false, false) => 0,
            (true, false) => (random() >> 2).max(1),
            (true, true) if joins != self.joins => previous,
            (_, true) => return None,
        };
        let mut note = format!("{previous} {next}").into_bytes();
        // A replica that has just come online may be elected before a subscriber has got a position
        // from this primary.
        if joins != self.joins && next != 0 && !self.entries.is_empty() {
            self.encode_copy(&mut note);
        }
        self.step(previous, next);
        (self.is_own, self.joins, self.has_new_note) = (true, joins, true);
        Some(note)
    }

    /// Whether this many subscribers should be sent the position now: after each note, and
    /// otherwise at the cost of at most one write for each message.
    pub(crate) fn take_refresh(&mut self, subscribers: usize) -> bool {
        let (messages, bytes) = self.unannounced;
        let is_due = self.has_new_note || bytes >= REFRESH_BYTES && messages >= subscribers;
        if is_due {
            (self.unannounced, self.has_new_note) = ((0, 0), false);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant(1);
    /// A note with a copy of the history.
    const COPY: &[u8] = b"501 501\n100\n101 1 4 8\nnewsa\n1 500 0 0 0\n501 2 0 1\nb";

    /// Lets a primary with a subscriber begin at `position`, and its replicas follow.
    fn lead(primary: &mut MessageHistory, position: u64, replicas: &mut [&mut MessageHistory]) {
        let note = primary.lead((Demand::Subscribers, 1), || position << 2, NOW).expect("a note");
        for replica in replicas {
            replica.apply_note(&note);
        }
    }

    fn publish(text: &str, servers: &mut [&mut MessageHistory]) {
        for server in servers {
            server.push(Topic::Channel, b"news", text.as_bytes());
        }
    }

    fn after(history: &MessageHistory, position: u64) -> Option<String> {
        Some(history.after(position)?.map(|(.., text)| String::from_utf8_lossy(text)).collect())
    }

    #[test]
    fn a_successor_has_the_messages_after_each_position_of_its_own_past() {
        let [old, new, late] = &mut <[MessageHistory; 3]>::default();
        publish("unkept", &mut [old, new]);
        lead(old, 100, &mut [new]);
        publish("a", &mut [old, new, late]);
        publish("lost", &mut [old]);
        lead(new, 500, &mut [late]);
        publish("b", &mut [new, late]);
        let missed = [0, 100, 101, 102, 501].map(|position| after(new, position));
        assert_eq!(
            missed,
            [None, Some("ab"), Some("b"), None, Some("")].map(|own| own.map(Into::into))
        );
        assert_eq!([after(late, 101), after(late, 102)], [Some("b".into()), None]);
    }

    #[test]
    fn a_replica_that_comes_online_gets_the_messages_of_earlier_terms() {
        let [old, new, resynced] = &mut <[MessageHistory; 3]>::default();
        lead(old, 100, &mut [new]);
        publish("a\n1 ", &mut [old, new]);
        lead(new, 500, &mut []);
        new.push(Topic::Shard, b"", b"b");
        let note = new.lead((Demand::NoSubscriber, 2), || 0, NOW).expect("a note");
        assert_eq!(note, COPY);
        resynced.apply_note(&note);
        assert!(resynced.after(100).expect("a position").eq(new.after(100).expect("a position")));
        assert_eq!(after(resynced, 100).as_deref(), Some("a\n1 b"));
    }

    #[test]
    fn a_damaged_copy_leaves_only_the_latest_position() {
        let with = |part: &str, by: &str| String::from_utf8_lossy(COPY).replace(part, by);
        let damages =
            [("\n100\n", "\nx\n"), ("1 4 8", "1 9 8"), ("2 0 1", "3 0 1"), ("1\nb", "2\nb")];
        for note in damages.map(|(part, by)| with(part, by)) {
            let mut replica = MessageHistory::default();
            replica.apply_note(note.as_bytes());
            assert_eq!((replica.position(), replica.entries.len()), (501, 0), "{note}");
        }
    }

    /// The notes are in the format of 113b6a7d.
    #[test]
    fn a_note_that_does_not_continue_the_history_discards_it() {
        for (note, kept) in [
            ("8 8", true),
            ("8 20", true),
            ("9 20", false),
            ("8 0", false),
            ("8 18446744073709551615", false),
        ] {
            let mut replica = MessageHistory::default();
            replica.apply_note(b"0 7");
            publish("a", &mut [&mut replica]);
            replica.apply_note(note.as_bytes());
            assert_eq!(after(&replica, 7).is_some(), kept, "{note}");
        }
    }

    #[test]
    fn a_primary_that_has_lost_the_history_makes_its_replicas_drop_theirs() {
        let [old, restarted, replica] = &mut <[MessageHistory; 3]>::default();
        lead(old, 100, &mut [replica]);
        let mut lead_unused = || restarted.lead((Demand::NoSubscriber, 1), || 0, NOW);
        replica.apply_note(&lead_unused().expect("a note"));
        assert_eq!((after(replica, 100), lead_unused()), (None, None));
    }

    #[test]
    fn an_idle_subscriber_gets_a_position_before_its_own_is_dropped() {
        let mut history = MessageHistory::default();
        lead(&mut history, 100, &mut []);
        let (text, mut position) = ("x".repeat(1000), 100);
        for _ in 0..5000 {
            publish(&text, &mut [&mut history]);
            assert!(history.after(position).is_some() && history.bytes <= MAX_BYTES);
            position = if history.take_refresh(1) { history.position() } else { position };
        }
        assert!(history.after(100).is_none());
        publish(&"x".repeat(MAX_BYTES), &mut [&mut history]);
        assert!(history.after(position).is_none() && history.bytes == 0);
    }

    #[test]
    fn the_history_ends_a_minute_after_its_last_subscriber() {
        let mut history = MessageHistory::default();
        lead(&mut history, 100, &mut []);
        let notes = [0, 59, 60]
            .map(|secs| history.lead((Demand::NoSubscriber, 1), || 0, NOW + Span::secs(secs)));
        assert_eq!(notes, [None, None, Some("100 0".into())]);
        assert!(!history.is_on());
    }
}
