//! Decodes client input into batches of requests, runs them and queues the replies.

use super::prefetch::Lookahead;
use super::{Call, ParsedInput, RequestContext};
use crate::clustering::continues_setslot_run;
use crate::node::Node;
use machine::{Action, ConnId, Event, Level, Now, Out};
use session::{Awaited, Replies, Session};
use std::sync::Arc;
use store::command::Request;
use wire::ProtocolError;
use wire::command::Command;
use wire::reply::Reply;
use wire::request::{Assembled, BATCH, Batch, Progress};

/// A waiting client is still read, so that a disconnect is noticed, until this many bytes are
/// buffered. TCP flow control then takes over.
const MAX_BUFFERED_WHILE_WAITING: usize = 64 << 10;

impl Node {
    /// Runs every complete request in a client's input.
    pub(crate) fn received(
        &mut self,
        conn: ConnId,
        bytes: &[u8],
        parsed: ParsedInput<'_>,
        now: Now,
        out: &mut Out,
    ) {
        self.turn_began = now.mono;
        let Some(mut session) = self.sessions.take(conn) else {
            if self.migrations.owns(conn) {
                return self.migrations.received(conn, bytes, &self.data.keyspace, now, out);
            }
            if self.member.owns(&Event::Received { conn, bytes }) {
                return self.on_member_event(Event::Received { conn, bytes }, now, out);
            }
            if self.recovery.role_check().owns(&Event::Received { conn, bytes }) {
                return self.recovery.role_check_mut().handle(
                    &Event::Received { conn, bytes },
                    &self.run_id,
                    out,
                );
            }
            if self.primary_link.index_query().owns(&Event::Received { conn, bytes }) {
                return self
                    .primary_link
                    .index_query_mut()
                    .handle(&Event::Received { conn, bytes }, out);
            }
            if self.is_export_event(&Event::Received { conn, bytes }) {
                return self.on_export_event(Event::Received { conn, bytes }, now, out);
            }
            // The connection is being rejected, so its input is discarded.
            return out.consumed(bytes.len());
        };
        if session.waiting.is_on() {
            if session.waiting.is_for(Awaited::SlotImport) && !session.closing {
                session.activity.active = now.mono;
                self.sessions.put_back(session);
                return self.import_received(conn, bytes, now, out);
            }
            self.buffer_while_waiting(&mut session, bytes.len(), out);
            self.sessions.put_back(session);
            return self.check_client_memory(conn, out);
        }
        self.statistics.traffic.reads += 1;
        let mut buffer = out.take_reply(conn);
        let before = buffer.len();
        session.activity.active = now.mono;
        self.current_client = session.id;
        let ticks = out.ticks();
        self.turns.begin(ticks, out);
        let stamp = self.config.stamp(now);
        let mut cx = RequestContext { now, out, buffer: &mut buffer, ticks, stamp, read_at: ticks };
        // Counted first, so that CLIENT INFO includes its own request. The rest is delivered again.
        session.activity.input_bytes += bytes.len() as u64;
        let consumed = self.requests(&mut session, bytes, parsed, &mut cx);
        self.charge(&mut session, cx.ticks.saturating_sub(ticks), now);
        session.activity.input_bytes -= (bytes.len() - consumed) as u64;
        out.consumed(consumed);
        session.decoder.set_unread(bytes.len() - consumed);
        self.finish_requests(session, buffer, before, out);
    }

    /// Bounds the `len` bytes of input that follow the request for which a client waits.
    #[cold]
    fn buffer_while_waiting(&mut self, session: &mut Session, len: usize, out: &mut Out) {
        session.decoder.set_unread(len);
        if !session.waiting.is_for(Awaited::Elements) {
            if len >= MAX_BUFFERED_WHILE_WAITING {
                out.act(Action::PauseReads { conn: session.conn });
            }
        } else if len > self.config.admission.max_query {
            // Flow control would hold back the end of the input too, and the client would be
            // served after it has gone.
            self.exceed_query_limit(session, out);
            out.close(session.conn);
        }
    }

    /// Marks a client for closing because of `client-query-buffer-limit`.
    #[cold]
    pub(super) fn exceed_query_limit(&mut self, session: &mut Session, out: &mut Out) {
        self.statistics.traffic.oversized_queries += 1;
        session.closing = true;
        let address = session.remote();
        out.log(
            Level::Warning,
            format_args!("Closing client that reached max query buffer length: {address}"),
        );
    }

    /// Queues the replies and returns the session to the table. `before` is the length of the
    /// buffer when it was borrowed.
    #[inline(always)]
    pub(crate) fn finish_requests(
        &mut self,
        mut session: Box<Session>,
        mut buffer: Vec<u8>,
        mut before: usize,
        out: &mut Out,
    ) {
        let conn = session.conn;
        self.flush_reply_log(&mut session);
        self.statistics.traffic.writes += u64::from(buffer.len() > before);
        let gates = session.written.barriers(self.files.aof().released_batch(), out.opened());
        if session.written.lossless > out.opened().committed
            && let Some(held) = self.member.held_mut()
        {
            let shared: usize = self.data.splices.iter().map(|splice| splice.range.len()).sum();
            held.add_replies(buffer.len() - before + shared, &mut session, out);
        }
        if gates != [None; 3] && buffer.len() > before {
            for gate in gates.into_iter().flatten() {
                buffer = out.gate_reply(conn, buffer, before, gate);
                self.data.splices.iter_mut().for_each(|splice| splice.at -= before);
                before = 0;
            }
        }
        if self.data.splices.is_empty() {
            out.put_reply(conn, buffer, before);
        } else {
            out.put_spliced(conn, buffer, before, &mut self.data.splices);
        }
        if session.closing {
            out.close_after_flush(conn);
        }
        self.sessions.put_back(session);
        if self.config.clients.output.normal.hard != 0 {
            self.check_output(conn, out);
        }
        self.check_client_memory(conn, out);
    }

    /// Runs a renamed command under its usual name.
    #[cold]
    fn execute_renamed(
        &mut self,
        spec: &'static Command,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) {
        let mut args = call.request.args.to_vec();
        args[0] = spec.name.as_bytes();
        let request = Request { args: &args, ..call.request };
        self.execute(session, &Call { spec: Some(spec), request, slot: call.slot, raw: &[] }, cx);
    }

    /// Runs a stored request. `spec` is the command it resolved to then, since its name may have
    /// been replaced.
    pub(crate) fn execute_stored(
        &mut self,
        spec: Option<&'static Command>,
        session: &mut Session,
        args: &[&[u8]],
        bodies: &[Arc<[u8]>],
        cx: &mut RequestContext<'_>,
    ) {
        let ahead = match spec {
            Some(spec) => self.look_ahead_as(spec, session.db, args),
            None => self.look_ahead(session.db, args),
        };
        self.command_logs.expect_requests(u64::MAX);
        let request = Request { args, hash: ahead.hash, bodies };
        let call = Call { spec: ahead.spec, request, slot: ahead.db_slot.slot(), raw: &[] };
        self.run_logged((call.spec, cx.buffer.len()), session, cx, |node, session, cx| {
            node.execute_as_named(session, &call, cx);
        });
    }

    #[inline(always)]
    fn execute_as_named(
        &mut self,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) {
        match call.spec {
            Some(spec) if self.config.admission.renames.is_new(call.request.args[0]) => {
                self.execute_renamed(spec, session, call, cx);
            }
            _ => self.execute(session, call, cx),
        }
    }

    /// Not inlined, to keep it off the path of other clients.
    #[inline(never)]
    fn execute_resumable(
        &mut self,
        session: &mut Session,
        call: &Call<'_>,
        cx: &mut RequestContext<'_>,
    ) {
        if self.count_request(session, call.request.args, cx) {
            self.run_logged((call.spec, cx.buffer.len()), session, cx, |node, session, cx| {
                node.execute_as_named(session, call, cx);
            });
        }
    }

    /// Delivers a large argument that was read into its own allocation.
    pub(crate) fn body(&mut self, conn: ConnId, body: Arc<[u8]>) {
        if self.primary_link.is_link(conn) {
            self.statistics.traffic.repl_input += body.len() as u64;
            return self.primary_link.body(body);
        }
        if let Some(import) = self.slot_import.as_mut().filter(|import| import.is_link(conn)) {
            return import.body(body);
        }
        if let Some(session) = self.sessions.get_mut(conn) {
            session.activity.input_bytes += body.len() as u64;
            session.decoder.body(body);
        }
    }

    /// Decodes and runs requests. Returns the number of bytes consumed.
    fn requests(
        &mut self,
        session: &mut Session,
        bytes: &[u8],
        mut parsed: ParsedInput<'_>,
        cx: &mut RequestContext<'_>,
    ) -> usize {
        let mut at = 0;
        let (mut batch, mut ahead) = (Batch::new(), [Lookahead::default(); BATCH]);
        while !session.closing && !session.waiting.is_on() {
            match self.decode(session, bytes, at, &mut parsed, &mut batch, &mut ahead) {
                Ok(Progress::More { consumed }) => {
                    self.command_logs.expect_requests(consumed as u64);
                    match self.batch(session, &batch, &ahead[..batch.len()], cx) {
                        None => at += consumed,
                        // The rest is delivered again when the session resumes.
                        Some(next) => {
                            session.decoder.rewind();
                            at = next.as_ptr() as usize - bytes.as_ptr() as usize;
                            break;
                        }
                    }
                    if batch.is_empty() || at == bytes.len() {
                        break;
                    }
                }
                Ok(Progress::Want { consumed, len }) => {
                    at += consumed;
                    cx.out.request_body(len);
                    break;
                }
                Ok(Progress::Assembled { consumed, request }) => {
                    at += consumed;
                    self.assembled(session, &request, cx);
                }
                Err(error) => {
                    self.protocol_error(session, &error, cx);
                    return bytes.len();
                }
            }
        }
        if session.closing { bytes.len() } else { at }
    }

    /// Fills a batch with the requests from offset `at` on, and looks them up.
    #[inline(always)]
    fn decode<'a>(
        &self,
        session: &mut Session,
        bytes: &'a [u8],
        at: usize,
        parsed: &mut ParsedInput<'_>,
        batch: &mut Batch<'a>,
        ahead: &mut [Lookahead; BATCH],
    ) -> Result<Progress, ProtocolError> {
        batch.clear();
        if !parsed.is_empty() {
            if self.trusts_parser(session) {
                let end = self.take_parsed(bytes, parsed, session.db, batch, ahead);
                return Ok(Progress::More { consumed: end - at });
            }
            *parsed = ParsedInput::default();
        }
        let limits = self.config.admission.limits(session);
        let progress = session.decoder.decode(&bytes[at..], batch, &limits);
        for (i, ahead) in ahead[..batch.len()].iter_mut().enumerate() {
            *ahead = self.look_ahead(session.db, batch.args(i));
        }
        progress
    }

    /// Prefetches for a batch and runs it. Returns the first request that has to wait, if any.
    #[inline]
    fn batch<'a>(
        &mut self,
        session: &mut Session,
        batch: &Batch<'a>,
        ahead: &[Lookahead],
        cx: &mut RequestContext<'_>,
    ) -> Option<&'a [u8]> {
        let before = cx.buffer.len();
        let streaming = self.stream.has_backlog();
        if batch.len() > 1 {
            self.prefetch_batch(batch, ahead);
        }
        for (i, ahead) in ahead.iter().enumerate() {
            let request = Request { args: batch.args(i), hash: ahead.hash, bodies: &[] };
            let raw = if streaming { batch.raw(i) } else { &[] };
            let call = Call { spec: ahead.spec, request, slot: ahead.db_slot.slot(), raw };
            if session.resumable.is_none() {
                self.execute_as_named(session, &call, cx);
            } else {
                self.execute_resumable(session, &call, cx);
            }
            if session.closing {
                break;
            }
            if self.turns.is_over(cx.ticks) {
                self.turns.end(session, cx.out);
            }
            if session.waiting.is_on() && i + 1 < batch.len() && !may_run_next(session, batch, i) {
                return Some(batch.raw(i + 1));
            }
        }
        let grown = cx.buffer.len() - before;
        self.average_reply_len = (self.average_reply_len * 3 + grown / batch.len().max(1)) / 4;
        None
    }

    #[cold]
    fn assembled(
        &mut self,
        session: &mut Session,
        request: &Assembled,
        cx: &mut RequestContext<'_>,
    ) {
        let args: Vec<&[u8]> = request.args.iter().map(|arg| &arg[..]).collect();
        if session.resumable.is_none() || self.count_request(session, &args, cx) {
            self.execute_stored(None, session, &args, &request.args, cx);
        }
    }

    #[cold]
    fn protocol_error(
        &mut self,
        session: &mut Session,
        error: &ProtocolError,
        cx: &mut RequestContext<'_>,
    ) {
        self.statistics.traffic.oversized_queries +=
            u64::from(*error == ProtocolError::QueryTooLong);
        session.closing = true;
        if !error.is_silent() {
            let start = cx.buffer.len();
            let mut reply = Reply::new(cx.buffer, session.protocol);
            reply.error(&format!("ERR Protocol error: {error}"));
            self.statistics.rejected(None, &cx.buffer[start..]);
        }
    }
}

/// Whether the next request may run although the session is waiting for the previous one.
#[cold]
fn may_run_next(session: &Session, batch: &Batch<'_>, at: usize) -> bool {
    session.waiting.is_for(Awaited::Cluster)
        && session.modes.replies == Replies::All
        && continues_setslot_run(batch.args(at), batch.args(at + 1))
}
