//! Computes a long write in the background, on a primary and on the replicas of its deployment.
//!
//! A replica that applied the command as usual would stall, and the primary's other writes wait for
//! each replica. So the primary announces the write in a note, and runs it only once the replicas
//! have its result too. See docs/internals/long-requests.md.

use crate::delayed_request::DelayedRequest;
use crate::long_writes::LongWrite;
use crate::node::Node;
use crate::request::{Call, RequestContext};
use crate::stream_note::StreamNote;
use machine::{AnyMessage, Now, Out, Ticket};
use replication::ReplicaState;
use session::{Awaited, Session};
use store::command::{Cost, Expired, Handler, Method, Request};
use store::frozen_write::FrozenWrite;
use store::keyspace::DbSlot;
use wire::command::{self, Command};
use wire::number::parse_u64;
use wire::reply::Protocol;
use wire::request::encode;
use wire::value::{self, Value};

/// The primary.
impl Node {
    /// Starts the long command of a client's request, or makes it wait for the current one.
    pub(crate) fn begin_long_write(
        &mut self,
        request: DelayedRequest,
        (spec, handler, cost): (&'static Command, Handler, Cost),
        session: &Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) {
        if self.long_writes.current().is_some() {
            return self.long_writes.hold(request);
        }
        let (db, args) = (session.db, call.request.args);
        let db_slot = DbSlot::new(db, call.slot);
        let mut data = self.data.at(db_slot, cx.now, cx.stamp, &self.config.memory.thresholds);
        let frozen = FrozenWrite::new(&mut data, (spec, handler), &call.request, session.protocol);
        // The replicas have to delete the expired keys before they freeze the others.
        self.commit(db, &[], &[]);
        let own = Some((request, cost));
        let mut write = LongWrite::start(frozen, (spec, db, args), own, cx.now.mono, cx.out);
        if self.is_member() && cost.method == Method::FrozenWrite {
            let db = db.to_string();
            let mut words = Vec::new();
            encode(&[&[db.as_bytes(), spec.name.as_bytes()], &args[1..]].concat(), &mut words);
            self.stream.append_raw(&StreamNote::LongWrite(&words).command());
            write.note_end = Some(self.stream.end());
        }
        self.long_writes.begin(write);
        self.update_gates();
    }

    /// Takes the result of the other thread.
    pub(crate) fn finish_long_write(
        &mut self,
        ticket: Ticket,
        result: AnyMessage,
        now: Now,
        out: &mut Out,
    ) {
        if let Some(unwanted) = self.long_writes.finish(ticket, result, now.mono, out) {
            self.memory.dispose(unwanted, out);
        }
    }

    /// Completes or ends the current write if it is time, and then runs the waiting requests.
    #[inline]
    pub(crate) fn advance_long_write(&mut self, now: Now, out: &mut Out) {
        if self.long_writes.is_on() && !self.pause.is_on() {
            self.complete_long_write(now, out);
        }
    }

    #[cold]
    fn complete_long_write(&mut self, now: Now, out: &mut Out) {
        match self.long_writes.current() {
            Some(write) if !write.is_own && self.primary_link.is_up() => {}
            Some(write) if write.request.is_none() => self.end_long_write(out),
            Some(write) if self.is_ready_everywhere(write, now) => self.resume_long_write(now, out),
            _ => {}
        }
        for request in self.long_writes.take_waiting() {
            self.run_held(&request, Awaited::LongWrite, now, out);
        }
    }

    fn is_ready_everywhere(&self, write: &LongWrite, now: Now) -> bool {
        let mut replicas = self.replica_links.replicas().iter().map(|(_, replica)| replica);
        let is_awaited = replicas.any(|replica| {
            replica.stage == ReplicaState::Online
                && write.note_end.is_some_and(|end| replica.acked < end || replica.is_computing)
        });
        write.result.is_some() && (!is_awaited || write.is_overdue(now.mono))
    }

    /// Runs the client's request again.
    fn resume_long_write(&mut self, now: Now, out: &mut Out) {
        let Some(request) = self.long_writes.resume() else { return };
        let Some(write) = self.long_writes.current() else { return };
        // A replica whose clock differs may not have noticed the change.
        if !write.inputs.are_unchanged(&self.data.keyspace, now.wall.millis(), self.data.expired) {
            self.withdraw_long_write(write.note_end);
        }
        self.run_held(&request, Awaited::LongWrite, now, out);
        self.end_long_write(out);
    }

    /// Tells the replicas to discard their results, if they have got a note.
    fn withdraw_long_write(&mut self, note_end: Option<u64>) {
        if note_end.is_some() && self.role.is_primary() {
            self.stream.append_raw(&StreamNote::LongWrite(b"").command());
        }
    }

    fn end_long_write(&mut self, out: &mut Out) {
        let Some(write) = self.long_writes.end() else { return };
        self.withdraw_long_write(write.note_end);
        write.inputs.release(&mut self.data.keyspace);
        // It may have the last reference to a value that the write has replaced.
        self.memory.dispose(write.result, out);
        self.update_gates();
    }
}

/// A replica.
impl Node {
    /// Applies the primary's note: the database and the request, or nothing if it has ended.
    pub(super) fn expect_long_write(&mut self, note: &[u8], now: Now, out: &mut Out) {
        if self.long_writes.current().is_some_and(|write| write.is_own) {
            return;
        }
        self.end_long_write(out);
        if self.long_writes.has_abandoned_job() {
            // This replica lags, and gets each command before it could have the result.
            return;
        }
        let Ok(Some((request, _))) = value::decode(note) else { return };
        let words = Vec::from_iter(request.items().iter().filter_map(Value::as_bytes));
        if let [db, args @ ..] = &words[..]
            && let Some(db) = parse_u64(db).filter(|db| *db < self.data.keyspace.databases().into())
            && let Some(spec) = args.first().and_then(|name| command::lookup(name))
            && let Some(handler) = self.specs[spec.id as usize].handler
            && spec.accepts(args.len())
            && let Some(first) = command::key_positions(spec, args).first()
        {
            let (db, key) = (db as u32, args[first.index]);
            let request = Request { args, hash: self.data.keyspace.hash(key), bodies: &[] };
            let (db_slot, stamp) = (self.data.db_slot(db, key), self.config.stamp(now));
            let mut data = self.data.at(db_slot, now, stamp, &self.config.memory.thresholds);
            data.expired = Expired::Ignore;
            let frozen = FrozenWrite::new(&mut data, (spec, handler), &request, Protocol::Resp2);
            self.long_writes.begin(LongWrite::start(frozen, (spec, db, args), None, now.mono, out));
        }
    }
}
