//! Commands on many elements: refuses those that cannot fit in memory, and runs the others in the
//! background. See docs/internals/long-requests.md.

use super::{Call, RequestContext};
use crate::long_reads::LongRead;
use crate::memory::Memory;
use crate::node::Node;
use machine::{Action, AnyMessage, Now, Out, Splice};
use session::{Awaited, Session, Tracking};
use store::command::{Cost, Estimator, Handler, Method, key_listing};
use store::frozen_read::{FrozenRead, SplicedReply};
use store::key_listing::KeyListing;
use store::keyspace::DbSlot;
use wire::command::{Command, Group, key_positions};
use wire::reply::Reply;

/// The speed from which a command's time is predicted.
const ELEMENTS_PER_MILLISECOND: usize = 10_000;
/// A read of this many elements or bytes is long.
const LONG_ELEMENTS: usize = 20_000;
const LONG_BYTES: u64 = 4 << 20;
/// A long write also waits for the replicas, and delays the writers of its keys. Its arguments are
/// copied, so they must be short.
const LONG_WRITE_ELEMENTS: usize = 50_000;
const MAX_LONG_WRITE_ARGUMENT_BYTES: usize = 64 << 10;
/// The keys that KEYS visits in one unit of background work, and its share of the time under load.
const KEYS_PER_UNIT: usize = 512;
const LISTING_PERCENT: u8 = 50;

const LISTING_TOO_LARGE: &[u8] =
    b"-OOM The reply would exhaust the server's memory. Use SCAN with a small COUNT\r\n";

fn is_long(cost: Cost) -> bool {
    cost.elements >= LONG_ELEMENTS || cost.bytes() >= LONG_BYTES
}

impl Node {
    /// Starts or refuses a long request. Returns false if the handler has to run at once.
    #[inline(never)]
    pub(super) fn divert_long_read(
        &mut self,
        (spec, handler, estimate): (&'static Command, Handler, Estimator),
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        let db_slot = DbSlot::new(session.db, call.slot);
        if spec.group == Group::Search {
            return self.divert_search(spec, session, call, cx);
        } else if self.long_writes.is_resuming_at(spec, call.request.args) {
            return self.install_long_write(spec, db_slot, session, call, cx);
        }
        let data = self.data.at(db_slot, cx.now, cx.stamp, &self.config.memory.thresholds);
        let Some(cost) = estimate(&data, &call.request) else { return false };
        if let Some(error) = self.refusal_of_cost(cost, session, cx.out) {
            Reply::new(cx.buffer, session.protocol).error(&error);
            return true;
        }
        if !is_long(cost) || cost.method == Method::Inline || !self.may_defer_reply(session) {
            return false;
        }
        if cost.method == Method::FrozenWrite {
            let is_long = self.is_long_write(cost, call.request.args);
            if is_long {
                let request = self.keep_before_end(spec, session, call, Awaited::LongWrite, cx.out);
                self.begin_long_write(request, (spec, handler, cost), session, call, cx);
            }
            return is_long;
        }
        let request = self.keep_before_end(spec, session, call, Awaited::LongRead, cx.out);
        if cost.method == Method::KeyListing && self.long_reads.is_listing() {
            self.long_reads.queue_listing(request);
            return true;
        }
        if let Some(held) = self.member.held_mut() {
            // The reply has to show that the lease was valid when the read took effect.
            held.await_commit(false, session);
        }
        let read = LongRead { request, ticks: cx.ticks, started: cx.ticks, cost };
        let mut data = self.data.at(db_slot, cx.now, cx.stamp, &self.config.memory.thresholds);
        if cost.method == Method::KeyListing {
            let listing = key_listing(&data, spec.id, &call.request);
            data.keyspace.begin_listing(listing);
            self.long_reads.begin_listing(read);
            cx.out.more_work(LISTING_PERCENT);
        } else {
            let frozen =
                FrozenRead::new(&mut data, (spec, handler), &call.request, session.protocol);
            self.long_reads.add(read, frozen, cx.out);
        }
        true
    }

    /// The error for a command that exceeds its user's time limit or the server's memory.
    pub(super) fn refusal_of_cost(
        &self,
        cost: Cost,
        session: &Session,
        out: &Out,
    ) -> Option<String> {
        let (bytes, millis) = (cost.bytes(), cost.elements / ELEMENTS_PER_MILLISECOND);
        let limit_ms = self.user_limit(session).and_then(|limit| limit.command_ms);
        if let Some(limit) = limit_ms.filter(|limit| millis > limit.get() as usize) {
            return Some(format!(
                "ERR This command would take about {millis} ms, and user-limits allows this user \
                 {limit} ms. Process the keys in parts, with a range or a SCAN command"
            ));
        }
        if bytes <= LONG_BYTES {
            return None;
        }
        let free = self.free_memory(out).filter(|free| bytes > *free)?;
        Some(format!(
            "OOM This command needs about {} MB of memory, and the server has {} MB left. \
             Process the key in parts, with a range, a count or a SCAN command",
            bytes >> 20,
            free >> 20,
        ))
    }

    /// Whether a command is worth two runs of its request.
    pub(super) fn is_long_write(&self, cost: Cost, args: &[&[u8]]) -> bool {
        cost.elements >= LONG_WRITE_ELEMENTS
            && args.iter().map(|arg| arg.len()).sum::<usize>() <= MAX_LONG_WRITE_ARGUMENT_BYTES
            && self.role.is_primary()
    }

    /// The second run of a long write. Returns false if its result is no longer valid.
    #[cold]
    fn install_long_write(
        &mut self,
        spec: &Command,
        db_slot: DbSlot,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) -> bool {
        let ticks = self.long_writes.current().map_or(0, |write| write.ticks);
        self.charge(session, ticks, cx.now);
        // The statistics and the slow log include the computation.
        cx.ticks = cx.ticks.saturating_sub(ticks);
        let reply = Reply::new(cx.buffer, session.protocol);
        let thresholds = &self.config.memory.thresholds;
        let mut context = self.data.context(db_slot, cx.now, cx.stamp, thresholds, reply);
        self.long_writes.install(spec, call.request.args, &mut context)
    }

    /// Continues the running KEYS command, and starts the next one after it.
    #[inline]
    pub(crate) fn advance_key_listing(&mut self, units: u32, now: Now, out: &mut Out) {
        self.continue_key_listing(units, now, out);
        while let Some(request) = self.long_reads.next_listing() {
            self.run_held(&request, Awaited::LongRead, now, out);
        }
    }

    /// Continues the running KEYS command. It is older than any running script, whose writes it
    /// therefore does not show.
    #[inline]
    pub(crate) fn continue_key_listing(&mut self, units: u32, now: Now, out: &mut Out) {
        if self.long_reads.is_listing() {
            self.list_keys(units as usize * KEYS_PER_UNIT, now, out);
        }
    }

    #[cold]
    fn list_keys(&mut self, keys: usize, now: Now, out: &mut Out) {
        let began = out.ticks();
        let is_complete = self.data.keyspace.advance_listing(keys);
        self.long_reads.count_listing(out.ticks() - began);
        let fits =
            self.data.keyspace.listing_bytes() < LONG_BYTES || self.free_memory(out) != Some(0);
        let is_wanted = self.long_reads.is_listing_awaited() && fits;
        if !is_complete && is_wanted {
            return out.more_work(LISTING_PERCENT);
        }
        let listing = self.data.keyspace.take_listing().filter(|_| is_complete);
        let refusal = || SplicedReply { head: LISTING_TOO_LARGE.into(), parts: Vec::new() };
        if let Some(read) = self.long_reads.end_listing(out.ticks()) {
            self.send_long_reply(
                &read,
                listing.map_or_else(refusal, KeyListing::into_reply),
                now,
                out,
            );
        }
    }

    /// The memory that a further reply may take, if the server knows its limit.
    pub(super) fn free_memory(&self, out: &Out) -> Option<u64> {
        let reserved = self.long_reads.running_bytes()
            + self.long_reads.queued_bytes()
            + self.long_writes.bytes();
        let used = Memory::used(&self.data.keyspace, out) + reserved;
        Some(self.memory_ceiling()?.saturating_sub(used))
    }

    /// Whether other commands may run before the reply is complete.
    pub(super) fn may_defer_reply(&self, session: &Session) -> bool {
        // The read may then get an error instead of its reply.
        let is_stuck = self.member.held().is_some_and(|held| held.is_stuck())
            || self.files.aof().write_error().is_some();
        session.transaction.running.is_none() && !self.blocking.is_serving() && !is_stuck
    }

    /// Takes the result of the read on the other thread.
    pub(crate) fn finish_long_read(&mut self, result: AnyMessage, now: Now, out: &mut Out) {
        if let Some((read, result)) = self.long_reads.finish(result, out) {
            let reply = result.into_reply(&mut self.data.keyspace, now.wall.millis());
            self.send_long_reply(&read, reply, now, out);
        }
    }

    /// Sends the reply of a read that has ended, and resumes its client.
    fn send_long_reply(&mut self, read: &LongRead, reply: SplicedReply, now: Now, out: &mut Out) {
        let SplicedReply { head, parts } = reply;
        let conn = read.request.conn;
        let Some(mut session) = self.sessions.take(conn) else { return };
        if session.closing {
            return self.sessions.put_back(session);
        }
        self.charge(&mut session, out.ticks().saturating_sub(read.started), now);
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
        let keys =
            Vec::from_iter(key_positions(spec, &args).into_iter().map(|key| args[key.index]));
        Tracking::repeat_overtaking(conn, &keys, &mut self.sessions, out);
    }
}
