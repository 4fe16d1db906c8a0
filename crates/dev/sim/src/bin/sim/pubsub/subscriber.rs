//! A subscriber, either to plain channels on one server or to a shard channel wherever its slot is.
//! It occasionally unsubscribes or disconnects.

use super::connection::{Connection, ConnectionEvent};
use super::record::{Channel, PubSubRecord, PushKind, ReceivedPush, SubscriberConn};
use crate::counter_client::parse_redirect;
use machine::{Event, Instant, Machine, Now, Out, Span};
use sim::SimRng;
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// The longest rest between two requests.
const REST: Span = Span::millis(300);

/// A client that subscribes and records every push message.
pub(super) struct Subscriber {
    number: usize,
    /// The server it stays with.
    home: Option<usize>,
    /// The target of the last redirect.
    redirect: Option<usize>,
    channels: Vec<Channel>,
    servers: usize,
    /// It speaks the newer version of the protocol.
    resp3: bool,
    /// An UNSUBSCRIBE is pending.
    unsubscribing: bool,
    rng: SimRng,
    record: Rc<RefCell<PubSubRecord>>,
    connection: Connection,
    next: Instant,
}

impl Subscriber {
    pub(super) fn new(
        number: usize,
        home: Option<usize>,
        channels: Vec<Channel>,
        servers: usize,
        random: &mut SimRng,
        record: &Rc<RefCell<PubSubRecord>>,
    ) -> Self {
        record.borrow_mut().unsettled.insert(number);
        Subscriber {
            number,
            home,
            redirect: None,
            channels,
            servers,
            resp3: random.one_in(2),
            unsubscribing: false,
            rng: SimRng::new(random.next_u64()),
            record: Rc::clone(record),
            connection: Connection::new(),
            next: Instant(0),
        }
    }

    fn wake(&mut self, now: Now, out: &mut Out) {
        self.next = now.mono + Span(self.rng.between(1, REST.0));
        if self.connection.is_timed_out(now) {
            self.connection.close(out);
            self.forget();
        }
        if self.connection.is_down() {
            let drawn = self.rng.between(0, self.servers as u64) as usize;
            let server = self.home.or(self.redirect.take()).unwrap_or(drawn);
            return self.connection.connect(now, server, out);
        }
        if !self.connection.is_busy() {
            self.send_next(now, out);
        }
    }

    /// Subscribes to a missing channel. Otherwise sends PING, or rarely unsubscribes or
    /// disconnects.
    fn send_next(&mut self, now: Now, out: &mut Out) {
        let record = self.record.borrow();
        let held = record.subscriptions.get(&self.number);
        let missed = self.channels.iter().find(|c| !held.is_some_and(|held| held.contains(c)));
        let (missed, stays) = (missed.copied(), record.closing);
        drop(record);
        let words = match missed {
            Some(channel) => channel.command("SUBSCRIBE"),
            None if !stays && self.rng.one_in(40) => {
                self.connection.close(out);
                return self.forget();
            }
            None if !stays && self.rng.one_in(10) => {
                self.unsubscribing = true;
                let index = self.rng.between(0, self.channels.len() as u64) as usize;
                self.channels[index].command("UNSUBSCRIBE")
            }
            None => String::from("PING"),
        };
        self.connection.send(now, &words, out);
    }

    /// Clears the subscriptions after a disconnection.
    fn forget(&mut self) {
        self.unsubscribing = false;
        let mut record = self.record.borrow_mut();
        record.subscriptions.remove(&self.number);
        record.unsettled.insert(self.number);
    }

    fn on_reply(&mut self, now: Now, value: &Value, out: &mut Out) {
        let parts = match value {
            Value::Push(parts) | Value::Array(parts) => &parts[..],
            Value::Error(text) => return self.refused(text, out),
            _ => return self.connection.answered(),
        };
        let part = |n: usize| parts.get(n).and_then(Value::as_bytes).unwrap_or_default();
        let (sharded, word) = match part(0) {
            b"smessage" | b"ssubscribe" | b"sunsubscribe" => (true, &part(0)[1..]),
            word => (false, word),
        };
        let what = match word {
            b"message" => PushKind::Message(String::from_utf8_lossy(part(2)).into_owned()),
            b"subscribe" => PushKind::Subscribed,
            b"unsubscribe" => PushKind::Unsubscribed,
            _ => return self.connection.answered(),
        };
        let channel = Channel::named(sharded, part(1)).expect("nobody asks for other channels");
        self.record_push(now, channel, what);
    }

    fn record_push(&mut self, now: Now, channel: Channel, what: PushKind) {
        let mut record = self.record.borrow_mut();
        let held = record.subscriptions.entry(self.number).or_default();
        match &what {
            PushKind::Subscribed => {
                held.insert(channel);
                self.connection.answered();
            }
            PushKind::Unsubscribed => {
                held.remove(&channel);
                if std::mem::take(&mut self.unsubscribing) {
                    self.connection.answered()
                } else {
                    record.tally.redirected += 1;
                }
            }
            PushKind::Message(text) => {
                record.awaited.remove(&(self.number, text.clone()));
                record.tally.heard += 1;
            }
        }
        if record.subscriptions.get(&self.number).map_or(0, |held| held.len())
            == self.channels.len()
        {
            record.unsettled.remove(&self.number)
        } else {
            record.unsettled.insert(self.number)
        };
        let (subscriber, connection) = (self.number, self.connection.connection());
        let conn = SubscriberConn { subscriber, connection, server: self.connection.server() };
        record.pushes.push(ReceivedPush { conn, at: now.mono.0, channel, what });
    }

    /// Follows a redirect, or tries another server.
    fn refused(&mut self, text: &[u8], out: &mut Out) {
        self.redirect = parse_redirect(text).map(|(server, _)| server);
        self.connection.close(out);
        self.forget();
    }
}

impl Machine for Subscriber {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        if matches!(event, Event::Wake) && now.mono >= self.next {
            return self.wake(now, out);
        }
        match self.connection.handle_event(&event, out) {
            Some(ConnectionEvent::Up) if self.resp3 => self.connection.send(now, "HELLO 3", out),
            Some(ConnectionEvent::Down) => self.forget(),
            Some(ConnectionEvent::Received(values)) => {
                for value in &values {
                    if !self.connection.is_down() {
                        self.on_reply(now, value, out);
                    }
                }
            }
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.next)
    }
}
