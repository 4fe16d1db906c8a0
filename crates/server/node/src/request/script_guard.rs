//! Runs a script under `script-time-limit`: admits the requests that need not wait for it, and
//! stops and undoes it at a limit. See docs/internals/long-requests.md.

use super::Call;
use crate::memory::Memory;
use crate::node::Node;
use crate::scripting::{DeferredMessage, ScriptRun, StopCause};
use machine::{Instant, Level, Now, Out, Span};
use script::{Engine, Outcome};
use session::{Awaited, Session, Topic, gate};
use wire::command::{Command, CommandId};
use wire::reply::Reply;

/// The keys that one event-loop iteration restores: about two milliseconds of work.
const UNDO_STEPS: usize = 4096;

/// The life of a guarded script.
impl Node {
    /// Guards a script that is about to start, if there is a limit. The writes of a writable
    /// replica reach its AOF at once, and could not be undone.
    pub(super) fn begin_guard(&mut self, is_in_transaction: bool, session: &Session, out: &Out) {
        let is_writable_replica = self.role.is_replicating() && !self.config.replica.read_only;
        let user_limit = self.user_limit(session).and_then(|limit| limit.command_ms);
        if self.config.clients.script_limit == 0 && user_limit.is_none() || is_writable_replica {
            return;
        }
        let guard = self.scripting.guard_mut();
        guard.begin(Memory::used(&self.data.keyspace, out), user_limit);
        // The keys of a transaction's earlier commands are unknown, and a replica cannot apply its
        // replication stream during a script.
        if is_in_transaction || !self.role.is_primary() {
            guard.held_mut().add_all();
        }
        self.stream.set_savepoint();
        self.data.keyspace.record_undo(true);
    }

    /// Lets other clients' commands run until [`Node::resume_guard`].
    pub(super) fn suspend_guard(&mut self, run: &ScriptRun) {
        if self.scripting.guard().is_on() {
            self.scripting.guard_mut().suspend();
            self.data.keyspace.record_undo(false);
            if !run.in_transaction {
                self.stream.suspend_transaction();
            }
        }
    }

    /// Prepares the script's next time slice, and checks its limits.
    pub(super) fn resume_guard(&mut self, run: &ScriptRun, now: Now, out: &Out) {
        if !self.scripting.guard().is_on() {
            return;
        }
        self.scripting.guard_mut().resume();
        self.data.keyspace.record_undo(true);
        self.stream.resume_transaction();
        self.check_script_limits(run, now.mono, out);
    }

    /// Stops the script if its time is over, or if the server could not commit it without running
    /// out of memory.
    pub(super) fn check_script_limits(&mut self, run: &ScriptRun, now: Instant, out: &Out) {
        let limit = self.config.clients.script_limit;
        if limit > 0 && now.since(run.began.mono) >= Span::millis(limit) {
            self.scripting.guard_mut().stop(StopCause::Time(limit));
        }
        self.scripting.guard_mut().check_user_limit(now.since(run.began.mono));
        if let Some(ceiling) = self.memory_ceiling() {
            // A commit copies the effects to the backlog and to the AOF buffer.
            let copies = 2 * self.stream.transaction_len() as u64;
            let needed = Memory::used(&self.data.keyspace, out) + copies;
            self.scripting.guard_mut().check_memory(needed, ceiling);
        }
    }

    /// Undoes some writes of a stopped script. After the last one, replies with the cause.
    pub(super) fn undo_script(
        &mut self,
        (run, engine): (&mut ScriptRun, &mut Engine),
        cause: StopCause,
        reply: &mut Reply<'_>,
        out: &mut Out,
    ) -> Outcome {
        engine.abandon();
        let keyspace = &mut self.data.keyspace;
        let is_undone = if let Some(export) = &mut self.slot_export {
            // The target may have been sent the script's writes.
            let keys = keyspace.next_undone_keys(UNDO_STEPS, &export.job().slots);
            let is_undone = keyspace.undo(UNDO_STEPS);
            export.on_undone(keys, keyspace, out);
            is_undone
        } else {
            keyspace.undo(UNDO_STEPS)
        };
        if !is_undone {
            return Outcome::Paused;
        }
        self.stream.roll_back();
        run.wrote = false;
        out.log(Level::Warning, format_args!("Script {} has failed: {cause}", run.callee.name));
        reply.error(&cause.to_string());
        Outcome::Done
    }

    /// Makes the writes of a finished script final, and publishes its messages.
    pub(super) fn end_guard(&mut self, session: &mut Session, now: Now, out: &mut Out) {
        if !self.scripting.guard().is_on() {
            return;
        }
        let has_effects = self.stream.release_savepoint();
        let undo_log = self.data.keyspace.take_undo_log();
        let held_keys = self.scripting.guard_mut().held_mut().release();
        if session.waiting.is_for(Awaited::Script) {
            // `hold_script_reply` makes the readers of all keys wait for the AOF.
            self.memory.dispose((undo_log, held_keys), out);
        } else if has_effects && self.files.aof().is_on() {
            for key in undo_log.changed_keys() {
                self.files.aof_mut().record_write(key);
            }
            session.written.batch = self.files.aof().next_batch();
        }
        for DeferredMessage { published, channel, text } in self.scripting.guard_mut().end() {
            match published {
                Some(topic) => {
                    let name: &[u8] = if topic == Topic::Shard { b"SPUBLISH" } else { b"PUBLISH" };
                    self.deliver_published(topic, &[name, &channel, &text], session, now, out)
                }
                None => self.subscriptions.publish(Topic::Channel, &channel, &text, true),
            };
        }
    }
}

/// The other clients.
impl Node {
    /// Whether a request may run although a script has yielded.
    pub(super) fn runs_during_script(
        &self,
        spec: &Command,
        session: &Session,
        call: &Call<'_>,
        out: &Out,
    ) -> bool {
        let guard = self.scripting.guard();
        if !guard.admits_others() || !self.pause.is_only_for_script() {
            return false;
        }
        let (args, keyspace) = (call.request.args, &self.data.keyspace);
        let mut demands = self.specs[spec.id as usize].demands;
        let conflicts = match &session.transaction.queue {
            Some(queue) if spec.id == CommandId::Exec => {
                demands |= queue.demands;
                let mut watched = session.transaction.watched.iter();
                let mut queued = (0..queue.requests.len()).map(|index| queue.requests.get(index));
                watched.any(|watched| guard.held().has(keyspace.hash(&watched.key)))
                    || queued.any(|(spec, args, _)| guard.held().conflicts(spec, &args, keyspace))
            }
            Some(_) if demands & gate::QUEUED != 0 => false,
            // FETCH has to wait, because the script may be among the requests that it asks about.
            _ if spec.id == CommandId::DeploymentReplies => !args[2].eq_ignore_ascii_case(b"open"),
            _ => guard.held().conflicts(spec, args, keyspace),
        };
        // Eviction could choose one of the script's keys, so it waits too.
        let needs_eviction = demands & gate::MEMORY != 0 && !self.may_defer_eviction(out);
        !conflicts && !needs_eviction
    }
}
