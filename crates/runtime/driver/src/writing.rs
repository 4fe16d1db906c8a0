//! Writes the connections' output queues to their sockets.

use crate::conn::{Direction, Link};
use crate::executor::{DeferredEvent, Executor};
use crate::net;
use crate::stream::Stream;
use machine::{ConnId, Machine, Output, OutputBarrier};
use std::io::{self, IoSlice};

/// Maximum slices per vectored write.
const PIECES: usize = 64;
/// Maximum bytes written per connection and iteration, for fairness.
const TURN_OUTPUT: usize = 1024 * 1024;

/// The outcome of a write.
pub(crate) enum Written {
    /// All writable bytes were written.
    All,
    /// The socket buffer is full.
    Blocked,
    /// The iteration's write limit was reached.
    Enough,
    Failed(io::Error),
}

impl<M: Machine> Executor<M> {
    /// Writes what the last call queued, in the order it was queued.
    #[inline]
    pub(crate) fn flush_touched(&mut self) {
        self.out.take_drained(&mut self.pending.awaiting_drain);
        if !self.pending.awaiting_drain.is_empty() {
            self.note_drained();
        }
        if self.barriers.gates_moved || self.barriers.opened != self.out.opened() {
            self.retry_gated();
        }
        self.out.take_touched(&mut self.pending.touched);
        let mut index = 0;
        while let Some(&id) = self.pending.touched.get(index) {
            self.flush(id);
            index += 1;
        }
        self.pending.touched.clear();
    }

    /// Like [`Executor::flush_touched`] at the end of an iteration: marked connections first, and
    /// tunnels last.
    pub(crate) fn flush_turn(&mut self) {
        if self.barriers.gates_moved || self.barriers.opened != self.out.opened() {
            self.retry_gated();
        }
        self.out.take_touched(&mut self.pending.touched);
        for index in 0..self.pending.touched.len() {
            let id = self.pending.touched[index];
            if self.out.is_first(id) {
                self.flush(id);
            }
        }
        // The second pass skips connections that are already written.
        self.flush_touched();
        if !self.sockets.tunnels.is_empty() {
            self.flush_tunnels();
        }
    }

    /// Continues the output of a connection that was blocked.
    #[inline]
    pub(crate) fn unblock(&mut self, id: ConnId) {
        if self.conns.get(id).is_some_and(|conn| std::mem::take(&mut conn.blocked)) {
            self.write_again(id);
        }
    }

    /// Continues output left by an earlier iteration, at the end of this one if writes are held.
    #[cold]
    pub(crate) fn write_again(&mut self, id: ConnId) {
        self.pending.touched.push(id);
        if !self.out.holds_writes() {
            self.flush_touched();
        }
    }

    /// Retries the connections that wait behind a barrier.
    #[cold]
    fn retry_gated(&mut self) {
        self.barriers.gates_moved = false;
        self.barriers.opened = self.out.opened();
        for id in self.pending.gated.drain(..) {
            if let Some(conn) = self.conns.get(id) {
                conn.gated = false;
                self.pending.touched.push(id);
            }
        }
    }

    /// Records which connections wait for `Event::Drained`.
    #[cold]
    fn note_drained(&mut self) {
        for id in std::mem::take(&mut self.pending.awaiting_drain) {
            if let Some(conn) = self.conns.get(id) {
                conn.notify_drained = true;
                self.pending.touched.push(id);
            }
        }
    }

    /// Writes what may be written of one connection.
    #[inline]
    pub(crate) fn flush(&mut self, id: ConnId) {
        let Some(conn) = self.conns.get(id).filter(|conn| !conn.dropped) else {
            // The connection closed before its output was written.
            let (output, pool) = self.out.output_of(id);
            output.clear(pool);
            return;
        };
        let Link::Local(stream) = &mut conn.link else { return self.flush_threaded(id) };
        if conn.blocked || matches!(conn.direction, Direction::Connecting(_)) {
            return;
        }
        let (opened, unfinished) = (self.out.opened(), &self.barriers.unfinished);
        let (output, pool) = self.out.output_of(id);
        // A held reply is looked at whenever any barrier opens, so that must cost little.
        if output.plain().is_none()
            && !output.open_gates(|gate| opened.include(gate, |op| !unfinished.contains(&op)))
            && output.queued() > 0
            && conn.broken.is_none()
        {
            if !std::mem::replace(&mut conn.gated, true) {
                self.pending.gated.push(id);
            }
            return;
        }
        if let Some(bytes) = output.plain()
            && !bytes.is_empty()
            && conn.broken.is_none()
            && let Ok(n) = stream.write(bytes)
        {
            let all = n == bytes.len();
            output.advance(n, pool);
            self.metrics.net_output += n as u64;
            if all && !conn.notify_drained && conn.closing.is_none() {
                return;
            }
        }
        self.flush_rest(id);
    }

    /// The slow path of `flush`: segmented output or a partial write.
    fn flush_rest(&mut self, id: ConnId) {
        let Some(conn) = self.conns.get(id) else { return };
        let Link::Local(stream) = &mut conn.link else { return };
        let unfinished = &self.barriers.unfinished;
        let opened = self.out.opened();
        let (output, pool) = self.out.output_of(id);
        if conn.broken.is_some() {
            output.clear(pool);
        }
        let is_open = |gate| opened.include(gate, |ticket| !unfinished.contains(&ticket));
        let (written, n) = write_out(stream, output, pool, is_open);
        self.metrics.net_output += n as u64;
        self.after_write(id, written);
    }

    /// Arranges for the output that a write has left.
    pub(crate) fn after_write(&mut self, id: ConnId, written: Written) {
        let Some(conn) = self.conns.get(id) else { return };
        let (output, pool) = self.out.output_of(id);
        match written {
            Written::Blocked => {
                conn.blocked = true;
                return;
            }
            Written::Enough => self.pending.unwritten.push(id),
            Written::Failed(error) => {
                conn.broken = Some(net::net_error(net::errno(&error)));
                output.clear(pool);
                // Whatever the other end sent before is still to be read.
                self.read_again(id);
            }
            Written::All if output.is_gated() && !conn.gated => {
                conn.gated = true;
                self.pending.gated.push(id);
            }
            Written::All => {}
        }
        self.drained(id);
    }

    /// Once the queue is empty, completes a pending close or drain notification.
    fn drained(&mut self, id: ConnId) {
        if self.out.queued(id) > 0 {
            return;
        }
        let Some(conn) = self.conns.get(id) else { return };
        if std::mem::take(&mut conn.notify_drained) {
            self.pending.later.push_back(DeferredEvent::Drained(id));
        }
        if conn.closing.is_some() {
            self.close_written(id);
        }
    }
}

/// Writes until the queue is empty, the socket blocks or the iteration's limit is reached.
pub(crate) fn write_out(
    stream: &mut impl Stream,
    output: &mut Output,
    pool: &mut Vec<Vec<u8>>,
    is_open: impl Fn(OutputBarrier) -> bool,
) -> (Written, usize) {
    let mut total = 0;
    loop {
        output.open_gates(&is_open);
        let mut pieces = [IoSlice::new(&[]); PIECES];
        let mut count = 0;
        for (piece, bytes) in pieces.iter_mut().zip(output.writable()) {
            *piece = IoSlice::new(bytes);
            count += 1;
        }
        if count == 0 {
            return (Written::All, total);
        }
        if total >= TURN_OUTPUT {
            return (Written::Enough, total);
        }
        match stream.write_pieces(&pieces[..count]) {
            Ok(n) => {
                output.advance(n, pool);
                total += n;
            }
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => return (Written::Blocked, total),
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return (Written::Failed(e), total),
        }
    }
}
