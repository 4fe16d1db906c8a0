//! A publisher that sends batches of messages to changing servers.

use super::PLAIN;
use super::line::{Line, News};
use super::record::{Channel, Record};
use crate::raiser::{TAGS, sent_to};
use machine::{Event, Instant, Machine, Now, Out, Span};
use sim::Chance;
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// The longest rest between two lots of messages.
const REST: Span = Span::millis(60);

/// A client that publishes to random plain and shard channels.
pub(super) struct Speaker {
    servers: usize,
    /// The number of its connection.
    voice: usize,
    /// The server and channel of a redirected publish.
    sent: Option<(usize, Channel)>,
    /// The channels of publishes that await a reply.
    unanswered: Vec<Channel>,
    chance: Chance,
    record: Rc<RefCell<Record>>,
    line: Line,
    next: Instant,
}

impl Speaker {
    pub(super) fn new(servers: usize, chance: &mut Chance, record: &Rc<RefCell<Record>>) -> Self {
        Speaker {
            servers,
            voice: 0,
            sent: None,
            unanswered: Vec::new(),
            chance: Chance::new(chance.draw()),
            record: Rc::clone(record),
            line: Line::new(),
            next: Instant(0),
        }
    }

    fn wake(&mut self, now: Now, out: &mut Out) {
        self.next = now.mono + Span(self.chance.between(1, REST.0));
        if self.record.borrow().closing {
            return;
        }
        let leaves = !self.line.is_busy() && (self.sent.is_some() || self.chance.one_in(20));
        if self.line.is_late(now) || leaves {
            self.line.hang_up(out);
        }
        if self.line.is_down() {
            let drawn = self.chance.between(0, self.servers as u64) as usize;
            let server = self.sent.map_or(drawn, |(server, _)| server);
            return self.line.call(now, server, out);
        }
        if !self.line.is_busy() {
            for _ in 0..self.chance.between(1, 5) {
                let sharded = !self.chance.one_in(3);
                let most = if sharded { TAGS } else { PLAIN };
                let tag = self.chance.between(0, most as u64) as usize;
                self.say(now, Channel { sharded, tag }, out);
            }
        }
    }

    fn say(&mut self, now: Now, channel: Channel, out: &mut Out) {
        let text = self.record.borrow_mut().say(self.voice, channel, now.mono.0);
        self.unanswered.push(channel);
        self.line.ask(now, &format!("{} {text}", channel.command("PUBLISH")), out);
    }

    fn answered(&mut self, value: &Value) {
        self.line.answered();
        let channel = self.unanswered.remove(0);
        if let Value::Error(text) = value {
            self.sent = sent_to(text).map(|(server, _)| (server, channel));
        }
    }
}

impl Machine for Speaker {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        if matches!(event, Event::Wake) && now.mono >= self.next {
            return self.wake(now, out);
        }
        match self.line.take(&event, out) {
            Some(News::Up) => {
                self.voice = self.record.borrow_mut().voice();
                self.unanswered.clear();
                if let Some((_, channel)) = self.sent.take() {
                    self.say(now, channel, out);
                }
            }
            Some(News::Down) => self.sent = None,
            Some(News::Came(values)) => values.iter().for_each(|value| self.answered(value)),
            None => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.next)
    }
}
