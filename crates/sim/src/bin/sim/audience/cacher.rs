//! A client that caches counters with CLIENT TRACKING, until invalidation or disconnection.

use super::line::{Line, News};
use super::record::Record;
use crate::raiser::{TAGS, key, sent_to};
use machine::{Event, Instant, Machine, Now, Out, Span};
use sim::Chance;
use sim::desk::show;
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// The longest rest between two requests.
const REST: Span = Span::millis(30);

/// A client with a tracked cache of counter values.
pub(super) struct Cacher {
    number: usize,
    servers: usize,
    /// Number of clients that increment counters.
    raisers: usize,
    /// The target of the last redirect.
    sent: Option<usize>,
    /// The counter it has asked for.
    asked: Option<(usize, usize)>,
    chance: Chance,
    record: Rc<RefCell<Record>>,
    line: Line,
    next: Instant,
}

impl Cacher {
    pub(super) fn new(
        number: usize,
        (servers, raisers): (usize, usize),
        chance: &mut Chance,
        record: &Rc<RefCell<Record>>,
    ) -> Self {
        Cacher {
            number,
            servers,
            raisers,
            sent: None,
            asked: None,
            chance: Chance::new(chance.draw()),
            record: Rc::clone(record),
            line: Line::new(),
            next: Instant(0),
        }
    }

    fn wake(&mut self, now: Now, out: &mut Out) {
        self.next = now.mono + Span(self.chance.between(1, REST.0));
        let stays = self.record.borrow().closing;
        // Switch servers only rarely: the values cached from this one are still valid.
        let leaves = !stays && !self.line.is_busy() && self.chance.one_in(200);
        if self.line.is_late(now) || leaves {
            self.line.hang_up(out);
            self.forget();
        }
        if self.line.is_down() {
            let drawn = self.chance.between(0, self.servers as u64) as usize;
            let server = self.sent.take().unwrap_or(drawn);
            return self.line.call(now, server, out);
        }
        if self.line.is_busy() {
            return;
        }
        let client = self.chance.between(0, self.raisers as u64) as usize;
        let counter = (client, self.chance.between(0, TAGS as u64) as usize);
        let record = self.record.borrow();
        let cached =
            record.caches.get(&self.number).is_some_and(|c| c.values.contains_key(&counter));
        drop(record);
        if cached {
            return self.line.ask(now, "PING", out);
        }
        self.asked = Some(counter);
        self.line.ask(now, &format!("GET {}", key(counter.0, counter.1)), out);
    }

    fn forget(&mut self) {
        self.asked = None;
        self.record.borrow_mut().caches.remove(&self.number);
    }

    fn came(&mut self, value: &Value, out: &mut Out) {
        if let Value::Push(parts) = value {
            return self.invalidate(parts);
        }
        self.line.answered();
        let Some(counter) = self.asked.take() else { return };
        if let Value::Error(text) = value {
            // Nothing is cached yet, so this may be a replica or a primary without slots.
            let none = !self.record.borrow().caches.contains_key(&self.number);
            if none {
                self.sent = sent_to(text).map(|(server, _)| server);
                self.line.hang_up(out);
            }
            return;
        }
        let server = self.line.server();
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

impl Machine for Cacher {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        if matches!(event, Event::Wake) && now.mono >= self.next {
            return self.wake(now, out);
        }
        match self.line.take(&event, out) {
            Some(News::Up) => {
                self.line.ask(now, "HELLO 3", out);
                self.line.ask(now, "CLIENT TRACKING ON", out);
            }
            Some(News::Down) => self.forget(),
            Some(News::Came(values)) => values.iter().for_each(|value| self.came(value, out)),
            None => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.next)
    }
}
