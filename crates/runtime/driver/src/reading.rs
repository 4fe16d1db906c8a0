//! Reads connections and delivers their input to the state machine.

use crate::buffer::{Body, fill};
use crate::conn::{JOIN, Link, Reads};
use crate::executor::{DeferredEvent, Executor};
use crate::net;
use crate::stream::AnyStream;
use machine::{CloseReason, ConnId, Event, Machine, NetError, Parsed, TURN_INPUT};
use std::io;
use std::mem;
use std::sync::Arc;

/// Maximum bytes of a body that are read per connection and iteration. They are only copied.
const TURN_BODY: usize = 1 << 20;
/// After a body of this size, only [`HEAD`] bytes are read at first: as much of the next body as is
/// read with its header has to be copied.
const LARGE_BODY: usize = 32 << 10;
const HEAD: usize = 1024;

impl<M: Machine> Executor<M> {
    /// Queues a connection for reading, even without a new readiness event.
    #[inline]
    pub(crate) fn read_again(&mut self, id: ConnId) {
        if let Some(conn) = self.conns.get(id)
            && !conn.ready
        {
            conn.ready = true;
            self.pending.ready.push_back(id);
        }
    }

    /// Reads once, into the batch if possible. The caller must still deliver the batch.
    #[inline]
    pub(crate) fn read(&mut self, id: ConnId) {
        let may_end = self.conns.may_end();
        let Some(conn) = self.conns.get(id) else { return };
        if !conn.is_reading() {
            return;
        }
        if conn.ending && !may_end {
            return self.conns.defer_close(id);
        }
        if conn.is_threaded() {
            self.read_threaded(id);
        } else if conn.is_read_alone() {
            self.read_alone(id);
        } else if mem::take(&mut conn.expects_body) {
            self.take_in(id, HEAD);
        } else {
            self.take_in(id, TURN_INPUT);
        }
    }

    /// Reads a connection outside the batch and delivers its input at once.
    fn read_alone(&mut self, id: ConnId) {
        let mut most = TURN_INPUT;
        let Some(conn) = self.conns.get(id) else { return };
        if conn.offer || conn.body.is_some() {
            match self.read_special(id, most) {
                Some(left) if left > 0 => most = left,
                _ => return,
            }
        }
        let Some(conn) = self.conns.get(id).filter(|conn| conn.is_reading()) else { return };
        if conn.rest.len() <= JOIN {
            return self.take_in(id, most);
        }
        let Link::Local(stream) = &mut conn.link else { return };
        let (mut buffer, start) = (mem::take(&mut conn.rest.bytes), conn.rest.start);
        match fill(&mut buffer, most, stream) {
            Ok(n) if n > 0 => {
                if n == most || conn.ending {
                    self.read_again(id);
                }
                self.metrics.net_input += n as u64;
                let done = self.deliver(id, &buffer, start, None);
                if let Some(conn) = self.conns.get(id) {
                    conn.rest.put(buffer, done);
                }
            }
            result => {
                conn.rest.put(buffer, start);
                self.read_failed(id, result);
            }
        }
    }

    /// Delivers `bytes[at..]` and returns the offset consumed up to. Does not write the replies.
    #[inline]
    pub(crate) fn deliver(
        &mut self,
        id: ConnId,
        bytes: &[u8],
        mut at: usize,
        mut parsed: Option<Parsed<'_>>,
    ) -> usize {
        loop {
            let (now, input, out) = (self.now, &bytes[at..], &mut self.out);
            match parsed.take() {
                Some(parsed) => self.machine.receive_parsed(now, (id, input), parsed, out),
                None => self.machine.handle(now, Event::Received { conn: id, bytes: input }, out),
            }
            at += self.out.take_consumed();
            debug_assert!(at <= bytes.len(), "a machine consumed more than it was offered");
            let want = self.out.take_body_request();
            self.perform_actions();
            let Some(len) = want else { return at };
            match self.begin_body(id, len, &bytes[at..]) {
                None => return bytes.len(),
                Some(used) => at += used,
            }
            let reading = self.conns.get(id).is_some_and(|c| c.is_reading() && c.body.is_none());
            if at == bytes.len() || !reading {
                return at;
            }
        }
    }

    /// Starts a requested body with `arrived`. Returns the bytes used if the body was complete and
    /// delivered, or `None` if it needs more.
    fn begin_body(&mut self, id: ConnId, len: usize, arrived: &[u8]) -> Option<usize> {
        let Some(conn) = self.conns.get(id).filter(|c| c.closing.is_none()) else {
            return Some(arrived.len());
        };
        if arrived.len() < len {
            conn.body = Some(Body::new(len, arrived));
            return None;
        }
        self.deliver_body(id, Arc::from(&arrived[..len]));
        Some(len)
    }

    fn deliver_body(&mut self, id: ConnId, body: Arc<[u8]>) {
        self.machine.handle(self.now, Event::Body { conn: id, body }, &mut self.out);
        self.out.take_consumed();
        let want = self.out.take_body_request();
        self.after_call();
        if let Some(len) = want
            && let Some(conn) = self.conns.get(id)
        {
            conn.body = Some(Body::new(len, &[]));
        }
    }

    /// Delivers input that the executor already has: unconsumed bytes that are to be offered again,
    /// and a body that they complete.
    #[cold]
    pub(crate) fn deliver_buffered(&mut self, id: ConnId) {
        while let Some(conn) = self.conns.get(id).filter(|conn| conn.is_reading()) {
            let is_offered = mem::take(&mut conn.offer) && conn.rest.len() > 0;
            let rest = mem::take(&mut conn.rest);
            if let Some(body) = &mut conn.body {
                let done = rest.start + body.extend(rest.unread());
                conn.rest.put(rest.bytes, done);
                let Some(body) = conn.body.take_if(|body| body.is_complete()) else { return };
                conn.offer = conn.rest.len() > 0;
                self.deliver_body(id, body.finish());
            } else if is_offered {
                let done = self.deliver(id, &rest.bytes, rest.start, None);
                let Some(conn) = self.conns.get(id) else { return };
                conn.rest.put(rest.bytes, done);
                if conn.body.is_none() {
                    return;
                }
            } else {
                conn.rest = rest;
                return;
            }
        }
    }

    /// Redelivers unconsumed bytes or continues a body. Returns the remaining read budget of this
    /// iteration, or `None` to stop reading.
    #[cold]
    fn read_special(&mut self, id: ConnId, mut most: usize) -> Option<usize> {
        if self.conns.get(id)?.offer {
            self.deliver_buffered(id);
            // Polling is edge-triggered: events from while reads were paused do not repeat.
            self.read_again(id);
            return None;
        }
        loop {
            let conn = self.conns.get(id).filter(|c| c.is_reading())?;
            let Link::Local(stream) = &mut conn.link else { return None };
            let Some(mut body) = conn.body.take() else { return Some(most) };
            if !body.is_complete() {
                // A body requested during the previous delivery may already be complete.
                match body.fill(TURN_BODY, stream) {
                    Ok((n, asked)) if n > 0 => {
                        conn.expects_body = body.len() >= LARGE_BODY;
                        most = if conn.expects_body { HEAD } else { most.saturating_sub(n) };
                        self.metrics.net_input += n as u64;
                        let drained = n < asked && !conn.ending;
                        if !body.is_complete() {
                            conn.body = Some(body);
                            if !drained {
                                self.read_again(id);
                            }
                            return None;
                        }
                    }
                    result => {
                        conn.body = Some(body);
                        self.read_failed(id, result.map(|(n, _)| n));
                        return None;
                    }
                }
            }
            self.deliver_body(id, body.finish());
            if most == 0 {
                self.read_again(id);
                return None;
            }
        }
    }

    /// Handles a read without data: EOF, an error or `WouldBlock`.
    #[cold]
    pub(crate) fn read_failed(&mut self, id: ConnId, result: io::Result<usize>) {
        let Some(conn) = self.conns.get(id) else { return };
        let why = match (result, conn.broken) {
            (Err(e), _) if e.kind() == io::ErrorKind::Interrupted => return self.read_again(id),
            (Err(e), None) if e.kind() == io::ErrorKind::WouldBlock => {
                conn.ending = false;
                return;
            }
            (Err(e), _) if tls::is_tls_error(&e) => {
                // In TLS 1.3, a client learns only now that its certificate was rejected.
                if let Link::Local(AnyStream::Tls(tls)) = &conn.link {
                    let (is_incoming, peer) = (tls.is_incoming, tls.peer.clone());
                    self.log_tls_failure(is_incoming, &peer, &e);
                }
                CloseReason::Error(NetError::Tls)
            }
            (_, Some(broken)) => CloseReason::Error(broken),
            (Ok(_), None) if self.out.keeps_half_open() && conn.closing.is_none() => {
                conn.reads = Reads::AtEof;
                return self.pending.later.push_back(DeferredEvent::Finished(id));
            }
            (Ok(_), None) if conn.closing.is_none() && self.out.output_of(id).0.is_gated() => {
                conn.is_closed_by_peer = true;
                return self.close(id, true);
            }
            (Ok(_), None) => CloseReason::Remote,
            (Err(e), None) => CloseReason::Error(net::net_error(net::errno(&e))),
        };
        self.end(id, why);
    }
}
