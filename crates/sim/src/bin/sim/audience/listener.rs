//! A subscriber, either to plain channels on one server or to a shard channel wherever its slot is.
//! It occasionally unsubscribes or disconnects.

use super::line::{Line, News};
use super::record::{Channel, Ear, Record, Sound, What};
use crate::raiser::sent_to;
use machine::{Event, Instant, Machine, Now, Out, Span};
use sim::Chance;
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// The longest rest between two requests.
const REST: Span = Span::millis(300);

/// A client that subscribes and records every push message.
pub(super) struct Listener {
    number: usize,
    /// The server it stays with.
    home: Option<usize>,
    /// The target of the last redirect.
    sent: Option<usize>,
    wish: Vec<Channel>,
    servers: usize,
    /// It speaks the newer version of the protocol.
    resp3: bool,
    /// An UNSUBSCRIBE is pending.
    turns_away: bool,
    chance: Chance,
    record: Rc<RefCell<Record>>,
    line: Line,
    next: Instant,
}

impl Listener {
    pub(super) fn new(
        number: usize,
        home: Option<usize>,
        wish: Vec<Channel>,
        servers: usize,
        chance: &mut Chance,
        record: &Rc<RefCell<Record>>,
    ) -> Self {
        record.borrow_mut().unsettled.insert(number);
        Listener {
            number,
            home,
            sent: None,
            wish,
            servers,
            resp3: chance.one_in(2),
            turns_away: false,
            chance: Chance::new(chance.draw()),
            record: Rc::clone(record),
            line: Line::new(),
            next: Instant(0),
        }
    }

    fn wake(&mut self, now: Now, out: &mut Out) {
        self.next = now.mono + Span(self.chance.between(1, REST.0));
        if self.line.is_late(now) {
            self.line.hang_up(out);
            self.forget();
        }
        if self.line.is_down() {
            let drawn = self.chance.between(0, self.servers as u64) as usize;
            let server = self.home.or(self.sent.take()).unwrap_or(drawn);
            return self.line.call(now, server, out);
        }
        if !self.line.is_busy() {
            self.go_on(now, out);
        }
    }

    /// Subscribes to a missing channel. Otherwise sends PING, or rarely unsubscribes or
    /// disconnects.
    fn go_on(&mut self, now: Now, out: &mut Out) {
        let record = self.record.borrow();
        let held = record.held.get(&self.number);
        let missed = self.wish.iter().find(|c| !held.is_some_and(|held| held.contains(c)));
        let (missed, stays) = (missed.copied(), record.closing);
        drop(record);
        let words = match missed {
            Some(channel) => channel.command("SUBSCRIBE"),
            None if !stays && self.chance.one_in(40) => {
                self.line.hang_up(out);
                return self.forget();
            }
            None if !stays && self.chance.one_in(10) => {
                self.turns_away = true;
                let index = self.chance.between(0, self.wish.len() as u64) as usize;
                self.wish[index].command("UNSUBSCRIBE")
            }
            None => String::from("PING"),
        };
        self.line.ask(now, &words, out);
    }

    /// Clears the subscriptions after a disconnection.
    fn forget(&mut self) {
        self.turns_away = false;
        let mut record = self.record.borrow_mut();
        record.held.remove(&self.number);
        record.unsettled.insert(self.number);
    }

    fn came(&mut self, now: Now, value: &Value, out: &mut Out) {
        let parts = match value {
            Value::Push(parts) | Value::Array(parts) => &parts[..],
            Value::Error(text) => return self.refused(text, out),
            _ => return self.line.answered(),
        };
        let part = |n: usize| parts.get(n).and_then(Value::as_bytes).unwrap_or_default();
        let (sharded, word) = match part(0) {
            b"smessage" | b"ssubscribe" | b"sunsubscribe" => (true, &part(0)[1..]),
            word => (false, word),
        };
        let what = match word {
            b"message" => What::Message(String::from_utf8_lossy(part(2)).into_owned()),
            b"subscribe" => What::Begins,
            b"unsubscribe" => What::Ends,
            _ => return self.line.answered(),
        };
        let channel = Channel::named(sharded, part(1)).expect("nobody asks for other channels");
        self.heard(now, channel, what);
    }

    fn heard(&mut self, now: Now, channel: Channel, what: What) {
        let mut record = self.record.borrow_mut();
        let held = record.held.entry(self.number).or_default();
        match &what {
            What::Begins => {
                held.insert(channel);
                self.line.answered();
            }
            What::Ends => {
                held.remove(&channel);
                match std::mem::take(&mut self.turns_away) {
                    true => self.line.answered(),
                    false => record.tally.redirected += 1,
                }
            }
            What::Message(text) => {
                record.awaited.remove(&(self.number, text.clone()));
                record.tally.heard += 1;
            }
        }
        match record.held.get(&self.number).map_or(0, |held| held.len()) == self.wish.len() {
            true => record.unsettled.remove(&self.number),
            false => record.unsettled.insert(self.number),
        };
        let (listener, connection) = (self.number, self.line.connection());
        let ear = Ear { listener, connection, server: self.line.server() };
        record.sounds.push(Sound { ear, at: now.mono.0, channel, what });
    }

    /// Follows a redirect, or tries another server.
    fn refused(&mut self, text: &[u8], out: &mut Out) {
        self.sent = sent_to(text).map(|(server, _)| server);
        self.line.hang_up(out);
        self.forget();
    }
}

impl Machine for Listener {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        if matches!(event, Event::Wake) && now.mono >= self.next {
            return self.wake(now, out);
        }
        match self.line.take(&event, out) {
            Some(News::Up) if self.resp3 => self.line.ask(now, "HELLO 3", out),
            Some(News::Down) => self.forget(),
            Some(News::Came(values)) => {
                for value in &values {
                    if !self.line.is_down() {
                        self.came(now, value, out);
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
