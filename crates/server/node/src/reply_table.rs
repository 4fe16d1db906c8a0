//! The reply logs of the proxies' clients, which a primary and its replicas all have.
//!
//! A log that is in the table covers every write of its connection that is in the dataset. Dropping
//! a log is always safe, because the proxy then learns that the outcome is unknown.

mod notes;

pub(crate) use notes::{GroupInput, Record, scan_group};

use crate::message_history::MessageHistory;
use crate::stream_note::StreamNote;
use machine::{Instant, Span};
use session::{ReplyLog, ReplyRun};
use std::collections::{BTreeMap, VecDeque};

/// How long a log outlasts its connection. A proxy gives up long before that.
const LIFETIME: Span = Span::secs(60);
/// Above this many bytes, the logs of closed connections are dropped, and then new replies.
const MAX_BYTES: usize = 32 << 20;
/// What an entry takes in addition to its user's name and its replies.
const ENTRY_OVERHEAD: usize = 160;
/// The buffer that is kept for the next note: enough for the pipelines of many clients.
const NOTE_CAPACITY: usize = 256 << 10;

/// The logs by their IDs.
#[derive(Default)]
pub(crate) struct ReplyTable {
    entries: BTreeMap<u64, Entry>,
    /// The logs whose connection has ended, oldest first.
    closed: VecDeque<(Instant, u64)>,
    bytes: usize,
    /// On a primary: the records for the next note in the replication stream.
    unsent: Vec<u8>,
    /// On a primary: how often a replica had come online when the table was last sent. `None`: it
    /// has to be sent in any case.
    joins: Option<u64>,
    /// Writes of the primary or the AOF have been applied whose replies are still to come.
    is_in_group: bool,
    /// It is dropped together with the logs, for the same reasons.
    messages: MessageHistory,
}

struct Entry {
    user: Box<[u8]>,
    closed_at: Option<Instant>,
    log: ReplyLog,
}

impl Entry {
    fn size(&self) -> usize {
        ENTRY_OVERHEAD + self.user.len() + self.log.capacity()
    }
}

/// Reading.
impl ReplyTable {
    /// The replies that follow the one to `request`, if they are known and belong to this user.
    pub(crate) fn fetch(&self, id: u64, user: &[u8], request: u64) -> Option<&[u8]> {
        let entry = self.entries.get(&id).filter(|entry| *entry.user == *user)?;
        Some(entry.log.run().following(request)?.bytes)
    }

    /// Whether a log belongs to this user, and its connection has not ended.
    pub(crate) fn is_open(&self, id: u64, user: &[u8]) -> bool {
        self.entries.get(&id).is_some_and(|entry| entry.closed_at.is_none() && *entry.user == *user)
    }

    #[inline]
    pub(crate) fn messages(&self) -> &MessageHistory {
        &self.messages
    }

    /// The number of logs, and their memory.
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.entries.len(), self.bytes)
    }
}

/// The primary.
impl ReplyTable {
    /// Makes a change, and keeps it for the replicas.
    pub(crate) fn record(&mut self, record: Record<'_>, now: Instant) {
        if matches!(record, Record::Open { .. }) || self.entries.contains_key(&record.id()) {
            record.encode(&mut self.unsent);
            self.apply(record, now);
        }
    }

    /// Has all logs sent if a replica has come online, since that may lack them. A proxy may not
    /// have fetched a closed log yet. Returns whether there is anything to send.
    pub(crate) fn share_after_join(&mut self, joins: u64) -> bool {
        if self.joins.replace(joins) == Some(joins) {
            return false;
        }
        for (&id, entry) in &self.entries {
            Record::Open { id, user: &entry.user }.encode(&mut self.unsent);
            Record::Replies { id, received: 0, run: entry.log.run() }.encode(&mut self.unsent);
            if entry.closed_at.is_some() {
                Record::Close { id }.encode(&mut self.unsent);
            }
        }
        !self.unsent.is_empty()
    }

    /// A rewrite drops the earlier notes from the AOF, so the table has to be written again.
    pub(crate) fn on_aof_rewrite(&mut self) {
        self.joins = None;
    }

    /// Writes the PING that carries the changes since the last one, and ends a group of writes.
    pub(crate) fn write_note(&mut self, write: impl FnMut(&[u8])) {
        notes::write_end(&self.unsent, write);
        self.unsent.clear();
        self.unsent.shrink_to(NOTE_CAPACITY);
    }
}

/// Changes.
impl ReplyTable {
    pub(crate) fn messages_mut(&mut self) -> &mut MessageHistory {
        &mut self.messages
    }

    /// Applies a note of the primary.
    pub(crate) fn apply_note(&mut self, note: StreamNote<'_>, now: Instant) {
        if !note.closes_group() {
            return;
        }
        let was_in_group = std::mem::replace(&mut self.is_in_group, note == StreamNote::BeginGroup);
        match note {
            StreamNote::EndGroup(mut records) => {
                while let Some(record) = Record::take(&mut records) {
                    self.apply(record, now);
                }
                if !records.is_empty() {
                    self.clear();
                }
            }
            // The previous group has no end, so its writes have been kept without their replies.
            _ if was_in_group => self.clear(),
            _ => {}
        }
    }

    fn apply(&mut self, record: Record<'_>, now: Instant) {
        match record {
            Record::Open { id, user } => {
                self.remove(id);
                let entry = Entry { user: user.into(), closed_at: None, log: ReplyLog::default() };
                self.bytes += entry.size();
                self.entries.insert(id, entry);
                self.make_room();
            }
            Record::Replies { id, received, run } => self.append(id, received, run),
            Record::Close { id } => {
                if let Some(entry) = self.entries.get_mut(&id).filter(|log| log.closed_at.is_none())
                {
                    entry.closed_at = Some(now);
                    self.closed.push_back((now, id));
                }
            }
            Record::End { id } => self.remove(id),
        }
    }

    fn append(&mut self, id: u64, received: u64, run: ReplyRun<'_>) {
        self.make_room();
        let Some(entry) = self.entries.get_mut(&id) else { return };
        self.bytes -= entry.size();
        entry.log.drop_through(received);
        if self.bytes > MAX_BYTES {
            entry.log.skip_to(run.last());
        } else {
            entry.log.append(run);
        }
        self.bytes += entry.size();
    }

    fn remove(&mut self, id: u64) {
        self.bytes -= self.entries.remove(&id).map_or(0, |entry| entry.size());
    }

    fn make_room(&mut self) {
        while self.bytes > MAX_BYTES && self.drop_oldest_closed(Instant(u64::MAX)) {}
    }

    /// Returns whether a connection has ended at or before `limit`.
    fn drop_oldest_closed(&mut self, limit: Instant) -> bool {
        let Some((at, id)) = self.closed.pop_front_if(|(at, _)| *at <= limit) else { return false };
        if self.entries.get(&id).is_some_and(|entry| entry.closed_at == Some(at)) {
            self.remove(id);
        }
        true
    }

    /// Drops the logs that no proxy will ask for any more.
    pub(crate) fn expire(&mut self, now: Instant) {
        if let Some(limit) = now.0.checked_sub(LIFETIME.0) {
            while self.drop_oldest_closed(Instant(limit)) {}
        }
    }

    /// The files have been loaded. `has_gap`: they lack a part of the replication stream.
    pub(crate) fn on_loaded(&mut self, has_gap: bool, now: Instant) {
        if has_gap || self.is_in_group {
            self.clear();
        }
        self.close_all(now);
    }

    /// The primary may have changed, which ends the connections of all logs.
    pub(crate) fn close_all(&mut self, now: Instant) {
        (self.unsent, self.joins) = (Vec::new(), None);
        self.messages.on_role_change();
        for (id, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.closed_at.is_none()) {
            entry.closed_at = Some(now);
            self.closed.push_back((now, *id));
        }
    }

    /// The dataset has been replaced, or may have lost writes.
    pub(crate) fn clear(&mut self) {
        *self = ReplyTable::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant(1);

    /// The records of a note, in the format of 969b5c8a.
    const RECORDS: &[u8] =
        b"open 7 3\napplog 7 0 0 2 9\n+OK\r\n:5\r\nopen 8 3\nappend 8 0\nclose 7 0\n";

    fn replica_of(primary: &mut ReplyTable) -> ReplyTable {
        let (mut note, mut spans, mut replica) = (Vec::new(), Vec::new(), ReplyTable::default());
        primary.write_note(|part| note.extend_from_slice(part));
        wire::request::find_request(&note, 0, &mut spans).expect("a request");
        let args = Vec::from_iter(spans.iter().map(|span| &note[span.range()]));
        replica.apply_note(StreamNote::parse(&args).expect("a note"), NOW);
        replica
    }

    fn loaded() -> ReplyTable {
        let mut table = ReplyTable::default();
        table.apply_note(StreamNote::EndGroup(RECORDS), NOW);
        table
    }

    #[test]
    fn only_the_same_user_reads_a_log_and_only_until_it_expires() {
        let mut table = loaded();
        assert_eq!(table.fetch(7, b"app", 1), Some(&b":5\r\n"[..]));
        assert_eq!((table.fetch(7, b"other", 1), table.fetch(8, b"app", 0)), (None, None));
        table.expire(NOW + Span::secs(59));
        assert_eq!(table.size().0, 1);
        table.expire(NOW + LIFETIME);
        assert_eq!(table.size(), (0, 0));
    }

    /// The format of dfbdf1f8, in which a cluster's log marks a reply that was not kept.
    #[test]
    fn a_shared_log_keeps_its_marks() {
        let mut table = ReplyTable::default();
        table.apply_note(
            StreamNote::EndGroup(b"open 7 3\napplog 7 0 0 3 12\n:4\r\n>0\r\n:5\r\n"),
            NOW,
        );
        assert_eq!(table.fetch(7, b"app", 1), Some(&b">0\r\n:5\r\n"[..]));
        assert_eq!(table.fetch(7, b"app", 2), Some(&b":5\r\n"[..]));
    }

    #[test]
    fn a_new_replica_gets_the_open_and_the_closed_logs() {
        let mut primary = loaded();
        let run = ReplyRun { after: 4, count: 1, bytes: b":1\r\n" };
        primary.record(Record::Open { id: 9, user: b"app" }, NOW);
        primary.record(Record::Replies { id: 9, received: 4, run }, NOW);
        primary.write_note(|_| {});
        assert!(primary.share_after_join(1) && !primary.share_after_join(1));
        let replica = replica_of(&mut primary);
        assert_eq!((replica.fetch(9, b"app", 4), replica.size().0), (Some(run.bytes), 2));
        assert_eq!(replica.fetch(7, b"app", 1), Some(&b":5\r\n"[..]));
        assert!(replica.is_open(9, b"app") && !replica.is_open(7, b"app"));
    }

    #[test]
    fn writes_without_their_replies_empty_the_table() {
        let damaged = StreamNote::EndGroup(b"log 7 0 2 1 9\n:6");
        for (notes, logs) in [
            (&[StreamNote::BeginGroup, StreamNote::Lossless(b"-")][..], 0),
            (&[StreamNote::BeginGroup, StreamNote::BeginGroup], 0),
            (&[damaged], 0),
            (&[StreamNote::BeginGroup, StreamNote::EndGroup(b""), StreamNote::Lossless(b"-")], 1),
        ] {
            let mut table = loaded();
            for note in notes {
                table.apply_note(*note, NOW);
            }
            assert_eq!(table.size().0, logs, "{notes:?}");
        }
    }

    #[test]
    fn an_aof_that_ends_inside_a_group_or_has_a_gap_restores_no_log() {
        for (is_torn, has_gap, logs) in [(false, false, 1), (true, false, 0), (false, true, 0)] {
            let mut table = loaded();
            if is_torn {
                table.apply_note(StreamNote::BeginGroup, NOW);
            }
            table.on_loaded(has_gap, NOW);
            assert_eq!(table.size().0, logs);
        }
    }

    #[test]
    fn a_full_table_drops_closed_logs_first_and_never_denies_a_write() {
        let mut table = loaded();
        let reply = format!("+{}\r\n", "x".repeat(500_000));
        for id in 100..200 {
            table.record(Record::Open { id, user: b"app" }, NOW);
            let run = ReplyRun { after: 0, count: 1, bytes: reply.as_bytes() };
            table.record(Record::Replies { id, received: 0, run }, NOW);
            assert_ne!(table.fetch(id, b"app", 0), Some(&[][..]));
        }
        assert!(table.size().1 < MAX_BYTES + session::MAX_LOG_LEN);
        assert!(table.fetch(7, b"app", 2).is_none() && table.fetch(100, b"app", 0).is_some());
        assert_eq!(table.fetch(199, b"app", 0), None);
    }
}
