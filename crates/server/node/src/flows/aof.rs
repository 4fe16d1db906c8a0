//! The AOF: loaded at startup, written after each event-loop iteration, rewritten from a snapshot.

use super::apply::ApplyError;
use crate::node::Node;
use crate::persistence::aof::{RewriteStatus, ServerActivity};
use crate::persistence::{AofAction, LoadSource, RejectedCommand};
use crate::recovery::DataFile;
use crate::replica::translate;
use crate::stream_note::StreamNote;
use machine::{Action, FileError, FileOutput, Level, Now, Out, Span, Ticket};
use std::sync::Arc;
use store::effects::EffectsSummary;
use wire::command::CommandId;
use wire::number;
use wire::request::encode;

/// The most failing AOF commands that are logged. `unexpected_error_replies` counts all.
const LOGGED_FAILURES: u64 = 10;

/// Startup.
impl Node {
    /// Starts loading the AOF or the RDB file.
    pub(crate) fn load_saved(&mut self, now: Now, out: &mut Out) {
        if self.files.startup_file(&self.config) == DataFile::Aof {
            self.files.aof_mut().begin(&self.config.aof, &mut self.file_ids, out);
        } else {
            self.load_file(self.config.dbfilename.clone(), LoadSource::Dump, now, out);
        }
    }

    /// Handles the completion of an AOF file operation.
    pub(crate) fn on_aof_file_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Now,
        out: &mut Out,
    ) {
        let action = self.files.aof_mut().step(ticket, result, &self.config.aof, now, out);
        if self.files.aof_mut().take_manifest_touched() {
            self.recovery.file_replaced(DataFile::Aof, &self.config, out);
        }
        match action {
            AofAction::Foreign | AofAction::Wait => {}
            AofAction::Exit => self.exit(out),
            AofAction::Load(_) if self.files.aof_mut().is_exit_deferred() => self.exit(out),
            AofAction::Load(parts) if parts.is_empty() => {
                self.load_file(self.config.dbfilename.clone(), LoadSource::Dump, now, out);
            }
            AofAction::Load(parts) => {
                let source = LoadSource::Aof { lenient: self.config.aof.load_truncated };
                self.load_files(parts, source, now, out);
            }
            AofAction::Serve => {
                self.ensure_backlog();
                let db = self.selected_before();
                self.files.aof_mut().start_at_stream_end(&self.stream, db);
                self.finish_startup(now, out);
            }
            AofAction::Damaged(why) if !self.files.aof_mut().is_exit_deferred() => {
                log_failure(&why, out);
                self.on_damaged_file(DataFile::Aof, out);
            }
            AofAction::Damaged(why) | AofAction::Fail(why) => {
                log_failure(&why, out);
                out.act(Action::Exit { status: 1 });
            }
            AofAction::RejectWrites => self.disconnect_disk_waiters(out),
        }
    }

    /// Opens the AOF for appending after loading. `dump`: there was an RDB file and no AOF.
    pub(super) fn open_aof(&mut self, dump: bool, now: Now, out: &mut Out) {
        let dump = dump.then(|| self.config.dbfilename.clone());
        let empty = self.aof_base_format(now).without_keys();
        self.files.open_aof(&self.config.aof, dump, empty, &mut self.file_ids, out);
    }

    /// Applies a command from the AOF. A replica's AOF holds the commands as its primary sent them.
    ///
    /// # Errors
    /// The reason why the command cannot be applied.
    pub(super) fn replay(
        &mut self,
        args: &[&[u8]],
        bodies: &[Arc<[u8]>],
        now: Now,
        out: &mut Out,
    ) -> Result<(), RejectedCommand> {
        let name = args.first().copied().unwrap_or_default();
        let spec = self.command_in_stream(name);
        if let Some(commands) = translate(spec.map(|spec| spec.id), args) {
            return commands.iter().try_for_each(|args| self.replay(args, &[], now, out));
        }
        if spec.is_some_and(|spec| spec.id == CommandId::Ping)
            && let Some(note) = StreamNote::parse(args)
        {
            self.apply_stored_note(note, now, out);
            return Ok(());
        }
        let name = name.escape_ascii();
        match spec.map(|spec| self.apply_spec(spec, args, bodies, now, out)) {
            Some(Ok(())) => return Ok(()),
            Some(Err(ApplyError::Failed)) => {
                self.statistics.unexpected += 1;
                if self.statistics.unexpected <= LOGGED_FAILURES {
                    let error = self.data.reply[1..].trim_ascii_end().escape_ascii();
                    let text = format_args!("Skipping failed AOF command '{name}': {error}");
                    out.log(Level::Warning, text);
                }
                return Ok(());
            }
            _ => {}
        }
        let database = match args {
            [_, db] if spec.is_some_and(|spec| spec.id == CommandId::Select) => {
                number::parse_u64(db).and_then(|db| u32::try_from(db).ok())
            }
            _ => None,
        };
        let known = spec.is_some_and(|spec| spec.implemented);
        let why = match database {
            Some(db) => format!("Cannot select database {db}"),
            None if known => format!("Cannot apply the command '{name}'"),
            None => format!("Unknown command '{name}'"),
        };
        Err(RejectedCommand { why, database })
    }
}

/// Writing and rewriting.
impl Node {
    /// Returns the database that a reader starting at the current offset must assume. `None`: the
    /// next write emits a SELECT.
    fn selected_before(&mut self) -> Option<u32> {
        if self.role.is_replicating() {
            return Some(self.stream.applied_db());
        }
        self.stream.force_select();
        None
    }

    /// Writes this event-loop iteration's changes to the AOF and advances a rewrite.
    pub(super) fn write_aof(&mut self, now: Now, out: &mut Out) {
        if self.files.aof().is_off() && !self.files.may_reload() {
            return self.files.aof_mut().update_pressure(&mut self.sessions, out);
        }
        if self.switches.slow_writes > Span(0) && self.files.aof().is_behind(&self.stream) {
            out.act(Action::Stall { span: self.switches.slow_writes });
        }
        self.files.aof_mut().write(&self.stream, &self.config.aof, now, out);
        self.sync_aof(now, out);
        self.files.aof_mut().update_pressure(&mut self.sessions, out);
        if self.files.may_reload() {
            return self.begin_reload(now, out);
        }
        let (config, ids) = (&self.config.aof, &mut self.file_ids);
        // A base must not hold half of a script's writes: all of them follow in the incremental
        // file.
        if !self.snapshot.is_running()
            && self.scripting.paused().is_none()
            && !self.files.is_loading()
            && self.files.aof_mut().advance(config, ids, now, out)
        {
            self.begin_base(now, out);
        }
    }

    /// Advances the fsync of the changes that have been written, and releases their replies.
    pub(super) fn sync_aof(&mut self, now: Now, out: &mut Out) {
        let activity = ServerActivity {
            is_saving: self.snapshot.is_running(),
            accepts_writes: !(self.role.is_replicating() && self.config.replica.read_only),
        };
        self.files.aof_mut().sync(&self.config.aof, activity, now, out);
    }

    /// Saves the data as a new base of the append-only file.
    #[cold]
    fn begin_base(&mut self, now: Now, out: &mut Out) {
        let mut db = None;
        if self.config.aof.on {
            self.ensure_backlog();
            db = self.selected_before();
        }
        let config = &self.config.aof;
        if let Some(path) = self.files.aof_mut().begin_base(config, &self.stream, db, now, out) {
            self.start_base(path, now, out);
            if let Some(table) = self.member.reply_table_mut() {
                table.on_aof_rewrite();
            }
            if self.role.is_replicating() {
                self.log_replicated_scripts();
            }
        }
    }

    /// A key has expired or was evicted. A replica has to write that to its AOF itself, or later
    /// writes to the key would be replayed on its old value and expiry time.
    pub(super) fn log_local_removal(&mut self, db: u32, key: &[u8]) {
        if self.role.is_replicating() && self.files.aof().is_on() {
            let mut commands = Vec::new();
            encode(&["SELECT", &db.to_string()], &mut commands);
            encode::<[u8]>(&[b"DEL", key], &mut commands);
            self.files.aof_mut().write_local(&commands);
        }
    }

    /// A client of a writable replica has written: that goes to the AOF, but to no replica.
    #[cold]
    pub(crate) fn log_local_write(&mut self, db: u32, taken: EffectsSummary, args: &[&[u8]]) {
        let mut commands = Vec::new();
        encode(&["SELECT", &db.to_string()], &mut commands);
        commands.extend_from_slice(&self.data.encoded);
        if taken.verbatim {
            encode(args, &mut commands);
        }
        self.files.aof_mut().write_local(&commands);
    }

    /// Returns the progress of the AOF rewrite.
    pub(crate) fn rewrite_progress(&self, now: Now) -> RewriteStatus {
        let busy = self.snapshot.is_running() && !self.snapshot.is_base();
        self.files.aof().progress(busy, now.mono)
    }

    /// Schedules an automatic rewrite if the AOF has grown enough. Called from cron.
    pub(crate) fn check_aof_size(&mut self, now: Now, out: &mut Out) {
        if self.snapshot.is_running() {
            return;
        }
        if let Some(growth) = self.files.aof().auto_rewrite_growth(&self.config.aof, now.mono) {
            out.log(
                Level::Notice,
                format_args!("Starting automatic rewriting of AOF on {growth}% growth"),
            );
            self.files.aof_mut().schedule_rewrite();
        }
    }

    /// Applies a change of `appendonly`.
    pub(super) fn switch_aof(&mut self, out: &mut Out) {
        if self.files.aof().has_rewrite() {
            let text = "Killing running AOF rewrite child: aborting the in-process rewrite";
            out.log(Level::Notice, format_args!("{text}"));
        }
        if self.snapshot.is_base() {
            self.abandon_snapshot(out);
        }
        if self.config.aof.on {
            self.files.aof_mut().enable(&self.config.aof, &mut self.file_ids, out)
        } else {
            self.files.aof_mut().stop(&self.stream, out)
        }
    }

    /// Restarts the AOF after the dataset has been replaced.
    pub(super) fn restart_aof(&mut self, out: &mut Out) {
        if self.files.aof().is_enabled() {
            self.files.aof_mut().require_new_base(out);
        }
    }

    /// Disconnects clients whose replies wait for a disk write that failed: the outcome of their
    /// commands is unknown.
    pub(super) fn disconnect_disk_waiters(&mut self, out: &mut Out) {
        let waiting: Vec<_> = self
            .sessions
            .iter()
            .map(|session| session.conn)
            .filter(|conn| out.is_gated(*conn))
            .collect();
        for conn in waiting {
            self.sessions.interrupt(conn, out);
        }
    }
}

fn log_failure(why: &str, out: &mut Out) {
    let text = "Fatal error with the append only file";
    out.log(Level::Warning, format_args!("{text}: {why}. Nothing was lost."));
}
