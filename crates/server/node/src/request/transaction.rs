//! MULTI, EXEC and WATCH.
//!
//! Requests are admitted when they are queued and again, all together, at EXEC. Their effects enter
//! the replication stream as one unit, so replicas and the AOF see all of a transaction or none.

use super::prefetch::Lookahead;
use super::{Call, RequestContext};
use crate::clustering::is_change;
use crate::data::is_live;
use crate::node::Node;
use crate::scripting::PendingTransaction;
use machine::Now;
use session::acl::Context;
use session::gate::is_subscription;
use session::{Awaited, Queue, Session, WatchedKey, gate};
use store::command::Request;
use wire::command::{Command, CommandId};
use wire::reply::Reply;
use wire::slot::slot;

impl Node {
    /// Runs MULTI, EXEC, DISCARD, WATCH or UNWATCH.
    pub(crate) fn transact(
        &mut self,
        id: CommandId,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let queueing = session.transaction.queue.is_some();
        match id {
            CommandId::Exec => self.exec(session, cx),
            CommandId::Multi if queueing => reply.error("ERR MULTI calls can not be nested"),
            CommandId::Watch if queueing => reply.error("ERR WATCH inside MULTI is not allowed"),
            CommandId::Discard if !queueing => reply.error("ERR DISCARD without MULTI"),
            CommandId::Multi => {
                let queue = session.transaction.queue.insert(Box::default());
                // The outcome of EXEC tells whether the watched keys have changed.
                queue.demands = if session.transaction.watched.is_empty() { 0 } else { gate::DATA };
                session.set_gates();
                reply.ok();
            }
            CommandId::Discard => {
                self.end_transaction(session);
                reply.ok();
            }
            CommandId::Watch => {
                for key in &args[1..] {
                    self.watch(session, key, cx.now);
                }
                reply.ok();
            }
            _ => {
                self.unwatch(session);
                reply.ok();
            }
        }
    }

    /// Puts a request into the session's queue.
    pub(crate) fn enqueue(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) {
        let databases = self.databases_of(session);
        let Some(queue) = &mut session.transaction.queue else { return };
        Reply::new(cx.buffer, session.protocol).simple("QUEUED");
        cx.ticks = cx.out.ticks();
        if queue.aborted {
            // It will not run, so it need not be kept.
            return;
        }
        queue.demands |= self.demands_in_queue(spec, call.request.args);
        if spec.id == CommandId::Select {
            queue.db = databases.parse(call.request.args[1]).or(queue.db);
        }
        queue.may_be_long |=
            self.specs[spec.id as usize].estimator_for(call.request.args).is_some();
        queue.requests.push(spec, call.request.args, call.request.bodies);
        if queue.requests.bytes() > self.config.admission.limits(session).max_query {
            self.exceed_query_limit(session, cx.out);
        }
    }

    fn exec(&mut self, session: &mut Session, cx: &mut RequestContext<'_>) {
        let changed = self.has_changed(session, cx.now);
        let queue = session.transaction.queue.as_ref();
        if queue.is_some_and(|queue| queue.may_be_long && !queue.aborted && !changed)
            && self.divert_long_transaction(session, cx)
        {
            return;
        }
        if let Some(held) = self.member.held_mut()
            && !session.transaction.watched.is_empty()
        {
            held.record_read(0, session);
        }
        let Some(queue) = self.end_transaction(session) else {
            return Reply::new(cx.buffer, session.protocol).error("ERR EXEC without MULTI");
        };
        let mut reply = Reply::new(cx.buffer, session.protocol);
        if queue.aborted {
            return reply.error("EXECABORT Transaction discarded because of previous errors.");
        }
        if changed {
            // The reply reveals a write to a watched key.
            self.member.await_all_writes(session);
            return reply.null_array();
        }
        let count = queue.requests.len();
        let changes_cluster = |index| {
            let (spec, args, _) = queue.requests.get(index);
            is_change(spec.id)
                && self.check_user(spec, &args, session).is_ok()
                && self.may_ask_cluster(&args)
        };
        if count > 0 && (0..count).all(changes_cluster) {
            return self.ask_cluster_all(&queue, session, cx.out);
        }
        reply.array(count);
        self.stream.begin_transaction();
        let rest = PendingTransaction { queue, next: 0, began: cx.ticks, orphaned: false };
        self.exec_rest(rest, session, cx);
    }

    /// Runs the rest of a transaction. If a script in it yields, this continues after the script.
    pub(super) fn exec_rest(
        &mut self,
        mut rest: PendingTransaction,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let (queue, count) = (&rest.queue, rest.queue.requests.len());
        session.transaction.running = Some(count);
        // WAIT and WAITAOF inside a transaction refer to earlier writes, because nothing propagates
        // before its end.
        let (written, mut wrote) = (session.written.offset, false);
        for index in rest.next..count {
            let (spec, args, bodies) = queue.requests.get(index);
            if rest.orphaned && (is_subscription(spec) || spec.id == CommandId::ClientTracking) {
                // The client is gone, and another one may have its connection ID.
                continue;
            }
            // The user may have changed since the request was queued.
            if let Err(denial) =
                self.authorize_nested(spec, &args, session, Context::Multi, cx.now, cx.out)
            {
                let start = cx.buffer.len();
                Reply::new(cx.buffer, session.protocol).error(&denial.message_at_exec());
                self.statistics.rejected(Some(spec.id), &cx.buffer[start..]);
                continue;
            }
            let Lookahead { hash, db_slot: place, .. } =
                self.look_ahead_as(spec, session.db, &args);
            let request = Request { args: &args, hash, bodies };
            let call = Call { spec: Some(spec), request, slot: place.slot(), raw: &[] };
            self.run_observed(spec, session, &call, cx);
            if session.waiting.is_for(Awaited::Script) {
                rest.next = index + 1;
                return self.scripting.keep_rest(rest);
            }
            wrote |= std::mem::replace(&mut session.written.offset, written) != written;
        }
        session.transaction.running = None;
        if self.stream.end_transaction() || wrote {
            session.written.offset = Some(self.stream.end());
        }
        // EXEC's duration includes all its commands.
        self.statistics.nested_ticks += cx.ticks.saturating_sub(rest.began);
        cx.ticks = rest.began;
    }

    /// Ends a session's transaction without running it, and returns the queue.
    pub(crate) fn end_transaction(&mut self, session: &mut Session) -> Option<Box<Queue>> {
        self.unwatch(session);
        let queue = session.transaction.queue.take();
        session.set_gates();
        queue
    }

    fn watch(&mut self, session: &mut Session, key: &[u8], now: Now) {
        let was_owned = self
            .clustering
            .as_ref()
            .is_some_and(|cluster| cluster.shard_slots().contains(slot(key)));
        let (db, keyspace) = (session.db, &mut self.data.keyspace);
        let state = || (keyspace.watch(db, key), is_live(keyspace, db, key, now));
        session.transaction.watched.add(db, key, was_owned, state);
    }

    /// Fails the pending WATCHes of a lossless primary that is demoted, because a replica lags.
    pub(crate) fn break_watches(&mut self) {
        for session in self.sessions.iter_mut() {
            session.transaction.is_watch_broken |= !session.transaction.watched.is_empty();
        }
    }

    fn unwatch(&mut self, session: &mut Session) {
        session.transaction.is_watch_broken = false;
        for watching in session.transaction.watched.take() {
            self.data.keyspace.unwatch(watching.db, &watching.key);
        }
    }

    /// Whether a watched key has been modified or has expired.
    pub(crate) fn has_changed(&self, session: &Session, now: Now) -> bool {
        session.transaction.is_watch_broken
            || session.transaction.watched.iter().any(|watching| {
                let (db, key) = (watching.db, &*watching.key);
                if watching.was_owned && self.may_have_moved(watching) {
                    return true;
                }
                let touches = self.data.keyspace.touched(db, key).saturating_sub(watching.touched);
                if watching.live {
                    return touches > 0 || !is_live(&self.data.keyspace, db, key, now);
                }
                // Removing a key that had already expired at WATCH is not a change.
                let removed = touches == 1 && self.data.keyspace.find(db, key).is_none();
                // Loading a file touches no key.
                touches > 0 && !removed || is_live(&self.data.keyspace, db, key, now)
            })
    }

    /// Whether another shard may have changed a watched key. During a key-by-key migration, the
    /// target creates the keys that this node lacks.
    fn may_have_moved(&self, watching: &WatchedKey) -> bool {
        let (Some(clustering), slot) = (&self.clustering, slot(&watching.key)) else {
            return false;
        };
        let moving = clustering.topology().and_then(|topology| topology.moving.as_ref());
        !clustering.shard_slots().contains(slot)
            || self.slot_pause.is_closed(slot)
            || !watching.live && moving.is_some_and(|moving| moving.to.contains_key(&slot))
    }
}
