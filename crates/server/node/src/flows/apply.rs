//! Applies a command of the replication stream or of the AOF.

use super::delete_slots::is_flushslot;
use crate::member::Taint;
use crate::node::Node;
use crate::replica::{changes_no_keys, translate};
use crate::stream_note::StreamNote;
use authority::discard::Proof;
use machine::{Action, Crash, Level, Now, Out};
use session::Topic;
use std::sync::Arc;
use store::command::{Context, Data, Expired, Request};
use store::events::Event;
use wire::command::{self, Command, CommandId};
use wire::number;
use wire::reply::{Protocol, Reply};

/// The errors that do not depend on the data: the server that wrote the command has accepted it, so
/// skipping it would lose a write.
const UNSUPPORTED: [&[u8]; 3] =
    [b"-ERR syntax error", b"-ERR DUMP payload version", b"-ERR Bad data format"];

/// Why a command was not applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ApplyError {
    /// It has failed on this data.
    Failed,
    /// This version lacks the command or one of its options.
    Unsupported,
}

impl Node {
    /// The command that a name in the replication stream or the AOF stands for. Like Redis, a
    /// primary writes a renamed command under its new name; an AOF of 0.1 has the usual one.
    pub(super) fn command_in_stream(&mut self, name: &[u8]) -> Option<&'static Command> {
        let renamed = self.stream.take_rename(name).map(command::get);
        renamed
            .or_else(|| command::lookup(name))
            .or_else(|| self.config.admission.renames.find(name))
    }

    /// Applies one command of the stream.
    pub(super) fn apply_command(
        &mut self,
        args: &[&[u8]],
        bodies: &[Arc<[u8]>],
        now: Now,
        out: &mut Out,
    ) {
        // What follows a failed command may depend on it: after a SELECT, it would change another
        // database.
        if self.stream.has_diverged() {
            return;
        }
        let spec = args.first().and_then(|name| self.command_in_stream(name));
        if let Some(commands) = translate(spec.map(|spec| spec.id), args) {
            return commands.iter().for_each(|args| self.apply_command(args, &[], now, out));
        }
        let Some(spec) = spec else {
            return self.cannot_apply(args, out);
        };
        if spec.id == CommandId::Ping
            && let Some(note) = StreamNote::parse(args)
        {
            self.apply_live_note(note, now, out);
            if note.is_group_boundary() {
                return;
            }
        }
        let began = out.ticks();
        let flushes = spec.id == CommandId::Cluster && is_flushslot(args);
        self.stream
            .note_change(!changes_no_keys(spec.id) || spec.id == CommandId::Function || flushes);
        match self.apply_spec(spec, args, bodies, now, out) {
            Ok(()) => {}
            // As in Redis, a writable replica keeps its clients' writes even if they make a command
            // of the primary fail.
            Err(ApplyError::Failed) if !self.config.replica.read_only => {
                self.report_failed_command(args, out);
            }
            Err(_) => self.cannot_apply(args, out),
        }
        self.statistics.processed += 1;
        self.statistics.record_call(spec.id, out.ticks().wrapping_sub(began));
        if !self.monitors.is_empty()
            && let Some(primary) = self.primary_link.target()
        {
            self.monitors.feed_replicated(
                spec,
                self.stream.applied_db(),
                primary,
                args,
                now.wall,
                out,
            );
        }
    }

    pub(super) fn apply_spec(
        &mut self,
        spec: &'static Command,
        args: &[&[u8]],
        bodies: &[Arc<[u8]>],
        now: Now,
        out: &mut Out,
    ) -> Result<(), ApplyError> {
        let db = self.stream.applied_db();
        match spec.id {
            CommandId::Cluster if is_flushslot(args) => return self.apply_slot_deletion(args),
            CommandId::Trimslots => return self.apply_slot_deletion(args),
            CommandId::Cluster => {
                if let Some(marker) = store::peer_import::marker_of_command(args) {
                    self.apply_marker_text(&marker, now, out);
                } else if let Some(clustering) = &mut self.clustering {
                    clustering.apply_replicated_setslot(args, out);
                }
            }
            CommandId::Replconf => self.primary_link.on_getack(),
            CommandId::Function if !self.data.keyspace.functions.apply(args) => {
                return Err(ApplyError::Unsupported);
            }
            CommandId::Eval | CommandId::Evalsha | CommandId::Script => {
                return self.apply_script(spec, args, now, out);
            }
            CommandId::Select => {
                let db = args.get(1).and_then(|word| number::parse_u64(word));
                let db = db.and_then(|db| u32::try_from(db).ok());
                let Some(db) = db.filter(|db| *db < self.data.keyspace.databases()) else {
                    return Err(ApplyError::Unsupported);
                };
                self.stream.set_applied_db(db);
            }
            CommandId::Publish | CommandId::Spublish
                if args.len() == 3 && !self.files.is_loading() =>
            {
                let shard = spec.id == CommandId::Spublish;
                let topic = if shard { Topic::Shard } else { Topic::Channel };
                self.subscriptions.publish(topic, args[1], args[2], false);
                if let Some(table) = self.member.reply_table_mut() {
                    table.messages_mut().push(topic, args[1], args[2]);
                }
            }
            id if changes_no_keys(id) => {}
            CommandId::Exec => {}
            CommandId::Flushall => {
                self.empty(0..self.data.keyspace.databases());
                self.write_empty_dump(None, now, out);
            }
            CommandId::Flushdb => self.empty(db..db + 1),
            _ => {
                let mut reply = std::mem::take(&mut self.data.reply);
                reply.clear();
                let applied = self.apply_to_data(spec, db, args, bodies, now, &mut reply);
                self.data.reply = reply;
                return applied;
            }
        }
        Ok(())
    }

    /// Runs a command on data, and appends its reply in RESP2.
    pub(super) fn apply_to_data(
        &mut self,
        spec: &'static Command,
        db: u32,
        args: &[&[u8]],
        bodies: &[Arc<[u8]>],
        now: Now,
        reply: &mut Vec<u8>,
    ) -> Result<(), ApplyError> {
        let spec = args.get(1).and_then(|word| command::lookup_sub(spec, word)).unwrap_or(spec);
        let handler = self.specs[spec.id as usize].handler.filter(|_| spec.accepts(args.len()));
        let handler = handler.ok_or(ApplyError::Unsupported)?;
        if self.notifies_overwrites() {
            self.data.overwrites.prepare(spec, db, args, &self.data.keyspace);
        }
        let key = args.get(usize::from(spec.first_key)).copied().unwrap_or_default();
        let place = self.data.db_slot(db, key);
        let request = Request { args, hash: self.data.keyspace.hash(key), bodies };
        let mut context = Context {
            data: Data {
                keyspace: &mut self.data.keyspace,
                db_slot: place,
                now: now.wall.millis(),
                access: self.config.stamp(now),
                expired: Expired::Ignore,
                effects: &mut self.data.effects,
                counters: &mut self.data.counters,
                thresholds: &self.config.memory.thresholds,
            },
            reply: Reply::new(reply, Protocol::Resp2),
            splices: &mut self.data.splices,
            block: &mut self.data.block,
        };
        if self.long_writes.is_on() && self.long_writes.install(spec, args, &mut context) {
            // Only an error matters, and the rest of the reply may be huge.
            self.data.splices.clear();
        } else {
            handler(&mut context, &request);
        }
        for splice in self.data.splices.drain(..).rev() {
            reply.splice(splice.at..splice.at, splice.bytes[splice.range].iter().copied());
        }
        self.data.block = None;
        self.commit(db, args, &[]);
        match reply.first() {
            Some(b'-') if UNSUPPORTED.iter().any(|error| reply.starts_with(error)) => {
                Err(ApplyError::Unsupported)
            }
            Some(b'-') => Err(ApplyError::Failed),
            _ => Ok(()),
        }
    }

    fn empty(&mut self, databases: std::ops::Range<u32>) {
        for db in databases {
            self.data.changes += self.data.keyspace.len(db) as u64;
            self.data.flush_database(db, &Proof::by_command());
            self.data.effects.notify(Event::FLUSHED, db, b"");
        }
        self.commit(0, &[], &[]);
    }

    /// Marks this replica as diverged and logs the command. Later offsets do not count for WAIT.
    fn cannot_apply(&mut self, args: &[&[u8]], out: &mut Out) {
        self.stream.diverge();
        self.member.taint(Taint::FailedCommand);
        self.report_failed_command(args, out);
    }

    fn report_failed_command(&mut self, args: &[&[u8]], out: &mut Out) {
        self.statistics.unexpected += 1;
        let name = args.first().map(|name| String::from_utf8_lossy(name)).unwrap_or_default();
        out.log(
            Level::Warning,
            format_args!(
                "== CRITICAL == This replica cannot apply the command '{name}' that its master \
                 sent; its data is no longer the same."
            ),
        );
        if self.config.repl.on_error != "ignore" {
            panic_over(&name, out);
        }
    }
}

/// Aborts the process: `propagation-error-behavior` prefers that to diverging from the primary.
fn panic_over(name: &str, out: &mut Out) {
    out.log(
        Level::Warning,
        format_args!(
            "This replica panicked sending an error to its master after processing the command \
             '{name}'"
        ),
    );
    out.act(Action::Crash { how: Crash::Abort });
}
