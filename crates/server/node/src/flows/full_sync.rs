//! Full syncs: receiving a snapshot from the primary, and sending snapshots to replicas.

use crate::file_owner::FileOwner;
use crate::node::Node;
use crate::persistence::LoadSource;
use crate::primary::{FullSync, FullSyncHeader};
use crate::recovery::{Purpose, REFUSAL_HINT};
use crate::repl_info::SavedReplInfo;
use crate::replica::{IncomingRdb, NewDataset, SyncedReplInfo};
use crate::replication_stream::new_id;
use crate::snapshot::SnapshotFormat;
use authority::discard::{Proof, Resync};
use authority::restart::{LateReplicaAction, Loss, Relation};
use config::Config;
use machine::{ConnId, FileError, FileOutput, Level, Now, Out, Ticket};
use replication::{FullResync, ReplicationIds, Target};
use store::rdb::{Format, LoadOptions, Settings};

/// Whether a full resync deletes the dataset before the snapshot has arrived.
fn flushes_before_load(config: &Config) -> bool {
    matches!(config.repl.diskless_load.as_str(), "flushdb" | "flush-before-load")
}

/// The replica's side.
impl Node {
    /// Returns the settings that loaded values are encoded with.
    pub(crate) fn load_settings(&self) -> Settings {
        Settings::new(&self.data.keyspace, &self.config.memory.thresholds)
    }

    /// Prepares to receive the snapshot that the primary has announced.
    pub(super) fn begin_full_sync(&mut self, offer: FullResync, now: Now, out: &mut Out) {
        self.primary_link.abort_snapshot(out);
        if self.recovery.expects_more(offer.offset) {
            let text = "The replica to recover from offers a lower offset than it reported";
            out.log(Level::Warning, format_args!("{text}: rejecting its snapshot"));
            return self.reject_full_sync(None, now, out);
        }
        if self.keep_unreplicated_writes(offer, out) || !self.discard_copy(out) {
            return self.reject_full_sync(None, now, out);
        }
        let aside = match self.config.repl.diskless_load.as_str() {
            "swapdb" => true,
            _ if flushes_before_load(&self.config) => {
                self.flush_before_load(offer, now, out);
                true
            }
            "on-empty-db" => self.data.keyspace.is_empty(),
            _ => false,
        };
        self.follow_hash_seed();
        let settings = self.load_settings();
        let incoming = if aside {
            out.log(Level::Notice, format_args!("MASTER <-> REPLICA sync: Loading DB in memory"));
            let slotted = self.clustering.is_some();
            let access = self.config.stamp(now);
            let options = LoadOptions { slotted, expired_before: None, access };
            let quiet = self.stream.is_synced() && offer.id == self.stream.identity().id;
            IncomingRdb::to_memory(
                offer,
                settings,
                self.data.keyspace.sibling(),
                options,
                quiet,
                now.mono,
            )
        } else {
            let file = self.file_ids.next();
            let when = format!("{}.{}.", now.wall.secs(), file.0);
            let path = self.config.temporary_dump(&when, self.metrics.pid);
            // Without data to protect, it suffices that loading the file finds an invalid value.
            let settings = Settings { skips_values: self.data.keyspace.is_empty(), ..settings };
            IncomingRdb::to_file(offer, settings, file, path, out)
        };
        self.primary_link.receive(incoming);
    }

    /// Starts saving the data of a former primary, if its successor may lack some of its writes.
    /// Returns whether the snapshot has to be rejected until that is done.
    fn keep_unreplicated_writes(&mut self, offer: FullResync, out: &mut Out) -> bool {
        // A server that has never had a replica or a primary has no successor.
        let may_be_replaced =
            self.stream.was_synced() && self.clustering.is_none() && !self.is_member();
        let purpose = match self.primary_link.relation(&self.config) {
            Relation::Repointed => Purpose::Demoted,
            Relation::New if may_be_replaced => Purpose::DemotedByOperator,
            _ => return false,
        };
        let is_needed = self.rescue.is_demoted()
            && !self.member.is_enrolled()
            && self.data.has_data()
            && self.stream.has_writes_after(offer.branch_offset);
        if is_needed {
            let text = "The new primary may lack writes that this server has acknowledged. Saving \
                        this server's data to a file before the resync";
            out.log(Level::Warning, format_args!("{text}"));
            self.rescue.set_demoted(false);
            self.rescue.request(purpose);
        }
        // A save that is tried only once can run during the transfer, which spares the primary a
        // second snapshot.
        is_needed && (!self.rescue.delays_switch() || flushes_before_load(&self.config))
    }

    /// Deletes the dataset so that the new one does not need twice the memory, unless it is still
    /// in use or may be the only copy of what the primary has lost.
    fn flush_before_load(&mut self, offer: FullResync, now: Now, out: &mut Out) {
        let in_use = self.scripting.paused().is_some() || self.shutdown.is_final();
        let Ok(proof) = self.resync_proof(offer, true) else { return };
        if in_use || self.role.is_copying() {
            return;
        }
        self.abandon_dataset(now, out);
        self.data.clear(&proof);
        self.notify_dataset_replaced();
    }

    fn resync_proof(&self, offer: FullResync, may_lose_all_keys: bool) -> Result<Proof, Loss> {
        Proof::of_resync(Resync {
            mode: self.restart_mode(),
            relation: self.primary_link.relation(&self.config),
            is_vouched_for: !self.is_suspect(offer),
            may_lose_all_keys,
        })
    }

    /// Ends everything that refers to the dataset which a full resync is about to replace.
    fn abandon_dataset(&mut self, now: Now, out: &mut Out) {
        self.record_full_resync(now, out);
        self.abort_save(out);
        // The replication ID changes, so sub-replicas need a full sync too.
        self.replica_links.drop_all(out);
        self.stream.mark_unsynced();
        self.stream.set_term(None);
        if let Some(table) = self.member.reply_table_mut() {
            table.clear();
        }
        if self.is_member() {
            // The snapshot has the primary's scripts.
            self.scripting.flush();
        }
        self.sessions.iter_mut().for_each(|session| session.written.discard());
    }

    /// Rejects the full sync. The link reconnects with increasing delays.
    fn reject_full_sync(&mut self, why: Option<Loss>, now: Now, out: &mut Out) {
        self.primary_link.decline(why, now.mono, out);
        self.stream_drained(now, out);
    }

    /// A full resync would discard writes that the primary lost in a restart.
    pub(super) fn keep_lost_writes(&mut self, loss: Loss, now: Now, out: &mut Out) {
        let Some(Target { host, port }) = self.primary_link.target() else { return };
        let what = match loss {
            Loss::Empty => "empty",
            Loss::Behind => "with older data than this replica has",
        };
        let event = format_args!("The primary {host}:{port} restarted {what}");
        let relation = self.primary_link.relation(&self.config);
        match authority::restart::late_replica(self.restart_mode(), relation, loss) {
            // The relation has changed since the handshake; the next one reports that.
            LateReplicaAction::Resync => return self.drop_link(now, out),
            LateReplicaAction::SaveAndResync => {
                let next = "Saving this replica's data to a separate file before the resync";
                out.log(Level::Warning, format_args!("{event}. {next}."));
                self.rescue.request(Purpose::LateReplica);
            }
            LateReplicaAction::Refuse => out.log(
                Level::Warning,
                format_args!("{event}. Refusing to resync. To resolve this: {REFUSAL_HINT}."),
            ),
        }
        self.reject_full_sync(Some(loss), now, out);
    }

    /// Whether a snapshot may come from a primary that lost data. Redis and Valkey do not check the
    /// replica's claim; but a restart changes the replication ID.
    fn is_suspect(&self, offer: FullResync) -> bool {
        !offer.checked && offer.id != self.stream.identity().id
    }

    /// Validates and stores a chunk of the incoming snapshot.
    pub(super) fn receive_snapshot_chunk(
        &mut self,
        part: &[u8],
        end: bool,
        now: Now,
        out: &mut Out,
    ) {
        let databases = self.data.keyspace.databases();
        let (offer, keys) = match self
            .primary_link
            .receive_snapshot_bytes(part, end, databases, out)
        {
            Ok(Some(whole)) => whole,
            Ok(None) => return self.primary_link.pace_snapshot(&self.config.rdb, now.mono, out),
            Err(why) => return self.reject_unreadable(why, now, out),
        };
        match self.resync_proof(offer, keys == 0 && !self.data.keyspace.is_empty()) {
            Ok(proof) => self.primary_link.permit_switch(proof),
            Err(loss) => return self.keep_lost_writes(loss, now, out),
        }
        if self.primary_link.diskless_load_state().is_some() {
            self.switch_data(now, out);
        }
    }

    /// Drops the link after a snapshot that cannot be loaded. The next one is likely to be the
    /// same, and costs the primary as much, so retries back off and are not logged as warnings.
    fn reject_unreadable(&mut self, why: String, now: Now, out: &mut Out) {
        let level = self.primary_link.unreadable().map_or(Level::Warning, |_| Level::Verbose);
        out.log(
            level,
            format_args!(
                "Failed trying to load the MASTER snapshot: {why}. Keeping the current data and \
                 retrying with increasing delays. 'holdfast preflight' on the primary lists what \
                 Holdfast cannot load."
            ),
        );
        self.drop_link(now, out);
        self.primary_link.back_off_unreadable(why, now.mono, out);
    }

    /// Handles the completion of a file operation of the incoming snapshot.
    pub(crate) fn incoming_step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Now,
        out: &mut Out,
    ) {
        match self.primary_link.snapshot_step(ticket, result) {
            Ok(false) => {}
            Ok(true) => self.switch_data(now, out),
            Err(why) => {
                out.log(
                    Level::Warning,
                    format_args!(
                        "Write error or short write writing to the DB dump file needed for MASTER \
                         <-> REPLICA synchronization: {why}"
                    ),
                );
                self.recovery.on_disk_error();
                self.drop_link(now, out);
            }
        }
    }

    /// Replaces the dataset with the completely received snapshot.
    pub(crate) fn switch_data(&mut self, now: Now, out: &mut Out) {
        if self.scripting.paused().is_some() || self.rescue.delays_switch() {
            // The script or the save must finish on the old data. This is called again afterwards.
            return;
        }
        if self.shutdown.is_final() {
            // The final save of a shutdown needs the current data.
            return self.drop_link(now, out);
        }
        let Some(proof) = self.primary_link.take_switch_proof() else { return };
        out.log(Level::Notice, format_args!("MASTER <-> REPLICA sync: Flushing old data"));
        self.abandon_dataset(now, out);
        match self.primary_link.switch(out) {
            None => {}
            Some(NewDataset::Data(keyspace, loaded, settled)) => {
                self.files.note_loaded(loaded);
                self.data.replace(*keyspace, &proof);
                self.notify_dataset_replaced();
                self.finish_full_sync(settled, now, out);
            }
            Some(NewDataset::File(path)) => {
                self.data.clear(&proof);
                if let Some(ceiling) = self.memory_ceiling() {
                    self.memory.make_room_for_load(&mut self.data.keyspace, ceiling, out);
                }
                self.follow_hash_seed();
                self.notify_dataset_replaced();
                out.log(
                    Level::Notice,
                    format_args!("MASTER <-> REPLICA sync: Loading DB in memory"),
                );
                self.load_file(path, LoadSource::FullSync, now, out);
            }
        }
    }

    /// Completes a full sync by adopting the primary's replication ID and offset.
    pub(super) fn finish_full_sync(&mut self, settled: SyncedReplInfo, now: Now, out: &mut Out) {
        let SyncedReplInfo { offer, origin } = settled;
        // The control plane needs these before the offset with which it may stand for election.
        let open_slots = self.data.keyspace.migration.loaded_open_slots.take();
        if let Some((clustering, list)) = self.clustering.as_mut().zip(open_slots) {
            clustering.apply_note(list, out);
        }
        // If the primary is itself a replica, its stream continues without a new SELECT.
        let limit = self.config.repl_backlog_size;
        self.stream.adopt(offer.id, offer.offset, origin.db(), limit);
        self.stream.set_term(origin.term);
        self.data.effects.record(false);
        self.primary_link.loaded(offer.offset, now.mono, out);
        out.log(Level::Notice, format_args!("MASTER <-> REPLICA sync: Finished with success"));
        self.cache_loaded_scripts();
        self.on_synced(out);
        self.restart_aof(out);
    }
}

/// The primary's side.
impl Node {
    /// Starts a snapshot for the waiting replicas. Called between commands, so that the offset
    /// matches the data.
    pub(crate) fn start_sync(&mut self, now: Now, out: &mut Out) {
        if self.replica_links.waiting().is_empty()
            || self.files.is_loading()
            || self.data.keyspace.lacks_foreign_indexes
        {
            return;
        }
        self.send_keyless(now, out);
        let vendor = self.config.memory.thresholds.rdb.vendor;
        if self.snapshot.is_running() {
            // Other replicas already wait for this file, so the backlog from its offset is
            // retained.
            if let Some(position) = self.snapshot.replica_offset() {
                let waiting = self.replica_links.waiting_for(self.snapshot.file_format(), vendor);
                self.send_fullresync(&waiting, position, true, out);
            }
            return;
        }
        let own = || Format { extensions: self.data.keyspace.extensions(), vendor };
        let Some(FullSync { replicas, diskless: straight, format }) =
            self.replica_links.due_full_sync(&self.config.repl, self.is_member(), own, now.mono)
        else {
            return;
        };
        let position = self.stream.end();
        // The replica has no database selected after loading, so the next write emits a SELECT.
        self.stream.force_select();
        self.send_fullresync(&replicas, position, !straight, out);
        let count = replicas.len();
        let target = if straight { "replicas sockets" } else { "disk" };
        out.log(
            Level::Notice,
            format_args!("Starting snapshot for SYNC with target: {target} ({count} replicas)"),
        );
        if !straight {
            self.start_save(now, out);
            return self.snapshot.set_replica_offset(position);
        }
        let (mark, aux) = (self.new_eof_mark(), self.sync_fields(now));
        let keyspace = &mut self.data.keyspace;
        let form = SnapshotFormat::rdb(self.config.rdb_options(now), format, &aux, keyspace);
        self.snapshot.begin_replicas(keyspace, form, replicas, mark, now.mono, out);
    }

    /// Sends a functions-only snapshot, which is small, at once to clients that asked for no keys.
    fn send_keyless(&mut self, now: Now, out: &mut Out) {
        let waiting = self.replica_links.waiting_keyless();
        if waiting.is_empty() {
            return;
        }
        self.stream.force_select();
        self.send_fullresync(&waiting, self.stream.end(), false, out);
        let (mark, aux) = (self.new_eof_mark(), self.sync_fields(now));
        let keyspace = &self.data.keyspace;
        let snapshot =
            SnapshotFormat::rdb(self.config.rdb_options(now), Format::default(), &aux, keyspace)
                .without_keys();
        for conn in &waiting {
            out.queue(*conn, &[&b"$EOF:"[..], &mark, b"\r\n"].concat());
            out.queue(*conn, &snapshot);
            out.queue(*conn, &mark);
        }
        self.replica_links.sent(&waiting, true, now.mono, out);
    }

    /// Generates the EOF mark of a diskless transfer.
    fn new_eof_mark(&mut self) -> [u8; 40] {
        let mut mark = [0; 40];
        mark.copy_from_slice(new_id(&mut self.random).as_str().as_bytes());
        mark
    }

    /// Returns the RDB aux fields of a snapshot for replicas.
    fn sync_fields(&self, now: Now) -> Vec<(&'static str, String)> {
        let mut aux = vec![
            ("redis-ver", crate::REDIS_VERSION.to_string()),
            ("redis-bits", "64".to_string()),
            ("ctime", now.wall.secs().to_string()),
        ];
        aux.extend(SavedReplInfo::fields(&self.stream, self.role.is_replicating()));
        aux.extend(self.migration_fields());
        aux.extend(self.script_fields());
        aux.push(("aof-base", "0".to_string()));
        aux
    }

    /// Sends FULLRESYNC to the replicas. `file`: the sync is disk-based.
    fn send_fullresync(&mut self, conns: &[ConnId], position: u64, file: bool, out: &mut Out) {
        let ReplicationIds { id, start_offset: began, .. } = self.stream.identity();
        self.replica_links.send_fullresync(
            conns,
            &FullSyncHeader { id, offset: position, start_offset: began, file },
            out,
        );
    }

    /// Reads the next chunks of the RDB files that are being sent to replicas.
    pub(crate) fn advance_files(&mut self, now: Now, out: &mut Out) {
        if self.replica_links.advance_files(now.mono, out) {
            self.discard_sync_file(out);
        }
    }

    /// With `rdb-del-sync-files`, deletes an RDB file that no replica needs any more.
    fn discard_sync_file(&mut self, out: &mut Out) {
        if self.config.keeps_no_files() {
            out.log(Level::Notice, format_args!("Removing the RDB file used to feed replicas"));
            let path = self.config.dbfilename.clone();
            FileOwner::Unawaited.submit(machine::FileOp::Remove { path }, out);
        }
    }

    /// Cleans up after a closed connection, if it was a replica's.
    pub(crate) fn replica_closed(&mut self, conn: ConnId, now: Now, out: &mut Out) {
        if self.replica_links.is_recovering_primary(conn) {
            // The restarted primary has copied its data back and is serving again.
            self.primary_link.retry_now(now.mono);
        }
        let Some(gone) = self.replica_links.remove(conn, out) else { return };
        self.member.replica_closed(conn);
        if gone.last && self.clustering.is_none() && self.member.held().is_none() {
            out.hold_writes(false);
        }
        if gone.rdb_unused {
            self.discard_sync_file(out);
        }
        if self.snapshot.forget(conn) {
            out.log(
                Level::Warning,
                // Redis's words, which tools look for; there is no child.
                format_args!("Diskless rdb transfer, last replica dropped, killing fork child."),
            );
            self.drop_snapshot();
        } else if !self.replica_links.awaits_file() && self.snapshot.clear_replica_offset() {
            // A save point would have asked for the file as well.
            let wanted = !self.config.save_points().is_empty()
                || self.files.is_awaited()
                || self.shutdown.is_awaited();
            if !wanted {
                self.abort_save(out);
            }
        }
    }
}
