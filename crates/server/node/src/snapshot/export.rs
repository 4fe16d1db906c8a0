//! Writes a snapshot: scans the keyspace, encodes on a background thread, and sends the result to a
//! file or to replicas.
//!
//! ```text
//! keyspace ─scan─► portions ─job─► encoded pieces ─┬─append─► temporary file ─rename─► dump.rdb
//!                                                  └─queue──► replicas' connections
//! ```
//!
//! The scan pauses while the sink is behind. Old values that writes copy out are always accepted.

use super::format::{Encoder, SnapshotFormat};
use super::shared_buffers::SharedBuffers;
use crate::file_owner::FileOwner;
use config::Rdb;
use machine::{
    AnyMessage, ConnId, FileError, FileId, FileOp, FileOutput, Instant, OpenMode, Out, Span, Ticket,
};
use std::collections::VecDeque;
use store::keyspace::{IncompleteSnapshot, Keyspace};
use store::rdb::{Encoded, Piece, Sizes};
use store::snapshot::{Emptied, Records};
use store::value::Page;

/// The scan pauses while this many bytes wait for the sink.
const MAX_SINK_BYTES: usize = 8 << 20;

/// The approximate output of one job for a large collection, in bytes.
const JOB_BYTES: usize = 1 << 20;

/// The scan pauses while this many portions wait for the encoder.
const MAX_QUEUED_PORTIONS: usize = 8;

/// The scan checks whether to pause after this many buckets, because large values fill portions
/// quickly.
const BUCKETS_PER_STEP: u32 = 16;

/// With incremental fsync, the file is fsynced after this many bytes.
const FSYNC_BYTES: usize = 4 << 20;

/// A snapshot being written.
pub(super) struct Export {
    /// Absent while a job has it.
    encoder: Option<Encoder>,
    job: Option<Ticket>,
    /// Bytes of the running job's input and output.
    in_job: usize,
    portions: VecDeque<Records>,
    /// The first portion has been encoded in part.
    begun: bool,
    /// Database sizes, written as hints for the loader.
    sizes: Vec<Sizes>,
    sink: Sink,
    /// The end has been handed to the encoder.
    ending: bool,
    /// `rdb-key-save-delay` pauses the snapshot until this time.
    pub(super) paced_until: Option<Instant>,
    /// When it started.
    pub(super) since: Instant,
    /// `rdb_changes_since_last_save` at its start.
    pub(super) changes: u64,
    /// Its replication offset, if replicas are waiting for the file.
    pub(super) replica_offset: Option<u64>,
    /// It becomes an AOF base file.
    pub(super) base: bool,
}

/// Where the bytes go.
enum Sink {
    File(FileSink),
    /// A diskless transfer to replicas, terminated by an EOF mark.
    Replicas {
        conns: Vec<ConnId>,
        mark: [u8; 40],
        /// Bytes queued for all replicas and not yet added to the statistics.
        sent: u64,
        pages: SharedBuffers,
    },
}

struct FileSink {
    file: FileId,
    temporary: String,
    target: String,
    /// Appends under way, with their lengths.
    appends: VecDeque<(Ticket, usize)>,
    waiting: usize,
    /// Bytes since the last incremental fsync, if enabled. One large fsync at the end would stall
    /// all other fsyncs.
    unsynced: Option<usize>,
    last: Option<FinalStep>,
}

/// The steps after the last append.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FinalStep {
    Syncing(Ticket),
    Renaming(Ticket),
}

/// The outcome of an export step.
pub(super) enum Progress {
    /// The export continues.
    Pending,
    /// The file has been renamed to its final name.
    Saved,
    /// These replicas have been sent all of it.
    Sent(Vec<ConnId>),
    /// It failed; the temporary file is being removed.
    Failed(String),
}

/// The result of an encoding job.
struct Encoding {
    encoder: Encoder,
    /// The encoded output.
    pages: Vec<Page>,
    /// The portion, or its empty buffer.
    portion: Option<Records>,
    /// What emptying the portion released, once it is fully encoded.
    emptied: Option<Emptied>,
}

/// Encodes up to [`JOB_BYTES`] bytes of a portion, or the trailer. Shared values are dropped here,
/// off the event loop, because the portion may hold the last reference.
fn encode(
    mut encoder: Encoder,
    portion: Option<Records>,
    sizes: &[Sizes],
    pause: &mut dyn FnMut(),
) -> Encoding {
    let mut encoded = Encoded::default();
    let Some(mut portion) = portion else {
        encoder.finish(&mut encoded);
        return Encoding { encoder, pages: pages(encoded), portion: None, emptied: None };
    };
    let mut done = false;
    while !done && encoded.len() < JOB_BYTES {
        done = encoder.records(&portion, sizes, &mut encoded, pause);
        pause();
    }
    let emptied = done.then(|| portion.empty(pause));
    Encoding { encoder, pages: pages(encoded), portion: Some(portion), emptied }
}

/// Returns the records still held by the job of an aborted export, if any.
pub(super) fn leftover(result: AnyMessage) -> Option<Records> {
    let encoding = result.downcast::<Encoding>().ok()?;
    encoding.portion.filter(|_| encoding.emptied.is_none())
}

fn pages(encoded: Encoded) -> Vec<Page> {
    encoded.into_iter().map(Piece::into_page).collect()
}

impl Export {
    /// Starts a snapshot of `keyspace` into the file `target`, by way of `temporary`.
    pub(super) fn to_file(
        keyspace: &mut Keyspace,
        form: SnapshotFormat,
        (file, temporary, target): (FileId, String, String),
        now: Instant,
        out: &mut Out,
    ) -> Self {
        let open = FileOp::Open { file, path: temporary.clone(), mode: OpenMode::Create };
        // If opening fails, report that error rather than a later one.
        let appends = VecDeque::from([(FileOwner::Snapshot.submit(open, out), 0)]);
        let sink = Sink::File(FileSink {
            file,
            temporary,
            target,
            appends,
            waiting: 0,
            unsynced: None,
            last: None,
        });
        Export::start(keyspace, form, sink, now, out)
    }

    /// Starts a diskless transfer to replicas that have been sent `+FULLRESYNC`.
    pub(super) fn to_replicas(
        keyspace: &mut Keyspace,
        form: SnapshotFormat,
        conns: Vec<ConnId>,
        mark: [u8; 40],
        now: Instant,
        out: &mut Out,
    ) -> Self {
        for conn in &conns {
            out.queue(*conn, b"$EOF:");
            out.queue(*conn, &mark);
            out.queue(*conn, b"\r\n");
        }
        let sink = Sink::Replicas { conns, mark, sent: 0, pages: SharedBuffers::default() };
        Export::start(keyspace, form, sink, now, out)
    }

    fn start(
        keyspace: &mut Keyspace,
        form: SnapshotFormat,
        sink: Sink,
        now: Instant,
        out: &mut Out,
    ) -> Self {
        let sizes = (0..keyspace.databases())
            .map(|db| Sizes {
                db,
                keys: keyspace.len(db) as u64,
                volatile: keyspace.volatile_len(db) as u64,
            })
            .collect();
        keyspace.start_snapshot();
        let mut export = Export {
            encoder: Some(form.encoder),
            job: None,
            in_job: 0,
            portions: VecDeque::new(),
            begun: false,
            sizes,
            sink,
            ending: false,
            paced_until: None,
            since: now,
            changes: 0,
            replica_offset: None,
            base: false,
        };
        export.sink.write(pages(form.header), out);
        export
    }

    /// Whether it goes to replicas rather than to a file.
    pub(super) fn is_for_replicas(&self) -> bool {
        matches!(self.sink, Sink::Replicas { .. })
    }

    /// Enables or disables incremental fsync.
    pub(super) fn set_incremental_fsync(&mut self, on: bool) {
        if let Sink::File(sink) = &mut self.sink {
            sink.unsynced = on.then_some(0);
        }
    }

    /// Whether its bytes are queued for this connection.
    pub(super) fn feeds(&self, conn: ConnId) -> bool {
        matches!(&self.sink, Sink::Replicas { conns, .. } if conns.contains(&conn))
    }

    /// Scans up to `units` buckets and keeps the encoder busy.
    pub(super) fn advance(
        &mut self,
        keyspace: &mut Keyspace,
        mut units: u32,
        out: &mut Out,
    ) -> Result<(), IncompleteSnapshot> {
        self.collect(keyspace);
        while units > 0 && self.wants_time(keyspace, out) {
            let step = units.min(BUCKETS_PER_STEP);
            keyspace.walk_snapshot(step)?;
            units -= step;
            self.collect(keyspace);
        }
        self.encode(keyspace.snapshot().is_running(), out);
        Ok(())
    }

    fn collect(&mut self, keyspace: &mut Keyspace) {
        while let Some(portion) = keyspace.snapshot().next_batch() {
            self.portions.push_back(portion);
        }
    }

    /// Applies `rdb-key-save-delay`: `delay` microseconds per key or, if negative, one microsecond
    /// per `-delay` keys.
    pub(super) fn pace(&mut self, keyspace: &mut Keyspace, delay: i64, now: Instant) {
        let taken = keyspace.snapshot().taken();
        let due = self.since + Span::micros(Rdb::delay(delay, taken));
        self.paced_until = (due > now).then_some(due);
    }

    /// Bytes taken and not yet written or sent.
    pub(super) fn waiting(&self, out: &Out) -> usize {
        let portions: usize = self.portions.iter().map(Records::footprint).sum();
        portions + self.in_job + self.sink.waiting(out)
    }

    /// The replica that is furthest behind.
    pub(super) fn slowest_replica(&self, out: &Out) -> Option<ConnId> {
        match &self.sink {
            Sink::Replicas { conns, .. } => {
                conns.iter().copied().max_by_key(|conn| out.queued(*conn))
            }
            Sink::File(_) => None,
        }
    }

    /// Whether the scan can continue now. If the encoder or sink is behind, its progress raises an
    /// event.
    pub(super) fn wants_time(&self, keyspace: &mut Keyspace, out: &mut Out) -> bool {
        let full = self.portions.len() >= MAX_QUEUED_PORTIONS;
        let running = keyspace.snapshot().is_running() && self.paced_until.is_none();
        running && !full && !self.sink.is_behind(out)
    }

    /// Submits the next portion, or the trailer, if the encoder is idle. A portion with large
    /// collections is encoded in pieces, and no further piece starts while the sink is behind.
    fn encode(&mut self, running: bool, out: &mut Out) {
        if self.ending || self.encoder.is_none() || (self.begun && self.sink.is_behind(out)) {
            return;
        }
        let portion = self.portions.pop_front();
        if portion.is_none() && (running || self.paced_until.is_some()) {
            return;
        }
        self.ending = portion.is_none();
        let Some(encoder) = self.encoder.take() else { return };
        self.in_job = portion.as_ref().map_or(0, |portion| 2 * portion.footprint().min(JOB_BYTES));
        let sizes = self.sizes.clone();
        let work = move |pause: &mut dyn FnMut()| encode(encoder, portion, &sizes, pause);
        self.job = Some(out.offload(|pause| Box::new(work(pause))));
    }

    /// Takes the buffers that several replicas share.
    pub(super) fn take_pages(&mut self) -> SharedBuffers {
        match &mut self.sink {
            Sink::File(_) => SharedBuffers::default(),
            Sink::Replicas { pages, .. } => std::mem::take(pages),
        }
    }

    /// Returns the bytes queued for replicas since the last call.
    pub(super) fn take_sent(&mut self) -> u64 {
        self.sink.take_sent()
    }

    /// Whether this is its job.
    pub(super) fn awaits(&self, ticket: Ticket) -> bool {
        self.job == Some(ticket)
    }

    /// Handles a finished encoding job.
    pub(super) fn job_done(
        &mut self,
        result: AnyMessage,
        keyspace: &mut Keyspace,
        out: &mut Out,
    ) -> Progress {
        (self.job, self.in_job) = (None, 0);
        let Ok(encoding) = result.downcast::<Encoding>() else { return Progress::Pending };
        let Encoding { encoder, pages, portion, emptied } = *encoding;
        self.begun = portion.is_some() && emptied.is_none();
        match (portion, emptied) {
            (Some(portion), Some(emptied)) => keyspace.snapshot().recycle(portion, emptied),
            (Some(portion), None) => self.portions.push_front(portion),
            (None, _) => {}
        }
        let running = keyspace.snapshot().is_running();
        self.encoder = Some(encoder);
        self.sink.write(pages, out);
        if self.ending {
            return self.sink.end(out);
        }
        self.encode(running, out);
        Progress::Pending
    }

    /// Handles a completed file operation.
    pub(super) fn file_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) -> Progress {
        let ended = self.ending && self.job.is_none();
        match &mut self.sink {
            Sink::File(sink) => sink.file_done(ticket, result, ended, out),
            Sink::Replicas { .. } => Progress::Pending,
        }
    }

    /// Removes a disconnected replica. Returns whether none is left.
    pub(super) fn forget(&mut self, conn: ConnId) -> bool {
        match &mut self.sink {
            Sink::Replicas { conns, .. } => {
                conns.retain(|other| *other != conn);
                conns.is_empty()
            }
            Sink::File(_) => false,
        }
    }

    /// Releases the portions that have not been encoded.
    pub(super) fn release(self, keyspace: &mut Keyspace) {
        self.portions.into_iter().for_each(|portion| keyspace.snapshot().discard(portion));
    }

    /// Aborts the export: removes the temporary file, or returns the replicas to disconnect.
    pub(super) fn abandon(&mut self, out: &mut Out) -> Vec<ConnId> {
        match &mut self.sink {
            Sink::File(sink) => {
                sink.abandon(out);
                Vec::new()
            }
            Sink::Replicas { conns, .. } => std::mem::take(conns),
        }
    }
}

impl Sink {
    fn take_sent(&mut self) -> u64 {
        match self {
            Sink::File(_) => 0,
            Sink::Replicas { sent, .. } => std::mem::take(sent),
        }
    }

    fn write(&mut self, pages: Vec<Page>, out: &mut Out) {
        for page in pages {
            let range = page.start..page.start + page.len;
            match self {
                Sink::File(sink) => {
                    sink.waiting += page.len;
                    let op = FileOp::Append { file: sink.file, data: page.bytes, range };
                    sink.appends.push_back((FileOwner::Snapshot.submit(op, out), page.len));
                    sink.fsync_incrementally(page.len, out);
                }
                Sink::Replicas { conns, sent, pages, .. } => {
                    *sent += (page.len * conns.len()) as u64;
                    pages.retire();
                    if conns.len() > 1 {
                        pages.add(&page.bytes);
                    }
                    for conn in conns {
                        out.queue_shared(*conn, page.bytes.clone(), range.clone());
                    }
                }
            }
        }
    }

    fn waiting(&self, out: &Out) -> usize {
        match self {
            Sink::File(sink) => sink.waiting,
            Sink::Replicas { conns, .. } => {
                conns.iter().map(|conn| out.queued(*conn)).max().unwrap_or(0)
            }
        }
    }

    fn is_behind(&self, out: &mut Out) -> bool {
        match self {
            Sink::File(sink) => sink.waiting >= MAX_SINK_BYTES,
            Sink::Replicas { conns, .. } => {
                let behind = conns.iter().filter(|conn| out.queued(**conn) >= MAX_SINK_BYTES);
                let behind: Vec<ConnId> = behind.copied().collect();
                for conn in &behind {
                    out.notify_when_drained(*conn);
                }
                !behind.is_empty()
            }
        }
    }

    /// Finishes the output after everything has been encoded and submitted.
    fn end(&mut self, out: &mut Out) -> Progress {
        match self {
            Sink::File(sink) => {
                sink.sync_when_written(out);
                Progress::Pending
            }
            Sink::Replicas { conns, mark, .. } => {
                for conn in conns.iter() {
                    out.queue(*conn, mark);
                }
                Progress::Sent(std::mem::take(conns))
            }
        }
    }
}

impl FileSink {
    fn fsync_incrementally(&mut self, added: usize, out: &mut Out) {
        let Some(unsynced) = &mut self.unsynced else { return };
        *unsynced += added;
        if *unsynced >= FSYNC_BYTES {
            *unsynced = 0;
            self.appends
                .push_back((FileOwner::Snapshot.submit(FileOp::Sync { file: self.file }, out), 0));
        }
    }

    fn sync_when_written(&mut self, out: &mut Out) {
        if self.appends.is_empty() && self.last.is_none() {
            self.last = Some(FinalStep::Syncing(
                FileOwner::Snapshot.submit(FileOp::Sync { file: self.file }, out),
            ));
        }
    }

    fn file_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        ended: bool,
        out: &mut Out,
    ) -> Progress {
        let appended = self.appends.front().is_some_and(|(first, _)| *first == ticket);
        let finished = match self.last {
            Some(FinalStep::Syncing(last) | FinalStep::Renaming(last)) => last == ticket,
            _ => false,
        };
        if !appended && !finished {
            return Progress::Pending;
        }
        if let Err(error) = result {
            let why = error.to_string();
            self.abandon(out);
            return Progress::Failed(why);
        }
        match self.last {
            Some(FinalStep::Syncing(_)) => {
                FileOwner::Snapshot.submit(FileOp::Close { file: self.file }, out);
                let (from, to) = (self.temporary.clone(), self.target.clone());
                self.last = Some(FinalStep::Renaming(
                    FileOwner::Snapshot.submit(FileOp::Rename { from, to }, out),
                ));
            }
            Some(FinalStep::Renaming(_)) => return Progress::Saved,
            None => {
                if let Some((_, len)) = self.appends.pop_front() {
                    self.waiting -= len;
                }
                if ended {
                    self.sync_when_written(out);
                }
            }
        }
        Progress::Pending
    }

    fn abandon(&mut self, out: &mut Out) {
        FileOwner::Snapshot.submit(FileOp::Close { file: self.file }, out);
        FileOwner::Snapshot.submit(FileOp::Remove { path: self.temporary.clone() }, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::{Action, Stopwatch};
    use store::keyspace::DbSlot;
    use store::map::Map;
    use store::rdb::{Options, Usage};
    use store::value::{Large, NewEntryValue};

    /// A keyspace with one hash that makes 24 MiB of output.
    fn keyspace() -> Keyspace {
        let mut keyspace = Keyspace::new(1, false, [3; 16]);
        let hasher = keyspace.hasher();
        let mut map = Map::default();
        for n in 0u32..60_000 {
            let field = n.to_le_bytes();
            map.put(hasher, (hasher.hash(&field), &field), &[b'v'; 400], None);
        }
        let hash = keyspace.hash(b"h");
        keyspace
            .edit(DbSlot::default(), hash, b"h")
            .put(NewEntryValue::Large(Large::Hash(map)), None);
        keyspace
    }

    /// An export, and a system that is told what to get done.
    struct Bench {
        keyspace: Keyspace,
        export: Export,
        out: Out,
        actions: Vec<Action>,
        appends: VecDeque<Ticket>,
        written: usize,
        jobs: u32,
    }

    impl Bench {
        fn new() -> Self {
            let (mut keyspace, mut out) = (keyspace(), Out::new(Stopwatch::Virtual(0)));
            let options = Options { compress: false, checksum: true, usage: Usage::Nothing };
            let paths = (FileId(1), "temporary".to_owned(), "target".to_owned());
            let now = Instant(0);
            let form = SnapshotFormat::rdb(options, Default::default(), &[], &keyspace);
            let export = Export::to_file(&mut keyspace, form, paths, now, &mut out);
            let (actions, appends) = (Vec::new(), VecDeque::new());
            Bench { keyspace, export, out, actions, appends, written: 0, jobs: 0 }
        }

        /// Does all jobs that come up, and takes note of what is to be written.
        fn work(&mut self) -> Vec<FileOp> {
            let mut ops = Vec::new();
            loop {
                self.export.advance(&mut self.keyspace, 1000, &mut self.out).expect("all of it");
                self.out.take_actions(&mut self.actions);
                if self.actions.is_empty() {
                    return ops;
                }
                for action in std::mem::take(&mut self.actions) {
                    match action {
                        Action::Offload { ticket, job } => {
                            assert!(self.export.awaits(ticket));
                            self.jobs += 1;
                            let (keyspace, out) = (&mut self.keyspace, &mut self.out);
                            self.export.job_done(job.run(&mut || {}), keyspace, out);
                        }
                        Action::File { ticket, op: FileOp::Append { range, .. } } => {
                            self.appends.push_back(ticket);
                            self.written += range.len();
                        }
                        Action::File { ticket, op: FileOp::Open { .. } } => {
                            self.appends.push_back(ticket);
                        }
                        Action::File { op, .. } => ops.push(op),
                        _ => {}
                    }
                }
            }
        }
    }

    #[test]
    fn a_large_collection_waits_for_a_sink_that_is_behind() {
        let mut bench = Bench::new();
        bench.work();
        let ahead = MAX_SINK_BYTES..MAX_SINK_BYTES + 2 * JOB_BYTES;
        assert!(ahead.contains(&bench.written), "{} bytes ahead", bench.written);
        let mut done = 0;
        while let Some(ticket) = bench.appends.pop_front() {
            done += 1;
            let written = Ok(FileOutput::Done);
            bench.export.file_done(ticket, &written, &mut bench.out);
            let before = bench.written;
            let ops = bench.work();
            assert!(bench.written - before <= 2 * JOB_BYTES, "a run for a run");
            assert!(ahead.end > bench.export.waiting(&bench.out), "it stays ahead by so much");
            let synced = ops.iter().any(|op| matches!(op, FileOp::Sync { .. }));
            assert_eq!(synced, bench.appends.is_empty());
        }
        assert!(bench.jobs > 20 && done > 20, "{} jobs, {done} appends", bench.jobs);
        assert!(bench.written > 24_000_000);
    }

    #[test]
    fn incremental_fsync_syncs_during_the_export() {
        for (on, syncs) in [(false, 0), (true, 2)] {
            let mut bench = Bench::new();
            bench.export.set_incremental_fsync(on);
            let ops = bench.work();
            assert!(
                (2 * FSYNC_BYTES..3 * FSYNC_BYTES).contains(&bench.written),
                "{} bytes",
                bench.written
            );
            let count = ops.iter().filter(|op| matches!(op, FileOp::Sync { .. })).count();
            assert_eq!(count, syncs);
        }
    }

    #[test]
    fn the_shared_data_of_an_aborted_export_is_freed_in_the_background() {
        let mut bench = Bench::new();
        bench.export.advance(&mut bench.keyspace, 1000, &mut bench.out).expect("all of it");
        bench.out.take_actions(&mut bench.actions);
        let job = bench.actions.drain(..).find_map(|action| match action {
            Action::Offload { job, .. } => Some(job),
            _ => None,
        });
        let result = job.expect("a job").run(&mut || {});
        bench.export.release(&mut bench.keyspace);
        assert!(bench.keyspace.take_dropped().is_empty(), "the job has the only portion");
        let portion = leftover(result).expect("it was not done");
        bench.keyspace.snapshot().discard(portion);
        assert!(!bench.keyspace.take_dropped().is_empty());
    }
}
