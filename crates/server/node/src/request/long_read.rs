//! Reads of many elements: refuses those that cannot fit in memory, and runs the others on another
//! thread. See docs/internals/long-requests.md.

use super::{Call, RequestContext};
use crate::long_reads::LongRead;
use crate::memory::Memory;
use crate::node::Node;
use machine::{Action, AnyMessage, Now, Out, Splice};
use session::{Awaited, Session};
use store::command::{Estimator, Handler};
use store::frozen_read::{FrozenRead, SplicedReply};
use store::keyspace::DbSlot;
use wire::command::Command;
use wire::reply::Reply;

/// A read of this many elements or bytes takes about a millisecond.
const LONG_ELEMENTS: usize = 20_000;
const LONG_BYTES: u64 = 4 << 20;

impl Node {
    /// Starts or refuses a long read. Returns false if the handler has to run at once.
    #[inline(never)]
    pub(super) fn divert_long_read(
        &mut self,
        (spec, handler, estimate): (&'static Command, Handler, Estimator),
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        let db_slot = DbSlot::new(session.db, call.slot);
        let data = self.data.at(db_slot, cx.now, cx.stamp, &self.config.memory.thresholds);
        let Some(cost) = estimate(&data, &call.request) else { return false };
        let bytes = cost.bytes();
        if cost.elements < LONG_ELEMENTS && bytes < LONG_BYTES {
            return false;
        }
        if let Some(free) = self.free_memory(cx.out).filter(|free| bytes > LONG_BYTES.max(*free)) {
            let error = format!(
                "OOM This command needs about {} MB of memory, and the server has {} MB left. Read \
                 the key in parts, with a range or a SCAN command",
                bytes >> 20,
                free >> 20,
            );
            Reply::new(cx.buffer, session.protocol).error(&error);
            return true;
        }
        if !self.may_defer_reply(session) {
            return false;
        }
        let mut data = self.data.at(db_slot, cx.now, cx.stamp, &self.config.memory.thresholds);
        let frozen = FrozenRead::new(&mut data, (spec, handler), &call.request, session.protocol);
        if let Some(held) = self.member.held_mut() {
            // The reply has to show that the lease was valid when the keys were frozen.
            held.await_commit(false, session);
        }
        let request = self.keep(spec, session, call, Awaited::LongRead);
        self.long_reads.add(LongRead { request, ticks: cx.ticks, cost }, frozen, cx.out);
        true
    }

    /// The memory that a further reply may take, if the server knows its limit.
    fn free_memory(&self, out: &Out) -> Option<u64> {
        let reserved = self.long_reads.running_bytes() + self.long_reads.queued_bytes();
        let used = Memory::used(&self.data.keyspace, out) + reserved;
        Some(self.config.memory_ceiling()?.saturating_sub(used))
    }

    /// Whether other commands may run before the reply is complete.
    fn may_defer_reply(&self, session: &Session) -> bool {
        // An invalidation must not overtake the reply that it is about.
        let is_tracking = session.push.tracked.is_some();
        // The read may then get an error instead of its reply.
        let is_stuck = self.member.held().is_some_and(|held| held.is_stuck())
            || self.files.aof().write_error().is_some();
        session.transaction.running.is_none() && !is_tracking && !is_stuck
    }

    /// Sends the reply of the read that has ended, and resumes its client.
    pub(crate) fn finish_long_read(&mut self, result: AnyMessage, now: Now, out: &mut Out) {
        let Some((read, SplicedReply { head, parts })) = self.long_reads.finish(result, out) else {
            return;
        };
        let conn = read.request.conn;
        let Some(mut session) = self.sessions.take(conn) else { return };
        if session.closing {
            return self.sessions.put_back(session);
        }
        let (spec, args, _) = read.request.requests.get(0);
        if session.waiting.end(Awaited::LongRead) {
            out.act(Action::ResumeReads { conn });
        }
        let mut buffer = out.take_reply(conn);
        let (start, stamp, read_at) = (buffer.len(), self.config.stamp(now), out.ticks());
        let mut cx =
            RequestContext { now, out, buffer: &mut buffer, ticks: read.ticks, stamp, read_at };
        self.run_logged((Some(spec), start), &mut session, &mut cx, |node, session, cx| {
            cx.buffer.extend_from_slice(&head);
            let at = cx.buffer.len();
            node.data.splices.extend(parts.into_iter().map(|part| Splice { at, ..part }));
            node.measure(spec, session, &args, start, cx);
            node.mute(session, start, cx);
        });
        self.finish_requests(session, buffer, start, out);
    }
}
