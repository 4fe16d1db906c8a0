//! Ends the connections between a proxy and a server whose peer has gone silent.
//!
//! After a partition, TCP delays its next retransmission by about as long as the partition has
//! lasted, up to two minutes. A new connection works at once. `TCP_USER_TIMEOUT` would end such a
//! connection too, but also one whose peer answers and merely does not read, as a server does that
//! makes a client wait.

use crate::executor::Executor;
use crate::{net, sys};
use machine::{CloseReason, ConnId, Machine, NetError, SocketOption, Span};
use rustix::fd::{AsFd, BorrowedFd, RawFd};
use rustix::net::sockopt;
use std::time::Duration;

/// A connection ends if its peer has acknowledged nothing for this long. TCP retransmits after 0.2,
/// 0.6, 1.4, 3 and 6.2 s, so no connection waits for more than 2 s after a partition.
const TIMEOUT: Span = Span::secs(4);
/// An idle connection sends a keepalive probe this often. The kernel ends it if three are lost.
const PROBE_PERIOD: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Span = Span::millis(250);
/// The same limit for a connect and its TLS handshake, in milliseconds. The retransmissions of a
/// SYN begin after a whole second.
const CONNECT_TIMEOUT_MS: u32 = 2000;

impl<M: Machine> Executor<M> {
    /// Performs [`machine::Action::EndWhenSilent`]. A tunnel is always watched as a whole.
    pub(crate) fn watch_for_silence(&mut self, id: ConnId) {
        let Some(conn) = self.conns.get(id).filter(|conn| !conn.is_tunneled()) else { return };
        conn.acknowledged = Some(0);
        let fd = conn.fd;
        self.probe_peer(fd);
    }

    /// Makes a socket probe its peer, and starts the checks for unacknowledged output.
    pub(crate) fn probe_peer(&mut self, fd: RawFd) {
        // SAFETY: the caller has the descriptor from a connection or a tunnel that is open.
        let fd = unsafe { BorrowedFd::borrow_raw(fd) };
        net::probe_when_idle(fd, PROBE_PERIOD);
        // This fails harmlessly on a Unix socket or one that was just closed.
        let _ = sockopt::set_tcp_user_timeout(fd, 0);
        self.pending.silence_check.get_or_insert(self.now.mono + CHECK_INTERVAL);
    }

    /// Ends the watched connections and the tunnels whose output is not acknowledged.
    #[cold]
    pub(crate) fn end_silent(&mut self) {
        let watched = self.conns.select(|_, conn| conn.acknowledged.is_some());
        let goes_on = !watched.is_empty() || !self.sockets.tunnels.is_empty();
        self.pending.silence_check = goes_on.then_some(self.now.mono + CHECK_INTERVAL);
        self.end_silent_tunnels();
        for id in watched {
            let sent = Some(self.out.sent(id));
            // An idle connection costs no system call.
            let Some(conn) = self.conns.get(id).filter(|conn| conn.acknowledged != sent) else {
                continue;
            };
            if !sys::has_unacknowledged_output(conn.fd) {
                conn.acknowledged = sent;
            } else if is_silent(conn.fd) {
                // The kernel must not deliver the requests after the partition.
                self.set_option(id, SocketOption::ResetOnClose);
                self.end(id, CloseReason::Error(NetError::TimedOut));
            }
        }
    }
}

/// Makes a socket that is connecting give up early. [`Executor::probe_peer`] ends that limit.
pub(crate) fn limit_connect(fd: impl AsFd) {
    // This fails harmlessly on a Unix socket.
    let _ = sockopt::set_tcp_user_timeout(fd, CONNECT_TIMEOUT_MS);
}

pub(crate) fn is_silent(fd: RawFd) -> bool {
    sys::time_without_acknowledgement(fd).is_some_and(|time| time >= TIMEOUT)
}
