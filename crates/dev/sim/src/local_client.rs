//! A scripted client on the server's own host: sends queued requests and collects the replies.

use crate::{HostId, World};
use machine::{Action, ConnId, Event, Instant, Machine, Now, Out, Span, Token};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use wire::value::{Value, decode};

/// The queues shared by a [`LocalClient`] and the test that drives it.
#[derive(Default)]
pub struct ClientQueue {
    /// Requests that wait to be sent, encoded.
    pub outgoing: VecDeque<Vec<u8>>,
    /// Replies not yet consumed.
    pub replies: VecDeque<Value>,
    /// Whether there is a connection.
    pub connected: bool,
    /// Number of connections established so far.
    pub connections: u64,
    /// Ends the connection.
    pub disconnect: bool,
    /// Generates a request at every poll. Replies are then discarded.
    pub load_generator: Option<Box<dyn FnMut() -> Vec<u8>>>,
    /// Poll interval; 2 ms by default.
    pub poll_interval: Option<Span>,
}

/// The state machine that sends the requests in a [`ClientQueue`] and stores the replies there.
pub struct LocalClient {
    target: SocketAddr,
    queue: Rc<RefCell<ClientQueue>>,
    conn: Option<ConnId>,
    connecting: bool,
    next: Instant,
    polls: bool,
}

/// Default poll interval.
const POLL_INTERVAL: Span = Span::millis(2);
/// How long to wait before connecting again.
const RECONNECT_DELAY: Span = Span::millis(50);

impl LocalClient {
    /// A client of the server at `target`.
    pub fn new(target: SocketAddr, queue: Rc<RefCell<ClientQueue>>) -> Self {
        LocalClient { target, queue, conn: None, connecting: false, next: Instant(0), polls: true }
    }

    /// Creates a client that checks its queue only after [`World::wake`](crate::World::wake).
    /// Polling would be most of the events of a long run.
    pub fn on_demand(target: SocketAddr, queue: Rc<RefCell<ClientQueue>>) -> Self {
        LocalClient { polls: false, ..LocalClient::new(target, queue) }
    }

    fn wake(&mut self, now: Now, out: &mut Out) {
        let Some(conn) = self.conn else {
            self.next = now.mono + RECONNECT_DELAY;
            if !self.connecting {
                self.connecting = true;
                out.act(Action::Connect { token: Token(1), to: self.target, from: None });
            }
            return;
        };
        let mut queue = self.queue.borrow_mut();
        self.next = now.mono + queue.poll_interval.unwrap_or(POLL_INTERVAL);
        if std::mem::take(&mut queue.disconnect) {
            return out.close(conn);
        }
        while let Some(bytes) = queue.outgoing.pop_front() {
            out.queue(conn, &bytes);
        }
        if let Some(generate) = &mut queue.load_generator {
            out.queue(conn, &generate());
        }
    }
}

impl Machine for LocalClient {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match event {
            Event::Wake => self.wake(now, out),
            Event::Connected { conn, .. } => {
                (self.conn, self.connecting) = (Some(conn), false);
                self.next = now.mono;
                let mut queue = self.queue.borrow_mut();
                queue.connected = true;
                queue.connections += 1;
            }
            Event::ConnectFailed { .. } => self.connecting = false,
            Event::Closed { .. } => {
                self.conn = None;
                self.queue.borrow_mut().connected = false;
            }
            Event::Received { conn, bytes } => match take(bytes) {
                Some((values, taken)) => {
                    let mut queue = self.queue.borrow_mut();
                    if queue.load_generator.is_none() {
                        queue.replies.extend(values);
                    }
                    out.consumed(taken);
                }
                None => out.close(conn),
            },
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        if self.polls || self.conn.is_none() {
            return Some(self.next);
        }
        let queue = self.queue.borrow();
        (queue.disconnect || !queue.outgoing.is_empty()).then_some(Instant(0))
    }
}

/// Decodes the complete replies at the start of `bytes` and returns them with their length. Returns
/// `None` on a protocol error.
pub fn take(bytes: &[u8]) -> Option<(Vec<Value>, usize)> {
    let (mut values, mut at) = (Vec::new(), 0);
    while let Some((value, len)) = decode(&bytes[at..]).ok()? {
        values.push(value);
        at += len;
    }
    Some((values, at))
}

/// Encodes space-separated arguments as a RESP request.
pub fn request(words: &str) -> Vec<u8> {
    encode(&words.split(' ').collect::<Vec<_>>())
}

/// Encodes arguments as a RESP request.
pub fn encode(words: &[&str]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend_from_slice(format!("${}\r\n{word}\r\n", word.len()).as_bytes());
    }
    bytes
}

/// Formats a reply as text.
pub fn show(value: &Value) -> String {
    match value {
        Value::Integer(n) => n.to_string(),
        Value::Error(text) => format!("-{}", String::from_utf8_lossy(text)),
        Value::Null => String::from("(null)"),
        other => String::from_utf8_lossy(other.as_bytes().unwrap_or_default()).into_owned(),
    }
}

/// Starts a client that sends one request to a port of its own host, and returns its queue.
pub fn send_locally(
    world: &mut World,
    host: HostId,
    port: u16,
    words: &str,
) -> Rc<RefCell<ClientQueue>> {
    let queue = ClientQueue { outgoing: [request(words)].into(), ..ClientQueue::default() };
    let queue = Rc::new(RefCell::new(queue));
    let (shared, target) = (Rc::clone(&queue), SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port));
    world.start(host, move |_| Box::new(LocalClient::new(target, Rc::clone(&shared))));
    queue
}
