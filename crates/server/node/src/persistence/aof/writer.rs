//! Appends to the current incremental AOF file and fsyncs it.
//!
//! The writes of one event-loop iteration form a *batch*, which is submitted at the end of the
//! iteration. Replies that depend on a batch wait until it is written or fsynced, according to
//! `appendfsync`.

use super::checksums::Checksums;
use super::huge_batches::HugeBatches;
use super::offset_annotation::{self, Position};
use crate::file_owner::FileOwner;
use crate::replication_stream::ReplicationStream;
use machine::{FileError, FileId, FileOp, FileOutput, Instant, Out, Span, Ticket};
use replication::{BacklogSlice, ReplicationId};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use wire::request::encode;

/// Appends the replication stream to successive incremental files.
pub(super) struct AofWriter {
    file: FileId,
    /// Its length.
    size: u64,
    /// The length of the file before it, until an annotation has stated that.
    previous_size: Option<u64>,
    /// The length of the commands in all earlier files, until an annotation has stated that.
    earlier_size: Option<u64>,
    checksums: Checksums,
    /// The replication offset written so far, and the database that the stream has selected there
    /// and will not select again.
    offset: u64,
    db: Option<u32>,
    /// The replication ID in the last annotation (inner `None`: `?`). `None` if the file no longer
    /// mirrors the stream and needs a new annotation.
    replication_id: Option<Option<ReplicationId>>,
    /// The Unix time of the last `#TS` annotation.
    second: u64,
    /// The last batch submitted, the last written to the kernel, and the last fsynced.
    submitted: u64,
    written: u64,
    synced: BatchEnd,
    /// Pending appends in order, with their lengths. The last append of a batch carries its number.
    appends: VecDeque<(Ticket, Option<u64>, usize)>,
    sync: Option<PendingFsync>,
    /// The previous incremental file and its end. It must be fsynced before the current one is
    /// written.
    retired: Option<(FileId, BatchEnd)>,
    /// The fsync of the retired file that [`AofWriter::finish`] has submitted.
    retired_sync: Option<Ticket>,
    buffer: Buffer,
    /// A file switch is pending. Once this batch is fsynced, little is left to wait for.
    switch_after: Option<u64>,
    /// When the last sync began.
    since: Instant,
    /// The last batch that this policy has released, and since when the next one has been waiting.
    waiting: Option<(FsyncPolicy, u64, Instant)>,
    huge_batches: HugeBatches,
}

/// Data not yet written to the kernel.
#[derive(Default)]
struct Buffer {
    /// Data for the current file, held back until the retired file is fsynced. Otherwise a power
    /// failure could lose the end of the old file but keep later writes.
    held: Vec<Held>,
    /// Commands that are for the file but not in the replication stream.
    local: Vec<u8>,
    /// The length of `held` and of the appends under way.
    bytes: usize,
}

/// Bytes waiting to be submitted, and the batch that they complete.
type Held = (Arc<[u8]>, Range<usize>, Option<u64>);

struct PendingFsync {
    ticket: Ticket,
    upto: BatchEnd,
    file: FileId,
    /// It has been counted in `aof_delayed_fsync`.
    is_late: bool,
}

/// A batch number and the replication offset at its end.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct BatchEnd {
    batch: u64,
    offset: u64,
}

/// `appendfsync`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FsyncPolicy {
    /// Fsync before replying.
    Always,
    /// Once a second.
    EverySecond,
    /// Leave flushing to the kernel.
    No,
}

/// The outcome of a file operation.
pub(super) enum WriteOutcome {
    /// The operation does not belong to the writer.
    Foreign,
    Done,
    Failed(String),
}

impl AofWriter {
    /// Creates a writer for a file of `size` bytes that continues numbering after `batches`.
    pub(super) fn new(file: FileId, size: u64, batches: u64, now: Instant) -> Self {
        AofWriter {
            file,
            size,
            previous_size: None,
            earlier_size: None,
            checksums: Checksums::new(size),
            offset: 0,
            db: None,
            replication_id: None,
            second: 0,
            submitted: batches,
            written: batches,
            synced: BatchEnd { batch: batches, offset: 0 },
            appends: VecDeque::new(),
            sync: None,
            retired: None,
            retired_sync: None,
            buffer: Buffer::default(),
            switch_after: None,
            since: now,
            waiting: None,
            huge_batches: HugeBatches::new(size),
        }
    }

    /// Switches to a new incremental file. Returns the size of the old one.
    pub(super) fn switch_to(&mut self, file: FileId, out: &mut Out) -> u64 {
        self.append_checksum(out);
        (self.checksums, self.earlier_size) = (Checksums::new(0), None);
        let old = std::mem::replace(&mut self.file, file);
        self.retired = Some((old, self.end()));
        self.switch_after = None;
        *self.previous_size.insert(std::mem::take(&mut self.size))
    }

    /// Records that the earlier files have `len` bytes of commands. Unlike RDB data, those have no
    /// end marker.
    pub(super) fn set_earlier_size(&mut self, len: u64) {
        self.earlier_size = (len > 0).then_some(len);
    }

    /// Closes the files.
    pub(super) fn close(self, out: &mut Out) {
        let retired = self.retired.map(|(file, _)| file);
        for file in retired.into_iter().chain([self.file]) {
            FileOwner::Aof.submit(FileOp::Close { file }, out);
        }
    }

    /// Whether the writer can switch files now. If not, it requests the fsync that makes it
    /// possible.
    pub(super) fn may_switch(&mut self) -> bool {
        let batch = *self.switch_after.get_or_insert(self.submitted);
        self.retired.is_none() && self.synced.batch >= batch
    }

    /// Starts at the current end of the replication stream. `db` is the database that the stream
    /// has selected and will not select again.
    pub(super) fn begin(&mut self, stream: &ReplicationStream, db: Option<u32>) {
        (self.offset, self.db, self.replication_id) = (stream.end(), db, None);
        if self.is_synced() {
            self.synced = self.end();
        }
    }

    /// Returns the end of the last submitted batch.
    fn end(&self) -> BatchEnd {
        BatchEnd { batch: self.submitted, offset: self.offset }
    }

    /// Whether there is data to submit.
    pub(super) fn is_behind(&self, stream: &ReplicationStream) -> bool {
        self.offset != stream.end() || self.has_local()
    }

    /// Whether commands of [`AofWriter::write_local`] have yet to be submitted.
    pub(super) fn has_local(&self) -> bool {
        !self.buffer.local.is_empty()
    }

    /// Takes commands of a replica that its primary did not send. The next batch ends with them.
    pub(super) fn write_local(&mut self, commands: &[u8]) {
        self.buffer.local.extend_from_slice(commands);
    }

    /// Bytes that the kernel does not have yet.
    pub(super) fn buffered(&self) -> usize {
        self.buffer.bytes + self.buffer.local.len()
    }

    /// The part of [`AofWriter::size`] that the kernel does not have yet.
    pub(super) fn unwritten(&self) -> u64 {
        self.buffer.bytes as u64
    }

    /// Whether the running sync has taken two seconds; true once for each such sync.
    pub(super) fn sync_is_late(&mut self, now: Instant) -> bool {
        let is_late = now.since(self.since) >= Span::secs(2);
        self.sync
            .as_mut()
            .is_some_and(|sync| is_late && !std::mem::replace(&mut sync.is_late, true))
    }

    /// Notes whether the disk makes progress, at the end of an event-loop iteration.
    pub(super) fn watch_progress(&mut self, policy: FsyncPolicy, now: Instant) {
        let (released, since) = (self.released_batch(policy), self.waiting_since().unwrap_or(now));
        self.waiting = (released < self.submitted).then_some((policy, released, since));
        let done = if policy == FsyncPolicy::No { released } else { self.synced.batch };
        self.huge_batches.observe(self.size, self.submitted, done);
    }

    /// How much longer replies have waited for the disk than huge writes explain.
    pub(super) fn unexplained_wait(&self, now: Instant) -> Span {
        let expected = self.huge_batches.expected_time();
        self.waiting_since()
            .map_or(Span(0), |since| Span(now.since(since).0.saturating_sub(expected.0)))
    }

    /// Since when replies have been waiting for the disk without progress.
    fn waiting_since(&self) -> Option<Instant> {
        let (policy, released, since) = self.waiting?;
        (released == self.released_batch(policy)).then_some(since)
    }

    /// Returns the size of the current incremental file in bytes.
    pub(super) fn size(&self) -> u64 {
        self.size
    }

    /// Returns the number of the next batch.
    pub(super) fn next(&self) -> u64 {
        self.submitted + 1
    }

    /// Returns the last batch whose replies may be sent.
    pub(super) fn released_batch(&self, policy: FsyncPolicy) -> u64 {
        if policy == FsyncPolicy::Always { self.synced.batch } else { self.written }
    }

    /// Whether everything submitted has been written to the kernel.
    pub(super) fn is_written(&self) -> bool {
        self.appends.is_empty() && self.buffer.held.is_empty()
    }

    /// Whether everything submitted has been fsynced.
    pub(super) fn is_synced(&self) -> bool {
        self.synced.batch == self.submitted && self.retired.is_none()
    }

    /// Returns the fsynced replication offset.
    pub(super) fn synced(&self) -> u64 {
        self.synced.offset
    }

    /// Submits the new part of the replication stream as a batch. `second` is the Unix time, if
    /// timestamp annotations are enabled.
    pub(super) fn write(&mut self, stream: &ReplicationStream, second: Option<u64>, out: &mut Out) {
        self.skip_pubsub(stream);
        // An empty file would not show that an earlier file has been emptied.
        let lacks_head = self.size == 0 && self.earlier_size.is_some() && stream.was_synced();
        if stream.backlog().is_none() || !(self.is_behind(stream) || lacks_head) {
            return;
        }
        let history = Some(stream.can_partial_resync().then(|| stream.identity().id));
        let mut head = self.head(stream, second, out);
        // The loader counts bytes from the annotation, so anything that is not part of the stream
        // must precede one.
        if stream.was_synced() && (history != self.replication_id || !head.is_empty()) {
            self.replication_id = history;
            head.extend_from_slice(self.annotation(stream, stream.db()).as_bytes());
        }
        if !head.is_empty() {
            self.append(Arc::from(head), out);
        }
        while stream.end() != self.offset {
            self.write_data(stream, out);
            let placed = stream.was_synced();
            if self.skip_pubsub(stream) && placed && stream.end() != self.offset {
                let line = self.annotation(stream, stream.db());
                self.replication_id = history;
                self.append(Arc::from(line.as_bytes()), out);
            }
        }
        if self.has_local() {
            self.append_local(stream, out);
        }
        if self.checksums.is_section_full() {
            self.append_checksum(out);
        }
        let held = self.buffer.held.last_mut().map(|(_, _, batch)| batch);
        if let Some(batch) = held.or(self.appends.back_mut().map(|(_, batch, _)| batch)) {
            self.submitted += 1;
            *batch = Some(self.submitted);
        }
    }

    /// Returns what precedes the next batch without being a part of the replication stream.
    fn head(&mut self, stream: &ReplicationStream, second: Option<u64>, out: &mut Out) -> Vec<u8> {
        let mut lines = String::new();
        if let Some(second) = second.filter(|second| *second > self.second) {
            self.second = second;
            lines = format!("#TS:{second}\r\n");
        }
        let previous_size = self.previous_size.take();
        if stream.was_synced() {
            if let Some(line) = self.checksums.begin() {
                self.submit(Arc::from(line.as_bytes()), 0..line.len(), out);
            }
            lines.extend(previous_size.map(offset_annotation::previous_line));
            lines.extend(self.earlier_size.take().map(offset_annotation::earlier_line));
        }
        let mut head = lines.into_bytes();
        if let Some(db) = self.db.take() {
            encode::<[u8]>(&[b"SELECT", db.to_string().as_bytes()], &mut head);
        }
        head
    }

    /// Returns the `#HISTORY` annotation for the offset written so far.
    fn annotation(&mut self, stream: &ReplicationStream, db: u32) -> String {
        self.checksums.state(Position::at(stream, self.offset, db))
    }

    /// Appends the checksum of the data since the last one.
    fn append_checksum(&mut self, out: &mut Out) {
        if let Some(lines) = self.checksums.end_section() {
            self.submit(Arc::from(lines.as_bytes()), 0..lines.len(), out);
        }
    }

    /// Local commands are one transaction with the line that restores the replication offset, so
    /// that a torn file never counts their bytes as a part of the replication stream.
    #[cold]
    fn append_local(&mut self, stream: &ReplicationStream, out: &mut Out) {
        let (mut bytes, db) = (Vec::new(), stream.applied_db());
        encode(&["MULTI"], &mut bytes);
        bytes.append(&mut self.buffer.local);
        encode(&["SELECT", &db.to_string()], &mut bytes);
        if stream.was_synced() {
            bytes.extend_from_slice(self.annotation(stream, db).as_bytes());
        }
        encode(&["EXEC"], &mut bytes);
        self.append(Arc::from(bytes), out);
    }

    /// Submits the stream up to the next pub/sub messages, or to its end.
    fn write_data(&mut self, stream: &ReplicationStream, out: &mut Out) {
        let Some(backlog) = stream.backlog() else { return };
        let until = stream.next_pubsub_range(self.offset).map_or(u64::MAX, |aside| aside.start);
        while let Some(piece) = backlog.at(self.offset).filter(|_| self.offset < until) {
            let len = (piece.len() as u64).min(until - self.offset) as usize;
            self.offset += len as u64;
            self.checksums.advance(len as u64);
            match piece {
                BacklogSlice::Fresh(bytes) => self.append(Arc::from(&bytes[..len]), out),
                BacklogSlice::Shared(data, range) => {
                    self.append_part(data, range.start..range.start + len, out);
                }
            }
        }
    }

    /// Skips pub/sub messages at the current offset and returns whether there were any. After them,
    /// the file needs a new annotation.
    fn skip_pubsub(&mut self, stream: &ReplicationStream) -> bool {
        let aside =
            stream.next_pubsub_range(self.offset).filter(|aside| aside.start <= self.offset);
        let Some(aside) = aside else { return false };
        let synced = self.is_synced();
        (self.offset, self.replication_id) = (aside.end, None);
        if synced {
            self.synced = self.end();
        }
        true
    }

    fn append(&mut self, data: Arc<[u8]>, out: &mut Out) {
        let all = 0..data.len();
        self.append_part(data, all, out);
    }

    fn append_part(&mut self, data: Arc<[u8]>, range: Range<usize>, out: &mut Out) {
        self.checksums.add(&data[range.clone()]);
        self.submit(data, range, out);
    }

    fn submit(&mut self, data: Arc<[u8]>, range: Range<usize>, out: &mut Out) {
        let len = range.len();
        self.size += len as u64;
        self.buffer.bytes += len;
        if self.retired.is_some() {
            return self.buffer.held.push((data, range, None));
        }
        let ticket = FileOwner::Aof.submit(FileOp::Append { file: self.file, data, range }, out);
        self.appends.push_back((ticket, None, len));
    }

    /// Submits the data that was held back.
    fn release(&mut self, out: &mut Out) {
        for (data, range, batch) in std::mem::take(&mut self.buffer.held) {
            let len = range.len();
            let ticket =
                FileOwner::Aof.submit(FileOp::Append { file: self.file, data, range }, out);
            self.appends.push_back((ticket, batch, len));
        }
    }

    /// Starts an fsync if one is due.
    pub(super) fn sync(&mut self, policy: FsyncPolicy, now: Instant, out: &mut Out) {
        if self.sync.is_some() {
            return;
        }
        let due = match policy {
            FsyncPolicy::Always => true,
            FsyncPolicy::EverySecond => now.since(self.since) >= Span::secs(1),
            FsyncPolicy::No => false,
        } || self.switch_after.is_some_and(|batch| self.synced.batch < batch);
        let (file, upto) = match self.retired {
            Some(retired) => retired,
            None if due && self.synced.batch < self.submitted => {
                self.append_checksum(out);
                (self.file, self.end())
            }
            None => return,
        };
        self.sync = Some(PendingFsync {
            ticket: FileOwner::Aof.submit(FileOp::Sync { file }, out),
            upto,
            file,
            is_late: false,
        });
        self.since = now;
    }

    /// Writes and fsyncs everything before closing. Returns the ticket of the last fsync, whose
    /// completion goes to `owner`.
    pub(super) fn finish(
        &mut self,
        stream: &ReplicationStream,
        owner: FileOwner,
        out: &mut Out,
    ) -> Ticket {
        self.write(stream, None, out);
        self.append_checksum(out);
        if let Some((file, _)) = self.retired {
            self.retired_sync = Some(FileOwner::Aof.submit(FileOp::Sync { file }, out));
        }
        self.release(out);
        owner.submit(FileOp::Sync { file: self.file }, out)
    }

    /// Handles a completed file operation.
    pub(super) fn step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) -> WriteOutcome {
        if let Err(error) = result
            && self.retired_sync == Some(ticket)
        {
            return WriteOutcome::Failed(error.to_string());
        }
        if let Some(sync) = self.sync.take_if(|sync| sync.ticket == ticket) {
            if let Err(error) = result {
                return WriteOutcome::Failed(error.to_string());
            }
            self.synced = self.synced.max(sync.upto);
            // An fsync that started before the file's last batch does not count.
            let whole = |retired: &mut _| *retired == (sync.file, sync.upto);
            if self.retired.take_if(whole).is_some() {
                FileOwner::Aof.submit(FileOp::Close { file: sync.file }, out);
                self.release(out);
            }
            return WriteOutcome::Done;
        }
        let Some((_, batch, len)) = self.appends.pop_front_if(|(append, ..)| *append == ticket)
        else {
            return WriteOutcome::Foreign;
        };
        if let Err(error) = result {
            return WriteOutcome::Failed(error.to_string());
        }
        self.buffer.bytes -= len;
        self.written = batch.unwrap_or(self.written);
        WriteOutcome::Done
    }
}
