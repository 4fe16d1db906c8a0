//! EVAL, EVALSHA and SCRIPT: runs a script, across several event-loop iterations if needed.
//!
//! A script runs in its client's session, and its effects are replicated as one unit. A long script
//! yields; until it ends nothing else touches the data, as during CLIENT PAUSE. After
//! `busy-reply-threshold`, other clients get BUSY errors instead of waiting. Under
//! `script-time-limit`, that applies only to the script's own keys: see `script_guard.rs`.

use super::script_host::ScriptHost;
use super::{Call, RequestContext, admit};
use crate::blocked::hold;
use crate::memory::QueueEffect;
use crate::node::{CRON_PERIOD, Node};
use crate::scripting::{
    Callee, PendingTransaction, ScriptRules, ScriptRun, ScriptSessionState, ScriptSha, StopCause,
};
use machine::{Level, Now, Out};
use script::{Flags, Outcome, digest};
use session::{Awaited, Requests, Session, gate};
use store::command::Request;
use wire::command::{self, Command, CommandId, flag};
use wire::number;
use wire::reply::Reply;

/// The BUSY errors for a script and for a function.
const BUSY: [&str; 2] = [
    "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
    "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.",
];

/// The percentage of time that a yielded script gets when there is other work.
const SHARE: u8 = 90;

impl Node {
    /// EVAL, EVALSHA, EVAL_RO and EVALSHA_RO.
    pub(crate) fn eval(
        &mut self,
        id: CommandId,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) {
        let spec = command::get(id);
        self.monitors.feed_always(spec, session, args, cx.now.wall, cx.buffer, cx.out);
        let by_name = matches!(id, CommandId::Evalsha | CommandId::EvalshaRo);
        let read_only = matches!(id, CommandId::EvalRo | CommandId::EvalshaRo);
        let prepared = self.prepare(args, by_name, read_only, session, cx);
        match prepared {
            Ok((callee, keys, rules)) => {
                let spec = command::get(id);
                self.begin_script(spec, callee, (keys, args), rules, session, cx);
            }
            Err(why) => {
                let mut reply = Reply::new(cx.buffer, session.protocol);
                reply.error_bytes(why.as_bytes());
            }
        }
    }

    /// Returns the script, its number of keys and its restrictions, or the error reply.
    fn prepare(
        &mut self,
        args: &[&[u8]],
        by_name: bool,
        read_only: bool,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> Result<(Callee, usize, ScriptRules), String> {
        let name = if by_name {
            ScriptSha::try_from(args[1]).map(|name| name.to_ascii_lowercase()).unwrap_or_default()
        } else {
            digest(args[1]).into_bytes()
        };
        let Ok(name) = ScriptSha::try_from(name) else {
            return Err(String::from("NOSCRIPT No matching script. Please use EVAL."));
        };
        let keys = match number::parse_i64(args[2]) {
            None => Err("ERR value is not an integer or out of range"),
            Some(count) if count > args.len() as i64 - 3 => {
                Err("ERR Number of keys can't be greater than number of args")
            }
            Some(count) => {
                usize::try_from(count).map_err(|_| "ERR Number of keys can't be negative")
            }
        }?;
        let text = (!by_name).then_some(args[1]);
        let flags = self.scripting.find(&name, text, crate::REDIS_VERSION)?;
        self.share_script(&name, session);
        let rules = self.rules(flags, read_only, session, cx)?;
        let callee = self.scripting.callee(&name).ok_or("NOSCRIPT No matching script.")?;
        Ok((callee, keys, rules))
    }

    /// Returns the restrictions on a script with these flags, or the error reply if it cannot run.
    pub(crate) fn rules(
        &mut self,
        flags: Flags,
        read_only: bool,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> Result<ScriptRules, String> {
        let short = self.active_gates & gate::MEMORY != 0 && !self.ensure_memory(session, cx);
        let mut demands = admit::demands_of_script(flags);
        if !flags.declared {
            demands |= gate::FRESH;
        }
        // Its commands are checked one by one too.
        if !short || self.fits_in_reserve(QueueEffect::None, cx.out) {
            demands &= !gate::MEMORY;
        }
        let passed = self.check_gates(command::get(CommandId::Eval), session, demands);
        passed.map_err(|refused| refused.report_to(session).to_owned())?;
        if !flags.declared {
            return Ok(ScriptRules { read_only, oom: short, one_slot: false });
        }
        if flags.no_cluster && self.clustering.is_some() {
            return Err("ERR Can not run script on cluster, 'no-cluster' flag is set.".into());
        }
        if read_only && !flags.no_writes {
            return Err("ERR Can not execute a script with write flag using *_ro command.".into());
        }
        Ok(ScriptRules {
            read_only: read_only || flags.no_writes,
            oom: short && !flags.allow_oom,
            one_slot: !flags.allow_cross_slot,
        })
    }

    /// Calls a script or a function.
    pub(crate) fn begin_script(
        &mut self,
        spec: &'static Command,
        callee: Callee,
        (keys, args): (usize, &[&[u8]]),
        rules: ScriptRules,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let Some(mut engine) = self.scripting.take_engine(callee.function) else {
            return Reply::new(cx.buffer, session.protocol)
                .error("ERR a script is already running");
        };
        let within = session.transaction.running.is_some();
        let (keys, values) = args[3..].split_at(keys);
        let mut run = ScriptRun {
            conn: session.conn,
            callee,
            rules,
            slot: keys.first().filter(|_| rules.one_slot).map(|key| self.data.slot(key)),
            wrote: false,
            in_transaction: within,
            began: cx.now,
            ticks: cx.ticks,
            own: ScriptSessionState::of(session),
            request: Requests::default(),
            orphan: None,
            rest: None,
        };
        if !within {
            self.stream.begin_transaction();
            session.transaction.running = Some(1);
        }
        self.begin_guard(within, session, cx.out);
        let start = cx.buffer.len();
        let mut reply = Reply::new(cx.buffer, session.protocol);
        run.own.swap(session);
        let called = run.callee.clone();
        let call = script::Call { name: &called.name, keys, args: values };
        let when = (cx.now, cx.stamp);
        let mut caller = ScriptHost::new(self, session, &mut run, (cx.out, when));
        let outcome = engine.start(&called.script, call, &mut caller, &mut reply);
        let outcome = self.pause_if_stopped(outcome, cx.buffer, start);
        run.own.swap(session);
        self.scripting.put_back(engine);
        self.scripting.set_error_counted(outcome == Outcome::Failed);
        if outcome == Outcome::Paused {
            run.request.push(spec, args, &[]);
            session.waiting.begin_with(Awaited::Script, args);
            self.pause.hold(hold::SCRIPT, true);
            self.suspend_guard(&run);
            self.scripting.pause(Box::new(run));
            cx.out.more_work(SHARE);
            return;
        }
        self.end_script(&run, session, cx);
        // The command's duration includes all the script's calls.
        cx.ticks = run.ticks;
    }

    /// A script that was stopped in this time slice may have caught the error and returned. Its
    /// reply at `start` is void, and the next event-loop iteration begins to undo its writes.
    fn pause_if_stopped(&self, outcome: Outcome, buffer: &mut Vec<u8>, start: usize) -> Outcome {
        if self.scripting.guard().stop_cause().is_none() {
            return outcome;
        }
        buffer.truncate(start);
        Outcome::Paused
    }

    /// Propagates the effects of a finished script.
    fn end_script(&mut self, run: &ScriptRun, session: &mut Session, cx: &mut RequestContext<'_>) {
        self.end_guard(session, cx.now, cx.out);
        self.stream.set_muted(false);
        if !run.in_transaction {
            session.transaction.running = None;
            self.stream.end_transaction();
        }
        if run.wrote {
            session.written.offset = Some(self.stream.end());
            if let Some(clustering) = &mut self.clustering {
                clustering.note_writer(session.conn);
            }
        }
    }

    /// Makes the reply of a script that has yielded wait. The batches of the iterations in which it
    /// wrote did not contain its effects, and the lease may have expired since it began.
    fn hold_script_reply(&mut self, session: &mut Session, wrote: bool) {
        if wrote && self.files.aof().is_on() {
            session.written.batch = self.files.aof_mut().record_write(None);
        }
        if let Some(held) = self.member.held_mut() {
            session.written.lossless =
                if wrote { held.record_write(None) } else { held.record_change() };
        }
    }

    /// Resumes the yielded script, if any. Returns whether it or the next one has yielded.
    pub(crate) fn advance_script(&mut self, now: Now, out: &mut Out) -> bool {
        let Some(mut run) = self.scripting.take_paused() else { return false };
        let engine = self.scripting.take_engine(run.callee.function);
        let Some(mut engine) = engine else { return false };
        let orphan = run.orphan.take();
        let gone = orphan.is_some();
        let Some(mut session) = orphan.or_else(|| self.sessions.take(run.conn)) else {
            self.scripting.put_back(engine);
            return false;
        };
        let acting = std::mem::replace(&mut self.current_client, session.id);
        let mut buffer = if gone { Vec::new() } else { out.take_reply(run.conn) };
        let before = buffer.len();
        let mut reply = Reply::new(&mut buffer, session.protocol);
        let stamp = self.config.stamp(now);
        let slice_began = out.ticks();
        self.resume_guard(&run, now, out);
        let outcome = if let Some(cause) = self.scripting.guard().stop_cause() {
            self.undo_script((&mut run, &mut engine), cause, &mut reply, out)
        } else {
            let name = run.callee.name.clone();
            run.own.swap(&mut session);
            let mut caller = ScriptHost::new(self, &mut session, &mut run, (out, (now, stamp)));
            let outcome = engine.resume(&name, &mut caller, &mut reply);
            run.own.swap(&mut session);
            self.pause_if_stopped(outcome, &mut buffer, before)
        };
        self.scripting.put_back(engine);
        self.charge(&mut session, out.ticks().saturating_sub(slice_began), now);
        self.current_client = acting;
        self.scripting.set_error_counted(outcome == Outcome::Failed);
        if outcome == Outcome::Paused {
            out.more_work(SHARE);
            if !gone {
                // Earlier replies may still be unsent.
                out.put_reply(run.conn, buffer, before);
            }
            self.suspend_script(run, session, gone);
            self.check_slow(now, out);
            return true;
        }
        let (ticks, read_at) = (run.ticks, out.ticks());
        let mut cx = RequestContext { now, out, buffer: &mut buffer, ticks, stamp, read_at };
        self.run_logged((None, before), &mut session, &mut cx, |node, session, cx| {
            node.finish_script(&mut run, (before, gone), session, cx);
        });
        if gone {
            self.flush_reply_log(&mut session);
            self.leave_orphan(session);
        } else {
            if !session.waiting.is_on() {
                out.act(machine::Action::ResumeReads { conn: run.conn });
            }
            self.finish_requests(session, buffer, before, out);
        }
        if self.scripting.paused().is_some() {
            return true;
        }
        self.after_script(run.began, now, out);
        self.scripting.paused().is_some()
    }

    /// Completes the request of a script that had yielded, whose reply begins at `start`.
    fn finish_script(
        &mut self,
        run: &mut ScriptRun,
        (start, is_orphaned): (usize, bool),
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let (spec, args, _) = run.request.get(0);
        let position = self.stream.end();
        // It may have published a message before it yielded.
        self.stream.on_effect();
        self.end_script(run, session, cx);
        self.pause.hold(hold::SCRIPT, false);
        self.scripting.set_slow(false);
        session.waiting.end(Awaited::Script);
        self.measure(spec, session, &args, start, cx);
        if let Some(rest) = run.rest.take() {
            let rest = PendingTransaction { orphaned: is_orphaned, ..rest };
            self.resume_transaction(rest, session, cx);
        }
        self.hold_script_reply(session, self.stream.end() != position);
        self.mute(session, start, cx);
    }

    /// Continues the transaction in which a script had yielded.
    fn resume_transaction(
        &mut self,
        rest: PendingTransaction,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        self.exec_rest(rest, session, cx);
        if !session.waiting.is_for(Awaited::Script) {
            // An error among the replies does not count as a failure of EXEC.
            let end = cx.buffer.len();
            self.measure(command::get(CommandId::Exec), session, &[b"exec"], end, cx);
        }
    }

    /// Cleans up after a script whose client has disconnected. The next script in its transaction
    /// may have yielded.
    fn leave_orphan(&mut self, session: Box<Session>) {
        // Otherwise its large reply values would be sent to the next client.
        self.data.splices.clear();
        if let Some(next) = self.scripting.paused_mut() {
            next.orphan = Some(session);
        }
    }

    /// Runs the work that waited for a yielded script to end.
    fn after_script(&mut self, began: Now, now: Now, out: &mut Out) {
        self.blocking.release_held_keys();
        if self.blocking.is_ready() {
            self.serve_waiters(now, out);
        }
        if self.primary_link.may_switch() {
            self.switch_data(now, out);
        }
        for message in self.scripting.take_deferred_messages() {
            self.on_control_message(Box::new(message), now, out);
        }
        if let Some(signal) = self.shutdown.take_signal() {
            self.shut_down_on_signal(signal, now, out);
        }
        // Another script may be waiting, and must not delay this work for ever.
        self.start_sync(now, out);
        self.advance_key_listing(1, now, out);
        if now.mono.since(began.mono) >= CRON_PERIOD && !self.switches.no_cron {
            self.cron(now, out);
        }
        // This comes last, because a request that has waited for the write may be a script.
        self.advance_long_write(now, out);
    }

    /// Stores a script that has yielded again.
    fn suspend_script(&mut self, mut run: Box<ScriptRun>, session: Box<Session>, gone: bool) {
        if gone {
            run.orphan = Some(session);
        } else {
            self.sessions.put_back(session);
        }
        self.suspend_guard(&run);
        self.scripting.pause(run);
    }

    /// Once the script exceeds `busy-reply-threshold`, logs it and sends BUSY to waiting clients.
    fn check_slow(&mut self, now: Now, out: &mut Out) {
        let timeout = self.config.clients.busy_after;
        let due = self.scripting.deadline(timeout).is_some_and(|at| at <= now.mono);
        let Some(run) = self.scripting.paused().filter(|_| due) else { return };
        out.log(
            Level::Warning,
            format_args!(
                "Slow script detected: still in execution after {} milliseconds. You can try \
                 killing the script using the {} command. Script name is: {}.",
                now.mono.since(run.began.mono).0 / 1_000_000,
                run.callee.kill_command(),
                run.callee.name
            ),
        );
        self.scripting.set_slow(true);
        for held in self.pause.take_all() {
            self.run_held(&held, Awaited::Pause, now, out);
        }
    }

    /// Returns the BUSY error if a slow script keeps this command from running.
    pub(super) fn busy(&self, spec: &Command) -> Option<&'static str> {
        let refused = self.scripting.is_slow() && !spec.flags.has(flag::ALLOW_BUSY);
        refused.then(|| self.busy_error())
    }

    /// Returns the BUSY error for the running script or function.
    pub(crate) fn busy_error(&self) -> &'static str {
        BUSY[usize::from(self.scripting.paused().is_some_and(|run| run.callee.function))]
    }

    /// SCRIPT KILL, or FUNCTION KILL.
    pub(crate) fn kill_script(&mut self, function: bool, reply: &mut Reply<'_>) {
        match self.scripting.paused() {
            None => reply.error("NOTBUSY No scripts in execution right now."),
            Some(run) if run.wrote && !self.scripting.guard().is_on() => reply.error(
                "UNKILLABLE Sorry the script already executed write commands against the dataset. \
                 You can either wait the script termination or kill the server in a hard way using \
                 the SHUTDOWN NOSAVE command.",
            ),
            Some(run) if run.callee.function != function => reply.error(self.busy_error()),
            Some(run) if run.wrote => {
                let cause = StopCause::Kill(run.callee.kill_command());
                self.scripting.guard_mut().stop(cause);
                reply.ok();
            }
            Some(_) => {
                self.scripting.kill();
                reply.ok();
            }
        }
    }

    /// SCRIPT.
    pub(crate) fn script_command(
        &mut self,
        id: CommandId,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        match id {
            CommandId::ScriptLoad => {
                let name = digest(args[2]);
                let Ok(known) = ScriptSha::try_from(name.as_bytes()) else { return };
                match self.scripting.load(&known, args[2]) {
                    Ok(()) => {
                        self.share_script(&known, session);
                        reply.bulk(name.as_bytes());
                    }
                    Err(why) => reply.error_bytes(why.as_bytes()),
                }
            }
            CommandId::ScriptExists => {
                reply.array(args.len() - 2);
                for name in &args[2..] {
                    reply.integer(i64::from(self.scripting.has_script(name)));
                }
            }
            CommandId::ScriptFlush => match &args[2..] {
                [] => self.flush_scripts(session, &mut reply),
                [how]
                    if how.eq_ignore_ascii_case(b"sync") || how.eq_ignore_ascii_case(b"async") =>
                {
                    self.flush_scripts(session, &mut reply);
                }
                _ => reply.error("ERR SCRIPT FLUSH only support SYNC|ASYNC option"),
            },
            CommandId::ScriptShow => match self.scripting.text(args[2]) {
                Some(text) => reply.bulk(text),
                None => reply.error("NOSCRIPT No matching script."),
            },
            CommandId::ScriptKill => self.kill_script(false, &mut reply),
            _ => reply.error("ERR SCRIPT DEBUG is not supported, use redis.log() instead"),
        }
    }

    fn flush_scripts(&mut self, session: &mut Session, reply: &mut Reply<'_>) {
        self.scripting.flush();
        self.share_script_flush(session);
        reply.ok();
    }
}

impl Node {
    /// Runs an admitted command on behalf of a script.
    pub(super) fn run_from_script(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) {
        // Set aside the large values that belong to the enclosing reply.
        let outer = std::mem::take(&mut self.data.splices);
        let start = cx.buffer.len();
        self.data.counters.in_script = true;
        self.run_observed(spec, session, call, cx);
        self.data.counters.in_script = false;
        for splice in std::mem::replace(&mut self.data.splices, outer).into_iter().rev() {
            let at = splice.at.max(start);
            let bytes = splice.bytes[splice.range].iter().copied();
            cx.buffer.splice(at..at, bytes);
        }
    }

    /// Looks up a script's request. Also returns whether it uses a `rename-command` name.
    pub(super) fn look_up<'a>(&self, db: u32, args: &'a [&'a [u8]]) -> Option<(Call<'a>, bool)> {
        let ahead = self.look_ahead(db, args);
        let spec = ahead.spec.filter(|spec| spec.implemented)?;
        let spec = match args.get(1) {
            Some(word) if !spec.subcommands.is_empty() => {
                command::lookup_sub(spec, word).filter(|spec| spec.implemented)?
            }
            _ => spec,
        };
        let request = Request { args, hash: ahead.hash, bodies: &[] };
        let call = Call { spec: Some(spec), request, slot: ahead.db_slot.slot(), raw: &[] };
        Some((call, self.config.admission.renames.is_new(args[0])))
    }
}
