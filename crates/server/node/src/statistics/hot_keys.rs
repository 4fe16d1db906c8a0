//! What HOTKEYS collects: the keys with the most CPU time and the most traffic.

use std::collections::BTreeMap;
use wire::bus::SlotSet;

/// A ranking is halved when it has this many keys.
const CAPACITY: usize = 2048;
/// Longer keys are truncated.
const MAX_KEY: usize = 1024;

/// The heaviest keys, by the algorithm of Misra and Gries: it has every key with more than
/// `2 / CAPACITY` of the total weight, and no weight is too high.
#[derive(Default)]
pub(crate) struct Ranking {
    /// The weight of each key, and what is left of that after the halvings.
    keys: BTreeMap<Box<[u8]>, (u64, u64)>,
    pub(crate) total: u64,
}

impl Ranking {
    fn add(&mut self, key: &[u8], weight: u64) {
        let key = &key[..key.len().min(MAX_KEY)];
        self.total += weight;
        if let Some((sum, rest)) = self.keys.get_mut(key) {
            (*sum, *rest) = (*sum + weight, *rest + weight);
            return;
        }
        self.keys.insert(key.into(), (weight, weight));
        if self.keys.len() == CAPACITY {
            let mut rests: Vec<u64> = self.keys.values().map(|(_, rest)| *rest).collect();
            let median = *rests.select_nth_unstable(CAPACITY / 2).1;
            self.keys.retain(|_, (_, rest)| {
                *rest = rest.saturating_sub(median);
                *rest > 0
            });
        }
    }

    /// The heaviest first.
    pub(crate) fn top(&self, count: usize) -> Vec<(&[u8], u64)> {
        let mut all: Vec<_> = self.keys.iter().map(|(key, (sum, _))| (&key[..], *sum)).collect();
        all.sort_by_key(|(_, sum)| std::cmp::Reverse(*sum));
        all.truncate(count);
        all
    }
}

/// The time, in ticks, and the traffic of some commands.
#[derive(Clone, Copy, Default)]
pub(crate) struct Cost {
    pub(crate) ticks: u64,
    pub(crate) bytes: u64,
}

/// One collection, from HOTKEYS START to HOTKEYS RESET.
#[derive(Default)]
pub(crate) struct HotKeys {
    pub(crate) by_time: Option<Ranking>,
    pub(crate) by_traffic: Option<Ranking>,
    pub(crate) count: usize,
    /// One command in this many is counted for its keys.
    pub(crate) sample_ratio: u64,
    pub(crate) slots: Option<SlotSet>,
    /// In Unix milliseconds.
    pub(crate) began: u64,
    pub(crate) ends: u64,
    /// The user and system time of the process when it began, in microseconds.
    pub(crate) cpu_before: [u64; 2],
    /// Of all commands with keys, of those in `slots`, and of the samples of these.
    pub(crate) totals: [Cost; 3],
}

impl HotKeys {
    pub(crate) fn is_active(&self, now: u64) -> bool {
        now < self.ends
    }

    /// The keys of a command share its cost. `random` decides whether it is a sample.
    pub(crate) fn record(&mut self, keys: &[&[u8]], cost: Cost, random: u64) {
        let Some(first) = keys.first() else { return };
        let is_selected =
            self.slots.as_ref().is_none_or(|slots| slots.contains(wire::slot::slot(first)));
        let is_sampled = is_selected && random.is_multiple_of(self.sample_ratio);
        for total in &mut self.totals[..1 + usize::from(is_selected) + usize::from(is_sampled)] {
            (total.ticks, total.bytes) = (total.ticks + cost.ticks, total.bytes + cost.bytes);
        }
        for key in keys.iter().filter(|_| is_sampled) {
            let count = keys.len() as u64;
            if let Some(ranking) = &mut self.by_time {
                ranking.add(key, cost.ticks / count);
            }
            if let Some(ranking) = &mut self.by_traffic {
                ranking.add(key, cost.bytes / count);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_becomes_hot_late_displaces_many_earlier_ones() {
        let mut ranking = Ranking::default();
        (0..1500u32).for_each(|number| ranking.add(&number.to_be_bytes(), 100));
        for cold in 0..200_000u64 {
            ranking.add(if cold % 100 == 0 { b"hot" } else { b"" }, u64::from(cold % 100 == 0));
            ranking.add(&cold.to_be_bytes(), 1);
        }
        let [(key, weight)] = ranking.top(1)[..] else { panic!("no key") };
        assert!(key == b"hot" && (1500..=2000).contains(&weight), "{key:?} {weight}");
        assert!(ranking.keys.len() < CAPACITY);
    }
}
