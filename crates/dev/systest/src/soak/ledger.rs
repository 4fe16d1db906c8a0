//! A client with a mixed write load and a model of the data that must survive a crash.
//!
//! Steps execute in order, so the dataset must match a prefix of them that includes all
//! acknowledged steps. Each step must be atomic.

use super::compare::{self, Content, DATABASES, check_equal};
use super::rng::Rng;
use anyhow::{Context, Result, ensure};
use std::collections::VecDeque;
use testkit::connection::{Address, Connection, text};
use testkit::{Server, in_parallel, with_load};
use wire::value::Value;

/// So many steps are sent at once, at the most.
const DEPTH: usize = 24;
/// A value that is written in several parts.
const LARGE: usize = 100_000;

/// See the module's documentation.
pub(super) struct Ledger {
    name: String,
    rng: Rng,
    /// No two values are alike.
    number: u64,
    /// What the acknowledged steps have made: only the elements of each value.
    data: Content,
    /// Sent, and not answered yet.
    sent: VecDeque<Step>,
    /// Writes that were acknowledged.
    pub(super) acknowledged: u64,
    /// Steps that were not, and were found all the same.
    pub(super) unanswered: u64,
}

/// An atomic change: one command or a transaction.
struct Step(Vec<Change>);

struct Change {
    db: u64,
    key: String,
    act: Act,
}

enum Act {
    Count,
    Set(String),
    Push(String),
    Field(String, String),
    Delete,
}

impl Ledger {
    /// So many clients, each with keys of its own.
    pub(super) fn several(count: usize, rng: &mut Rng) -> Vec<Self> {
        let ledger = |writer| {
            let (name, data, sent) = (format!("w{writer}"), Content::new(), VecDeque::new());
            Ledger { name, rng: rng.fork(), number: 0, data, sent, acknowledged: 0, unanswered: 0 }
        };
        (0..count).map(ledger).collect()
    }

    /// Writes until the connection closes or a write is rejected, and returns the error reply.
    fn write(&mut self, at: Address) -> Result<Option<String>> {
        let Ok(mut connection) = Connection::open(at) else { return Ok(None) };
        loop {
            let steps: Vec<Step> = (0..=self.rng.below(DEPTH)).map(|_| self.draw()).collect();
            let lines: Vec<String> = steps.iter().flat_map(Step::lines).collect();
            self.sent.extend(steps);
            if connection.send(&lines).is_err() {
                return Ok(None);
            }
            let mut refused = None;
            while let Some(step) = self.sent.front() {
                let replies = step.lines().into_iter().map(|_| connection.reply());
                let Ok(replies) = replies.collect::<Result<Vec<_>>>() else { return Ok(None) };
                if let Some(error) = replies.iter().find(|reply| matches!(reply, Value::Error(_))) {
                    refused.get_or_insert_with(|| text(error));
                } else {
                    step.apply(&mut self.data)?;
                    self.acknowledged += step.0.len() as u64;
                }
                self.sent.pop_front();
            }
            if refused.is_some() {
                return Ok(refused);
            }
        }
    }

    /// Verifies and removes this client's keys from `found`, and updates the model to match.
    fn settle(&mut self, found: &mut Content) -> Result<()> {
        let ours = format!("{}:", self.name);
        let others = found.extract_if(.., |(_, key), _| key.starts_with(&ours));
        let found: Content = others.collect();
        let difference = check_equal(&self.data, &found);
        while self.data != found {
            let Some(step) = self.sent.pop_front() else {
                return difference.context("after the last acknowledged write");
            };
            step.apply(&mut self.data)?;
            self.unanswered += 1;
        }
        self.sent.clear();
        Ok(())
    }

    fn draw(&mut self) -> Step {
        let changes = if self.rng.below(6) == 0 { 2 + self.rng.below(4) } else { 1 };
        Step((0..changes).map(|_| self.change()).collect())
    }

    fn change(&mut self) -> Change {
        self.number += 1;
        let (rng, number) = (&mut self.rng, self.number);
        let (kind, keys, act) = match rng.below(16) {
            0..5 => ('c', 20, Act::Count),
            5..9 => {
                let len = if rng.below(1500) == 0 { LARGE } else { rng.below(120) };
                ('t', 150, Act::Set("0".repeat(len) + &number.to_string()))
            }
            9..12 => ('l', 5, Act::Push(number.to_string())),
            12..15 => ('h', 5, Act::Field(rng.below(30).to_string(), number.to_string())),
            _ => (['c', 't', 'l', 'h'][rng.below(4)], 20, Act::Delete),
        };
        let key = format!("{}:{kind}{}", self.name, rng.below(keys));
        Change { db: rng.below(DATABASES as usize) as u64, key, act }
    }
}

impl Step {
    fn lines(&self) -> Vec<String> {
        let changes =
            self.0.iter().flat_map(|change| [format!("SELECT {}", change.db), change.line()]);
        match self.0.len() {
            1 => changes.collect(),
            _ => ["MULTI".into()].into_iter().chain(changes).chain(["EXEC".into()]).collect(),
        }
    }

    fn apply(&self, data: &mut Content) -> Result<()> {
        self.0.iter().try_for_each(|change| change.apply(data))
    }
}

impl Change {
    fn line(&self) -> String {
        let key = &self.key;
        match &self.act {
            Act::Count => format!("INCR {key}"),
            Act::Set(text) => format!("SET {key} {text}"),
            Act::Push(element) => format!("RPUSH {key} {element}"),
            Act::Field(field, value) => format!("HSET {key} {field} {value}"),
            Act::Delete => format!("DEL {key}"),
        }
    }

    fn apply(&self, data: &mut Content) -> Result<()> {
        let at = (self.db, self.key.clone());
        let value = data.entry(at.clone()).or_default();
        match &self.act {
            Act::Count => {
                let count: u64 = value.first().map_or(Ok(0), |count| count.parse())?;
                *value = vec![(count + 1).to_string()];
            }
            Act::Set(text) => *value = vec![text.clone()],
            Act::Push(element) => value.push(element.clone()),
            Act::Field(field, new) => {
                value.retain(|pair| pair.split(' ').next() != Some(field));
                value.push(format!("{field} {new}"));
                value.sort();
            }
            Act::Delete => drop(data.remove(&at)),
        }
        Ok(())
    }
}

/// Writes from all clients while an action runs, and returns the first error reply.
pub(super) fn write_all(
    ledgers: &mut [Ledger],
    at: Address,
    meanwhile: impl FnOnce() -> Result<()>,
) -> Result<Option<String>> {
    let write = |_: &_| in_parallel(ledgers, |ledger| ledger.write(at));
    let (refusals, ()) = with_load(write, meanwhile)?;
    Ok(refusals.into_iter().flatten().next())
}

/// Writes from all clients while an action runs, and then kills the server. No write may be
/// rejected.
pub(super) fn write_and_kill(
    ledgers: &mut [Ledger],
    server: &mut Server,
    meanwhile: impl FnOnce(&Server) -> Result<()>,
) -> Result<()> {
    let refused = write_all(ledgers, server.address(), || {
        let result = meanwhile(server);
        server.process.kill();
        result
    })?;
    ensure!(refused.is_none(), "a write was refused: {refused:?}");
    Ok(())
}

/// Compares what a server has with what it must have.
pub(super) fn settle_all(ledgers: &mut [Ledger], at: Address) -> Result<()> {
    let mut found = compare::content(&mut Connection::open(at)?)?;
    for parts in found.values_mut() {
        // The model has no types and no expiry times.
        *parts = parts[1..parts.len() - 1].to_vec();
    }
    ledgers.iter_mut().try_for_each(|ledger| ledger.settle(&mut found))?;
    ensure!(found.is_empty(), "there are keys that nobody wrote: {:?}", found.keys());
    Ok(())
}
