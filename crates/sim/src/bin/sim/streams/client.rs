//! A cluster client that sends a [`Role`]'s requests to the owner of its stream.

use super::role::Role;
use crate::audience::{Line, News};
use crate::raiser::{Journal, sent_to};
use machine::{Event, Instant, Machine, Now, Out, Span};
use sim::Chance;
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// The longest rest between two requests; producers rest longer, so that readers mostly wait.
const REST: Span = Span::millis(30);
const PRODUCERS_REST: Span = Span::millis(150);
/// Errors that are expected during faults.
const PASSING: [&str; 5] = ["CLUSTERDOWN", "LOADING", "MISCONF", "TRYAGAIN", "UNBLOCKED"];

/// The connection and redirect state of one stream client.
pub(super) struct Client {
    role: Role,
    servers: usize,
    /// Where it was sent, and whether by ASK.
    sent: Option<(usize, bool)>,
    /// Its next request follows an ASK.
    asking: bool,
    /// It has asked for something that blocks.
    blocked: bool,
    chance: Chance,
    journal: Rc<RefCell<Journal>>,
    line: Line,
    next: Instant,
}

impl Client {
    pub(super) fn new(
        role: Role,
        servers: usize,
        chance: &mut Chance,
        journal: &Rc<RefCell<Journal>>,
    ) -> Self {
        Client {
            role,
            servers,
            sent: None,
            asking: false,
            blocked: false,
            chance: Chance::new(chance.draw()),
            journal: Rc::clone(journal),
            line: Line::new(),
            next: Instant(0),
        }
    }

    fn wake(&mut self, now: Now, out: &mut Out) {
        let rest = if self.role.produces() { PRODUCERS_REST } else { REST };
        self.next = now.mono + Span(self.chance.between(1, rest.0));
        if self.blocked || self.role.produces() && self.journal.borrow().hush {
            return;
        }
        if self.line.is_down() || self.line.is_late(now) {
            let drawn = self.chance.between(0, self.servers as u64) as usize;
            let (server, asking) = self.sent.take().unwrap_or((drawn, false));
            self.asking = asking;
            self.line.call(now, server, out);
        } else if !self.line.is_busy() {
            self.ask(now, out);
        }
    }

    fn ask(&mut self, now: Now, out: &mut Out) {
        if std::mem::take(&mut self.asking) {
            self.line.ask(now, "ASKING", out);
        }
        self.line.ask(now, &self.role.request(), out);
        self.blocked = self.role.blocks();
    }

    fn came(&mut self, reply: &Value, out: &mut Out) {
        self.line.answered();
        if self.line.is_busy() {
            // The answer to ASKING.
            return;
        }
        self.blocked = false;
        if let Value::Error(text) = reply {
            self.sent = sent_to(text);
            if self.sent.is_some() || PASSING.iter().any(|code| text.starts_with(code.as_bytes())) {
                return self.line.hang_up(out);
            }
        }
        if let Err(why) = self.role.answered(reply, &mut self.chance) {
            let complaint = format!("{} at {}: {why}", self.role.request(), self.line.server());
            self.journal.borrow_mut().complaint.get_or_insert(complaint);
        }
    }
}

impl Machine for Client {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        if matches!(event, Event::Wake) && now.mono >= self.next {
            self.wake(now, out);
        }
        match self.line.take(&event, out) {
            Some(News::Up) => self.ask(now, out),
            Some(News::Down) => self.blocked = false,
            Some(News::Came(replies)) => replies.iter().for_each(|reply| self.came(reply, out)),
            None => {}
        }
        self.role.blocked_at(self.blocked.then_some(self.line.server()));
    }

    fn deadline(&self) -> Option<Instant> {
        (!self.blocked).then_some(self.next)
    }
}
