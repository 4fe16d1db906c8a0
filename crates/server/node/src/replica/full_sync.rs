//! Receives the snapshot of a full resync. It is validated as it arrives and replaces the dataset
//! only when complete.
//!
//! It is written to a file and then loaded. With `repl-diskless-load` it is loaded directly into a
//! second keyspace, which is swapped in atomically.

use super::PrimaryLink;
use crate::file_owner::FileOwner;
use crate::repl_info::SavedReplInfo;
use config::Rdb;
use machine::{FileError, FileId, FileOp, FileOutput, Instant, OpenMode, Out, Ticket};
use replication::FullResync;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::keyspace::Keyspace;
use store::rdb::{Batch, Item, LoadOptions, Loader, Read, Reader, Settings};

/// A snapshot being received.
pub(crate) struct IncomingRdb {
    offer: FullResync,
    reader: Reader,
    keys: u64,
    /// Its replication AUX fields, which include the database that the stream has selected.
    origin: SavedReplInfo,
    complete: bool,
    sink: Sink,
}

/// The destination of the snapshot.
enum Sink {
    File {
        file: FileId,
        path: String,
        /// The old dataset is gone and the file is being loaded.
        switched: bool,
        /// Pending operations on the file.
        pending: BTreeSet<Ticket>,
    },
    Memory(Box<StagingKeyspace>),
}

/// The keyspace that a diskless load fills.
struct StagingKeyspace {
    keyspace: Keyspace,
    loader: Loader,
    /// The size of the snapshot so far.
    received: u64,
    /// The current dataset has the same replication ID and is served meanwhile.
    serve_old_data: bool,
    since: Instant,
    /// Paused by `key-load-delay`.
    throttled: bool,
}

/// The replacement for the current dataset.
pub(crate) enum NewDataset {
    /// A loaded keyspace, with the numbers of keys loaded and expired.
    Data(Box<Keyspace>, (u64, u64), SyncedReplInfo),
    /// An RDB file that must still be loaded.
    File(String),
}

/// The replication ID, offset and selected database of the new dataset.
pub(crate) struct SyncedReplInfo {
    pub(crate) offer: FullResync,
    pub(crate) origin: SavedReplInfo,
}

impl IncomingRdb {
    fn new(offer: FullResync, settings: Settings, sink: Sink) -> Self {
        let (reader, origin) = (Reader::new(settings), SavedReplInfo::default());
        IncomingRdb { offer, reader, keys: 0, origin, complete: false, sink }
    }

    /// Receives the snapshot into a file.
    pub(crate) fn to_file(
        offer: FullResync,
        settings: Settings,
        file: FileId,
        path: String,
        out: &mut Out,
    ) -> Self {
        let open = FileOp::Open { file, path: path.clone(), mode: OpenMode::Create };
        let pending = BTreeSet::from([FileOwner::IncomingSync.submit(open, out)]);
        let sink = Sink::File { file, path, switched: false, pending };
        IncomingRdb::new(offer, settings.for_validation(), sink)
    }

    /// Receives the snapshot into a second keyspace. With `quiet`, the current one is served
    /// meanwhile.
    pub(crate) fn to_memory(
        offer: FullResync,
        settings: Settings,
        keyspace: Keyspace,
        options: LoadOptions,
        quiet: bool,
        since: Instant,
    ) -> Self {
        let aside = StagingKeyspace {
            keyspace,
            loader: Loader::new(options),
            received: 0,
            serve_old_data: quiet,
            since,
            throttled: false,
        };
        IncomingRdb::new(offer, settings, Sink::Memory(Box::new(aside)))
    }

    /// Whether the file is being loaded in place of the old dataset.
    pub(super) fn is_switched(&self) -> bool {
        matches!(self.sink, Sink::File { switched: true, .. })
    }

    /// Validates the next bytes. Fails if the RDB data is invalid or truncated.
    fn check(&mut self, mut part: &[u8], end: bool, databases: u32) -> Result<(), String> {
        let (mut batch, len) = (Batch::with_room(part.len()), part.len() as u64);
        self.reader.read(&mut part, &mut batch).map_err(|error| error.to_string())?;
        for item in batch.iter() {
            match item {
                Read::Key(_) => self.keys += 1,
                Read::Item(Item::SelectDb(db)) if *db >= databases => {
                    return Err(format!("it has keys in database {db}, which is out of range"));
                }
                Read::Item(item) => self.origin.note(item),
            }
        }
        if self.origin.db() >= databases {
            return Err(format!("its repl-stream-db {} is out of range", self.origin.db()));
        }
        if let Sink::Memory(aside) = &mut self.sink {
            aside.received += len;
            let loaded = aside.loader.load_all(&batch, &mut aside.keyspace);
            loaded.map_err(|error| error.to_string())?;
        }
        if end { self.reader.finish().map_err(|error| error.to_string()) } else { Ok(()) }
    }

    /// Appends the bytes to the file, if there is one.
    fn store(&mut self, part: &[u8], end: bool, out: &mut Out) {
        let Sink::File { file, pending, .. } = &mut self.sink else { return };
        let data: Arc<[u8]> = Arc::from(part);
        let range = 0..data.len();
        pending.insert(
            FileOwner::IncomingSync.submit(FileOp::Append { file: *file, data, range }, out),
        );
        if end {
            // The file will become `dbfilename`, so it must survive a crash intact.
            pending.insert(FileOwner::IncomingSync.submit(FileOp::Sync { file: *file }, out));
        }
    }
}

impl PrimaryLink {
    /// Starts receiving a snapshot.
    pub(crate) fn receive(&mut self, incoming: IncomingRdb) {
        self.incoming = Some(incoming);
    }

    /// Validates and stores bytes of the snapshot. After the last ones, returns the `+FULLRESYNC`
    /// values and the number of keys.
    ///
    /// # Errors
    /// The snapshot is invalid.
    pub(crate) fn receive_snapshot_bytes(
        &mut self,
        part: &[u8],
        end: bool,
        databases: u32,
        out: &mut Out,
    ) -> Result<Option<(FullResync, u64)>, String> {
        let Some(incoming) = &mut self.incoming else { return Ok(None) };
        incoming.check(part, end, databases)?;
        incoming.store(part, end, out);
        incoming.complete = end;
        Ok(end.then_some((incoming.offer, incoming.keys)))
    }

    /// During a diskless load, returns whether the old dataset is served meanwhile; otherwise
    /// `None`.
    pub(crate) fn diskless_load_state(&self) -> Option<bool> {
        match &self.incoming.as_ref()?.sink {
            Sink::Memory(aside) => Some(aside.serve_old_data),
            Sink::File { .. } => None,
        }
    }

    /// The bytes received so far, during a diskless load that keeps clients from the old dataset.
    pub(crate) fn diskless_load_progress(&self) -> Option<u64> {
        match &self.incoming.as_ref()?.sink {
            Sink::Memory(aside) if !aside.serve_old_data => Some(aside.received),
            _ => None,
        }
    }

    /// Pauses a diskless load as `key-load-delay` requires.
    pub(crate) fn pace_snapshot(&mut self, rdb: &Rdb, now: Instant, out: &mut Out) {
        let Some(IncomingRdb { sink: Sink::Memory(aside), .. }) = &mut self.incoming else {
            return;
        };
        if rdb.load_until(aside.since, &aside.loader) > now {
            aside.throttled = true;
            self.stop_reading(out);
        }
    }

    /// Returns when a throttled load resumes, under the current `key-load-delay`.
    pub(crate) fn snapshot_deadline(&self, rdb: &Rdb) -> Option<Instant> {
        match &self.incoming.as_ref()?.sink {
            Sink::Memory(aside) if aside.throttled => {
                Some(rdb.load_until(aside.since, &aside.loader))
            }
            Sink::Memory(_) | Sink::File { .. } => None,
        }
    }

    /// Resumes a throttled load when its delay has elapsed.
    pub(crate) fn tick_snapshot(&mut self, rdb: &Rdb, now: Instant, out: &mut Out) {
        if self.snapshot_deadline(rdb).is_none_or(|at| at > now) {
            return;
        }
        if let Some(IncomingRdb { sink: Sink::Memory(aside), .. }) = &mut self.incoming {
            aside.throttled = false;
        }
        self.resume_reading(out);
    }

    /// Handles a completed file operation. Returns whether the snapshot file is now complete.
    ///
    /// # Errors
    /// The file could not be written.
    pub(crate) fn snapshot_step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
    ) -> Result<bool, String> {
        let Some(incoming) = &mut self.incoming else { return Ok(false) };
        let Sink::File { pending, .. } = &mut incoming.sink else { return Ok(false) };
        if !pending.remove(&ticket) {
            return Ok(false);
        }
        result.as_ref().map_err(FileError::to_string)?;
        Ok(incoming.complete && pending.is_empty())
    }

    /// Whether a complete snapshot is ready to replace the dataset.
    pub(crate) fn may_switch(&self) -> bool {
        self.incoming.as_ref().is_some_and(|incoming| match &incoming.sink {
            Sink::File { switched, pending, .. } => {
                incoming.complete && !switched && pending.is_empty()
            }
            Sink::Memory(_) => incoming.complete,
        })
    }

    /// Returns the complete snapshot, which replaces the dataset.
    pub(crate) fn switch(&mut self, out: &mut Out) -> Option<NewDataset> {
        let mut incoming = self.incoming.take()?;
        match incoming.sink {
            Sink::Memory(aside) => {
                let loaded = (aside.loader.keys_loaded(), aside.loader.keys_expired());
                let settled = SyncedReplInfo { offer: incoming.offer, origin: incoming.origin };
                Some(NewDataset::Data(Box::new(aside.keyspace), loaded, settled))
            }
            Sink::File { file, path, pending, .. } => {
                FileOwner::IncomingSync.submit(FileOp::Close { file }, out);
                let load = path.clone();
                incoming.sink = Sink::File { file, path, switched: true, pending };
                self.incoming = Some(incoming);
                Some(NewDataset::File(load))
            }
        }
    }

    /// Ends the transfer after its file has been loaded. Returns the path and the new replication
    /// state.
    pub(crate) fn finish(&mut self) -> Option<(String, SyncedReplInfo)> {
        let IncomingRdb { offer, origin, sink, .. } =
            self.incoming.take_if(|incoming| incoming.is_switched())?;
        match sink {
            Sink::File { path, .. } => Some((path, SyncedReplInfo { offer, origin })),
            Sink::Memory(_) => None,
        }
    }

    /// Starts streaming after the snapshot has been loaded.
    pub(crate) fn loaded(&mut self, position: u64, now: Instant, out: &mut Out) {
        (self.refused, self.unreadable) = (None, None);
        if let Some(link) = &mut self.link {
            link.loaded(position, now, out);
        }
    }

    /// Aborts the snapshot transfer, if one is running.
    pub(crate) fn abort_snapshot(&mut self, out: &mut Out) {
        self.switch_proof = None;
        let Some(incoming) = self.incoming.take() else { return };
        match incoming.sink {
            Sink::File { file, path, switched, .. } => {
                if !switched {
                    FileOwner::IncomingSync.submit(FileOp::Close { file }, out);
                }
                FileOwner::IncomingSync.submit(FileOp::Remove { path }, out);
            }
            Sink::Memory(aside) => {
                // Freeing the keys may be slow, so do it on a background thread.
                out.offload(move |pause| {
                    aside.keyspace.free(pause);
                    Box::new(())
                });
            }
        }
    }
}
