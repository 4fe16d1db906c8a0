//! A client that caches counters with CLIENT TRACKING, until invalidation or disconnection.

use super::connection::{Connection, ConnectionEvent};
use super::record::PubSubRecord;
use crate::counter_client::{TAGS, key, parse_redirect};
use machine::{Event, Instant, Machine, Now, Out, Span};
use sim::SimRng;
use sim::local_client::show;
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// The longest rest between two requests.
const REST: Span = Span::millis(30);

/// A client with a tracked cache of counter values.
pub(super) struct CachingClient {
    number: usize,
    servers: usize,
    /// Number of clients that increment counters.
    counter_clients: usize,
    /// The target of the last redirect.
    redirect: Option<usize>,
    /// The counter it has asked for.
    asked: Option<(usize, usize)>,
    rng: SimRng,
    record: Rc<RefCell<PubSubRecord>>,
    connection: Connection,
    next: Instant,
}

impl CachingClient {
    pub(super) fn new(
        number: usize,
        (servers, raisers): (usize, usize),
        random: &mut SimRng,
        record: &Rc<RefCell<PubSubRecord>>,
    ) -> Self {
        CachingClient {
            number,
            servers,
            counter_clients: raisers,
            redirect: None,
            asked: None,
            rng: SimRng::new(random.next_u64()),
            record: Rc::clone(record),
            connection: Connection::new(),
            next: Instant(0),
        }
    }

    fn wake(&mut self, now: Now, out: &mut Out) {
        self.next = now.mono + Span(self.rng.between(1, REST.0));
        let stays = self.record.borrow().closing;
        // Switch servers only rarely: the values cached from this one are still valid.
        let leaves = !stays && !self.connection.is_busy() && self.rng.one_in(200);
        if self.connection.is_timed_out(now) || leaves {
            self.connection.close(out);
            self.forget();
        }
        if self.connection.is_down() {
            let drawn = self.rng.between(0, self.servers as u64) as usize;
            let server = self.redirect.take().unwrap_or(drawn);
            return self.connection.connect(now, server, out);
        }
        if self.connection.is_busy() {
            return;
        }
        let client = self.rng.between(0, self.counter_clients as u64) as usize;
        let counter = (client, self.rng.between(0, TAGS as u64) as usize);
        let record = self.record.borrow();
        let cached =
            record.caches.get(&self.number).is_some_and(|c| c.values.contains_key(&counter));
        drop(record);
        if cached {
            return self.connection.send(now, "PING", out);
        }
        self.asked = Some(counter);
        self.connection.send(now, &format!("GET {}", key(counter.0, counter.1)), out);
    }

    fn forget(&mut self) {
        self.asked = None;
        self.record.borrow_mut().caches.remove(&self.number);
    }

    fn on_reply(&mut self, value: &Value, out: &mut Out) {
        if let Value::Push(parts) = value {
            return self.invalidate(parts);
        }
        self.connection.answered();
        let Some(counter) = self.asked.take() else { return };
        if let Value::Error(text) = value {
            // Nothing is cached yet, so this may be a replica or a primary without slots.
            let none = !self.record.borrow().caches.contains_key(&self.number);
            if none {
                self.redirect = parse_redirect(text).map(|(server, _)| server);
                self.connection.close(out);
            }
            return;
        }
        let server = self.connection.server();
        let mut record = self.record.borrow_mut();
        let cache = record.caches.entry(self.number).or_default();
        cache.server = server;
        cache.values.insert(counter, show(value));
    }

    fn invalidate(&mut self, parts: &[Value]) {
        let mut record = self.record.borrow_mut();
        let Some(cache) = record.caches.get_mut(&self.number) else { return };
        let before = cache.values.len();
        match &parts[1] {
            Value::Array(keys) => cache.values.retain(|(client, tag), _| {
                let key = key(*client, *tag);
                !keys.iter().any(|changed| changed.as_bytes() == Some(key.as_bytes()))
            }),
            _ => cache.values.clear(),
        }
        record.tally.invalidated += (before - cache.values.len()) as u64;
    }
}

impl Machine for CachingClient {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        if matches!(event, Event::Wake) && now.mono >= self.next {
            return self.wake(now, out);
        }
        match self.connection.handle_event(&event, out) {
            Some(ConnectionEvent::Up) => {
                self.connection.send(now, "HELLO 3", out);
                self.connection.send(now, "CLIENT TRACKING ON", out);
            }
            Some(ConnectionEvent::Down) => self.forget(),
            Some(ConnectionEvent::Received(values)) => {
                for value in &values {
                    self.on_reply(value, out);
                }
            }
            None => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.next)
    }
}
