//! Invariant: with `appendfsync always`, a value that any client has observed is visible to all
//! later requests, even after a power failure.

use crate::counter_client::{Ack, CounterRead};
use crate::deployment::Outcome;
use std::collections::BTreeMap;

/// The observed values of each counter, with their times.
#[derive(Default)]
pub(crate) struct DurableReads {
    known: BTreeMap<(usize, usize), Vec<(u64, i64)>>,
    /// How much of the journal has been read: answers, and what was read.
    read: (usize, usize),
    /// Whether the invariant applies to this run.
    pub(crate) strict: bool,
}

/// A client learns of a counter's value.
struct Observation {
    counter: (usize, usize),
    /// What the counter held before its request was carried out, and after that.
    held: (i64, i64),
    sent: u64,
    at: u64,
}

impl DurableReads {
    /// Checks the new entries of the journal.
    pub(crate) fn check(&mut self, acks: &[Ack], looks: &[CounterRead]) -> Outcome<()> {
        let answered = acks[self.read.0..].iter().map(|ack| Observation {
            counter: (ack.client, ack.tag),
            held: (ack.value - 1, ack.value),
            sent: ack.sent,
            at: ack.at,
        });
        let read = looks[self.read.1..].iter().map(|look| Observation {
            counter: (look.client, look.tag),
            held: (look.value, look.value),
            sent: look.sent,
            at: look.at,
        });
        let mut sights: Vec<Observation> = answered.chain(read).collect();
        sights.sort_by_key(|sight| sight.at);
        self.read = (acks.len(), looks.len());
        sights.into_iter().try_for_each(|sight| self.take(&sight))
    }

    fn take(&mut self, sight: &Observation) -> Outcome<()> {
        let known = self.known.entry(sight.counter).or_default();
        let before = known.partition_point(|(at, _)| *at <= sight.sent);
        let least = known[..before].last().map_or(0, |(_, value)| *value);
        if sight.held.0 < least {
            return Err(format!(
                "counter {:?} was seen to hold {least}, and later {}",
                sight.counter, sight.held.0
            ));
        }
        if known.last().is_none_or(|(_, value)| *value < sight.held.1) {
            known.push((sight.at, sight.held.1));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_must_see_at_least_what_earlier_completed_reads_saw() {
        let look = |value, sent, at| CounterRead { client: 0, tag: 0, value, sent, at };
        let mut seen = DurableReads::default();
        let mut looks = vec![look(5, 10, 20), look(4, 15, 30)];
        assert_eq!(seen.check(&[], &looks), Ok(()));
        looks.push(look(4, 21, 40));
        assert!(seen.check(&[], &looks).is_err());
    }
}
