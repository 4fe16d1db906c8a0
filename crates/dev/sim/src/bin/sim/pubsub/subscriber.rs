//! A subscriber, either to plain channels on one server or to a shard channel wherever its slot is.
//! It occasionally unsubscribes or disconnects.

use super::record::{Channel, PubSubRecord, PushKind, ReceivedPush, SubscriberConn};
use crate::client::{Client, Connection};
use crate::counter_client::parse_redirect;
use machine::Span;
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// The longest rest between two requests.
const REST: Span = Span::millis(300);

/// A client that subscribes and records every push message.
#[derive(Default)]
pub(super) struct Subscriber {
    /// A subscriber with the number of a server stays with that server.
    number: usize,
    /// The target of the last redirect.
    redirect: Option<usize>,
    channels: Vec<Channel>,
    servers: usize,
    /// It speaks the newer version of the protocol.
    resp3: bool,
    /// An UNSUBSCRIBE is pending.
    unsubscribing: bool,
    record: Rc<RefCell<PubSubRecord>>,
}

impl Subscriber {
    pub(super) fn new(
        number: usize,
        channels: Vec<Channel>,
        servers: usize,
        resp3: bool,
        record: &Rc<RefCell<PubSubRecord>>,
    ) -> Self {
        record.borrow_mut().unsettled.insert(number);
        let record = Rc::clone(record);
        Subscriber { number, channels, servers, resp3, record, ..Self::default() }
    }

    /// Subscribes to a missing channel. Otherwise sends PING, or rarely unsubscribes or
    /// disconnects.
    fn send_next(&mut self, conn: &mut Connection<'_>) {
        let record = self.record.borrow();
        let held = record.subscriptions.get(&self.number);
        let missed = self.channels.iter().find(|c| !held.is_some_and(|held| held.contains(c)));
        let (missed, stays) = (missed.copied(), record.closing);
        drop(record);
        let words = match missed {
            Some(channel) => channel.command("SUBSCRIBE"),
            None if !stays && conn.rng.one_in(40) => {
                conn.close();
                return self.forget();
            }
            None if !stays && conn.rng.one_in(10) => {
                self.unsubscribing = true;
                conn.rng.pick(&self.channels).command("UNSUBSCRIBE")
            }
            None => String::from("PING"),
        };
        conn.send(&words);
    }

    /// Clears the subscriptions after a disconnection.
    fn forget(&mut self) {
        self.unsubscribing = false;
        let mut record = self.record.borrow_mut();
        record.subscriptions.remove(&self.number);
        record.unsettled.insert(self.number);
    }

    fn record_push(&mut self, channel: Channel, what: PushKind, conn: &mut Connection<'_>) {
        let mut record = self.record.borrow_mut();
        let held = record.subscriptions.entry(self.number).or_default();
        match &what {
            PushKind::Subscribed => {
                held.insert(channel);
                conn.answered();
            }
            PushKind::Unsubscribed => {
                held.remove(&channel);
                if std::mem::take(&mut self.unsubscribing) {
                    conn.answered()
                } else {
                    record.tally.redirected += 1;
                }
            }
            PushKind::Message(text) => {
                record.awaited.remove(&(self.number, text.clone()));
                record.tally.heard += 1;
            }
        }
        if record.subscriptions[&self.number].len() == self.channels.len() {
            record.unsettled.remove(&self.number)
        } else {
            record.unsettled.insert(self.number)
        };
        let (subscriber, connection) = (self.number, conn.number());
        let (at, conn) =
            (conn.now, SubscriberConn { subscriber, connection, server: conn.server() });
        record.pushes.push(ReceivedPush { conn, at, channel, what });
    }

    /// Follows a redirect, or tries another server.
    fn refused(&mut self, text: &[u8], conn: &mut Connection<'_>) {
        self.redirect = parse_redirect(text).map(|(server, _)| server);
        conn.close();
        self.forget();
    }
}

impl Client for Subscriber {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        conn.rest(REST);
        if conn.is_timed_out() {
            conn.close();
            self.forget();
        }
        if conn.is_down() {
            let drawn = conn.rng.below(self.servers);
            let home = (self.number < self.servers).then_some(self.number);
            return conn.connect(home.or(self.redirect.take()).unwrap_or(drawn));
        }
        if !conn.is_busy() {
            self.send_next(conn);
        }
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        if self.resp3 {
            conn.send("HELLO 3");
        }
    }

    fn on_disconnect(&mut self, _: &mut Connection<'_>) {
        self.forget();
    }

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        let parts = match reply {
            _ if conn.is_down() => return,
            Value::Push(parts) | Value::Array(parts) => &parts[..],
            Value::Error(text) => return self.refused(text, conn),
            _ => return conn.answered(),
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
            _ => return conn.answered(),
        };
        let channel = Channel::named(sharded, part(1)).expect("nobody asks for other channels");
        self.record_push(channel, what, conn);
    }
}
