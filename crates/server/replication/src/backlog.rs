//! The replication backlog: the most recent bytes of the replication stream, shared by all
//! replicas.
//!
//! A replica's output buffer is an offset into the backlog. Bytes that a slow replica still needs
//! are retained beyond `repl-backlog-size`, once for all replicas. So are the bytes of its
//! [`Extension`].

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;
use machine::{Instant, Span};

/// Bounds of the chunk size, which is 1/16 of the initial backlog size. Together with the `Arc`
/// header, each bound is exactly an allocator size class.
const CHUNK: (u64, u64) = ((16 << 10) - COUNTS, (64 << 10) - COUNTS);
/// Size of the two reference counts at the start of an `Arc` allocation.
const COUNTS: u64 = 2 * size_of::<usize>() as u64;

/// The most bytes that [`Backlog::at`] returns.
const MAX_SLICE: usize = 1 << 20;

/// How long an extended backlog keeps each write. That covers a failover, after which replicas and
/// backups continue from the new primary.
const RECENT: Span = Span::secs(15);

/// What a backlog keeps beyond its size, for readers that are expected to return.
#[derive(Clone, Copy, Default)]
pub struct Extension {
    /// The most bytes in the backlog. Up to its size, this has no effect.
    pub max_len: u64,
    /// A replica is missing, so the writes are kept for longer than usual.
    pub awaits_replica: bool,
}

/// A chunked buffer of the most recent bytes of the replication stream.
pub struct Backlog {
    /// The complete chunks, oldest first. Most have `chunk` bytes.
    full: VecDeque<Chunk>,
    chunk: usize,
    /// The chunk being filled.
    tail: Vec<u8>,
    /// Offset of the first byte of `full`, or of `tail` if there is no full chunk.
    base: u64,
    /// Offset of the first byte of `tail`.
    tail_start: u64,
    /// First offset that is retained.
    start: u64,
    /// The bytes before this offset are from an earlier process, and only backups may read them.
    restored_until: Option<u64>,
    limit: u64,
    /// See [`Extension::max_len`].
    extended_limit: u64,
    /// The end at recent times, oldest first. The extension begins at the first of them.
    recent_ends: VecDeque<(Instant, u64)>,
    /// The awaited replica has missed far more than the extension holds.
    has_given_up: bool,
}

/// A part of the replication stream, at the beginning of `bytes`.
struct Chunk {
    bytes: Arc<[u8]>,
    offsets: Range<u64>,
}

/// A contiguous part of the backlog.
#[derive(Debug)]
pub enum BacklogSlice<'b> {
    /// In a full chunk, to be shared.
    Shared(Arc<[u8]>, Range<usize>),
    /// In the chunk being filled, to be copied.
    Fresh(&'b [u8]),
}

impl BacklogSlice<'_> {
    /// Its length in bytes.
    pub fn len(&self) -> usize {
        match self {
            BacklogSlice::Shared(_, range) => range.len(),
            BacklogSlice::Fresh(bytes) => bytes.len(),
        }
    }

    /// Whether it has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Backlog {
    /// An argument of this size is not copied to the backlog, which would stall the event loop.
    pub const SHARE_FROM: usize = 16 << 20;

    /// Creates an empty backlog at the given replication offset that retains `limit` bytes.
    pub fn new(position: u64, limit: u64) -> Self {
        let chunk = (limit / 16).clamp(CHUNK.0, CHUNK.1) as usize;
        Backlog {
            full: VecDeque::new(),
            chunk,
            tail: Vec::with_capacity(chunk),
            base: position,
            tail_start: position,
            start: position,
            restored_until: None,
            limit,
            extended_limit: 0,
            recent_ends: VecDeque::new(),
            has_given_up: false,
        }
    }

    /// Creates a backlog that also has the `earlier` bytes which end at that offset.
    pub fn restored(earlier: &[u8], position: u64, limit: u64) -> Self {
        let mut backlog = Backlog::new(position - earlier.len() as u64, limit);
        backlog.push(earlier);
        backlog.restored_until = Some(position);
        backlog.trim(None);
        backlog
    }

    /// Returns the offset after the last byte.
    pub fn end(&self) -> u64 {
        self.tail_start + self.tail.len() as u64
    }

    /// Returns the first offset available for a partial resync.
    pub fn start(&self) -> u64 {
        self.start.max(self.restored_until.unwrap_or(0))
    }

    /// Returns the first offset available to a backup.
    pub fn history_start(&self) -> u64 {
        self.start
    }

    /// Whether a backup of the previous process could still continue.
    pub fn reaches_previous_process(&self) -> bool {
        self.restored_until >= Some(self.start)
    }

    /// Returns `repl-backlog-size` in bytes.
    pub fn limit(&self) -> u64 {
        self.limit
    }

    /// Changes its size.
    pub fn set_limit(&mut self, limit: u64) {
        self.limit = limit;
    }

    /// The most bytes that a partial resync may have to send at once.
    pub fn extended_limit(&self) -> u64 {
        self.extended_limit.max(self.limit)
    }

    /// Sets what is kept beyond the size. It has to be called several times a second.
    pub fn extend(&mut self, extension: Extension, now: Instant) {
        self.extended_limit = extension.max_len;
        // The oldest end stays while a replica is awaited, until that clearly needs a full resync.
        let is_hopeless = self.has_given_up || self.recent_len() / 2 > extension.max_len;
        self.has_given_up = extension.awaits_replica && is_hopeless;
        let kept = usize::from(extension.awaits_replica && !self.has_given_up);
        while self.recent_ends.get(kept + 1).is_some_and(|(time, _)| *time + RECENT <= now) {
            self.recent_ends.remove(kept);
        }
        if extension.max_len <= self.limit {
            self.recent_ends = VecDeque::new();
        } else {
            self.recent_ends.push_back((now, self.end()));
        }
    }

    /// The bytes that the extension would keep without its limit.
    fn recent_len(&self) -> u64 {
        self.recent_ends.front().map_or(0, |(_, offset)| self.end() - offset)
    }

    /// Returns the memory used, in bytes.
    pub fn footprint(&self) -> usize {
        /// Size of the `Arc` header.
        const COUNTS: usize = 2 * size_of::<usize>();
        let list = self.full.capacity() * size_of::<Chunk>();
        let full = (self.tail_start - self.base) as usize + self.full.len() * COUNTS;
        full + self.tail.capacity() + list
    }

    /// Adds bytes at the end.
    pub fn push(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let n = bytes.len().min(self.chunk - self.tail.len());
            self.tail.extend_from_slice(&bytes[..n]);
            bytes = &bytes[n..];
            if self.tail.len() == self.chunk {
                self.complete_tail();
            }
        }
    }

    /// Adds bytes at the end, and shares them if they are many. The last ones are copied all the
    /// same, because the backlog keeps those for long, and would keep the whole allocation.
    pub fn push_shared(&mut self, bytes: &Arc<[u8]>) {
        if bytes.len() < Self::SHARE_FROM {
            return self.push(bytes);
        }
        let shared = bytes.len() - self.limit.min(Self::SHARE_FROM as u64 - 1) as usize;
        if !self.tail.is_empty() {
            self.complete_tail();
        }
        self.add_chunk(Arc::clone(bytes), shared);
        self.push(&bytes[shared..]);
    }

    fn complete_tail(&mut self) {
        self.add_chunk(Arc::from(self.tail.as_slice()), self.tail.len());
        self.tail.clear();
    }

    fn add_chunk(&mut self, bytes: Arc<[u8]>, len: usize) {
        let start = self.tail_start;
        self.tail_start += len as u64;
        self.full.push_back(Chunk { bytes, offsets: start..self.tail_start });
    }

    /// Whether a partial resync can start at this offset.
    pub fn contains(&self, position: u64) -> bool {
        (self.start()..=self.end()).contains(&position)
    }

    /// Returns some bytes from an offset on, or `None` if the offset is at the
    /// end of the stream or no longer retained.
    pub fn at(&self, position: u64) -> Option<BacklogSlice<'_>> {
        if let Some(within) = position.checked_sub(self.tail_start) {
            let rest = self.tail.get(usize::try_from(within).ok()?..)?;
            return (!rest.is_empty()).then_some(BacklogSlice::Fresh(rest));
        }
        let index = self.full.partition_point(|chunk| chunk.offsets.end <= position);
        let Chunk { bytes, offsets } = self.full.get(index)?;
        let start = position.checked_sub(offsets.start)? as usize;
        // Readers limit what they queue, so a shared argument is returned in parts.
        let end = ((offsets.end - offsets.start) as usize).min(start + MAX_SLICE);
        Some(BacklogSlice::Shared(Arc::clone(bytes), start..end))
    }

    /// Discards bytes beyond the size limit and the extension, except those from `needed` (the
    /// slowest replica's offset) on. All retained bytes are available to any partial resync.
    pub fn trim(&mut self, needed: Option<u64>) {
        let len = self.recent_len().min(self.extended_limit).max(self.limit);
        let history = self.end().saturating_sub(len);
        let keep = needed.map_or(history, |needed| needed.min(history)).max(self.start);
        self.start = keep;
        while let Some(chunk) = self.full.pop_front_if(|chunk| chunk.offsets.end <= keep) {
            self.base = chunk.offsets.end;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    fn read(backlog: &Backlog, mut position: u64) -> Vec<u8> {
        let mut out = vec![];
        while let Some(piece) = backlog.at(position) {
            position += piece.len() as u64;
            match piece {
                BacklogSlice::Shared(bytes, range) => out.extend_from_slice(&bytes[range]),
                BacklogSlice::Fresh(bytes) => out.extend_from_slice(bytes),
            }
        }
        out
    }

    #[test]
    fn every_offset_in_the_backlog_reads_to_the_end() {
        let stream: Vec<u8> = (0..300_000u32).map(|i| (i * 7) as u8).collect();
        let mut backlog = Backlog::new(1000, 100_000);
        for part in stream.chunks(777) {
            backlog.push(part);
            backlog.trim(None);
        }
        assert_eq!(backlog.end(), 301_000);
        assert_eq!(backlog.start(), 201_000);
        for position in [201_000, 201_001, 262_144, 300_999, 301_000] {
            assert!(backlog.contains(position));
            assert_eq!(read(&backlog, position), stream[position as usize - 1000..]);
        }
        assert!(!backlog.contains(200_999));
        assert!(!backlog.contains(301_001));
        assert!(backlog.footprint() < 300_000);
    }

    #[test]
    fn a_huge_argument_is_shared_until_its_readers_have_it() {
        let huge: Arc<[u8]> = (0..Backlog::SHARE_FROM + 5).map(|i| (i % 251) as u8).collect();
        let mut backlog = Backlog::new(7, 1000);
        backlog.push(b"head");
        backlog.push_shared(&huge);
        backlog.push(b"end");
        backlog.trim(Some(9));
        assert!(read(&backlog, 9) == [b"ad", &huge[..], b"end"].concat());
        assert_eq!(Arc::strong_count(&huge), 2);
        backlog.trim(None);
        assert_eq!(Arc::strong_count(&huge), 1);
        assert_eq!(read(&backlog, backlog.start()), [&huge[huge.len() - 997..], b"end"].concat());
        assert!(backlog.footprint() < 100_000);
    }

    #[test]
    fn an_extension_keeps_recent_writes_and_those_that_a_missing_replica_lacks() {
        let (mut backlog, mut now) = (Backlog::new(0, 1000), Instant(0));
        let mut kept_after = |seconds, max_len, awaits_replica| {
            for _ in 0..seconds {
                now = now + Span::secs(1);
                backlog.push(&[0; 1000]);
                backlog.extend(Extension { max_len, awaits_replica }, now);
                backlog.trim(None);
            }
            assert!(backlog.recent_ends.len() <= 17);
            backlog.end() - backlog.start()
        };
        assert_eq!(kept_after(60, 0, true), 1000);
        assert_eq!(kept_after(60, 100_000, false), 15_000);
        assert_eq!(kept_after(60, 100_000, true), 75_000);
        assert_eq!(kept_after(60, 100_000, true), 100_000);
        assert_eq!(kept_after(1, 100_000, false), 15_000);
        assert_eq!(kept_after(250, 100_000, true), 15_000);
        assert_eq!(kept_after(1, 5000, false), 5000);
        assert_eq!(kept_after(30, 100_000, true), 35_000);
    }

    #[test]
    fn data_kept_for_a_slow_replica_extends_the_backlog() {
        let mut backlog = Backlog::new(0, 1000);
        backlog.push(&vec![5; 1_000_000]);
        backlog.trim(Some(10));
        assert_eq!(read(&backlog, 10).len(), 999_990);
        assert!(backlog.contains(10));
        assert!(!backlog.contains(9));
        backlog.trim(Some(900_000));
        assert!(backlog.at(10).is_none());
        assert_eq!(read(&backlog, 900_000).len(), 100_000);
        backlog.trim(None);
        assert_eq!(backlog.start(), 999_000);
    }
}
