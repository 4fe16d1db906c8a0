//! A simulated client's single connection, which can be moved between servers.

use crate::server::{PORT, ip};
use machine::{Action, ConnId, Event, Instant, Now, Out, Span, Token};
use sim::local_client::{encode, take};
use std::net::SocketAddr;
use wire::value::Value;

/// How long an answer may take.
const REPLY_TIMEOUT: Span = Span::secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Down,
    Calling,
    Up(ConnId),
}

/// Connection state, pending request count and reply timeout.
pub(crate) struct Connection {
    state: State,
    server: usize,
    /// Counts connection attempts, to recognize stale results.
    calls: u64,
    /// Requests that have no answer yet.
    pending: usize,
    /// The deadline for the connection or reply.
    due: Instant,
}

/// An event on the client's connection.
pub(crate) enum ConnectionEvent {
    Up,
    Down,
    Received(Vec<Value>),
}

impl Connection {
    pub(crate) fn new() -> Self {
        Connection { state: State::Down, server: 0, calls: 0, pending: 0, due: Instant(0) }
    }

    /// The current or most recent server.
    pub(crate) fn server(&self) -> usize {
        self.server
    }

    /// The number of the connection.
    pub(crate) fn connection(&self) -> u64 {
        self.calls
    }

    pub(crate) fn is_down(&self) -> bool {
        self.state == State::Down
    }

    /// Whether the connection is not established or a reply is pending.
    pub(crate) fn is_busy(&self) -> bool {
        self.pending > 0 || !matches!(self.state, State::Up(_))
    }

    /// Whether the connection attempt or reply has timed out.
    pub(crate) fn is_timed_out(&self, now: Now) -> bool {
        !self.is_down() && self.is_busy() && now.mono >= self.due
    }

    /// Closes the current connection and connects to a server.
    pub(crate) fn connect(&mut self, now: Now, server: usize, out: &mut Out) {
        self.server = server;
        self.connect_to(now, SocketAddr::new(ip(server), PORT), out);
    }

    /// Closes the current connection and connects to an address.
    pub(crate) fn connect_to(&mut self, now: Now, to: SocketAddr, out: &mut Out) {
        self.close(out);
        self.calls += 1;
        (self.state, self.due) = (State::Calling, now.mono + REPLY_TIMEOUT);
        out.act(Action::Connect { token: Token(self.calls), to, from: None });
    }

    pub(crate) fn close(&mut self, out: &mut Out) {
        if let State::Up(conn) = self.state {
            out.close(conn);
        }
        (self.state, self.pending) = (State::Down, 0);
    }

    pub(crate) fn send(&mut self, now: Now, words: &str, out: &mut Out) {
        self.send_arguments(now, &words.split(' ').collect::<Vec<_>>(), out);
    }

    pub(crate) fn send_arguments(&mut self, now: Now, arguments: &[&str], out: &mut Out) {
        if let State::Up(conn) = self.state {
            out.queue(conn, &encode(arguments));
            self.pending += 1;
            self.due = now.mono + REPLY_TIMEOUT;
        }
    }

    /// Records that a reply has arrived.
    pub(crate) fn answered(&mut self) {
        self.pending = self.pending.saturating_sub(1);
    }

    /// Handles an event if it concerns this connection.
    pub(crate) fn handle_event(
        &mut self,
        event: &Event<'_>,
        out: &mut Out,
    ) -> Option<ConnectionEvent> {
        match event {
            Event::Connected { conn, token, .. } => {
                if self.state != State::Calling || token.0 != self.calls {
                    out.close(*conn);
                    return None;
                }
                self.state = State::Up(*conn);
                Some(ConnectionEvent::Up)
            }
            Event::ConnectFailed { token, .. }
                if self.state == State::Calling && token.0 == self.calls =>
            {
                self.state = State::Down;
                Some(ConnectionEvent::Down)
            }
            Event::Closed { conn, .. } if self.state == State::Up(*conn) => {
                (self.state, self.pending) = (State::Down, 0);
                Some(ConnectionEvent::Down)
            }
            Event::Received { conn, bytes } => {
                let (values, taken) = take(bytes).expect("servers speak their protocol");
                out.consumed(taken);
                (self.state == State::Up(*conn)).then_some(ConnectionEvent::Received(values))
            }
            _ => None,
        }
    }
}
