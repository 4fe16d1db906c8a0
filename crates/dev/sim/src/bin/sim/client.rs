//! The event loop of a simulated client with one connection, which it can move between servers.

use crate::server::{PORT, ip};
use machine::{Action, Address, ConnId, Event, Instant, Machine, Now, Out, Span, Token};
use sim::local_client::{encode, take};
use sim::{HostId, SimRng, World};
use std::net::SocketAddr;
use wire::value::Value;

/// How long a reply may take.
const REPLY_TIMEOUT: Span = Span::secs(1);

/// What a client does when its timer expires, or something happens on its connection.
pub(crate) trait Client: 'static {
    fn on_wake(&mut self, conn: &mut Connection<'_>);

    fn on_connect(&mut self, conn: &mut Connection<'_>);

    /// The connection has failed, or the server has closed it.
    fn on_disconnect(&mut self, conn: &mut Connection<'_>);

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>);

    /// When to call `on_wake`, given the timer and [`Connection::is_busy`].
    fn deadline(&self, timer: Instant, _is_busy: bool) -> Option<Instant> {
        Some(timer)
    }
}

/// Starts a copy of `client`, and another at each restart.
pub(crate) fn start(world: &mut World, host: HostId, client: impl Client + Clone) -> Address {
    world.start(host, move |seed| machine(client.clone(), seed))
}

/// Returns the state machine that runs a client.
pub(crate) fn machine(client: impl Client, seed: u64) -> Box<dyn Machine> {
    Box::new(ClientMachine { client, rng: SimRng::new(seed), state: State::default() })
}

struct ClientMachine<C> {
    client: C,
    rng: SimRng,
    state: State,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Socket {
    #[default]
    Down,
    Connecting,
    Up(ConnId),
}

#[derive(Default)]
struct State {
    socket: Socket,
    server: usize,
    /// Counts connection attempts, to recognize stale results.
    attempts: u64,
    /// Requests that have no reply yet.
    pending: usize,
    /// The deadline for the connection or reply.
    due: u64,
    timer: Instant,
}

impl State {
    fn is_busy(&self) -> bool {
        self.pending > 0 || !matches!(self.socket, Socket::Up(_))
    }
}

/// A client's connection, timer and random numbers, while it handles an event.
pub(crate) struct Connection<'a> {
    pub(crate) now: u64,
    pub(crate) rng: &'a mut SimRng,
    state: &'a mut State,
    out: &'a mut Out,
}

impl Connection<'_> {
    /// The current or most recent server.
    pub(crate) fn server(&self) -> usize {
        self.state.server
    }

    /// The number of the connection.
    pub(crate) fn number(&self) -> u64 {
        self.state.attempts
    }

    pub(crate) fn is_down(&self) -> bool {
        self.state.socket == Socket::Down
    }

    /// Whether the connection is not established or a reply is pending.
    pub(crate) fn is_busy(&self) -> bool {
        self.state.is_busy()
    }

    /// Whether the connection attempt or reply has timed out.
    pub(crate) fn is_timed_out(&self) -> bool {
        !self.is_down() && self.is_busy() && self.now >= self.state.due
    }

    /// Closes the current connection and connects to a server.
    pub(crate) fn connect(&mut self, server: usize) {
        self.state.server = server;
        self.connect_to(SocketAddr::new(ip(server), PORT));
    }

    /// Closes the current connection and connects to an address.
    pub(crate) fn connect_to(&mut self, to: SocketAddr) {
        self.close();
        self.state.attempts += 1;
        (self.state.socket, self.state.due) = (Socket::Connecting, self.now + REPLY_TIMEOUT.0);
        self.out.act(Action::Connect { token: Token(self.state.attempts), to, from: None });
    }

    pub(crate) fn close(&mut self) {
        if let Socket::Up(conn) = self.state.socket {
            self.out.close(conn);
        }
        (self.state.socket, self.state.pending) = (Socket::Down, 0);
    }

    pub(crate) fn send(&mut self, words: &str) {
        self.send_arguments(&words.split(' ').collect::<Vec<_>>());
    }

    pub(crate) fn send_arguments(&mut self, arguments: &[impl AsRef<str>]) {
        if let Socket::Up(conn) = self.state.socket {
            self.out.queue(conn, &encode(&Vec::from_iter(arguments.iter().map(AsRef::as_ref))));
            self.state.pending += 1;
            self.state.due = self.now + REPLY_TIMEOUT.0;
        }
    }

    /// Records that a reply has arrived.
    pub(crate) fn answered(&mut self) {
        self.state.pending = self.state.pending.saturating_sub(1);
    }

    /// Sets the timer.
    pub(crate) fn wake_in(&mut self, span: Span) {
        self.state.timer = Instant(self.now) + span;
    }

    /// Sets the timer to a random span below `longest`.
    pub(crate) fn rest(&mut self, longest: Span) {
        let span = Span(self.rng.between(1, longest.0));
        self.wake_in(span);
    }
}

impl<C: Client> Machine for ClientMachine<C> {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        let ClientMachine { client, rng, state } = self;
        let (socket, attempt) = (state.socket, Token(state.attempts));
        let is_awaited = |token| socket == Socket::Connecting && token == attempt;
        let conn = &mut Connection { now: now.mono.0, rng, state, out };
        match event {
            Event::Wake => client.on_wake(conn),
            Event::Connected { conn: id, token, .. } if is_awaited(token) => {
                conn.state.socket = Socket::Up(id);
                client.on_connect(conn);
            }
            Event::Connected { conn: id, .. } => conn.out.close(id),
            Event::ConnectFailed { token, .. } if is_awaited(token) => {
                conn.state.socket = Socket::Down;
                client.on_disconnect(conn);
            }
            Event::Closed { conn: id, .. } if socket == Socket::Up(id) => {
                (conn.state.socket, conn.state.pending) = (Socket::Down, 0);
                client.on_disconnect(conn);
            }
            Event::Received { conn: id, bytes } => {
                let (replies, length) = take(bytes).expect("servers speak their protocol");
                conn.out.consumed(length);
                for reply in replies.iter().filter(|_| socket == Socket::Up(id)) {
                    client.on_reply(reply, conn);
                }
            }
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.client.deadline(self.state.timer, self.state.is_busy())
    }
}
