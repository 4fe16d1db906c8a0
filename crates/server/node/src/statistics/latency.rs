//! LATENCY: events that took longer than `latency-monitor-threshold`.

use std::collections::{BTreeMap, VecDeque};
use wire::reply::Reply;

/// How many samples of an event are kept.
const SAMPLES: usize = 160;

/// A latency spike.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Sample {
    /// When, in Unix seconds.
    pub(super) at: u64,
    /// How long it took, in milliseconds.
    pub(super) millis: u64,
}

/// The latency spikes of one event.
#[derive(Default)]
pub(crate) struct Series {
    pub(super) samples: VecDeque<Sample>,
    /// The longest ever, in milliseconds.
    pub(super) longest: u64,
}

impl Series {
    /// Adds a sample, keeping only the longest per second.
    pub(super) fn add(&mut self, at: u64, millis: u64) {
        self.longest = self.longest.max(millis);
        match self.samples.back_mut() {
            Some(last) if last.at == at => last.millis = last.millis.max(millis),
            _ => {
                self.samples.push_back(Sample { at, millis });
                if self.samples.len() > SAMPLES {
                    self.samples.pop_front();
                }
            }
        }
    }
}

/// The latency monitor: spikes by event name.
#[derive(Default)]
pub(crate) struct Latency {
    pub(super) series: BTreeMap<&'static str, Series>,
}

impl Latency {
    /// Resets the named events, or all if none is named. Returns how many were reset.
    pub(crate) fn reset(&mut self, names: &[&[u8]]) -> usize {
        let before = self.series.len();
        self.series.retain(|event, _| {
            !(names.is_empty()
                || names.iter().any(|name| name.eq_ignore_ascii_case(event.as_bytes())))
        });
        before - self.series.len()
    }

    /// Each event, with the Unix time and the milliseconds of its latest spike.
    pub(crate) fn spikes(&self) -> impl Iterator<Item = (&'static str, u64, u64)> {
        self.series.iter().filter_map(|(event, series)| {
            series.samples.back().map(|last| (*event, last.at, last.millis))
        })
    }

    /// Returns an event's canonical name and samples, ignoring case.
    pub(crate) fn find(&self, name: &[u8]) -> Option<(&'static str, &Series)> {
        let mut series = self.series.iter();
        let found = series.find(|(event, _)| name.eq_ignore_ascii_case(event.as_bytes()))?;
        Some((found.0, found.1))
    }
}

/// LATENCY replies.
impl Latency {
    /// Keeps the time of an event, in milliseconds.
    pub(super) fn add(&mut self, event: &'static str, at: u64, millis: u64) {
        self.series.entry(event).or_default().add(at, millis);
    }

    /// LATENCY HISTORY.
    pub(crate) fn history(&self, name: &[u8], reply: &mut Reply<'_>) {
        let Some((_, series)) = self.find(name) else { return reply.array(0) };
        reply.array(series.samples.len());
        for sample in &series.samples {
            reply.array(2);
            reply.integer(sample.at as i64);
            reply.integer(sample.millis as i64);
        }
    }

    /// LATENCY LATEST.
    pub(crate) fn latest(&self, reply: &mut Reply<'_>) {
        reply.array(self.series.len());
        for (event, series) in &self.series {
            let last = series.samples.back().copied().unwrap_or(Sample { at: 0, millis: 0 });
            reply.array(4);
            reply.bulk(event.as_bytes());
            reply.integer(last.at as i64);
            reply.integer(last.millis as i64);
            reply.integer(series.longest as i64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_one_a_second_and_bounded() {
        let mut series = Series::default();
        series.add(1, 20);
        series.add(1, 50);
        series.add(1, 30);
        assert_eq!(series.samples, [Sample { at: 1, millis: 50 }]);
        (2..1000).for_each(|second| series.add(second, 5));
        assert_eq!((series.samples.len(), series.longest), (SAMPLES, 50));
        assert_eq!(series.samples[0].at, 1000 - SAMPLES as u64);
    }

    #[test]
    fn some_or_all_events_can_be_reset() {
        let mut latency = Latency::default();
        latency.series.entry("command").or_default().add(1, 1);
        latency.series.entry("expire-cycle").or_default().add(1, 1);
        assert_eq!(latency.reset(&[b"nothing"]), 0);
        assert_eq!(latency.reset(&[b"COMMAND"]), 1);
        assert!(latency.find(b"command").is_none());
        assert_eq!(latency.reset(&[]), 1);
    }
}
