//! Delivers a process's pending events and network input to its state machine.

use crate::core::Core;
use crate::process::{Incoming, Process};
use machine::{CloseReason, ConnId, Event, TURN_CONNS, TURN_INPUT};
use std::mem;
use std::sync::Arc;

impl Process {
    /// Delivers pending input and returns the number of bytes read.
    pub(crate) fn intake(&mut self, core: &mut Core) -> usize {
        let mut input = 0;
        let (mut new, mut over) = (0, 0);
        let mut early = Vec::new();
        for _ in 0..self.inbox.len() {
            let Some(incoming) = self.inbox.pop_front() else { break };
            let waits = match &incoming {
                Incoming::Accepted(id, ..) => {
                    new += 1;
                    if new > TURN_CONNS {
                        early.push(*id);
                    }
                    new > TURN_CONNS
                }
                Incoming::Closed(..) => {
                    over += 1;
                    over > TURN_CONNS
                }
                // The connection has not been announced to the state machine yet.
                Incoming::Ready(id) => early.contains(id),
                _ => false,
            };
            if waits {
                self.inbox.push_back(incoming);
                continue;
            }
            input += self.take(incoming, core);
        }
        // Timers fire after input, so that a peer whose data just arrived does not time out.
        let deadline = self.machine.as_ref().and_then(|m| m.deadline());
        if deadline.is_some_and(|at| at <= self.now.mono) {
            self.call(Event::Wake, core);
        }
        input
    }

    fn take(&mut self, incoming: Incoming, core: &mut Core) -> usize {
        match incoming {
            Incoming::Started => self.call(Event::Started, core),
            Incoming::Metrics => {
                self.schedule_metrics(core);
                let vitals = self.metrics.clone();
                self.call(Event::ProcessMetrics(&vitals), core);
            }
            Incoming::Accepted(conn, listener, peer) => {
                self.announce(conn);
                self.call(Event::Accepted { conn, listener, peer: &peer }, core);
            }
            Incoming::Connected(conn, token, peer) => {
                self.announce(conn);
                self.call(Event::Connected { conn, token, peer: &peer }, core);
            }
            Incoming::ConnectFailed(token, why) => {
                self.call(Event::ConnectFailed { token, why }, core);
            }
            Incoming::Ready(conn) => return self.serve(conn, core),
            Incoming::Listening(token, address) => {
                self.call(Event::Listening { token, address: Some(address) }, core);
            }
            Incoming::ListenFailed(token, why) => {
                self.call(Event::ListenFailed { token, why }, core);
            }
            Incoming::Resolved(token, addresses) => {
                self.call(Event::Resolved { token, addresses: &addresses }, core);
            }
            Incoming::FileDone(ticket, result) => {
                if result.is_ok() {
                    self.unfinished.remove(&ticket);
                    self.gates_moved = true;
                }
                self.call(Event::FileDone { ticket, result }, core);
            }
            Incoming::JobDone(ticket, job) => {
                self.call(Event::JobDone { ticket, result: job.run(&mut || {}) }, core);
            }
            Incoming::Program(ticket, course) => self.call(Event::Program { ticket, course }, core),
            Incoming::Message(from, message) => self.call(Event::Message { from, message }, core),
            Incoming::Signal(signal) => self.call(Event::Signal(signal), core),
            Incoming::Finished(conn) => {
                if self.conn(conn).is_some_and(|conn| !conn.closing && mem::take(&mut conn.at_eof))
                {
                    self.call(Event::HalfClosed { conn }, core);
                }
            }
            Incoming::Drained(conn) => {
                if self.conn(conn).is_some() {
                    self.call(Event::Drained { conn }, core);
                }
            }
            Incoming::Closed(conn, why) => {
                self.call(Event::Closed { conn, why }, core);
                self.out.forget(conn);
                self.over.push(conn);
            }
        }
        0
    }

    fn announce(&mut self, id: ConnId) {
        if let Some(conn) = self.conn(id) {
            conn.announced = true;
        }
    }

    /// Whether the machine takes input from this connection now.
    fn is_reading(&mut self, id: ConnId) -> bool {
        self.conn(id).is_some_and(|c| c.announced && !c.paused && !c.closing)
    }

    /// Sees to one connection: writes what may be written now, then reads.
    fn serve(&mut self, id: ConnId, core: &mut Core) -> usize {
        if let Some(conn) = self.conn(id) {
            conn.queued = false;
        }
        if self.out.queued(id) > 0 && self.conn(id).is_some_and(|c| c.announced) {
            // Not at once: this turn's output may have to wait for that of others.
            self.touched.push(id);
            if !self.out.holds_writes() {
                self.emit(core);
            }
        }
        if !self.is_reading(id) {
            return 0;
        }
        let Some(conn) = self.conn(id) else { return 0 };
        if mem::take(&mut conn.offer) && conn.body.is_none() && !conn.rest.is_empty() {
            let kept = mem::take(&mut conn.rest);
            self.deliver(id, kept, core);
            self.ready(id, core);
            return 0;
        }
        let (stream, side) = (conn.stream, conn.side);
        let Some(state) = core.network.streams.get_mut(&stream) else { return 0 };
        let end = &mut state.ends[side];
        let n = end.received.len().min(TURN_INPUT);
        if n == 0 {
            let why = match end.failed {
                Some(error) => CloseReason::Error(error),
                None if end.finished && self.out.keeps_half_open() => {
                    if let Some(conn) = self.conn(id) {
                        (conn.paused, conn.at_eof) = (true, true);
                    }
                    self.inbox.push_back(Incoming::Finished(id));
                    return 0;
                }
                None if end.finished && self.out.output_of(id).0.is_gated() => {
                    if let Some(conn) = self.conn(id) {
                        conn.is_closed_by_peer = true;
                    }
                    self.close(id, true, core);
                    return 0;
                }
                None if end.finished => CloseReason::Remote,
                None => return 0,
            };
            self.end(id, why, core);
            return 0;
        }
        // Release the consumed capacity: a large deployment has tens of thousands of connections.
        let rest = end.received.split_off(n);
        let fresh = mem::replace(&mut end.received, rest);
        let more = !end.received.is_empty() || end.finished || end.failed.is_some();
        if let Some(update) = end.read(n) {
            core.transmit(stream, side, update);
        }
        self.metrics.net_input += n as u64;
        self.feed(id, fresh, core);
        if more {
            self.ready(id, core);
        }
        n
    }

    /// Adds fresh bytes to a body or to what was kept, and hands over.
    fn feed(&mut self, id: ConnId, mut fresh: Vec<u8>, core: &mut Core) {
        let Some(conn) = self.conn(id) else { return };
        if let Some((body, len)) = &mut conn.body {
            let missing = *len - body.len();
            let rest = fresh.split_off(missing.min(fresh.len()));
            body.append(&mut fresh);
            if body.len() < *len {
                return;
            }
            fresh = rest;
            let body = conn.body.take().map(|(body, _)| body).unwrap_or_default();
            self.deliver_body(id, body, core);
        } else {
            let mut kept = mem::take(&mut conn.rest);
            if !kept.is_empty() {
                kept.append(&mut fresh);
                fresh = kept;
            }
        }
        self.deliver(id, fresh, core);
    }

    /// Offers these bytes and keeps what the machine leaves.
    fn deliver(&mut self, id: ConnId, mut bytes: Vec<u8>, core: &mut Core) {
        while !bytes.is_empty() && self.is_reading(id) {
            if self.conn(id).is_some_and(|c| c.body.is_some()) {
                // Announced while another body was handed over.
                return self.feed(id, bytes, core);
            }
            let Some(machine) = &mut self.machine else { return };
            // Neither prefetching nor the parser of an I/O thread may have an observable effect.
            if let Some(mut parser) = (id.0 % 2 == 1).then(|| machine.parser()).flatten() {
                parser.parse(&bytes);
                machine.prefetch_parsed(&[(id, &bytes)], &*parser);
                let parsed = machine::Parsed { parser: &*parser, index: 0 };
                machine.receive_parsed(self.now, (id, &bytes), parsed, &mut self.out);
            } else {
                machine.prefetch(&[(id, &bytes)]);
                machine.handle(
                    self.now,
                    Event::Received { conn: id, bytes: &bytes },
                    &mut self.out,
                );
            }
            bytes.drain(..self.out.take_consumed());
            let want = self.out.take_body_request();
            self.finish_call(core);
            let Some(len) = want else { break };
            if bytes.len() < len {
                if let Some(conn) = self.conn(id) {
                    conn.body = Some((bytes, len));
                }
                return;
            }
            let rest = bytes.split_off(len);
            self.deliver_body(id, bytes, core);
            bytes = rest;
        }
        if let Some(conn) = self.conn(id) {
            conn.rest = if bytes.is_empty() { Vec::new() } else { bytes };
        }
    }

    fn deliver_body(&mut self, id: ConnId, body: Vec<u8>, core: &mut Core) {
        let body: Arc<[u8]> = body.into();
        let Some(machine) = &mut self.machine else { return };
        machine.handle(self.now, Event::Body { conn: id, body }, &mut self.out);
        self.out.take_consumed();
        if let Some(len) = self.out.take_body_request()
            && let Some(conn) = self.conn(id)
        {
            conn.body = Some((Vec::new(), len));
        }
        self.finish_call(core);
    }
}
