//! The request sequence of a stream producer, reader or consumer, and the checks on its replies.

use super::{Id, StreamRecord, id, ids, items, key};
use crate::deployment::Outcome;
use sim::SimRng;
use sim::local_client::show;
use std::cell::RefCell;
use std::rc::Rc;
use wire::value::Value;

/// About so many entries are kept: more than a reader falls behind where nothing may be lost.
const KEPT: usize = 200;
/// What has been pending for so long is taken from its consumer.
const IDLE_MS: u64 = 500;

/// The request that is retried until it gets a reply. Consumer steps carry the group.
#[derive(Clone, Copy)]
pub(super) enum Step {
    Add,
    Read,
    Create(&'static str),
    Take(&'static str),
    Claim(&'static str),
    Acknowledge(&'static str),
}

/// The protocol state of one stream client.
pub(super) struct Role {
    key: String,
    number: usize,
    step: Step,
    /// What a consumer got last.
    held: Vec<Id>,
    record: Rc<RefCell<StreamRecord>>,
}

impl Role {
    pub(super) fn new(
        step: Step,
        stream: usize,
        number: usize,
        record: Rc<RefCell<StreamRecord>>,
    ) -> Self {
        Role { key: key(stream), number, step, held: Vec::new(), record }
    }

    pub(super) fn produces(&self) -> bool {
        matches!(self.step, Step::Add)
    }

    /// Whether the answer may take for ever: a timeout would hide a reader that was forgotten.
    pub(super) fn blocks(&self) -> bool {
        matches!(self.step, Step::Read | Step::Take(_))
    }

    /// Tells the checkers where it is blocked.
    pub(super) fn blocked_at(&self, server: Option<usize>) {
        if !self.produces() {
            self.record.borrow_mut().blocked.insert(self.number, server);
        }
    }

    pub(super) fn request(&self) -> String {
        let Role { key, number, .. } = self;
        let record = self.record.borrow();
        match self.step {
            Step::Add => format!("XADD {key} MAXLEN ~ {KEPT} * n {}", record.deliveries.count),
            Step::Read => {
                format!("XREAD COUNT 20 BLOCK 0 STREAMS {key} {}", record.deliveries.last_read())
            }
            Step::Create(group) => format!("XGROUP CREATE {key} {group} 0 MKSTREAM"),
            Step::Take(group) => {
                format!("XREADGROUP GROUP {group} c{number} COUNT 20 BLOCK 0 STREAMS {key} >")
            }
            Step::Claim(group) => format!("XAUTOCLAIM {key} {group} c{number} {IDLE_MS} 0 COUNT 5"),
            Step::Acknowledge(group) => {
                let held: Vec<String> = self.held.iter().map(Id::to_string).collect();
                format!("XACK {key} {group} {}", held.join(" "))
            }
        }
    }

    pub(super) fn answered(&mut self, reply: &Value, rng: &mut SimRng) -> Outcome<()> {
        if matches!(reply, Value::Error(_)) {
            return self.refused(&show(reply));
        }
        let deliveries = &mut self.record.borrow_mut().deliveries;
        let read = || ids(&items(&items(reply)[0])[1]);
        match self.step {
            Step::Add => deliveries.added(id(reply)),
            Step::Read => deliveries.read(&read())?,
            Step::Take(group) => {
                self.held = read();
                deliveries.taken(group, &self.held)?;
                // Some stay pending, for whoever claims them.
                let forgets = rng.one_in(5);
                self.step = if forgets { Step::Claim(group) } else { Step::Acknowledge(group) };
            }
            Step::Claim(group) => {
                self.held = ids(&items(reply)[1]);
                let leaves = self.held.is_empty() || rng.one_in(3);
                self.step = if leaves { Step::Take(group) } else { Step::Acknowledge(group) };
            }
            Step::Create(group) | Step::Acknowledge(group) => self.step = Step::Take(group),
        }
        Ok(())
    }

    fn refused(&mut self, text: &str) -> Outcome<()> {
        match (text.split(' ').next().unwrap_or_default(), self.step) {
            ("-BUSYGROUP", Step::Create(group)) => self.step = Step::Take(group),
            ("-NOGROUP", Step::Take(group) | Step::Claim(group)) => {
                self.record.borrow().deliveries.missed(group)?;
                self.step = Step::Create(group);
            }
            _ => return Err(format!("it is answered {text}")),
        }
        Ok(())
    }
}
