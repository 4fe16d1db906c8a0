//! Executes one command: admission, the handler, propagation and statistics.

use super::admit::{self, AOF_WRITE_ERROR, CommandRejection};
use crate::clients::redacted_args;
use crate::clustering::RouteContext;
use crate::command::is_subscription;
use crate::node::Node;
use front::{Awaited, Handled, Replies, ServerContext, Session, admission, gate};
use machine::{Level, Now, Out};
use store::access::AccessClock;
use store::command::{Context, Data, Handler, Request};
use store::effects::EffectsSummary;
use store::keyspace::DbSlot;
use wire::command::{self, Command, CommandId};
use wire::reply::Reply;

/// The node's precomputed dispatch data for a command.
#[derive(Clone, Copy)]
pub(crate) struct CommandDispatch {
    /// The admission checks that it must pass.
    pub(crate) demands: u32,
    /// Its handler, if it works on data.
    pub(crate) handler: Option<Handler>,
    /// Its running time is bounded by the size of the request.
    pub(crate) brief: bool,
}

/// The specs of all commands, at the index of their ids.
pub(crate) fn specs() -> Vec<CommandDispatch> {
    command::all()
        .iter()
        .map(|row| CommandDispatch {
            demands: gate::demands(row),
            handler: store::command::handler(row.id),
            brief: row.flags.has(command::flag::FAST) || row.complexity.starts_with("O(1)"),
        })
        .collect()
}

/// The context shared by consecutive requests of one connection.
pub(crate) struct RequestContext<'t> {
    pub(crate) now: Now,
    pub(crate) out: &'t mut Out,
    /// Where replies go.
    pub(crate) buffer: &'t mut Vec<u8>,
    /// The tick counter at the end of the last command.
    pub(crate) ticks: u64,
    /// The LRU or LFU stamp for accessed keys.
    pub(crate) stamp: AccessClock,
    /// The tick counter when `now` was read.
    pub(crate) read_at: u64,
}

/// One request, looked up. It goes by reference all the way to the handler: copying it right after
/// it was written would wait for the writes of the command before it to reach the cache.
pub(crate) struct Call<'a> {
    pub(crate) row: Option<&'static Command>,
    pub(crate) request: Request<'a>,
    /// The slot of the first key, in cluster mode.
    pub(crate) slot: u16,
    /// The request as received, if it arrived in one piece and there is a backlog.
    pub(crate) raw: &'a [u8],
}

impl Node {
    /// Runs a request and writes its reply.
    #[inline]
    pub(crate) fn execute(
        &mut self,
        session: &mut Session,
        call: &Call<'_>,
        visit: &mut RequestContext<'_>,
    ) {
        let row = match self.resolve(session, call, visit) {
            Ok(row) => row,
            Err(_) if admission::reject_http(call.request.args[0], session, visit.out) => return,
            Err(refused) => return self.refuse(session, call, &refused, visit),
        };
        session.last = Some(row.id);
        // `resolve` has already checked memory.
        let closed = (session.closed_gates | self.active_gates) & !gate::MEMORY;
        if closed & self.specs[row.id as usize].demands != 0 {
            return self.execute_slow_path(row, session, call, visit);
        }
        self.run(row, session, call, visit);
    }

    /// Runs an admitted request.
    #[inline(always)]
    fn run(
        &mut self,
        row: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        visit: &mut RequestContext<'_>,
    ) {
        let start = visit.buffer.len();
        match self.specs[row.id as usize].handler {
            Some(handler) => {
                let place = DbSlot::new(session.db, call.slot);
                self.apply(handler, session, place, &call.request, visit);
            }
            None => self.run_non_data_command(row.id, session, call.request.args, visit),
        }
        if self.data.effects.changes() != 0 {
            let taken = self.commit_taking(session.db, call.request.args, call.raw);
            session.written.offset = Some(self.stream.end());
            if self.files.aof().is_on() && !self.stream.is_muted() {
                let key = row.one_key.then_some(call.request.hash);
                session.written.batch = self.files.aof_mut().record_write(key);
            }
            if self.primary_link.is_replica() {
                self.wrote_locally(row, session.db, taken, call.request.args);
            }
            if self.files.aof().is_backed_up() {
                self.files.aof_mut().delay(session, visit.out);
            }
            if self.snapshot.slows_writers() {
                session.waiting.begin(Awaited::Memory);
                self.snapshot.slow_down(session.conn, visit.out);
            }
            if let Some(clustering) = &mut self.clustering {
                clustering.note_writer(session.conn);
                if row.id == CommandId::RestoreAsking {
                    session.written.commit = clustering.request_commit();
                }
            }
        } else {
            if !self.data.effects.key_events().is_empty() {
                self.dispatch_key_events();
            }
            if self.files.aof().reads_may_wait() && self.specs[row.id as usize].handler.is_some() {
                self.guard_read(row, session, call, start, visit);
            }
        }
        if self.data.block.is_some() && self.block(row, session, call, start, visit) {
            return;
        }
        if session.waiting.is_for(Awaited::Script) {
            // It is measured when its script ends.
            return;
        }
        self.serve_ready(session, visit);
        self.measure(row, session, call.request.args, start, visit);
    }

    /// Handles a client's write to a writable replica.
    #[cold]
    fn wrote_locally(
        &mut self,
        row: &'static Command,
        db: u32,
        taken: EffectsSummary,
        args: &[&[u8]],
    ) {
        self.data.local_keys.remember(row, db, args, &self.data.keyspace);
        if !self.stream.is_muted() {
            self.log_local_write(db, taken, args);
        }
    }

    /// Resolves a request to its command and runs the admission checks.
    #[inline]
    fn resolve(
        &mut self,
        session: &Session,
        call: &Call<'_>,
        visit: &mut RequestContext<'_>,
    ) -> Result<&'static Command, CommandRejection> {
        let args = call.request.args;
        let row = admission::resolve(call.row, args, |row| row.implemented)
            .map_err(CommandRejection::Error)?;
        let mut demands = self.specs[row.id as usize].demands;
        let mut shut =
            self.stages.admit && (session.closed_gates | self.active_gates) & demands != 0;
        if shut {
            demands |= admit::demands_of_queue(row.id, session);
            if session.transaction.queue.is_some() {
                demands |= self.demands_in_queue(row, args);
            }
            demands = self.check_memory(row.id, demands, session, visit);
            shut = (session.closed_gates | self.active_gates) & demands != 0;
        }
        if shut {
            // Cluster routing precedes the remaining checks, so that a replica answers a write with
            // MOVED rather than READONLY.
            let first = gate::PROTECTED | gate::AUTH | gate::SINGLE | gate::LOADED;
            let first = if self.clustering.is_some() { first } else { !0 };
            self.check_gates(row, session, demands & first)?;
        }
        if let Some(clustering) = &self.clustering
            && demands & gate::KEYS != 0
        {
            if row.id == CommandId::Exec {
                clustering.route_transaction(session, &self.routing_context(visit.now))?;
            } else if !clustering.is_fast_path(row, call.slot, visit.now)
                && !self.blocking.is_serving()
            {
                clustering.route(
                    row,
                    args,
                    call.slot,
                    session,
                    &self.routing_context(visit.now),
                )?;
            }
        }
        if shut {
            self.check_gates(row, session, demands)?;
        }
        Ok(row)
    }

    /// Returns the local state that cluster routing needs in addition to the topology.
    pub(super) fn routing_context(&self, now: Now) -> RouteContext<'_> {
        RouteContext {
            keyspace: &self.data.keyspace,
            config: &self.config.cluster,
            handover: self.pause.is_failover(),
            scripting: &self.scripting,
            migrations: &self.migrations,
            now,
        }
    }

    /// Runs the admission checks in `demands`, and returns the first error.
    #[cold]
    pub(super) fn check_gates(
        &self,
        row: &Command,
        session: &Session,
        demands: u32,
    ) -> Result<(), CommandRejection> {
        let denied = self.config.admission.check(demands, session).err();
        match denied.or_else(|| admit::refusal(session, self.active_gates, demands, self.reasons()))
        {
            Some(gate::SUBSCRIBED) => Err(CommandRejection::Error(gate::subscribed(row))),
            Some(AOF_WRITE_ERROR) => {
                let why = self.files.aof().write_error().unwrap_or_default();
                Err(CommandRejection::Error(format!("{AOF_WRITE_ERROR}{why}")))
            }
            Some(error) => Err(CommandRejection::Error(error.into())),
            None => Ok(()),
        }
    }

    /// Sends the error for a rejected request, and aborts its transaction.
    #[cold]
    fn refuse(
        &mut self,
        session: &mut Session,
        call: &Call<'_>,
        refused: &CommandRejection,
        visit: &mut RequestContext<'_>,
    ) {
        arm_reply_skip(session);
        let row = counted_command(call);
        let start = visit.buffer.len();
        let mut reply = Reply::new(visit.buffer, session.protocol);
        let error = refused.text();
        if row.is_some_and(|row| row.id == CommandId::Exec) {
            self.end_transaction(session);
            match refused {
                CommandRejection::Error(_) => {
                    let why = error.strip_prefix("ERR ").unwrap_or(error);
                    let text = format!("EXECABORT Transaction discarded because of: {why}");
                    reply.error(&text);
                }
                CommandRejection::Redirect(_) => reply.error(error),
            }
        } else {
            session.transaction.abort();
            reply.error(error);
        }
        if let Some(clustering) = self.clustering.as_ref().filter(|_| error.starts_with("ASK ")) {
            session.written.commit = session.written.commit.max(clustering.commit_for_ask());
        }
        self.statistics.rejected(row.map(|row| row.id), &visit.buffer[start..]);
        end_asking(None, session);
        self.mute(session, start, visit);
        if session.modes.replica {
            self.silence_replica(session, row, start, visit);
        }
        if self.stages.clock {
            visit.ticks = visit.out.ticks();
        }
    }

    /// The slow path for an admitted request: pauses, MULTI queueing, MONITOR and client modes.
    #[cold]
    fn execute_slow_path(
        &mut self,
        row: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        visit: &mut RequestContext<'_>,
    ) {
        if let Some(why) = self.busy(row) {
            return self.refuse(session, call, &CommandRejection::Error(why.into()), visit);
        }
        if !self.scripting.is_slow() && self.hold_back(row, session, call) {
            return;
        }
        arm_reply_skip(session);
        let start = visit.buffer.len();
        let replica = session.modes.replica;
        let demands = self.specs[row.id as usize].demands;
        if session.closed_gates & demands & gate::QUEUED != 0 {
            self.enqueue(row, session, call, visit);
        } else {
            self.run_observed(row, session, call, visit);
        }
        end_asking(Some(row.id), session);
        end_caching(row, session);
        // Subscription confirmations are push messages, which CLIENT REPLY does not suppress.
        let start = if is_subscription(row.id) { visit.buffer.len() } else { start };
        self.mute(session, start, visit);
        if replica {
            self.silence_replica(session, Some(row), start, visit);
        }
    }

    /// Runs a request with support for MONITOR, CLIENT TRACKING and CLIENT NO-TOUCH.
    pub(crate) fn run_observed(
        &mut self,
        row: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        visit: &mut RequestContext<'_>,
    ) {
        let start = visit.buffer.len();
        let reads = row.flags.has(command::flag::READONLY) && row.id != CommandId::Touch;
        let untouched = session.modes.no_touch && reads;
        let access = if untouched { self.access(row, session, call) } else { Vec::new() };
        let shown = self.blocking.waited().is_some();
        self.run(row, session, call, visit);
        for (key, access) in access {
            if let Some(entry) = self.data.keyspace.find(session.db, &key) {
                entry.set_access(access);
            }
        }
        if session.modes.replies == Replies::None && !is_subscription(row.id) {
            self.discard_reply(start, visit);
        }
        // Of a script, the keys that its commands read are tracked, not those that it declares.
        let calls = matches!(row.id, CommandId::EvalRo | CommandId::EvalshaRo | CommandId::FcallRo);
        if session.push.tracked.is_some() && row.flags.has(command::flag::READONLY) && !calls {
            self.remember_read(row, session, call.request.args);
        }
        // Monitors already saw a blocked request when it first arrived.
        if !shown {
            let request = (&*session, call.request.args);
            self.monitors.feed(row, request, visit.now.wall, visit.buffer, visit.out);
        }
    }

    /// Returns the access stamps of a request's keys.
    fn access(&self, row: &Command, session: &Session, call: &Call<'_>) -> Vec<(Vec<u8>, u32)> {
        let args = call.request.args;
        let keys = command::key_positions(row, args).into_iter().filter_map(|key| {
            let key = *args.get(key.index)?;
            let entry = self.data.keyspace.find(session.db, key)?;
            Some((key.to_vec(), entry.access()))
        });
        keys.collect()
    }

    /// Discards the reply if CLIENT REPLY suppresses it.
    pub(super) fn mute(
        &mut self,
        session: &mut Session,
        start: usize,
        visit: &mut RequestContext<'_>,
    ) {
        match session.modes.replies {
            Replies::All | Replies::SkipNext => {}
            Replies::None => self.discard_reply(start, visit),
            // The reply to skip is still pending.
            Replies::Skip if session.waiting.is_on() && visit.buffer.len() == start => {}
            Replies::Skip => {
                self.discard_reply(start, visit);
                session.modes.replies = Replies::All;
                session.set_gates();
            }
        }
    }

    /// Makes the reply at `start` wait until the data it shows is on disk. If the AOF cannot be
    /// written, replies with an error instead of waiting indefinitely.
    #[cold]
    fn guard_read(
        &mut self,
        row: &Command,
        session: &mut Session,
        call: &Call<'_>,
        start: usize,
        visit: &mut RequestContext<'_>,
    ) {
        let (batch, aof) = (self.batch_read(row, &call.request), self.files.aof());
        match aof
            .write_error()
            .filter(|_| batch > aof.released_batch() && self.data.block.is_none())
        {
            Some(why) => {
                let error = format!("{AOF_WRITE_ERROR}{why}");
                self.discard_reply(start, visit);
                Reply::new(visit.buffer, session.protocol).error(&error);
            }
            None => session.written.batch = session.written.batch.max(batch),
        }
    }

    fn discard_reply(&mut self, start: usize, visit: &mut RequestContext<'_>) {
        visit.buffer.truncate(start);
        self.data.splices.retain(|splice| splice.at <= start);
    }

    /// Disconnects a replica whose command produced a reply, which would corrupt its replication
    /// stream.
    fn silence_replica(
        &mut self,
        session: &mut Session,
        row: Option<&Command>,
        start: usize,
        visit: &mut RequestContext<'_>,
    ) {
        let Some(reply) = visit.buffer.get(start..).filter(|reply| !reply.is_empty()) else {
            return;
        };
        let name = row.map_or(String::from("NULL"), |row| row.full_name().to_string());
        if reply[0] == b'-' {
            self.statistics.unexpected += 1;
            let reply = String::from_utf8_lossy(reply).trim_end().to_string();
            visit.out.log(
                Level::Warning,
                format_args!(
                    "== CRITICAL == This master is sending an error to its replica: '{reply}' \
                     after processing the command '{name}'"
                ),
            );
        }
        let who = format!("id={} addr={}", session.id, session.remote());
        visit.out.log(
            Level::Warning,
            format_args!("Replica generated a reply to command '{name}', disconnecting it: {who}"),
        );
        self.discard_reply(start, visit);
        session.closing = true;
        visit.out.close(session.conn);
    }

    /// Runs a data command.
    #[inline]
    fn apply(
        &mut self,
        handler: Handler,
        session: &Session,
        place: DbSlot,
        request: &Request<'_>,
        visit: &mut RequestContext<'_>,
    ) {
        let now = visit.now.wall.millis();
        let mut context = Context {
            data: Data {
                keyspace: &mut self.data.keyspace,
                db_slot: place,
                now,
                access: visit.stamp,
                expired: self.data.expired,
                effects: &mut self.data.effects,
                counters: &mut self.data.counters,
                thresholds: &self.config.memory.thresholds,
            },
            reply: Reply::new(visit.buffer, session.protocol),
            splices: &mut self.data.splices,
            block: &mut self.data.block,
        };
        handler(&mut context, request);
    }

    /// Runs a connection or server command.
    #[cold]
    fn run_non_data_command(
        &mut self,
        id: CommandId,
        session: &mut Session,
        args: &[&[u8]],
        visit: &mut RequestContext<'_>,
    ) {
        if matches!(id, CommandId::Publish | CommandId::Spublish) {
            return self.publish(id, args, session, visit);
        }
        if self.subscriptions.has_pending() && session.transaction.running.is_none() {
            // Deliver earlier messages first, before this command can change the protocol or
            // subscriptions.
            self.send_messages(Some((session, visit.buffer)), visit.out);
        }
        let spoke = session.protocol;
        let login = ServerContext {
            admission: &self.config.admission,
            databases: self.config.databases,
            mode: self.mode(),
            role: if self.primary_link.is_replica() { "replica" } else { "master" },
            version: crate::REDIS_VERSION,
        };
        let mut reply = Reply::new(visit.buffer, session.protocol);
        let spoken = front::connection_command(id, args, session, login, &mut reply);
        if spoken == Handled::No {
            self.run_server_command(id, session, args, visit);
            self.update_gates();
        } else if id == CommandId::Reset && !session.modes.replica {
            self.end_transaction(session);
            self.monitors.forget(session.conn);
            self.subscriptions.forget(session);
            self.tracking.end(session);
            self.update_gates();
        }
        if session.protocol != spoke {
            self.subscriptions.update_protocol(session);
        }
    }

    /// Records the command's statistics. One clock reading ends this command and starts the next.
    #[inline]
    pub(super) fn measure(
        &mut self,
        row: &'static Command,
        session: &Session,
        args: &[&[u8]],
        start: usize,
        visit: &mut RequestContext<'_>,
    ) {
        if !self.stages.statistics {
            return;
        }
        let now = if self.stages.clock { visit.out.ticks() } else { 0 };
        let spent = now.wrapping_sub(visit.ticks);
        visit.ticks = now;
        self.statistics.processed += 1;
        self.statistics.record_call(row.id, spent);
        if visit.buffer.get(start) == Some(&b'-') {
            if self.scripting.take_error_counted() {
                self.statistics.failed_again(row.id);
            } else {
                self.statistics.failed(row.id, &visit.buffer[start..]);
            }
        }
        if spent >= self.statistics.thresholds.notable {
            self.record_slow_command(row, session, args, spent, visit.now);
        }
        if now.wrapping_sub(visit.read_at) >= self.statistics.thresholds.millisecond {
            self.advance_clock(now, session, visit);
        }
    }

    /// Advances the cached time after slow commands, or keys would expire too late and new timeouts
    /// too early. As in Redis, time is frozen within a transaction or script.
    #[cold]
    pub(super) fn advance_clock(
        &self,
        ticks: u64,
        session: &Session,
        visit: &mut RequestContext<'_>,
    ) {
        if session.transaction.running.is_none() && self.stages.clock {
            let micros = self.statistics.micros(ticks.wrapping_sub(visit.read_at)) as u64;
            visit.now.mono = visit.now.mono + machine::Span::micros(micros);
            visit.now.wall.0 += micros;
            (visit.read_at, visit.stamp) = (ticks, self.config.stamp(visit.now));
        }
    }

    #[cold]
    fn record_slow_command(
        &mut self,
        row: &Command,
        session: &Session,
        args: &[&[u8]],
        spent: u64,
        now: Now,
    ) {
        let fast = row.flags.has(command::flag::FAST);
        let event = if fast { "fast-command" } else { "command" };
        self.statistics.record_latency(event, spent, &self.config.latency, now.wall.secs());
        if spent < self.slowlog.threshold || row.flags.has(command::flag::SKIP_SLOWLOG) {
            return;
        }
        let micros = self.statistics.micros(spent) as u64;
        let who = (session.remote(), session.label.name.clone());
        let most = self.config.latency.log_len;
        let args: Vec<&[u8]> = redacted_args(row.id, args).collect();
        self.slowlog.add(&args, now.wall.secs(), micros, who, most);
    }
}

/// Returns the command or subcommand that a rejected request is counted for, if it exists.
fn counted_command(call: &Call<'_>) -> Option<&'static Command> {
    let row = call.row.filter(|row| row.implemented)?;
    match call.request.args.get(1) {
        Some(word) if !row.subcommands.is_empty() => {
            command::lookup_sub(row, word).filter(|row| row.implemented)
        }
        _ => Some(row),
    }
}

/// After CLIENT REPLY SKIP, marks the current reply as the one to skip.
fn arm_reply_skip(session: &mut Session) {
    if session.modes.replies == Replies::SkipNext {
        session.modes.replies = Replies::Skip;
    }
}

/// ASKING holds for one command, or for one transaction.
fn end_asking(id: Option<CommandId>, session: &mut Session) {
    let goes_on = id == Some(CommandId::Asking) || session.transaction.queue.is_some();
    if session.modes.asking && !goes_on {
        session.modes.asking = false;
        session.set_gates();
    }
}

/// CLIENT CACHING holds for one command, or for one transaction.
fn end_caching(row: &Command, session: &mut Session) {
    let goes_on = row.parent == Some(CommandId::Client) || session.transaction.queue.is_some();
    if let Some(tracked) = session.push.tracked.as_mut().filter(|_| !goes_on) {
        tracked.caching = false;
    }
}
