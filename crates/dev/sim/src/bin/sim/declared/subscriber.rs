//! A subscriber behind the proxy that stays up, which must get each number once and in order.

use super::pods::PROXY_PORT;
use crate::client::{Client, Connection};
use crate::deployment::Outcome;
use machine::Span;
use sim::local_client::show;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::rc::Rc;
use wire::value::Value;

/// How long a cluster's proxy may take to learn of the failover that has caused a gap.
const DISCONNECT_TIME: Span = Span::secs(2);

/// The numbers on the channel `news`.
#[derive(Default)]
pub(super) struct News {
    pub(super) published: u64,
    pub(super) received: u64,
    /// No server that has lost its message history by a restart can become the primary now.
    pub(super) must_continue: bool,
    violation: Option<String>,
}

impl News {
    /// Invariant: a subscriber that stays connected misses no message, and gets none twice.
    pub(super) fn check(&self) -> Outcome<()> {
        self.violation.clone().map_or(Ok(()), Err)
    }
}

/// Subscribes to the channel, and to a pattern that matches it.
#[derive(Clone, Default)]
pub(super) struct NewsSubscriber {
    news: Rc<RefCell<News>>,
    is_resp3: bool,
    /// A cluster's proxy may notice a gap only afterwards, and then disconnects the subscriber.
    is_cluster: bool,
    /// The time by which it has to do that.
    disconnect_due: Option<u64>,
    /// The numbers on this connection, for the channel and for the pattern.
    seen: [BTreeSet<u64>; 2],
    /// The last number on this connection for the channel, and for the pattern.
    last: [Option<u64>; 2],
}

impl NewsSubscriber {
    pub(super) fn new(news: &Rc<RefCell<News>>, is_resp3: bool, is_cluster: bool) -> Self {
        NewsSubscriber { news: Rc::clone(news), is_resp3, is_cluster, ..Self::default() }
    }

    fn report(&self, what: &str) {
        let text = format!("the subscriber {what} after {:?}", self.last);
        self.news.borrow_mut().violation.get_or_insert(text);
    }
}

impl Client for NewsSubscriber {
    fn on_wake(&mut self, conn: &mut Connection<'_>) {
        if self.disconnect_due.is_some_and(|due| conn.now > due) {
            self.report("stays connected although it has missed a message");
        }
        if conn.is_down() && self.news.borrow().published > 0 {
            conn.connect_to((Ipv4Addr::LOCALHOST, PROXY_PORT).into());
        } else if self.last[1].is_some() {
            let line =
                conn.rng.pick(&["PING", "SUBSCRIBE a b", "UNSUBSCRIBE a", "PUNSUBSCRIBE c*"]);
            conn.send(line);
        }
        conn.rest(Span::millis(500));
    }

    fn on_connect(&mut self, conn: &mut Connection<'_>) {
        self.last = [None; 2];
        self.seen = Default::default();
        if self.is_resp3 {
            // It has a reply log too.
            conn.send("HELLO 3");
            conn.send("INCR subscriptions");
        }
        conn.send("SUBSCRIBE news");
        conn.send("PSUBSCRIBE n*");
    }

    fn on_disconnect(&mut self, _: &mut Connection<'_>) {
        self.disconnect_due = None;
        if self.news.borrow().must_continue {
            self.report("is disconnected");
        }
    }

    fn on_reply(&mut self, reply: &Value, conn: &mut Connection<'_>) {
        let (Value::Array(words) | Value::Push(words)) = reply else {
            if matches!(reply, Value::Error(_)) {
                self.on_disconnect(conn);
                conn.close();
            }
            return;
        };
        let kinds = ["message", "pmessage"];
        let Some(kind) = kinds.iter().position(|kind| *kind == show(&words[0])) else { return };
        let number = words.last().and_then(|word| show(word).parse().ok()).unwrap_or(0);
        let is_out_of_order = self.last[kind].is_some_and(|last| number != last + 1);
        if !self.seen[kind].insert(number) || is_out_of_order && !self.is_cluster {
            self.report(&format!("gets the {} {number}", kinds[kind]));
        } else if is_out_of_order {
            self.disconnect_due.get_or_insert(conn.now + DISCONNECT_TIME.0);
        }
        self.last[kind] = Some(number);
        if kind == 1 {
            self.news.borrow_mut().received = number;
        }
        if self.is_resp3 && conn.rng.one_in(8) {
            conn.send("INCR messages");
        }
    }
}
