//! A snapshot from our primary: checked on its way in, and only a whole one replaces the data.
//!
//! It goes to a file, and is loaded when it is whole. With `repl-diskless-load` it is read straight
//! into a keyspace beside ours, which takes our data's place in one step.

use super::Following;
use crate::config::Rdb;
use crate::file_owner::FileOwner;
use crate::files::Origin;
use machine::{FileError, FileId, FileOp, FileOutput, Instant, OpenMode, Out, Ticket};
use replication::Offer;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::keyspace::Keyspace;
use store::rdb::{Batch, Item, LoadOptions, Loader, Read, Reader, Settings};

/// A snapshot being received.
pub(crate) struct Incoming {
    offer: Offer,
    reader: Reader,
    keys: u64,
    /// Its own word on its place; the database that its stream has selected stands there.
    origin: Origin,
    whole: bool,
    sink: Sink,
}

/// Where it goes.
enum Sink {
    File {
        file: FileId,
        path: String,
        /// It takes the place of the data: it is being loaded.
        switched: bool,
        /// Operations on the file that have not ended.
        pending: BTreeSet<Ticket>,
    },
    Memory(Box<Aside>),
}

/// Data that is to take the place of ours.
struct Aside {
    keyspace: Keyspace,
    loader: Loader,
    /// Ours is of the same history, and is served meanwhile.
    quiet: bool,
    since: Instant,
    /// `key-load-delay` holds it up.
    rests: bool,
}

/// What takes the place of our data.
pub(crate) enum Switched {
    /// This, with how many keys were loaded and how many had expired.
    Data(Box<Keyspace>, (u64, u64), Settled),
    /// What is in this file, once it is loaded.
    File(String),
}

/// The place in a history that the new data has.
pub(crate) struct Settled {
    pub(crate) offer: Offer,
    pub(crate) origin: Origin,
}

impl Incoming {
    fn new(offer: Offer, settings: Settings, sink: Sink) -> Self {
        let (reader, origin) = (Reader::new(settings), Origin::default());
        Incoming { offer, reader, keys: 0, origin, whole: false, sink }
    }

    /// It goes to a file.
    pub(crate) fn to_file(
        offer: Offer,
        settings: Settings,
        (file, path): (FileId, String),
        out: &mut Out,
    ) -> Self {
        let open = FileOp::Open { file, path: path.clone(), mode: OpenMode::Create };
        let pending = BTreeSet::from([FileOwner::IncomingSync.submit(open, out)]);
        Incoming::new(offer, settings, Sink::File { file, path, switched: false, pending })
    }

    /// It goes to a keyspace beside ours, which is served meanwhile if it is `quiet`.
    pub(crate) fn to_memory(
        offer: Offer,
        settings: Settings,
        (keyspace, options): (Keyspace, LoadOptions),
        quiet: bool,
        since: Instant,
    ) -> Self {
        let aside = Aside { keyspace, loader: Loader::new(options), quiet, since, rests: false };
        Incoming::new(offer, settings, Sink::Memory(Box::new(aside)))
    }

    /// Whether it is being loaded in the place of our data.
    pub(super) fn is_switched(&self) -> bool {
        matches!(self.sink, Sink::File { switched: true, .. })
    }

    /// Reads on in the snapshot; an error if it is not one, or ends before its end.
    fn check(&mut self, mut part: &[u8], end: bool, databases: u32) -> Result<(), String> {
        let mut batch = Batch::with_room(part.len());
        self.reader.read(&mut part, &mut batch).map_err(|error| error.to_string())?;
        for item in batch.iter() {
            match item {
                Read::Key(_) => self.keys += 1,
                Read::Item(Item::SelectDb(db)) if *db >= databases => {
                    return Err(format!("it has keys of database {db}"));
                }
                Read::Item(item) => self.origin.note(item),
            }
        }
        if self.origin.db() >= databases {
            return Err(format!("its stream is in database {}", self.origin.db()));
        }
        if let Sink::Memory(aside) = &mut self.sink {
            let loaded = aside.loader.load_all(&batch, &mut aside.keyspace);
            loaded.map_err(|error| error.to_string())?;
        }
        if end { self.reader.finish().map_err(|error| error.to_string()) } else { Ok(()) }
    }

    /// Puts bytes into the file, if it goes to one.
    fn store(&mut self, part: &[u8], end: bool, out: &mut Out) {
        let Sink::File { file, pending, .. } = &mut self.sink else { return };
        let data: Arc<[u8]> = Arc::from(part);
        let range = 0..data.len();
        pending.insert(
            FileOwner::IncomingSync.submit(FileOp::Append { file: *file, data, range }, out),
        );
        if end {
            // The file will be `dbfilename`: it must not be torn by a crash after that.
            pending.insert(FileOwner::IncomingSync.submit(FileOp::Sync { file: *file }, out));
        }
    }
}

impl Following {
    /// A snapshot is about to come.
    pub(crate) fn receive(&mut self, incoming: Incoming) {
        self.incoming = Some(incoming);
    }

    /// Bytes of the snapshot: checked, and put where they go. If these are the last: its offer, and
    /// how many keys it has.
    ///
    /// # Errors
    /// It is no sound snapshot.
    pub(crate) fn take_snapshot(
        &mut self,
        part: &[u8],
        end: bool,
        databases: u32,
        out: &mut Out,
    ) -> Result<Option<(Offer, u64)>, String> {
        let Some(incoming) = &mut self.incoming else { return Ok(None) };
        incoming.check(part, end, databases)?;
        incoming.store(part, end, out);
        incoming.whole = end;
        Ok(end.then_some((incoming.offer, incoming.keys)))
    }

    /// Whether a snapshot is being read beside our data; if so, whether that is served meanwhile.
    pub(crate) fn reads_aside(&self) -> Option<bool> {
        match &self.incoming.as_ref()?.sink {
            Sink::Memory(aside) => Some(aside.quiet),
            Sink::File { .. } => None,
        }
    }

    /// Rests, as `key-load-delay` wants it.
    pub(crate) fn pace_snapshot(&mut self, rdb: &Rdb, now: Instant, out: &mut Out) {
        let Some(Incoming { sink: Sink::Memory(aside), .. }) = &mut self.incoming else { return };
        if rdb.load_until(aside.since, &aside.loader) > now {
            aside.rests = true;
            self.stop_reading(out);
        }
    }

    /// When a snapshot that rests goes on; sooner if the directive is changed meanwhile.
    pub(crate) fn snapshot_deadline(&self, rdb: &Rdb) -> Option<Instant> {
        match &self.incoming.as_ref()?.sink {
            Sink::Memory(aside) if aside.rests => Some(rdb.load_until(aside.since, &aside.loader)),
            Sink::Memory(_) | Sink::File { .. } => None,
        }
    }

    /// Goes on with a snapshot that has rested.
    pub(crate) fn tick_snapshot(&mut self, rdb: &Rdb, now: Instant, out: &mut Out) {
        if self.snapshot_deadline(rdb).is_none_or(|at| at > now) {
            return;
        }
        if let Some(Incoming { sink: Sink::Memory(aside), .. }) = &mut self.incoming {
            aside.rests = false;
        }
        self.go_on_reading(out);
    }

    /// Takes the end of a file operation, if it is the snapshot's: whether the file is whole.
    ///
    /// # Errors
    /// It could not be written.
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
        Ok(incoming.whole && pending.is_empty())
    }

    /// Whether a whole snapshot waits to take the place of our data.
    pub(crate) fn may_switch(&self) -> bool {
        self.incoming.as_ref().is_some_and(|incoming| match &incoming.sink {
            Sink::File { switched, pending, .. } => {
                incoming.whole && !switched && pending.is_empty()
            }
            Sink::Memory(_) => incoming.whole,
        })
    }

    /// The whole snapshot is here, and takes the place of our data.
    pub(crate) fn switch(&mut self, out: &mut Out) -> Option<Switched> {
        let mut incoming = self.incoming.take()?;
        match incoming.sink {
            Sink::Memory(aside) => {
                let loaded = (aside.loader.keys_loaded(), aside.loader.keys_expired());
                let settled = Settled { offer: incoming.offer, origin: incoming.origin };
                Some(Switched::Data(Box::new(aside.keyspace), loaded, settled))
            }
            Sink::File { file, path, pending, .. } => {
                FileOwner::IncomingSync.submit(FileOp::Close { file }, out);
                let load = path.clone();
                incoming.sink = Sink::File { file, path, switched: true, pending };
                self.incoming = Some(incoming);
                Some(Switched::File(load))
            }
        }
    }

    /// The file has been loaded: where it is, and the place it gives us.
    pub(crate) fn finish(&mut self) -> Option<(String, Settled)> {
        let Incoming { offer, origin, sink, .. } = self.incoming.take_if(|it| it.is_switched())?;
        match sink {
            Sink::File { path, .. } => Some((path, Settled { offer, origin })),
            Sink::Memory(_) => None,
        }
    }

    /// The data is the snapshot's: the stream can come.
    pub(crate) fn loaded(&mut self, position: u64, now: Instant, out: &mut Out) {
        self.refused = None;
        if let Some(link) = &mut self.link {
            link.loaded(position, now, out);
        }
    }

    /// Gives up the snapshot being received, if one is.
    pub(crate) fn abandon_snapshot(&mut self, out: &mut Out) {
        let Some(incoming) = self.incoming.take() else { return };
        match incoming.sink {
            Sink::File { file, path, switched, .. } => {
                if !switched {
                    FileOwner::IncomingSync.submit(FileOp::Close { file }, out);
                }
                FileOwner::IncomingSync.submit(FileOp::Remove { path }, out);
            }
            Sink::Memory(aside) => {
                // Freeing what had come may take long; another thread has the time.
                out.offload(move |pause| {
                    aside.keyspace.free(pause);
                    Box::new(())
                });
            }
        }
    }
}
