//! `INFO keyprefixes`: which keys are growing, once they take a good part of `maxmemory`.

use crate::statistics::Field;
use machine::{Instant, Span};
use std::cmp::Reverse;
use std::collections::VecDeque;
use store::key_census::{KeyCensus, PrefixSizes};
use store::keyspace::Keyspace;
use wire::percent::{self, INFO_SEPARATORS};

/// The keys that one tick counts: about 0.2 ms of work.
const KEYS_PER_TICK: usize = 2000;
/// The pause between two passes.
const PAUSE: Span = Span::secs(10);
/// The latest pass is compared with one that is between one and two of these periods older.
const PERIOD: Span = Span::secs(300);
const SHOWN_PREFIXES: usize = 10;

/// The result of a pass, and when it ended.
type Pass = (Instant, PrefixSizes);

/// The sizes of the key prefixes over time.
#[derive(Default)]
pub(crate) struct Growth {
    census: KeyCensus,
    /// At most two passes that are a period apart, the older one first.
    earlier: VecDeque<Pass>,
    latest: Option<Pass>,
}

impl Growth {
    /// Counts some keys.
    pub(crate) fn tick(&mut self, keyspace: &Keyspace, now: Instant) {
        if self.latest.as_ref().is_some_and(|(ended, _)| now.since(*ended) < PAUSE) {
            return;
        }
        let Some(sizes) = self.census.advance(keyspace, KEYS_PER_TICK) else { return };
        if let Some(previous) = self.latest.replace((now, sizes))
            && self.earlier.back().is_none_or(|(ended, _)| previous.0.since(*ended) >= PERIOD)
        {
            self.earlier.push_back(previous);
        }
        if self.earlier.len() > 2 {
            self.earlier.pop_front();
        }
    }

    /// Writes the section of INFO: the total, and the prefixes that have grown most.
    pub(crate) fn section(&self, field: &mut Field<'_>) {
        let Some(((began, before), (ended, sizes))) =
            self.earlier.front().zip(self.latest.as_ref())
        else {
            return;
        };
        let total = |sizes: &PrefixSizes| sizes.values().sum::<u64>() as i64;
        field("keys_growth_bytes", &(total(sizes) - total(before)));
        field("keys_growth_seconds", &(ended.since(*began).as_millis() / 1000));
        let growth =
            |prefix| sizes[prefix].saturating_sub(before.get(prefix).copied().unwrap_or(0));
        let mut grown = Vec::from_iter(sizes.keys().filter(|prefix| growth(*prefix) > 0));
        grown.sort_by_key(|prefix| Reverse(growth(*prefix)));
        for (number, prefix) in grown.into_iter().take(SHOWN_PREFIXES).enumerate() {
            let (pattern, bytes) = (percent::encode(prefix, INFO_SEPARATORS), sizes[prefix]);
            let value = format_args!("pattern={pattern},bytes={bytes},growth={}", growth(prefix));
            field(&format!("keyprefix{number}"), &value);
        }
    }
}
