//! A publisher that sends batches of messages to changing servers.

use super::PLAIN_CHANNELS;
use super::record::{Channel, PubSubRecord};
use crate::client::{Client, Connection};
use crate::counter_client::{TAGS, parse_redirect};
use machine::Span;
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// The longest rest between two lots of messages.
const REST: Span = Span::millis(60);

/// A client that publishes to random plain and shard channels.
#[derive(Default)]
pub(super) struct Publisher {
    servers: usize,
    /// The number of its connection.
    number: usize,
    /// The server and channel of a redirected publish.
    redirect: Option<(usize, Channel)>,
    /// The channels of publishes that await a reply.
    unanswered: Vec<Channel>,
    record: Rc<RefCell<PubSubRecord>>,
}

impl Publisher {
    pub(super) fn new(servers: usize, record: &Rc<RefCell<PubSubRecord>>) -> Self {
        Publisher { servers, record: Rc::clone(record), ..Self::default() }
    }

    fn publish(&mut self, channel: Channel, conn: &mut Connection<'_>) {
        let text = self.record.borrow_mut().record_publish(self.number, channel, conn.now);
        self.unanswered.push(channel);
        conn.send(&format!("{} {text}", channel.command("PUBLISH")));
    }
}

impl Client for Publisher {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        conn.rest(REST);
        if self.record.borrow().closing {
            return;
        }
        let leaves = !conn.is_busy() && (self.redirect.is_some() || conn.rng.one_in(20));
        if conn.is_timed_out() || leaves {
            conn.close();
        }
        if conn.is_down() {
            let drawn = conn.rng.below(self.servers);
            let server = self.redirect.map_or(drawn, |(server, _)| server);
            return conn.connect(server);
        }
        if !conn.is_busy() {
            for _ in 0..conn.rng.between(1, 5) {
                let sharded = !conn.rng.one_in(3);
                let most = if sharded { TAGS } else { PLAIN_CHANNELS };
                let tag = conn.rng.below(most);
                self.publish(Channel { sharded, tag }, conn);
            }
        }
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        self.number = self.record.borrow_mut().add_publisher();
        self.unanswered.clear();
        if let Some((_, channel)) = self.redirect.take() {
            self.publish(channel, conn);
        }
    }

    fn on_disconnect(&mut self, _: &mut Connection<'_>) {
        self.redirect = None;
    }

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        conn.answered();
        let channel = self.unanswered.remove(0);
        if let Value::Error(text) = reply {
            self.redirect = parse_redirect(text).map(|(server, _)| (server, channel));
        }
    }
}
