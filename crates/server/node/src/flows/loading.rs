//! Loads the dataset from files: the RDB file or AOF at startup, or the snapshot of a full sync.

use crate::file_owner::FileOwner;
use crate::node::Node;
use crate::persistence::{
    LoadFailure, LoadSource, LoadStep, Loading, RecentStream, RejectedCommand,
};
use crate::recovery::DataFile;
use crate::replica::{CommandEnd, CommandSink};
use crate::replication_stream::new_id;
use authority::discard::Proof;
use machine::{Action, FileError, FileOp, FileOutput, Level, Now, Out, Ticket};
use std::sync::Arc;
use store::rdb::LoadOptions;
use wire::request::Batch;

/// Applies the commands of the AOF.
struct AofApplier<'n, 'o> {
    node: &'n mut Node,
    now: Now,
    out: &'o mut Out,
    /// Why the last one could not be applied.
    refused: Option<RejectedCommand>,
}

impl CommandSink for AofApplier<'_, '_> {
    fn expect(&mut self, batch: &Batch<'_>) {
        self.node.prefetch_stream(batch);
    }

    fn apply(&mut self, args: &[&[u8]], bodies: &[Arc<[u8]>], _: CommandEnd) {
        self.refused = self.node.replay(args, bodies, self.now, self.out).err();
    }

    fn may_continue(&self) -> bool {
        self.refused.is_none()
    }
}

impl Node {
    /// Starts loading a file. Clients get LOADING errors meanwhile.
    pub(crate) fn load_file(&mut self, path: String, source: LoadSource, now: Now, out: &mut Out) {
        self.load_files(vec![path], source, now, out);
    }

    /// Starts loading several files in sequence.
    pub(super) fn load_files(
        &mut self,
        paths: Vec<String>,
        source: LoadSource,
        now: Now,
        out: &mut Out,
    ) {
        if let Some(table) = self.member.reply_table_mut() {
            table.clear();
        }
        // Only a primary expires keys. In cluster mode the role is not known yet.
        let follows = !self.config.replicaof.is_empty() || self.clustering.is_some();
        let follows = follows || self.config.clients.standby;
        let options = LoadOptions {
            slotted: self.clustering.is_some(),
            // Commands after an AOF base may need keys that have expired since.
            expired_before: (source == LoadSource::Dump && !follows).then_some(now.wall.millis()),
            access: self.config.stamp(now),
        };
        let settings = (self.load_settings(), RecentStream::new(self.config.repl_backlog_size));
        self.files.load(source, (self.file_ids.next(), paths), settings, options, now, out);
    }

    /// Handles the completion of a file operation of the loader.
    pub(crate) fn load_step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Now,
        out: &mut Out,
    ) {
        if self.files.damage().is_some_and(|damage| damage.awaits(ticket)) {
            return self.on_damaged_file_done(result, now, out);
        }
        let Some(mut loading) = self.files.take_loading() else { return };
        if let Some(chunk) = loading.chunk(ticket, result) {
            let was_closed = self.recovery.was_aof_closed();
            self.files.aof_mut().on_chunk_loaded(&chunk, was_closed, &self.config.aof, out);
        }
        let loaded = loading.step(ticket, result, &self.config.rdb, out);
        self.handle_load_result(loading, loaded, now, out);
    }

    /// Inserts the decoded entries into the keyspace, at the end of an event-loop iteration.
    pub(crate) fn advance_load(&mut self, now: Now, out: &mut Out) {
        if self.files.damage().is_some() {
            self.set_damaged_file_aside(now, out);
        }
        while let Some(mut loading) = self.files.take_ready() {
            let loaded =
                loading.insert_parsed(&mut self.data.keyspace, &self.config.rdb, now.mono, out);
            self.handle_load_result(loading, loaded, now, out);
        }
    }

    fn handle_load_result(
        &mut self,
        mut loading: Loading,
        mut loaded: LoadStep,
        now: Now,
        out: &mut Out,
    ) {
        if let LoadStep::Commands(bytes) = loaded {
            loaded = self.replay_part(&mut loading, &bytes, now, out);
        }
        match loaded {
            LoadStep::Foreign => self.files.put_loading(loading),
            LoadStep::Pending | LoadStep::Commands(_) => {
                self.propagate_expired(&mut loading, now, out);
                self.files.put_loading(loading);
            }
            LoadStep::Missing => self.saved_state_loaded(false, now, out),
            LoadStep::Complete(counts) => {
                self.propagate_expired(&mut loading, now, out);
                self.files.note_loaded(counts);
                self.cache_loaded_scripts();
                if let Some(table) = self.member.reply_table_mut() {
                    table.on_loaded(loading.gap().is_some(), now.mono);
                }
                if loading.source() == LoadSource::FullSync {
                    return self.sync_loaded(now, out);
                }
                if let Some(asked) = self.files.take_reloading() {
                    return self.reloaded(asked, out);
                }
                if let Some(gap) = loading.gap() {
                    let next = "A replica needs a full resync. Otherwise restore the file";
                    out.log(Level::Warning, format_args!("The AOF lacks data: {gap}. {next}"));
                }
                self.files.loaded_from(&mut loading);
                let dump = loading.source() == LoadSource::Dump;
                self.recovery.note_loaded(if dump { DataFile::Rdb } else { DataFile::Aof });
                self.recovery.note_restore(loading.origin().restore);
                self.restore_replication_id(&mut loading, now, out);
                self.saved_state_loaded(true, now, out);
            }
            LoadStep::Failed(fault) => self.loading_failed(&loading, &fault, now, out),
            LoadStep::Absent(why) => {
                let manifest = self.config.aof.manifest();
                out.log(
                    Level::Warning,
                    format_args!(
                        "{why}. Nothing was changed. {manifest} lists this file as part of the \
                         AOF: restore it and restart."
                    ),
                );
                self.on_damaged_file(DataFile::Aof, out);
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
    ) -> LoadStep {
        let mut replaying = AofApplier { node: self, now, out, refused: None };
        loading.replay(bytes, &mut replaying);
        match replaying.refused {
            Some(refused) => loading.refuse(refused),
            None => loading.replayed(now.mono, out),
        }
    }

    /// Continues startup after loading. `any`: a file was found.
    pub(super) fn saved_state_loaded(&mut self, any: bool, now: Now, out: &mut Out) {
        if self.files.startup_file(&self.config) != DataFile::configured(&self.config) {
            let text = "'appendonly' has changed: loaded the file with the newest data, and \
                        applying the change now";
            out.log(Level::Notice, format_args!("{text}"));
            self.switch_aof(out);
            if !self.config.aof.on && self.config.is_persistent() {
                self.files.schedule();
            }
        } else if self.config.aof.on {
            return self.open_aof(any, now, out);
        }
        self.finish_startup(now, out);
    }

    /// Finishes startup. The link to the primary has been waiting for the data and its offset.
    pub(crate) fn finish_startup(&mut self, now: Now, out: &mut Out) {
        if self.awaits_state_file() {
            return;
        }
        self.begin_recovery(now, out);
        self.tick_link(now, out);
        self.announce_if_ready(out);
    }

    /// Completes a disk-based full sync.
    fn sync_loaded(&mut self, now: Now, out: &mut Out) {
        let Some((path, settled)) = self.primary_link.finish() else { return };
        // A primary that keeps no dump would load this one at its next start.
        let is_unwanted = self.recovery.copies_without_dump() && !self.config.is_persistent();
        if self.config.keeps_no_files() || is_unwanted {
            FileOwner::Unawaited.submit(FileOp::Remove { path }, out);
        } else {
            let to = self.config.dbfilename.clone();
            FileOwner::Unawaited.submit(FileOp::Rename { from: path, to }, out);
            self.recovery.sync_file_kept(&self.config, out);
        }
        self.finish_full_sync(settled, now, out);
    }

    /// Restores the replication ID and offset from the loaded file.
    fn restore_replication_id(&mut self, loading: &mut Loading, now: Now, out: &mut Out) {
        let origin = loading.origin();
        // The notes in an AOF are later than its base.
        self.stream.set_term(self.stream.term().or(origin.term));
        let Some(position) = origin.offset.filter(|_| !self.stream.is_restored()) else {
            return;
        };
        let Some(id) = origin.id else { return self.stream.resume(position) };
        let primary = self.role.is_primary();
        let new = primary.then_some(new_id(&mut self.random));
        let db = origin.db().min(self.data.keyspace.databases() - 1);
        self.stream.restore(id, new, position, db, self.config.repl_backlog_size);
        if let Some((ids, bytes)) = loading.take_recent_stream().finish(id, position) {
            self.stream.restore_history(ids, &bytes, self.config.repl_backlog_size);
        }
        self.data.effects.record(primary);
        self.stream.set_unused_since(now.mono);
        out.log(
            Level::Notice,
            format_args!("The loaded data has replication ID {id} and offset {position}"),
        );
    }

    /// Propagates a DEL for each expired key that loading skipped.
    fn propagate_expired(&mut self, loading: &mut Loading, now: Now, out: &mut Out) {
        let gone = loading.take_expired_keys();
        if gone.is_empty() {
            return;
        }
        self.restore_replication_id(loading, now, out);
        for (db, key) in gone {
            self.data.effects.command(0, &[b"DEL", &key]);
            self.commit(db, &[], &[]);
        }
        self.stream.trim();
    }

    /// Handles a file that cannot be loaded. If it came from a full sync, the old data is already
    /// gone, and a new sync is requested.
    fn loading_failed(&mut self, loading: &Loading, fault: &LoadFailure, now: Now, out: &mut Out) {
        let (why, path) = (&fault.why, loading.path());
        if loading.source() == LoadSource::FullSync {
            out.log(
                Level::Warning,
                format_args!("Failed trying to load the MASTER synchronization DB: {why}."),
            );
            loading.close(out);
            self.data.clear(&Proof::of_partial_snapshot());
            self.notify_dataset_replaced();
            self.drop_link(now, out);
            // The next snapshot is likely to be the same.
            return self.primary_link.back_off_unreadable(why.to_string(), now.mono, out);
        }
        let damaged = if let LoadSource::Aof { .. } = loading.source() {
            let advice = fault.advice_for_part(path, &self.config);
            out.log(Level::Warning, format_args!("{why}. Nothing was changed. {advice}"));
            DataFile::Aof
        } else {
            let advice = fault.advice_for_dump(&self.config);
            out.log(
                Level::Warning,
                format_args!("Fatal error loading the DB from '{path}': {why}."),
            );
            out.log(Level::Warning, format_args!("Nothing was changed. {advice}"));
            DataFile::Rdb
        };
        if !fault.is_damage() {
            return out.act(Action::Exit { status: 1 });
        }
        loading.close(out);
        self.on_damaged_file(damaged, out);
    }
}
