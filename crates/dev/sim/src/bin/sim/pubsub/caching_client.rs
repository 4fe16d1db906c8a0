//! A client that caches counters with CLIENT TRACKING, until invalidation or disconnection.

use super::record::PubSubRecord;
use crate::client::{Client, Connection};
use crate::counter_client::{TAGS, key, parse_redirect};
use crate::deployment::Deployment;
use machine::Span;
use sim::local_client::show;
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// The longest rest between two requests.
const REST: Span = Span::millis(30);

/// A client with a tracked cache of counter values.
#[derive(Default)]
pub(super) struct CachingClient {
    number: usize,
    servers: usize,
    /// Number of clients that increment counters.
    counter_clients: usize,
    /// The target of the last redirect.
    redirect: Option<usize>,
    /// The counter it has asked for.
    asked: Option<(usize, usize)>,
    record: Rc<RefCell<PubSubRecord>>,
}

impl CachingClient {
    pub(super) fn new(number: usize, d: &Deployment, record: &Rc<RefCell<PubSubRecord>>) -> Self {
        let (servers, counter_clients) = (d.servers.len(), d.clients.len());
        let record = Rc::clone(record);
        CachingClient { number, servers, counter_clients, record, ..Self::default() }
    }

    fn forget(&mut self) {
        self.asked = None;
        self.record.borrow_mut().caches.remove(&self.number);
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

impl Client for CachingClient {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        conn.rest(REST);
        let stays = self.record.borrow().closing;
        // Switch servers only rarely: the values cached from this one are still valid.
        let leaves = !stays && !conn.is_busy() && conn.rng.one_in(200);
        if conn.is_timed_out() || leaves {
            conn.close();
            self.forget();
        }
        if conn.is_down() {
            let drawn = conn.rng.below(self.servers);
            let server = self.redirect.take().unwrap_or(drawn);
            return conn.connect(server);
        }
        if conn.is_busy() {
            return;
        }
        let client = conn.rng.below(self.counter_clients);
        let counter = (client, conn.rng.below(TAGS));
        let record = self.record.borrow();
        let cached =
            record.caches.get(&self.number).is_some_and(|c| c.values.contains_key(&counter));
        drop(record);
        if cached {
            return conn.send("PING");
        }
        self.asked = Some(counter);
        conn.send(&format!("GET {}", key(counter.0, counter.1)));
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        conn.send("HELLO 3");
        conn.send("CLIENT TRACKING ON");
    }

    fn on_disconnect(&mut self, _: &mut Connection<'_>) {
        self.forget();
    }

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        if let Value::Push(parts) = reply {
            return self.invalidate(parts);
        }
        conn.answered();
        let Some(counter) = self.asked.take() else { return };
        if let Value::Error(text) = reply {
            // Nothing is cached yet, so this may be a replica or a primary without slots.
            let none = !self.record.borrow().caches.contains_key(&self.number);
            if none {
                self.redirect = parse_redirect(text).map(|(server, _)| server);
                conn.close();
            }
            return;
        }
        let server = conn.server();
        let mut record = self.record.borrow_mut();
        let cache = record.caches.entry(self.number).or_default();
        cache.server = server;
        cache.values.insert(counter, show(reply));
    }
}
