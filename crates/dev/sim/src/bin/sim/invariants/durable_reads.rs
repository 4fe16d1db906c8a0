//! Invariant: with `appendfsync always`, a value that any client has observed is visible to all
//! later requests, even after a power failure.

use crate::counter_client::Ack;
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
#[derive(Clone, Copy)]
pub(crate) struct Observation {
    pub(crate) counter: (usize, usize),
    /// What the counter held before its request was carried out, and after that.
    pub(crate) held: (i64, i64),
    pub(crate) sent: u64,
    pub(crate) at: u64,
}

impl DurableReads {
    /// Checks the new entries of the journal.
    pub(crate) fn check(&mut self, acks: &[Ack], reads: &[Observation]) -> Outcome<()> {
        let answered = acks[self.read.0..].iter().map(|ack| Observation {
            counter: (ack.client, ack.tag),
            held: (ack.value - 1, ack.value),
            sent: ack.sent,
            at: ack.at,
        });

        let mut sights: Vec<Observation> =
            answered.chain(reads[self.read.1..].iter().copied()).collect();
        sights.sort_by_key(|sight| sight.at);
        self.read = (acks.len(), reads.len());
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
        let read =
            |value, sent, at| Observation { counter: (0, 0), held: (value, value), sent, at };
        let mut seen = DurableReads::default();
        let mut reads = vec![read(5, 10, 20), read(4, 15, 30)];
        assert_eq!(seen.check(&[], &reads), Ok(()));
        reads.push(read(4, 21, 40));
        assert!(seen.check(&[], &reads).is_err());
    }
}
