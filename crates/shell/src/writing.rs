//! Writes the connections' output queues to their sockets.

use crate::driver::{DeferredEvent, Driver};
use crate::net;
use crate::stream::Stream;
use machine::{ConnId, Machine, Output, OutputBarrier};
use std::io::{self, IoSlice};

/// Maximum slices per vectored write.
const PIECES: usize = 64;
/// Maximum bytes written per connection and iteration, for fairness.
const TURN_OUTPUT: usize = 1024 * 1024;

/// The outcome of a write.
enum Written {
    /// All writable bytes were written.
    All,
    /// The socket buffer is full.
    Blocked,
    /// The iteration's write limit was reached.
    Enough,
    Failed(io::Error),
}

impl<M: Machine> Driver<M> {
    /// Writes what the last call queued, in the order it was queued.
    #[inline]
    pub(crate) fn flush_touched(&mut self) {
        self.out.take_drained(&mut self.awaiting_drain);
        if !self.awaiting_drain.is_empty() {
            self.note_drained();
        }
        if self.gates_moved || self.opened != self.out.opened() {
            self.retry_gated();
        }
        self.out.take_touched(&mut self.touched);
        let mut index = 0;
        while let Some(&id) = self.touched.get(index) {
            self.flush(id);
            index += 1;
        }
        self.touched.clear();
    }

    /// Like [`Driver::flush_touched`] at the end of an iteration, marked connections first.
    pub(crate) fn flush_turn(&mut self) {
        if self.gates_moved || self.opened != self.out.opened() {
            self.retry_gated();
        }
        self.out.take_touched(&mut self.touched);
        for index in 0..self.touched.len() {
            let id = self.touched[index];
            if self.out.is_first(id) {
                self.flush(id);
            }
        }
        // The second pass skips connections that are already written.
        self.flush_touched();
    }

    /// Continues output left by an earlier iteration, at the end of this one if writes are held.
    #[cold]
    pub(crate) fn write_again(&mut self, id: ConnId) {
        self.touched.push(id);
        if !self.out.holds_writes() {
            self.flush_touched();
        }
    }

    /// Retries the connections that wait behind a barrier.
    #[cold]
    fn retry_gated(&mut self) {
        self.gates_moved = false;
        self.opened = self.out.opened();
        for id in self.gated.drain(..) {
            if let Some(conn) = self.conns.get(id) {
                conn.gated = false;
                self.touched.push(id);
            }
        }
    }

    /// Records which connections wait for `Event::Drained`.
    #[cold]
    fn note_drained(&mut self) {
        for id in std::mem::take(&mut self.awaiting_drain) {
            if let Some(conn) = self.conns.get(id) {
                conn.notify_drained = true;
                self.touched.push(id);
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
        if conn.blocked || conn.connecting.is_some() {
            return;
        }
        let (output, pool) = self.out.output_of(id);
        if let Some(bytes) = output.plain()
            && !bytes.is_empty()
            && conn.broken.is_none()
            && let Ok(n) = conn.stream.write(bytes)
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
        let unfinished = &self.unfinished;
        let opened = self.out.opened();
        let (output, pool) = self.out.output_of(id);
        if conn.broken.is_some() {
            output.clear(pool);
        }
        let is_open = |gate| opened.include(gate, |ticket| !unfinished.contains(&ticket));
        let (written, n) = write_out(&mut conn.stream, output, pool, is_open);
        self.metrics.net_output += n as u64;
        match written {
            Written::Blocked => conn.blocked = true,
            Written::Enough => self.unwritten.push(id),
            Written::Failed(error) => {
                conn.broken = Some(net::net_error(net::errno(&error)));
                output.clear(pool);
                // Whatever the other end sent before is still to be read.
                self.read_again(id);
            }
            Written::All if output.is_gated() && !conn.gated => {
                conn.gated = true;
                self.gated.push(id);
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
            self.later.push_back(DeferredEvent::Drained(id));
        }
        if conn.closing.is_some() {
            self.drop_conn(id);
        }
    }
}

/// Writes until the queue is empty, the socket blocks or the iteration's limit is reached.
fn write_out(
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
