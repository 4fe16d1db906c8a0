//! Decides when [active defragmentation](store::defrag) runs, and how much time it gets.

use config::Defrag;
use machine::{Action, Instant, Level, Out, ProcessMetrics, Span};
use std::fmt::Display;
use store::defrag::{DefragCounts, DefragPass};
use store::keyspace::Keyspace;

/// The pause after a pass, in which the allocator's statistics catch up.
const MIN_PAUSE: Span = Span::secs(1);
/// The pause doubles up to this while passes achieve little, as when the cause is not the dataset.
const MAX_PAUSE: Span = Span::secs(64);

/// The state and the statistics of active defragmentation.
#[derive(Default)]
pub(crate) struct Defragmenter {
    /// The running pass, and when it began.
    pass: Option<(DefragPass, Instant)>,
    /// Its share of the event loop's time; 0 without one.
    percent: u8,
    /// The unused bytes at the start of the last pass, and the pause that preceded it.
    last: Option<(u64, Span)>,
    ended: Instant,
    counts: DefragCounts,
    total_time: Span,
}

impl Defragmenter {
    /// Starts or stops a pass. Called from cron.
    pub(crate) fn check(
        &mut self,
        config: &Defrag,
        metrics: &ProcessMetrics,
        now: Instant,
        out: &mut Out,
    ) {
        if !config.on {
            self.last = None;
            return self.end(now);
        }
        let unused = metrics.memory_active.saturating_sub(metrics.memory_allocated);
        let share = unused * 100 / metrics.memory_allocated.max(1);
        if self.pass.is_none() {
            let pause = match self.last {
                Some((before, pause)) if unused > before / 4 * 3 => {
                    Span(pause.0 * 2).min(MAX_PAUSE)
                }
                _ => MIN_PAUSE,
            };
            let is_due = self.last.is_none() || now.since(self.ended) >= pause;
            if unused < config.ignore_bytes || share < config.threshold_lower || !is_due {
                return;
            }
            let text = format_args!("Starting active defrag, frag={share}%, frag_bytes={unused}");
            out.log(Level::Verbose, text);
            (self.pass, self.last) = (Some((DefragPass::default(), now)), Some((unused, pause)));
        }
        let range = config.threshold_upper.saturating_sub(config.threshold_lower).max(1);
        let excess = share.saturating_sub(config.threshold_lower).min(range);
        let percent =
            config.cycle_min + config.cycle_max.saturating_sub(config.cycle_min) * excess / range;
        // The share falls as the pass succeeds, which must not slow it down.
        self.percent = self.percent.max(percent as u8).min(config.cycle_max as u8);
    }

    /// Does `units` of the running pass, and asks for more.
    #[cold]
    pub(crate) fn advance(
        &mut self,
        keyspace: &mut Keyspace,
        units: u32,
        now: Instant,
        out: &mut Out,
    ) {
        let Some((pass, began)) = &mut self.pass else { return };
        if units == 0
            || !out.without_thread_cache(|| pass.advance(keyspace, units, &mut self.counts))
        {
            return out.more_work(self.percent);
        }
        let millis = now.since(*began).as_millis();
        out.log(Level::Verbose, format_args!("Active defrag done in {millis}ms"));
        out.act(Action::PurgeMemory);
        self.end(now);
    }

    fn end(&mut self, now: Instant) {
        if let Some((_, began)) = self.pass.take() {
            self.total_time = Span(self.total_time.0 + now.since(began).0);
            (self.percent, self.ended) = (0, now);
        }
    }

    /// `active_defrag_running`.
    #[inline]
    pub(crate) fn percent(&self) -> u8 {
        self.percent
    }

    /// CONFIG RESETSTAT.
    pub(super) fn reset_stats(&mut self) {
        (self.counts, self.total_time) = Default::default();
    }

    /// Writes the fields of INFO stats.
    pub(crate) fn info(&self, now: Instant, field: &mut dyn FnMut(&str, &dyn Display)) {
        let current = self.pass.as_ref().map_or(0, |(_, began)| now.since(*began).as_millis());
        field("active_defrag_hits", &self.counts.hits);
        field("active_defrag_misses", &self.counts.misses);
        field("active_defrag_key_hits", &self.counts.key_hits);
        field("active_defrag_key_misses", &self.counts.key_misses);
        field("total_active_defrag_time", &(self.total_time.as_millis() + current));
        field("current_active_defrag_time", &current);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::Stopwatch;

    /// The seconds at which passes start during a minute with this much unused memory.
    fn starts(config: &Defrag, unused: impl Fn(usize) -> u64) -> Vec<u64> {
        let (mut defrag, mut out) = (Defragmenter::default(), Out::new(Stopwatch::Virtual(0)));
        let (mut keyspace, mut starts) = (Keyspace::new(1, false, [1; 16]), Vec::new());
        for second in 0..60 {
            let (now, memory_allocated) = (Instant(0) + Span::secs(second), 2000 << 20);
            let memory_active = memory_allocated + (unused(starts.len()) << 20);
            let metrics = ProcessMetrics { memory_allocated, memory_active, ..Default::default() };
            defrag.check(config, &metrics, now, &mut out);
            starts.extend((defrag.percent() > 0).then_some(second));
            defrag.advance(&mut keyspace, 10, now, &mut out);
        }
        starts
    }

    #[test]
    fn passes_start_above_both_thresholds_and_back_off_while_they_do_not_help() {
        let config = Defrag { on: true, ..Defrag::default() };
        assert_eq!(starts(&config, |passes| 800 >> passes), [0, 1, 2]);
        assert_eq!(starts(&config, |_| 800), [0, 2, 6, 14, 30]);
        assert!(starts(&Defrag { ignore_bytes: 801 << 20, ..config }, |_| 800).is_empty());
        assert!(starts(&Defrag::default(), |_| 800).is_empty());
    }
}
