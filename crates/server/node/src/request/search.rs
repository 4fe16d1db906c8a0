//! Queries of search indexes: checks their user, postpones them until their index is current, and
//! runs the long ones in the background. See docs/internals/indexes.md.

use super::{Call, RequestContext};
use crate::long_reads::LongRead;
use crate::node::Node;
use machine::{Now, Out};
use session::{Awaited, Session};
use store::command::Cost;
use store::command::search::{self, Attempt};
use store::indexes::{IndexWait, IndexingTurn};
use store::keyspace::DbSlot;
use wire::command::search::deletes_documents;
use wire::command::{self, Command, CommandId, Group};
use wire::reply::Reply;

/// The steps of indexing in one unit of background work, and its share of the time under load.
const STEPS_PER_UNIT: u64 = 1000;
const INDEXING_PERCENT: u8 = 50;
/// The building of an index leaves this fraction of the memory ceiling free.
const BUILD_RESERVE_DIVISOR: u64 = 16;
/// A query may always take this much memory, and otherwise half of what is free.
const MIN_QUERY_BYTES: u64 = 4 << 20;
/// Each of the requests that resume in one event-loop iteration can take about a millisecond.
const RESUMED_PER_ITERATION: usize = 16;

impl Node {
    /// Answers, postpones or starts an FT command. Returns false if its handler has to run at once.
    #[cold]
    pub(super) fn divert_search(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        let args = call.request.args;
        match self.searched_slots(spec, args, session, cx.now) {
            Ok(slots) => self.data.counters.searched_slots = slots,
            Err(refusal) => {
                Reply::new(cx.buffer, session.protocol).error(refusal.text());
                return true;
            }
        }
        self.data.counters.max_query_bytes =
            self.free_memory(cx.out).map(|free| MIN_QUERY_BYTES.max(free / 2) as usize);
        if !self.may_defer_reply(session) {
            return false;
        }
        let db_slot = DbSlot::new(session.db, call.slot);
        let may_be_long =
            !args.get(1).is_some_and(|name| self.index_waiters.would_be_overtaken(name));
        let (reply, thresholds) =
            (Reply::new(cx.buffer, session.protocol), &self.config.memory.thresholds);
        let mut context = self.data.context(db_slot, cx.now, cx.stamp, thresholds, reply);
        match search::attempt(spec.id, &mut context, args, may_be_long) {
            Attempt::Ready => return false,
            Attempt::Answered => {}
            Attempt::Waits(wait) => self.await_index(wait, spec, session, call, cx.out),
            Attempt::Long(frozen) => {
                let request = self.keep_before_end(spec, session, call, Awaited::LongRead, cx.out);
                if let Some(held) = self.member.held_mut() {
                    // The reply has to show that the lease was valid when the read took effect.
                    held.await_commit(false, session);
                }
                let cost = Cost::of_unknown_result(0);
                let read = LongRead { request, ticks: cx.ticks, started: cx.ticks, cost };
                self.long_reads.add(read, frozen, cx.out);
            }
        }
        true
    }

    /// Postpones an EXEC until the indexes of its queries are current. Returns whether it did.
    pub(super) fn await_queued_indexes(
        &mut self,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        let Some(queue) = &session.transaction.queue else { return false };
        let (db_slot, thresholds) = (DbSlot::new(session.db, 0), &self.config.memory.thresholds);
        let mut data = self.data.at(db_slot, cx.now, cx.stamp, thresholds);
        if data.keyspace.index_definitions().is_empty() {
            return false;
        }
        let mut requests = (0..queue.requests.len()).map(|index| queue.requests.get(index));
        let wait =
            requests.find_map(|(spec, args, _)| search::index_wait(&mut data, spec.id, &args));
        let Some(wait) = wait else { return false };
        let exec = command::get(CommandId::Exec);
        let call = self.queued_call(exec, session.db, &[b"EXEC"]);
        self.await_index(wait, exec, session, &call, cx.out);
        true
    }

    /// The request runs twice, as that of a long write does.
    fn await_index(
        &mut self,
        wait: IndexWait,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        out: &mut Out,
    ) {
        let request = self.keep_before_end(spec, session, call, Awaited::LongWrite, out);
        self.index_waiters.add(wait, request);
    }

    /// Lets the indexes follow the keys, and runs the requests that have waited for that.
    #[inline]
    pub(crate) fn advance_indexes(&mut self, units: u32, now: Now, out: &mut Out) {
        if self.data.keyspace.has_indexes() && !self.files.is_loading() {
            let turn = IndexingTurn {
                steps: u64::from(units) * STEPS_PER_UNIT,
                now: now.wall.millis(),
                is_memory_short: self.lacks_memory_for_indexes(out),
            };
            if self.data.keyspace.maintain_indexes(turn) {
                out.more_work(INDEXING_PERCENT);
            }
        }
        if !self.index_waiters.is_empty() {
            self.resume_index_waiters(now, out);
        }
    }

    /// A cache whose `maxmemory` is its ceiling is always full, and makes room by eviction.
    fn lacks_memory_for_indexes(&self, out: &Out) -> bool {
        let reserve = self.memory_ceiling().map_or(0, |ceiling| ceiling / BUILD_RESERVE_DIVISOR);
        self.free_memory(out).is_some_and(|free| free < reserve)
            && (self.config.memory.limit == 0 || !self.may_defer_eviction(out))
    }

    #[cold]
    fn resume_index_waiters(&mut self, now: Now, out: &mut Out) {
        for _ in 0..RESUMED_PER_ITERATION {
            let Some(request) = self.index_waiters.resume_next(&mut self.data.keyspace) else {
                return;
            };
            // Clients that time out and retry would otherwise queue more work than can be done.
            let is_query = matches!(
                request.requests.get(0).0.id,
                CommandId::FtSearch | CommandId::FtAggregate
            );
            if is_query && out.is_disconnected(request.conn) {
                out.close_after_flush(request.conn);
            } else {
                self.run_held(&request, Awaited::LongWrite, now, out);
            }
            // It may have left work for its index, and more requests may be ready.
            out.more_work(INDEXING_PERCENT);
        }
        self.index_waiters.end_resuming();
    }

    /// Whether a restricted user may use the keys that a request reaches without naming them.
    pub(super) fn may_use_unnamed_keys(
        &self,
        spec: &Command,
        args: &[&[u8]],
        session: &Session,
    ) -> bool {
        let (user, databases) = (session.user(), self.databases_of(session));
        if spec.group != Group::Search {
            return user.may_read_any_key(spec, args, databases);
        }
        let prefixes = self.data.keyspace.index_definitions().prefixes_reached(spec.id, args);
        let writes = deletes_documents(spec.id, args);
        user.may_use_prefixes((spec, args), databases, &prefixes, writes)
    }
}
