//! Invariant: in lossless mode, reads and writes on all servers are linearizable.
//!
//! The values of a counter give the order of its operations, so no search is needed. A history is
//! linearizable exactly if no two increments return the same value, that order agrees with real
//! time, and increments of unknown outcome can account for the values that no increment returned.

use crate::counter_client::TAGS;
use crate::deployment::Outcome;
use std::fmt;
use std::ops::Range;

/// A set of counters, as one bit for each tag.
pub(crate) type Tags = u16;

/// The operations on the shared counters.
#[derive(Default)]
pub(crate) struct History {
    /// In the order in which they were sent.
    operations: Vec<Operation>,
    /// For each counter, the periods in which it is guaranteed. Each has a history of its own.
    periods: [Vec<Range<u64>>; TAGS],
}

#[derive(Clone, Copy)]
struct Operation {
    tag: usize,
    is_write: bool,
    server: usize,
    sent: u64,
    reply: Reply,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reply {
    /// The operation may take effect at any later time, or never.
    Missing,
    /// The operation was not executed.
    Error,
    Value {
        value: i64,
        at: u64,
    },
}

/// An operation that returned a value.
#[derive(Clone, Copy)]
struct Answered {
    operation: Operation,
    value: i64,
    at: u64,
}

impl History {
    /// Records an INCR or GET, and returns its number.
    pub(crate) fn on_request(
        &mut self,
        tag: usize,
        is_write: bool,
        server: usize,
        sent: u64,
    ) -> usize {
        self.operations.push(Operation { tag, is_write, server, sent, reply: Reply::Missing });
        self.operations.len() - 1
    }

    pub(crate) fn on_value(&mut self, operation: usize, value: i64, at: u64) {
        self.operations[operation].reply = Reply::Value { value, at };
    }

    pub(crate) fn on_error(&mut self, operation: usize) {
        self.operations[operation].reply = Reply::Error;
    }

    /// Ends the guarantee for these counters, because an operator may discard their writes.
    pub(crate) fn suspend(&mut self, tags: Tags, now: u64) {
        let chosen = self.periods.iter_mut().enumerate().filter(|(tag, _)| tags >> tag & 1 == 1);
        for period in chosen.filter_map(|(_, periods)| periods.last_mut()) {
            period.end = period.end.min(now);
        }
    }

    /// Begins a new history for every counter that is not guaranteed at present.
    pub(crate) fn restart(&mut self, now: u64) {
        for periods in &mut self.periods {
            if periods.last().is_none_or(|period| period.end != u64::MAX) {
                periods.push(now..u64::MAX);
            }
        }
    }

    /// How many operations returned a value.
    pub(crate) fn answered(&self) -> u64 {
        self.operations.iter().filter_map(Operation::answered).count() as u64
    }

    /// Checks all periods, and returns how many answered operations they contain.
    pub(crate) fn check(&self) -> Outcome<u64> {
        let mut checked = 0;
        for (tag, periods) in self.periods.iter().enumerate() {
            let own: Vec<_> =
                self.operations.iter().filter(|operation| operation.tag == tag).copied().collect();
            for period in periods {
                let outcome = check_period(&own, period);
                checked +=
                    outcome.map_err(|why| format!("counter {tag} is not linearizable: {why}"))?;
            }
        }
        Ok(checked)
    }
}

fn check_period(operations: &[Operation], period: &Range<u64>) -> Outcome<u64> {
    let (mut answered, mut uncertain, mut earlier_writes) = (Vec::new(), Vec::new(), 0);
    for operation in operations.iter().filter(|operation| operation.reply != Reply::Error) {
        match operation.answered() {
            Some(entry) if entry.at < period.start => {
                earlier_writes += i64::from(operation.is_write)
            }
            Some(entry) if operation.sent >= period.start && entry.at < period.end => {
                answered.push(entry)
            }
            _ if operation.is_write => uncertain.push(operation.sent),
            _ => {}
        }
    }
    check_real_time_order(&answered)?;
    let lowest = answered.iter().map(Answered::value_before).min().unwrap_or(0);
    check_increments(&answered, lowest.min(earlier_writes), &uncertain)?;
    Ok(answered.len() as u64)
}

/// An operation must see the effect of all that were answered before it was sent.
fn check_real_time_order(by_request: &[Answered]) -> Outcome<()> {
    let mut by_reply = by_request.to_vec();
    by_reply.sort_by_key(|entry| entry.at);
    let mut finished = by_reply.into_iter().peekable();
    let mut highest: Option<Answered> = None;
    for later in by_request {
        while let Some(entry) = finished.next_if(|entry| entry.at < later.operation.sent) {
            highest = highest.filter(|highest| highest.value >= entry.value).or(Some(entry));
        }
        if let Some(earlier) = highest.filter(|earlier| earlier.value > later.value_before()) {
            return Err(format!("{earlier}, and then {later}"));
        }
    }
    Ok(())
}

/// Every value above `initial` needs an increment of its own. `uncertain` are the times at which
/// increments without a reply were sent, in ascending order.
fn check_increments(answered: &[Answered], initial: i64, uncertain: &[u64]) -> Outcome<()> {
    let mut writes: Vec<&Answered> =
        answered.iter().filter(|entry| entry.operation.is_write).collect();
    writes.sort_by_key(|entry| entry.value);
    if let Some(pair) = writes.windows(2).find(|pair| pair[0].value == pair[1].value) {
        return Err(format!("{}, and {}", pair[0], pair[1]));
    }
    for entry in answered {
        let returned = writes.partition_point(|write| write.value <= entry.value);
        let possible =
            initial + (returned + uncertain.partition_point(|sent| *sent <= entry.at)) as i64;
        if entry.value > possible {
            return Err(format!(
                "{entry}, but at most {possible} increments can have preceded that"
            ));
        }
    }
    Ok(())
}

impl Operation {
    fn answered(&self) -> Option<Answered> {
        let Reply::Value { value, at } = self.reply else { return None };
        Some(Answered { operation: *self, value, at })
    }
}

impl Answered {
    fn value_before(&self) -> i64 {
        self.value - i64::from(self.operation.is_write)
    }
}

impl fmt::Display for Answered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Operation { is_write, server, sent, .. } = self.operation;
        let command = if is_write { "INCR" } else { "GET" };
        let (sent, at) = (sent as f64 / 1e9, self.at as f64 / 1e9);
        write!(f, "{command} at server {server} returned {} ({sent:.6} to {at:.6} s)", self.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INCR: bool = true;
    const GET: bool = false;

    fn value(value: i64, at: u64) -> Reply {
        Reply::Value { value, at }
    }

    fn history(operations: &[(bool, u64, Reply)]) -> History {
        let operation =
            |&(is_write, sent, reply)| Operation { tag: 0, is_write, server: 0, sent, reply };
        let operations = operations.iter().map(operation).collect();
        let mut history = History { operations, ..History::default() };
        history.restart(0);
        history
    }

    fn holds(operations: &[(bool, u64, Reply)]) -> bool {
        history(operations).check().is_ok()
    }

    #[test]
    fn only_a_concurrent_read_may_miss_a_write() {
        assert!(holds(&[(INCR, 1, value(1, 5)), (GET, 4, value(0, 9))]));
        assert!(!holds(&[(INCR, 1, value(1, 5)), (GET, 6, value(0, 9))]));
    }

    #[test]
    fn a_value_that_was_read_stays() {
        let write = (INCR, 1, Reply::Missing);
        assert!(holds(&[write, (GET, 2, value(0, 3)), (GET, 4, value(1, 5))]));
        assert!(!holds(&[write, (GET, 2, value(1, 3)), (GET, 4, value(0, 5))]));
    }

    #[test]
    fn concurrent_increments_return_different_values() {
        assert!(holds(&[(INCR, 1, value(2, 5)), (INCR, 2, value(1, 6))]));
        assert!(!holds(&[(INCR, 1, value(1, 5)), (INCR, 2, value(1, 6))]));
    }

    #[test]
    fn an_increment_takes_effect_neither_after_an_error_nor_before_it_is_sent() {
        assert!(holds(&[(INCR, 1, Reply::Missing), (INCR, 2, value(2, 3))]));
        assert!(!holds(&[(INCR, 1, Reply::Error), (INCR, 2, value(2, 3))]));
        assert!(!holds(&[(INCR, 1, value(2, 3)), (INCR, 4, Reply::Missing)]));
    }

    #[test]
    fn a_restart_forgives_losses_only_of_the_suspended_counters() {
        for (tags, is_forgiven) in [(0b01, true), (0b10, false)] {
            let mut history = history(&[(INCR, 1, value(1, 2)), (GET, 6, value(0, 7))]);
            history.suspend(tags, 3);
            history.restart(5);
            assert_eq!(history.check().ok(), is_forgiven.then_some(2));
        }
    }
}
