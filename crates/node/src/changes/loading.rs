//! Loads the dataset from files: the RDB file or AOF at startup, or the snapshot of a full sync.

use crate::file_owner::FileOwner;
use crate::files::{Fault, Loaded, Loading, Origin, Refused, Source};
use crate::following::{Applying, Spot};
use crate::node::Node;
use crate::recovery::DataFile;
use crate::stream::new_id;
use machine::{Action, FileError, FileOp, FileOutput, Level, Now, Out, Ticket};
use std::sync::Arc;
use store::rdb::LoadOptions;
use wire::request::Batch;

/// Applies the commands of the AOF.
struct Replaying<'n, 'o> {
    node: &'n mut Node,
    now: Now,
    out: &'o mut Out,
    /// Why the last one could not be applied.
    refused: Option<Refused>,
}

impl Applying for Replaying<'_, '_> {
    fn expect(&mut self, batch: &Batch<'_>) {
        self.node.expect_stream(batch);
    }

    fn apply(&mut self, args: &[&[u8]], bodies: &[Arc<[u8]>], _: Spot) {
        self.refused = self.node.replay(args, bodies, self.now, self.out).err();
    }

    fn goes_on(&self) -> bool {
        self.refused.is_none()
    }
}

impl Node {
    /// Starts loading a file. Clients get LOADING errors meanwhile.
    pub(crate) fn load_file(&mut self, path: String, source: Source, now: Now, out: &mut Out) {
        self.load_files(vec![path], source, now, out);
    }

    /// Starts loading several files in sequence.
    pub(super) fn load_files(
        &mut self,
        paths: Vec<String>,
        source: Source,
        now: Now,
        out: &mut Out,
    ) {
        // Only a primary expires keys. In cluster mode the role is not known yet.
        let follows = !self.config.replicaof.is_empty() || self.clustering.is_some();
        let options = LoadOptions {
            slotted: self.clustering.is_some(),
            // Commands after an AOF base may need keys that have expired since.
            expired_before: (source == Source::Dump && !follows).then_some(now.wall.millis()),
            access: self.config.stamp(now),
        };
        let (files, settings) = ((self.file_ids.next(), paths), self.reading());
        self.files.load(source, files, settings, options, (now.mono, now.wall.secs()), out);
    }

    /// Handles the completion of a file operation of the loader.
    pub(crate) fn load_step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Now,
        out: &mut Out,
    ) {
        let Some(mut loading) = self.files.take_loading() else { return };
        let loaded = loading.step(ticket, result, &self.config.rdb, out);
        self.load_went(loading, loaded, now, out);
    }

    /// Inserts the decoded entries into the keyspace, at the end of an event-loop iteration.
    pub(crate) fn advance_load(&mut self, now: Now, out: &mut Out) {
        while let Some(mut loading) = self.files.take_ready() {
            let to = (&mut self.data.keyspace, &self.config.rdb);
            let loaded = loading.take_in(to, now.mono, out);
            self.load_went(loading, loaded, now, out);
        }
    }

    fn load_went(&mut self, mut loading: Loading, mut loaded: Loaded, now: Now, out: &mut Out) {
        if let Loaded::Commands(bytes) = loaded {
            loaded = self.replay_part(&mut loading, &bytes, now, out);
        }
        match loaded {
            Loaded::Foreign => self.files.put_loading(loading),
            Loaded::Going | Loaded::Commands(_) => {
                self.say_expired(&mut loading, now, out);
                self.files.put_loading(loading);
            }
            Loaded::Missing => self.saved_state_loaded(false, now, out),
            Loaded::Whole(counts) => {
                self.say_expired(&mut loading, now, out);
                self.files.note_loaded(counts);
                if loading.source() == Source::Sync {
                    return self.sync_loaded(now, out);
                }
                if let Some(asked) = self.files.take_reloading() {
                    return self.reloaded(asked, out);
                }
                self.files.loaded_from(&mut loading);
                let dump = loading.source() == Source::Dump;
                self.recovery.note_loaded(if dump { DataFile::Rdb } else { DataFile::Aof });
                self.restore_history(loading.origin(), now, out);
                self.saved_state_loaded(true, now, out);
            }
            Loaded::Failed(fault) => self.loading_failed(&loading, &fault, now, out),
            Loaded::Absent(why) => {
                let manifest = self.config.aof.manifest();
                out.log(
                    Level::Warning,
                    format_args!(
                        "{why}. Nothing was changed. {manifest} lists this file as part of the \
                         AOF: restore it and restart."
                    ),
                );
                out.act(Action::Exit { status: 1 });
            }
        }
    }

    /// Applies commands of the append-only file.
    fn replay_part(
        &mut self,
        loading: &mut Loading,
        bytes: &[u8],
        now: Now,
        out: &mut Out,
    ) -> Loaded {
        let mut replaying = Replaying { node: self, now, out, refused: None };
        loading.replay(bytes, &mut replaying);
        match replaying.refused {
            Some(refused) => loading.refuse(refused),
            None => loading.replayed(now.mono, out),
        }
    }

    /// Continues startup after loading. `any`: a file was found.
    fn saved_state_loaded(&mut self, any: bool, now: Now, out: &mut Out) {
        if self.config.aof.on {
            return self.open_aof(any, now, out);
        }
        self.start_is_over(now, out);
    }

    /// Finishes startup. The link to the primary has been waiting for the data and its offset.
    pub(super) fn start_is_over(&mut self, now: Now, out: &mut Out) {
        self.begin_recovery(now, out);
        self.tick_link(now, out);
        self.serves_if_loaded(out);
    }

    /// Completes a disk-based full sync.
    fn sync_loaded(&mut self, now: Now, out: &mut Out) {
        let Some((path, settled)) = self.following.finish() else { return };
        // A primary that keeps no dump would load this one at its next start.
        let is_unwanted = self.recovery.copies_without_dump() && !self.config.is_persistent();
        if self.config.keeps_no_files() || is_unwanted {
            FileOwner::Unawaited.submit(FileOp::Remove { path }, out);
        } else {
            let to = self.config.dbfilename.clone();
            FileOwner::Unawaited.submit(FileOp::Rename { from: path, to }, out);
            self.recovery.sync_file_kept(&self.config, out);
        }
        self.settle_in(settled, now, out);
    }

    /// Restores the replication ID and offset from the loaded file.
    fn restore_history(&mut self, origin: Origin, now: Now, out: &mut Out) {
        let Some(position) = origin.position.filter(|_| !self.stream.is_restored()) else {
            return;
        };
        let Some(id) = origin.id else { return self.stream.resume(position) };
        let primary = !self.following.is_on();
        let new = Some(new_id(&mut self.random)).filter(|_| primary);
        let db = origin.db().min(self.data.keyspace.databases() - 1);
        self.stream.restore(id, new, position, db, self.config.repl_backlog_size);
        self.data.effects.record(primary);
        self.stream.unwanted_since(now.mono);
        out.log(
            Level::Notice,
            format_args!("The loaded data has replication ID {id} and offset {position}"),
        );
    }

    /// Propagates a DEL for each expired key that loading skipped.
    fn say_expired(&mut self, loading: &mut Loading, now: Now, out: &mut Out) {
        let gone = loading.take_gone();
        if gone.is_empty() {
            return;
        }
        self.restore_history(loading.origin(), now, out);
        for (db, key) in gone {
            self.data.effects.command(0, &[b"DEL", &key]);
            self.commit(db, &[], &[]);
        }
        self.stream.trim();
    }

    /// Exits on a corrupt file: continuing would look like an empty dataset. If the file came from
    /// a full sync, the old data is already gone, and a new sync is requested instead.
    fn loading_failed(&mut self, loading: &Loading, fault: &Fault, now: Now, out: &mut Out) {
        let (why, path) = (&fault.why, loading.path());
        if loading.source() == Source::Sync {
            out.log(
                Level::Warning,
                format_args!("Failed trying to load the MASTER synchronization DB: {why}."),
            );
            loading.close(out);
            self.data.clear();
            self.tell_replaced();
            return self.drop_link(now, out);
        }
        if let Source::Log { .. } = loading.source() {
            let advice = fault.advice_for_part(path, &self.config);
            out.log(Level::Warning, format_args!("{why}. Nothing was changed. {advice}"));
            return out.act(Action::Exit { status: 1 });
        }
        let advice = fault.advice_for_dump(&self.config);
        out.log(Level::Warning, format_args!("Fatal error loading the DB from '{path}': {why}."));
        out.log(Level::Warning, format_args!("Nothing was changed. {advice}"));
        out.act(Action::Exit { status: 1 });
    }
}
