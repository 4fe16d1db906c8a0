//! Reads one primary's replication stream on a thread of its own.
//!
//! A second connection *polls* the primary for its replication offset and its slots. A lossless
//! primary answers the poll's DBSIZE only when all earlier writes are committed, so no failover
//! discards the stream up to that offset.

use super::merge::{Chunk, Poll};
use super::{Event, now};
use crate::memory;
use crate::segment::Cursor;
use client::info::Info;
use client::{Address, Connection, Connector, Endpoint, reason, snapshot};
use planner::{Member, Slots};
use std::convert::Infallible;
use std::io::{self, ErrorKind, Read};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// In a large cluster, polls are this far apart for each primary, because their replies grow.
const POLL_INTERVAL_PER_PRIMARY: Duration = Duration::from_millis(5);
const READ_TIMEOUT: Duration = Duration::from_millis(50);
/// How long the stream may be silent before it has reached a poll's offset.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
const ACK_INTERVAL: Duration = Duration::from_secs(1);
/// The bytes that all feeds together read ahead, and the least for one.
const READ_AHEAD: usize = 16 << 20;
const READ_SIZE: usize = 64 << 10;

#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("its backlog no longer has the next write. A larger repl-backlog-size may help")]
    NoBacklog,
    #[error("it has restarted or resynced, and its backlog begins after the next write")]
    NewBacklog,
    #[error("it lacks writes that the log has, because of an asynchronous failover or a restart")]
    Behind,
    #[error("it is no longer the primary")]
    Replaced,
    #[error("it has no replication backlog yet")]
    NotReady,
    #[error("{0}")]
    Other(String),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Failure::Other(reason(&error))
    }
}

impl From<client::Error> for Failure {
    fn from(error: client::Error) -> Self {
        Failure::Other(error.cause())
    }
}

/// A primary, and how to reach it.
pub(super) struct Source<'s> {
    pub(super) address: &'s Address,
    /// Pinned, so that the polls describe the server whose stream is read.
    pub(super) endpoint: &'s Endpoint,
    pub(super) connector: &'s Connector,
    pub(super) is_cluster: bool,
}

/// Where a feed begins.
#[derive(Clone, Copy)]
pub(super) enum Start<'s> {
    Cursor(&'s Cursor),
    /// No write is replayed that precedes a snapshot, after which the primary repeats its SELECT.
    Present,
    /// As early as the backlog allows, without slots. A new lossless shard accepts PSYNC only once
    /// it is importing, so its first TAKE may have passed.
    Backlog {
        /// The selected database, if the cluster uses only one.
        database: Option<u32>,
    },
}

pub(super) struct Feed {
    stream: Connection,
    control: Connection,
    host: String,
    is_cluster: bool,
    replid: String,
    received: u64,
    acknowledged: Instant,
    chunk: Chunk,
}

/// Whether a primary's history contains the cursor's, or may have once.
pub(super) fn continues(info: &Info, cursor: &Cursor) -> bool {
    history_end(info, cursor).is_some()
}

/// Whether PSYNC would succeed. One that does not would cost the primary a snapshot.
fn has_backlog(info: &Info, cursor: &Cursor) -> bool {
    let first = info.number("repl_history_first_byte_offset");
    let first = first.or(info.number("repl_backlog_first_byte_offset"));
    let range = first.zip(history_end(info, cursor));
    info.number("repl_backlog_active") == Some(1)
        && range.is_some_and(|(first, last)| (first..=last).contains(&(cursor.offset + 1)))
}

/// The offset after the primary's last byte with the cursor's replication ID.
fn history_end(info: &Info, cursor: &Cursor) -> Option<u64> {
    if info.field("master_replid") == Some(&cursor.replid) {
        info.number("master_repl_offset").map(|offset| offset + 1)
    } else if info.field("master_replid2") == Some(&cursor.replid) {
        info.number("second_repl_offset")
    } else {
        let entries = info.field("repl_history_ids")?.split(',');
        let mut ends = entries.filter_map(|entry| entry.split_once('='));
        ends.find(|(id, _)| *id == cursor.replid)?.1.parse::<u64>().ok()?.checked_add(1)
    }
}

/// Moves a cursor back over the idle bytes that the primary lacks. It has taken a new replication
/// ID there, and so selects the database again.
fn rewind(info: &Info, cursor: &Cursor) -> Cursor {
    let lacking =
        history_end(info, cursor).map_or(0, |end| (cursor.offset + 1).saturating_sub(end));
    let has_new_id = info.field("master_replid") != Some(&cursor.replid);
    match cursor.idle_bytes.checked_sub(lacking).filter(|_| has_new_id) {
        Some(idle_bytes) => {
            Cursor { offset: cursor.offset.saturating_sub(lacking), idle_bytes, ..cursor.clone() }
        }
        None => cursor.clone(),
    }
}

impl Feed {
    /// Returns the feed with its cursor.
    pub(super) fn open(source: &Source, start: Start<'_>) -> Result<(Self, Cursor), Failure> {
        let mut feed = Feed {
            stream: source.connector.connect(source.endpoint)?,
            control: source.connector.connect(source.endpoint)?,
            host: source.address.0.clone(),
            is_cluster: source.is_cluster,
            replid: String::new(),
            received: 0,
            acknowledged: Instant::now(),
            chunk: Chunk::default(),
        };
        let info = feed.poll()?;
        feed.chunk.poll.is_first = true;
        let no_id = || Failure::Other("its INFO has no master_replid".into());
        feed.replid = info.field("master_replid").ok_or_else(no_id)?.into();
        let cursor = &feed.cursor(start, &info);
        feed.stream.query(&["REPLCONF", "capa", "eof", "capa", "psync2", "capa", "backup"])?;
        let is_new = !matches!(start, Start::Cursor(_));
        let refusal = match history_end(&info, cursor) {
            _ if is_new => Failure::NotReady,
            Some(end) if end <= cursor.offset => Failure::Behind,
            _ if info.number("repl_backlog_histlen") < info.number("repl_backlog_size") => {
                Failure::NewBacklog
            }
            _ => Failure::NoBacklog,
        };
        if !has_backlog(&info, cursor) {
            if is_new {
                // The first request for a sync creates the backlog.
                feed.stream.send(&[b"SYNC"])?;
            }
            return Err(refusal);
        }
        let next = (cursor.offset + 1).to_string();
        feed.stream.send(&[b"PSYNC", cursor.replid.as_bytes(), next.as_bytes()])?;
        match snapshot::line(&mut feed.stream)? {
            line if line == format!("+CONTINUE {}", feed.replid) => {}
            line if line.starts_with("+FULLRESYNC") => return Err(refusal),
            line => return Err(Failure::Other(line.trim_start_matches('-').into())),
        }
        feed.stream.set_timeout(READ_TIMEOUT)?;
        feed.received = cursor.offset;
        let cursor = Cursor { replid: feed.replid.clone(), ..cursor.clone() };
        Ok((feed, cursor))
    }

    fn cursor(&self, start: Start<'_>, info: &Info) -> Cursor {
        let Poll { offset, slots, .. } = self.chunk.poll.clone();
        let replid = self.replid.clone();
        let present = Cursor { replid, offset, idle_bytes: 0, database: Some(0), slots };
        match start {
            Start::Cursor(cursor) => rewind(info, cursor),
            Start::Present => present,
            Start::Backlog { database } => {
                // Without a backlog, the feed is not opened.
                let [length, size] = ["repl_backlog_histlen", "repl_backlog_size"]
                    .map(|name| info.number(name).unwrap_or(0));
                // The oldest part of a full backlog is about to be overwritten.
                let offset = offset.saturating_sub(length.min(size / 8 * 7));
                Cursor { offset, database, slots: Slots::default(), ..present }
            }
        }
    }

    /// Starts the thread. It sends one chunk, and another for each message to the returned sender.
    pub(super) fn spawn(mut self, id: u64, events: Sender<Event>) -> Sender<()> {
        let (sender, credits) = mpsc::channel();
        std::thread::spawn(move || {
            let Err(failure) = self.run(id, &events, &credits);
            // The last bytes may have the marker of a slot migration.
            let deadline = Instant::now() + READ_TIMEOUT;
            drop(self.read_while(|_| Instant::now() < deadline));
            drop(events.send(Event::Chunk(id, self.take_chunk())));
            drop(events.send(Event::Closed(id, failure)));
        });
        sender
    }

    fn run(
        &mut self,
        id: u64,
        events: &Sender<Event>,
        credits: &Receiver<()>,
    ) -> Result<Infallible, Failure> {
        loop {
            self.read_while(|feed| feed.received < feed.chunk.poll.offset)?;
            let is_caught_up = self.received >= self.chunk.poll.offset;
            if events.send(Event::Chunk(id, self.take_chunk())).is_err() || credits.recv().is_err()
            {
                return Err(Failure::Replaced);
            }
            if is_caught_up {
                let Poll { time, primaries, .. } = self.chunk.poll;
                let interval = POLL_INTERVAL.max(POLL_INTERVAL_PER_PRIMARY * primaries as u32);
                let age = Duration::from_millis(now().saturating_sub(time));
                let due = Instant::now() + interval.saturating_sub(age);
                self.read_while(|_| Instant::now() < due)?;
                self.poll()?;
            }
        }
    }

    fn take_chunk(&mut self) -> Chunk {
        let next = Chunk { poll: self.chunk.poll.clone(), ..Chunk::default() };
        std::mem::replace(&mut self.chunk, next)
    }

    /// Also stops when the chunk is full.
    fn read_while(&mut self, is_wanted: impl Fn(&Self) -> bool) -> Result<(), Failure> {
        let (mut buffer, mut heard) = ([0; READ_SIZE], Instant::now());
        let limit = (READ_AHEAD / self.chunk.poll.primaries.max(4)).max(READ_SIZE);
        while is_wanted(self) && self.chunk.bytes.len() < limit {
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err(Failure::Other("it has closed the connection".into())),
                Ok(count) => {
                    (heard, self.received) = (Instant::now(), self.received + count as u64);
                    self.chunk.bytes.extend_from_slice(&buffer[..count]);
                    self.chunk.arrivals.push((self.received, now()));
                }
                Err(error)
                    if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
                        && heard.elapsed() < STALL_TIMEOUT => {}
                Err(error) => return Err(error.into()),
            }
        }
        if self.acknowledged.elapsed() >= ACK_INTERVAL {
            // Never the real offset: Redis would count it for WAIT, and for FAILOVER.
            self.stream.send(&[b"REPLCONF", b"ACK", b"0"])?;
            self.acknowledged = Instant::now();
        }
        Ok(())
    }

    fn poll(&mut self) -> Result<Info, Failure> {
        // Whatever arrives within this millisecond may be beyond the offset.
        let time = now() - 1;
        let requests: [&[&[u8]]; 3] =
            [&[b"INFO", b"default"], &[b"DBSIZE"], &[b"CLUSTER", b"NODES"]];
        self.control.send_all(requests.into_iter().take(2 + usize::from(self.is_cluster)))?;
        let info = Info(self.receive_text()?);
        let (memory, keys) = (memory::in_use(&info), info.databases().map(|db| db.keys).sum());
        self.receive_text()?;
        let is_same = self.replid.is_empty() || info.field("master_replid") == Some(&self.replid);
        let offset = info.number("master_repl_offset").filter(|_| is_same && !info.is_replica());
        let offset = offset.ok_or(Failure::Replaced)?;
        let mut poll = Poll {
            time,
            offset,
            slots: Slots::all(),
            primaries: 1,
            memory,
            keys,
            ..Poll::default()
        };
        if self.is_cluster {
            let Member { node, others, .. } =
                Member::read(&self.receive_text()?, &self.host).map_err(Failure::Other)?;
            poll.is_open = !node.migrating.is_empty() || !node.importing.is_empty();
            poll.primaries +=
                others.iter().filter(|node| node.is("master") && !node.is("fail")).count();
            poll.slots = node.slots;
        }
        self.chunk.poll = poll;
        Ok(info)
    }

    fn receive_text(&mut self) -> Result<String, Failure> {
        let reply = self.control.receive()?;
        match client::ErrorReply::of(&reply) {
            Some(error) => Err(Failure::Other(error.to_string())),
            None => {
                client::reply::text(&reply).ok_or_else(|| self.control.unexpected(&reply).into())
            }
        }
    }
}
