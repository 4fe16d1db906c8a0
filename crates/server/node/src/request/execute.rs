//! Executes one command: admission, the handler, propagation and statistics.

use super::admit::{self, CommandRejection, GateError};
use super::muting::arm_reply_skip;
use crate::clustering::{LATE_KEY, RouteContext};
use crate::data::is_live;
use crate::member::Taint;
use crate::memory::QueueEffect;
use crate::node::Node;
use authority::access::{Operation, Verdict};
use machine::{Now, Out};
use replication::Backlog;
use session::acl::Violation;
use session::gate::is_subscription;
use session::{Awaited, Handled, Replies, ServerContext, Session, admission, gate};
use store::access::AccessClock;
use store::command::{Estimator, Expired, Handler, Request};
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
    /// Predicts its cost, if that can be far above the size of the request.
    estimator: Option<Estimator>,
    /// The fewest words of a request that the estimator is called for.
    estimated_from: u8,
    /// Its running time is bounded by the size of the request.
    pub(crate) brief: bool,
    pub(crate) queue_effect: QueueEffect,
}

impl CommandDispatch {
    /// The estimator, if this request needs it.
    #[inline]
    pub(crate) fn estimator_for(&self, args: &[&[u8]]) -> Option<Estimator> {
        self.estimator.filter(|_| args.len() >= usize::from(self.estimated_from))
    }
}

/// The specs of all commands, at the index of their ids.
pub(crate) fn specs() -> Vec<CommandDispatch> {
    command::all()
        .iter()
        .map(|spec| CommandDispatch {
            demands: gate::demands(spec) | if accesses_data(spec) { gate::DATA } else { 0 },
            handler: store::command::handler(spec.id),
            estimator: store::command::estimator(spec.id),
            estimated_from: store::command::estimated_from(spec.id),
            brief: spec.flags.has(command::flag::FAST) || spec.complexity.starts_with("O(1)"),
            queue_effect: QueueEffect::of(spec),
        })
        .collect()
}

/// Function libraries are data too. A resharding tool gives a slot away when it lists no keys, so
/// that answer must be current as well.
fn accesses_data(spec: &Command) -> bool {
    use command::CommandId as Id;
    store::command::handler(spec.id).is_some()
        || matches!(spec.id, Id::ClusterCountkeysinslot | Id::ClusterGetkeysinslot)
        || matches!(spec.id, Id::FunctionList | Id::FunctionDump | Id::Fcall | Id::FcallRo)
        || spec.id == Id::HimportSet
}

fn may_write_by_script(spec: &Command) -> bool {
    matches!(spec.id, CommandId::Eval | CommandId::Evalsha | CommandId::Fcall)
}

/// Whether the request that has just run continues in a later event-loop iteration. That is not the
/// case for a command that such a script calls.
fn ends_later(session: &Session) -> bool {
    session.waiting.is_for(Awaited::Script) && !session.modes.script
        || session.waiting.is_for(Awaited::LongRead)
        || session.waiting.is_for(Awaited::LongWrite)
}

/// Answers CLIENT MAINT_NOTIFICATIONS for a replica set's proxy, which sends the notifications.
#[cold]
fn accepts_notifications(
    session: &mut Session,
    call: &Call<'_>,
    cx: &mut RequestContext<'_>,
) -> bool {
    let is_forwarded = session.modes.is_proxied && !session.modes.is_relayed;
    let is_accepted = is_forwarded && session.set_notifications(call.request.args);
    if is_accepted {
        Reply::new(cx.buffer, session.protocol).ok();
    }
    is_accepted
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
    pub(crate) spec: Option<&'static Command>,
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
        cx: &mut RequestContext<'_>,
    ) {
        let spec = match self.resolve(session, call, cx) {
            Ok(spec) => spec,
            Err(_) if admission::reject_http(call.request.args[0], session, cx.out) => return,
            Err(_) if accepts_notifications(session, call, cx) => return,
            Err(refused) if self.await_short_load(&refused, session, call, cx.now) => return,
            Err(_) if self.await_busy_replicas(session, call, cx) => return,
            Err(refused) => return self.refuse(session, call, &refused, cx),
        };
        session.activity.last = Some(spec.id);
        // `resolve` has already checked memory.
        let closed = (session.closed_gates | self.active_gates) & !gate::MEMORY;
        if closed & self.specs[spec.id as usize].demands != 0 {
            return self.execute_slow_path(spec, session, call, cx);
        }
        self.run(spec, session, call, cx);
    }

    /// Runs an admitted request.
    #[inline(always)]
    fn run(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) {
        let start = cx.buffer.len();
        let dispatch @ CommandDispatch { handler, queue_effect, .. } = self.specs[spec.id as usize];
        match handler {
            Some(handler)
                if let Some(estimator) = dispatch.estimator_for(call.request.args)
                    && self.divert_long_read((spec, handler, estimator), session, call, cx) => {}
            Some(handler) if !call.request.bodies.is_empty() => {
                self.apply_sharing(handler, session, call, cx);
            }
            Some(handler) => {
                let db_slot = DbSlot::new(session.db, call.slot);
                self.apply(handler, session, db_slot, &call.request, cx);
            }
            None => self.run_non_data_command(spec.id, session, call.request.args, cx),
        }
        if self.data.effects.changes() != 0 {
            let taken = self.commit_taking(session.db, call.request.args, call.raw);
            session.written.offset = Some(self.stream.end());
            if queue_effect == QueueEffect::Consumes {
                self.memory.reserve_mut().on_consumed();
            }
            if self.files.aof().is_on() && self.stream.is_final() {
                let key = spec.one_key.then_some(call.request.hash);
                session.written.batch = self.files.aof_mut().record_write(key);
            }
            if let Some(held) = self.member.held_mut() {
                session.written.lossless =
                    held.record_write(spec.one_key.then_some(call.request.hash));
            }
            if self.role.is_replicating() {
                self.wrote_locally(spec, session.db, taken, call.request.args);
            }
            if self.files.aof().is_backed_up() {
                self.files.aof_mut().delay(session, cx.out);
            }
            if self.snapshot.slows_writers() {
                session.waiting.begin(Awaited::Memory);
                self.snapshot.slow_down(session.conn, cx.out);
            }
            if let Some(clustering) = &mut self.clustering {
                clustering.note_writer(session.conn);
                if spec.id == CommandId::RestoreAsking {
                    session.written.commit = clustering.request_commit();
                    clustering.note_import(call.slot, session.id, self.sessions.last_id());
                }
            }
        } else {
            if !self.data.effects.key_events().is_empty() {
                self.dispatch_key_events();
            }
            if self.files.aof().reads_may_wait() && self.specs[spec.id as usize].handler.is_some() {
                self.guard_read(spec, session, call, start, cx);
            }
            if self.member.held().is_some()
                && self.specs[spec.id as usize].demands & gate::DATA != 0
            {
                self.guard_lossless_read(spec, session, call, start, cx);
            }
        }
        if self.data.block.is_some() && self.block(spec, session, call, start, cx) {
            return;
        }
        if session.waiting.is_on() && ends_later(session) {
            // It is measured then.
            return;
        }
        self.serve_ready(session, cx);
        self.measure(spec, session, call.request.args, start, cx);
    }

    /// Handles a client's write to a writable replica.
    #[cold]
    fn wrote_locally(
        &mut self,
        spec: &'static Command,
        db: u32,
        taken: EffectsSummary,
        args: &[&[u8]],
    ) {
        self.member.taint(Taint::LocalChange);
        self.data.local_keys.remember(spec, db, args, &self.data.keyspace);
        if !self.stream.is_muted() {
            self.log_local_write(db, taken, args);
        }
    }

    /// Resolves a request to its command and runs the admission checks.
    #[inline]
    fn resolve(
        &mut self,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) -> Result<&'static Command, CommandRejection> {
        let args = call.request.args;
        let is_known = |spec: &Command| spec.implemented || self.answers_as_sentinel(spec);
        let spec =
            admission::resolve(call.spec, args, is_known).map_err(CommandRejection::Error)?;
        let mut demands = self.specs[spec.id as usize].demands;
        let closed = session.closed_gates | self.active_gates;
        let mut shut = closed & (demands | gate::RESTRICTED) != 0;
        if shut && session.is_restricted() {
            if let Err(denial) = self.check_user(spec, args, session) {
                return Err(self.deny(denial, spec, args, session, cx.now, cx.out));
            }
            shut = closed & demands != 0;
        }
        if shut {
            if session.closed_gates & gate::PROVISIONAL != 0 {
                self.check_provisional(spec, session)?;
            }
            demands |= admit::demands_of_queue(spec.id, session);
            if session.transaction.queue.is_some() {
                demands |= self.demands_in_queue(spec, args);
            }
            demands = self.check_memory(spec, demands, session, cx);
            shut = (session.closed_gates | self.active_gates) & demands != 0;
        }
        if shut {
            if session.modes.redirect {
                self.check_redirect(spec, args, session, demands)?;
            }
            // Cluster routing precedes the remaining checks, so that a replica answers a write with
            // MOVED rather than READONLY.
            let first = gate::PROTECTED | gate::AUTH | gate::SINGLE | gate::LOADED;
            let first = if self.clustering.is_some() { first } else { !0 };
            self.check_gates(spec, session, demands & first)?;
        }
        if let Some(clustering) = &self.clustering
            && demands & gate::KEYS != 0
        {
            // A script that fails at its first write could not be retried.
            if self.expects_replica() && may_write_by_script(spec) {
                return Err(CommandRejection::Unavailable(self.lossless_error(cx.now.mono)));
            }
            if spec.id == CommandId::Exec {
                clustering.route_transaction(session, &self.routing_context(cx.now))?;
            } else if !clustering.is_fast_path(spec, call.slot, cx.now)
                && !self.blocking.is_serving()
            {
                clustering.route(spec, args, call.slot, session, &self.routing_context(cx.now))?;
            }
            if spec.id == CommandId::RestoreAsking {
                self.check_late_key(session, call, cx.now)?;
            }
        }
        if shut {
            self.check_gates(spec, session, demands)?;
        }
        Ok(spec)
    }

    /// Rejects a delayed RESTORE-ASKING, and closes the connection so that a retry opens a new one.
    #[cold]
    fn check_late_key(
        &self,
        session: &mut Session,
        call: &Call<'_>,
        now: Now,
    ) -> Result<(), CommandRejection> {
        let exists = is_live(&self.data.keyspace, session.db, call.request.args[1], now);
        if !self
            .clustering
            .as_ref()
            .is_some_and(|cluster| cluster.is_late_key(call.slot, session.id, exists))
        {
            return Ok(());
        }
        session.closing = true;
        Err(CommandRejection::Error(LATE_KEY.into()))
    }

    /// Returns the local state that cluster routing needs in addition to the topology.
    pub(super) fn routing_context(&self, now: Now) -> RouteContext<'_> {
        RouteContext {
            keyspace: &self.data.keyspace,
            config: &self.config.cluster,
            may_write: !matches!(self.verdict(Operation::WriteSlot(now.mono)), Verdict::Reject(_)),
            may_be_stale: self.active_gates & gate::DATA != 0 || self.pause.delays_reads(),
            scripting: &self.scripting,
            migrations: &self.migrations,
            now,
        }
    }

    /// The slow path for an admitted request: pauses, MULTI queueing, MONITOR and client modes.
    #[cold]
    fn execute_slow_path(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) {
        let ignores_script = self.runs_during_script(spec, session, call, cx.out);
        if !ignores_script && let Some(why) = self.busy(spec) {
            return self.refuse(session, call, &CommandRejection::Error(why.into()), cx);
        }
        if self.active_gates & gate::DEPLOYMENT != 0
            && self.hold_for_deployment(spec, session, call, cx)
        {
            return;
        }
        if self.slot_pause.is_on() && self.hold_for_slot(spec, session, call, cx) {
            return;
        }
        let may_wait = ignores_script || !self.scripting.is_slow();
        if may_wait && self.hold_for_move(spec, session, call, cx.out) {
            return;
        }
        if may_wait && !ignores_script && self.hold_for_pause(spec, session, call, cx.out) {
            return;
        }
        if self.hold_for_user_limit(spec, session, call, cx) {
            return;
        }
        let own_time = cx.now.wall;
        if self.confirms_reads() && self.hold_replica_read(spec, session, call, cx) {
            return;
        }
        let skew = cx.now.wall.0.wrapping_sub(own_time.0);
        self.run_with_modes(spec, session, call, cx);
        cx.now.wall.0 = cx.now.wall.0.wrapping_sub(skew);
    }

    /// Queues or runs a request that nothing delays, under its client's modes.
    fn run_with_modes(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) {
        arm_reply_skip(session);
        let start = cx.buffer.len();
        let replica = session.modes.replica;
        let demands = self.specs[spec.id as usize].demands;
        if session.closed_gates & demands & gate::QUEUED != 0 {
            self.enqueue(spec, session, call, cx);
        } else if let Some(cursor) = self.slot_cursor(spec, call.request.args) {
            match self.last_scanned_slot(cursor, session) {
                Ok(last) => self.scan_slots((spec, cursor, last), session, call, cx),
                Err(refused) => return self.refuse(session, call, &refused, cx),
            }
        } else {
            self.run_observed(spec, session, call, cx);
        }
        if session.waiting.is_for(Awaited::LongWrite) {
            // Its second run has to find ASKING and CLIENT REPLY SKIP as they are.
            return;
        }
        end_asking(Some(spec.id), session);
        end_caching(spec, session);
        // Subscription confirmations are push messages, which CLIENT REPLY does not suppress.
        let start = if is_subscription(spec) { cx.buffer.len() } else { start };
        self.mute(session, start, cx);
        if replica {
            self.silence_replica(session, Some(spec), start, cx);
        }
    }

    /// Runs a request with support for MONITOR, CLIENT TRACKING and CLIENT NO-TOUCH.
    pub(crate) fn run_observed(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) {
        let start = cx.buffer.len();
        let reads = spec.flags.has(command::flag::READONLY) && spec.id != CommandId::Touch;
        let untouched = session.modes.no_touch && reads;
        let access = if untouched { self.access(spec, session, call) } else { Vec::new() };
        if self.notifies_overwrites() {
            self.data.overwrites.prepare(spec, session.db, call.request.args, &self.data.keyspace);
        }
        self.prepare_export(spec, call.request.args);
        let shown = self.blocking.waited().is_some();
        if session.transaction.running.is_some() && !session.modes.script {
            // A queued request arrived in earlier input.
            self.command_logs.expect_requests(u64::MAX);
        }
        self.data.counters.denies_patterns =
            session.closed_gates & self.specs[spec.id as usize].demands & gate::PATTERNS != 0
                && !self.may_use_unnamed_keys(spec, call.request.args, session);
        if self.is_importing() && self.specs[spec.id as usize].handler.is_some() {
            let outer = std::mem::replace(&mut self.data.expired, import_rule(spec, session));
            self.run(spec, session, call, cx);
            self.data.expired = outer;
        } else {
            self.run(spec, session, call, cx);
        }
        self.data.counters.denies_patterns = false;
        for (key, access) in access {
            if let Some(entry) = self.data.keyspace.find(session.db, &key) {
                entry.set_access(access);
            }
        }
        if session.modes.replies == Replies::None && !is_subscription(spec) {
            self.discard_reply(start, cx);
        }
        // Of a script, the keys that its commands read are tracked, not those that it declares.
        let calls =
            matches!(spec.id, CommandId::EvalRo | CommandId::EvalshaRo | CommandId::FcallRo);
        if session.push.tracked.is_some() && spec.flags.has(command::flag::READONLY) && !calls {
            self.remember_read(spec, session, call.request.args);
        }
        // Monitors already saw a blocked request when it first arrived, and see a long write or a
        // queued KEYS when it takes effect.
        let runs_again = session.waiting.is_for(Awaited::LongWrite)
            || session.waiting.is_for(Awaited::LongRead)
                && self.long_reads.is_last_queued(session.conn);
        if !shown && !runs_again {
            self.monitors.feed(spec, &*session, call.request.args, cx.now.wall, cx.buffer, cx.out);
        }
    }

    /// Returns the access stamps of a request's keys.
    fn access(&self, spec: &Command, session: &Session, call: &Call<'_>) -> Vec<(Vec<u8>, u32)> {
        let args = call.request.args;
        let keys = command::key_positions(spec, args).into_iter().filter_map(|key| {
            let key = *args.get(key.index)?;
            let entry = self.data.keyspace.find(session.db, key)?;
            Some((key.to_vec(), entry.access()))
        });
        keys.collect()
    }

    /// Makes the reply at `start` wait until the data it shows is on disk. If the AOF cannot be
    /// written, replies with an error instead of waiting indefinitely.
    #[cold]
    fn guard_read(
        &mut self,
        spec: &Command,
        session: &mut Session,
        call: &Call<'_>,
        start: usize,
        cx: &mut RequestContext<'_>,
    ) {
        let aof = self.files.aof();
        let batch = aof.recent().batch_read(spec, &call.request, &self.data.keyspace);
        match aof
            .write_error()
            .filter(|_| batch > aof.released_batch() && self.data.block.is_none())
        {
            Some(_) => {
                let rejection = self.rejection(spec, GateError::AofWrite);
                self.discard_reply(start, cx);
                Reply::new(cx.buffer, session.protocol).error(rejection.report_to(session));
            }
            None => session.written.batch = session.written.batch.max(batch),
        }
    }

    /// Runs a data command.
    #[inline]
    fn apply(
        &mut self,
        handler: Handler,
        session: &Session,
        place: DbSlot,
        request: &Request<'_>,
        cx: &mut RequestContext<'_>,
    ) {
        let reply = Reply::new(cx.buffer, session.protocol);
        let thresholds = &self.config.memory.thresholds;
        handler(&mut self.data.context(place, cx.now, cx.stamp, thresholds, reply), request);
    }

    /// Runs a data command that has a large argument. The backlog shares a huge one, unless the
    /// effects have to be rewritten or copied elsewhere.
    #[cold]
    fn apply_sharing(
        &mut self,
        handler: Handler,
        session: &Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) {
        let huge = call.request.bodies.iter().filter(|body| body.len() >= Backlog::SHARE_FROM);
        let huge = Vec::from_iter(huge.cloned());
        let is_shared = !huge.is_empty()
            && self.role.is_primary()
            && self.stream.has_backlog()
            && !self.stream.has_transaction()
            && self.slot_export.is_none()
            && self.config.admission.renames.is_empty();
        if is_shared {
            self.data.effects.begin_sharing(huge);
        }
        self.apply(handler, session, DbSlot::new(session.db, call.slot), &call.request, cx);
        if is_shared {
            self.data.effects.end_sharing(call.request.args);
        }
    }

    /// HIMPORT. Its SET is a data command, but needs the session's fieldsets.
    fn himport(
        &mut self,
        id: CommandId,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) {
        let mut fieldsets = session.fieldsets.take().unwrap_or_default();
        let mut reply = Reply::new(cx.buffer, session.protocol);
        if fieldsets.run(id, args, &mut reply) == Handled::No {
            match fieldsets.pairs(args[3], &args[4..]) {
                Ok(pairs) => {
                    let (key, hash) = (args[2], self.data.keyspace.hash(args[2]));
                    let args = &[&[b"HSET", key], &pairs[..]].concat();
                    let place = DbSlot::new(session.db, self.data.slot(key));
                    let request = Request { args, hash, bodies: &[] };
                    self.apply(store::command::import_hash, session, place, &request, cx);
                }
                Err(error) => reply.error(error),
            }
        }
        session.fieldsets = Some(fieldsets);
    }

    /// Runs a connection or server command.
    #[cold]
    fn run_non_data_command(
        &mut self,
        id: CommandId,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) {
        if matches!(id, CommandId::Publish | CommandId::Spublish) {
            return self.publish(id, args, session, cx);
        } else if command::get(id).parent == Some(CommandId::Himport) {
            return self.himport(id, session, args, cx);
        } else if let Some(group) = wire::sentinel::expected_id(id, args) {
            return self.answer_expectation(group, session, cx);
        }
        if self.subscriptions.has_pending() && session.transaction.running.is_none() {
            // Deliver earlier messages first, before this command can change the protocol or
            // subscriptions. They may be notifications of uncommitted writes.
            if session.push.subscribed.is_some() {
                self.member.await_all_writes(session);
            }
            self.send_messages(Some((session, cx.buffer)), cx.out);
        }
        let (previous_protocol, start) = (session.protocol, cx.buffer.len());
        let login = ServerContext {
            admission: &self.config.admission,
            databases: self.data.keyspace.databases(),
            mode: self.mode(),
            role: if self.role.is_replicating() { "replica" } else { "master" },
            version: crate::REDIS_VERSION,
            zone: &self.config.cluster.announce.zone,
        };
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let handled = session::connection_command(id, args, session, login, &mut reply);
        if handled == Handled::No {
            self.run_server_command(id, session, args, cx);
            self.update_gates();
        } else if let Handled::WrongPassword { user } = handled {
            self.log_violation(Violation::of_login(args, user, session), session, cx.now, cx.out);
        } else if id == CommandId::ClientCapa {
            self.sessions.has_redirect_clients |= session.modes.redirect;
            self.update_gates();
        } else if id == CommandId::Reset && !session.modes.replica {
            self.end_transaction(session);
            self.monitors.forget(session.conn);
            self.subscriptions.forget(session);
            self.tracking.end(session);
            self.update_gates();
        }
        let may_log_in = id == CommandId::Hello && args.len() > 4;
        if handled == Handled::Yes
            && (may_log_in || matches!(id, CommandId::Auth | CommandId::Reset))
        {
            self.note_login(session, cx.now);
        }
        // These frequent commands change neither the user nor the name.
        if !matches!(id, CommandId::Multi | CommandId::Exec | CommandId::Ping)
            && self.note_identity(session, cx.out)
            && let Err(error) = self.admit_login(session, cx.out)
        {
            self.discard_reply(start, cx);
            Reply::new(cx.buffer, session.protocol).error(&error);
            session.closing = true;
        }
        if session.protocol != previous_protocol {
            self.subscriptions.update_protocol(session);
        }
    }

    /// Records the command's statistics. One clock reading ends this command and starts the next.
    #[inline]
    pub(super) fn measure(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        args: &[&[u8]],
        start: usize,
        cx: &mut RequestContext<'_>,
    ) {
        let now = cx.out.ticks();
        let spent = now.wrapping_sub(cx.ticks);
        cx.ticks = now;
        self.statistics.processed += 1;
        session.activity.commands += 1;
        self.statistics.record_call(spec.id, spent);
        if cx.buffer.get(start) == Some(&b'-') {
            if self.scripting.take_error_counted() {
                self.statistics.failed_again(spec.id);
            } else {
                self.statistics.failed(spec.id, &cx.buffer[start..]);
            }
        }
        let buffered = cx.buffer.len().saturating_sub(start);
        if spent >= self.statistics.thresholds.notable
            || self.command_logs.may_be_large(buffered)
            || !self.data.splices.is_empty()
        {
            self.record_cost(spec, session, args, spent, start..start + buffered, cx.now);
        }
        if now.wrapping_sub(cx.read_at) >= self.statistics.thresholds.millisecond {
            self.advance_clock(now, session, cx);
        }
    }

    /// Advances the cached time after slow commands, or keys would expire too late and new timeouts
    /// too early. As in Redis, time is frozen within a transaction or script.
    #[cold]
    pub(super) fn advance_clock(&self, ticks: u64, session: &Session, cx: &mut RequestContext<'_>) {
        if session.transaction.running.is_none() {
            let micros = self.statistics.micros(ticks.wrapping_sub(cx.read_at)) as u64;
            cx.now.mono = cx.now.mono + machine::Span::micros(micros);
            cx.now.wall.0 += micros;
            (cx.read_at, cx.stamp) = (ticks, self.config.stamp(cx.now));
        }
    }
}

/// Returns the command or subcommand that a rejected request is counted for, if it exists.
pub(super) fn counted_command(call: &Call<'_>) -> Option<&'static Command> {
    let spec = call.spec.filter(|spec| spec.implemented)?;
    match call.request.args.get(1) {
        Some(word) if !spec.subcommands.is_empty() => {
            command::lookup_sub(spec, word).filter(|spec| spec.implemented)
        }
        _ => Some(spec),
    }
}

/// How a command treats expired keys in `import-mode`.
fn import_rule(spec: &Command, session: &Session) -> Expired {
    match (session.modes.import_source, spec.flags.has(command::flag::WRITE)) {
        (true, _) => Expired::Ignore,
        // Replicas would apply the write to the old value, unless they get a DEL first.
        (false, true) => Expired::Delete,
        (false, false) => Expired::Hide,
    }
}

/// ASKING holds for one command, or for one transaction.
pub(super) fn end_asking(id: Option<CommandId>, session: &mut Session) {
    let continues = id == Some(CommandId::Asking) || session.transaction.queue.is_some();
    if session.modes.asking && !continues {
        session.modes.asking = false;
        session.set_gates();
    }
}

/// CLIENT CACHING holds for one command, or for one transaction.
fn end_caching(spec: &Command, session: &mut Session) {
    let continues = spec.parent == Some(CommandId::Client) || session.transaction.queue.is_some();
    if let Some(tracked) = session.push.tracked.as_mut().filter(|_| !continues) {
        tracked.caching = false;
    }
}
