//! Closes connections, at once or after their output.

use crate::conn::Conn;
use crate::executor::Executor;
use crate::sys;
use machine::{CloseReason, ConnId, Level, Machine, Span};

/// How long a connection that is being closed may go without sending output.
const LINGER: Span = Span::secs(60);
/// The same after the peer's EOF. That peer has often reconnected, and counts twice meanwhile.
const LINGER_AFTER_EOF: Span = Span::secs(2);
/// How often these connections are checked.
const CHECK_PERIOD: Span = Span::millis(100);

fn linger(conn: &Conn) -> Span {
    if conn.is_closed_by_peer { LINGER_AFTER_EOF } else { LINGER }
}

impl<M: Machine> Executor<M> {
    pub(crate) fn close(&mut self, id: ConnId, flush: bool) {
        let Some(conn) = self.conns.get(id) else { return };
        if flush && conn.broken.is_none() {
            conn.closing.get_or_insert(self.now.mono + linger(conn));
            conn.rest.clear();
            conn.body = None;
            self.pending.linger_check.get_or_insert(self.now.mono + CHECK_PERIOD);
            if conn.is_threaded() {
                // Its thread may still have output.
                return self.pending.touched.push(id);
            }
            if self.out.queued(id) == 0 {
                self.close_written(id);
            }
        } else {
            self.drop_conn(id);
        }
    }

    /// Closes a connection whose output is in the kernel, once that has sent it to a slow client.
    /// A request to a closed socket causes a reset, which discards the rest.
    pub(crate) fn close_written(&mut self, id: ConnId) {
        let Some(conn) = self.conns.get(id) else { return };
        conn.awaits_send = conn.has_accepted_socket()
            && sys::has_unsent_output(conn.fd)
            && !sys::is_closed_by_peer(conn.fd);
        if !conn.awaits_send {
            self.drop_conn(id);
        }
    }

    /// Closes a connection for the state machine, in this iteration or a later one, without further
    /// I/O.
    pub(crate) fn drop_conn(&mut self, id: ConnId) {
        if self.conns.may_end() {
            return self.end(id, CloseReason::Local);
        }
        let Some(conn) = self.conns.get(id) else { return };
        conn.dropped = true;
        conn.closing.get_or_insert(self.now.mono);
        conn.rest.clear();
        conn.body = None;
        let (output, pool) = self.out.output_of(id);
        output.clear(pool);
        self.conns.defer_close(id);
    }

    /// Closes the connections that have sent their output by now, or have run out of time.
    #[cold]
    pub(crate) fn end_lingering(&mut self) {
        let now = self.now.mono;
        let ids: Vec<ConnId> = self.conns.ids().collect();
        self.pending.linger_check = None;
        for id in ids {
            let Some(conn) = self.conns.get(id).filter(|conn| !conn.dropped) else { continue };
            let Some(mut until) = conn.closing else { continue };
            if std::mem::replace(&mut conn.sent_at_check, self.out.sent(id)) < self.out.sent(id) {
                until = now + linger(conn);
                conn.closing = Some(until);
            }
            self.pending.linger_check = Some(now + CHECK_PERIOD);
            if until <= now {
                (self.callbacks.log)(Level::Verbose, "Closed a connection with unsent output");
                self.drop_conn(id);
            } else if conn.awaits_send && self.out.queued(id) == 0 {
                self.close_written(id);
            }
        }
    }
}
