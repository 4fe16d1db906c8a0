//! A publisher that sends batches of messages to changing servers.

use super::PLAIN_CHANNELS;
use super::connection::{Connection, ConnectionEvent};
use super::record::{Channel, PubSubRecord};
use crate::counter_client::{TAGS, parse_redirect};
use machine::{Event, Instant, Machine, Now, Out, Span};
use sim::SimRng;
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// The longest rest between two lots of messages.
const REST: Span = Span::millis(60);

/// A client that publishes to random plain and shard channels.
pub(super) struct Publisher {
    servers: usize,
    /// The number of its connection.
    voice: usize,
    /// The server and channel of a redirected publish.
    redirect: Option<(usize, Channel)>,
    /// The channels of publishes that await a reply.
    unanswered: Vec<Channel>,
    rng: SimRng,
    record: Rc<RefCell<PubSubRecord>>,
    connection: Connection,
    next: Instant,
}

impl Publisher {
    pub(super) fn new(
        servers: usize,
        random: &mut SimRng,
        record: &Rc<RefCell<PubSubRecord>>,
    ) -> Self {
        Publisher {
            servers,
            voice: 0,
            redirect: None,
            unanswered: Vec::new(),
            rng: SimRng::new(random.next_u64()),
            record: Rc::clone(record),
            connection: Connection::new(),
            next: Instant(0),
        }
    }

    fn wake(&mut self, now: Now, out: &mut Out) {
        self.next = now.mono + Span(self.rng.between(1, REST.0));
        if self.record.borrow().closing {
            return;
        }
        let leaves = !self.connection.is_busy() && (self.redirect.is_some() || self.rng.one_in(20));
        if self.connection.is_timed_out(now) || leaves {
            self.connection.close(out);
        }
        if self.connection.is_down() {
            let drawn = self.rng.between(0, self.servers as u64) as usize;
            let server = self.redirect.map_or(drawn, |(server, _)| server);
            return self.connection.connect(now, server, out);
        }
        if !self.connection.is_busy() {
            for _ in 0..self.rng.between(1, 5) {
                let sharded = !self.rng.one_in(3);
                let most = if sharded { TAGS } else { PLAIN_CHANNELS };
                let tag = self.rng.between(0, most as u64) as usize;
                self.publish(now, Channel { sharded, tag }, out);
            }
        }
    }

    fn publish(&mut self, now: Now, channel: Channel, out: &mut Out) {
        let text = self.record.borrow_mut().record_publish(self.voice, channel, now.mono.0);
        self.unanswered.push(channel);
        self.connection.send(now, &format!("{} {text}", channel.command("PUBLISH")), out);
    }

    fn answered(&mut self, value: &Value) {
        self.connection.answered();
        let channel = self.unanswered.remove(0);
        if let Value::Error(text) = value {
            self.redirect = parse_redirect(text).map(|(server, _)| (server, channel));
        }
    }
}

impl Machine for Publisher {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        if matches!(event, Event::Wake) && now.mono >= self.next {
            return self.wake(now, out);
        }
        match self.connection.handle_event(&event, out) {
            Some(ConnectionEvent::Up) => {
                self.voice = self.record.borrow_mut().add_publisher();
                self.unanswered.clear();
                if let Some((_, channel)) = self.redirect.take() {
                    self.publish(now, channel, out);
                }
            }
            Some(ConnectionEvent::Down) => self.redirect = None,
            Some(ConnectionEvent::Received(values)) => {
                for value in &values {
                    self.answered(value);
                }
            }
            None => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.next)
    }
}
