//! Counters for INFO, the latency monitor and the command logs.

mod command_log;
mod doctor;
mod graph;
mod hot_keys;
mod info_format;
mod latency;
mod rates;
mod slot_counters;

pub(crate) use command_log::{CommandLogs, LogType};
pub(crate) use doctor::latency_doctor;
pub(crate) use graph::latency_graph;
pub(crate) use hot_keys::{Cost, HotKeys, Ranking};
pub(crate) use info_format::Field;
pub(crate) use slot_counters::{SlotCounters, SlotStats, is_in_shard};
pub(crate) use wire::number::human;

use config::LatencyConfig;
use latency::Latency;
use rates::Rates;
use std::collections::BTreeMap;
use wire::command::{self, CommandId};
use wire::reply::Reply;

/// Buckets of a latency histogram: one for each power of two of microseconds.
const BUCKETS: usize = 40;

/// Counts of one command.
#[derive(Clone)]
pub(crate) struct CommandStats {
    /// Calls that ran.
    pub calls: u64,
    /// Their time, in ticks.
    pub ticks: u64,
    /// Calls refused before they ran.
    pub rejected: u64,
    /// Calls that ran and answered an error.
    pub failed: u64,
    /// Calls by the binary logarithm of their ticks.
    histogram: [u64; 64],
}

/// The server's statistics.
pub(crate) struct Statistics {
    commands: Vec<CommandStats>,
    errors: BTreeMap<String, u64>,
    ticks_per_second: u64,
    /// Durations that every command is compared with.
    pub thresholds: Thresholds,
    /// `total_commands_processed`.
    pub processed: u64,
    /// `total_connections_received`.
    pub connections: u64,
    /// `rejected_connections`.
    pub rejected_connections: u64,
    /// `total_error_replies`.
    pub error_replies: u64,
    /// The ticks of commands within a transaction or script, which EXEC or EVAL counts again.
    pub nested_ticks: u64,
    /// The latency monitor.
    pub latency: Latency,
    /// Per-second rates.
    pub rates: Rates,
    /// `used_memory_peak`.
    pub memory_peak: u64,
    /// Network counters.
    pub traffic: Traffic,
    /// Active expiry counters.
    pub expiry: ExpiryStats,
    /// `unexpected_error_replies`: errors between a primary and its replicas.
    pub unexpected: u64,
    /// What HOTKEYS has collected.
    pub hot_keys: Option<Box<HotKeys>>,
}

/// Durations in ticks of the stopwatch.
#[derive(Clone, Copy)]
pub(crate) struct Thresholds {
    /// A command that takes this long may enter the slow log or the latency monitor. It is 0 while
    /// slot statistics or HOTKEYS need every command.
    pub notable: u64,
    /// HOTKEYS is collecting.
    pub tracks_keys: bool,
    /// The resolution of expiry times.
    pub millisecond: u64,
}

/// Network I/O counters.
#[derive(Default)]
pub(crate) struct Traffic {
    /// Reads from connections.
    pub reads: u64,
    /// Writes of replies to connections.
    pub writes: u64,
    /// Bytes of snapshots and streams from primaries.
    pub repl_input: u64,
    /// Bytes of snapshots and streams to replicas.
    pub repl_output: u64,
    /// `client_query_buffer_limit_disconnections`.
    pub oversized_queries: u64,
}

/// Counters of the active expiry cycle.
#[derive(Default)]
pub(crate) struct ExpiryStats {
    /// Its total time, in ticks.
    pub ticks: u64,
    /// How often it stopped with more to do.
    pub stops: u64,
    /// The moving average of the expired fraction of sampled keys.
    pub stale: f64,
}

impl ExpiryStats {
    /// Records one expiry cycle.
    pub(crate) fn record_cycle(&mut self, ticks: u64, cycle: store::keyspace::ExpireCycle) {
        self.ticks += ticks;
        self.stops += u64::from(cycle.more);
        let share = cycle.expired as f64 / cycle.sampled.max(1) as f64;
        self.stale = share * 0.05 + self.stale * 0.95;
    }
}

impl Statistics {
    /// Creates zeroed statistics for a stopwatch with this rate.
    pub(crate) fn new(ticks_per_second: u64) -> Self {
        Statistics {
            commands: vec![CommandStats::new(); command::COUNT],
            errors: BTreeMap::new(),
            ticks_per_second,
            thresholds: Thresholds { notable: u64::MAX, tracks_keys: false, millisecond: u64::MAX },
            hot_keys: None,
            processed: 0,
            connections: 0,
            rejected_connections: 0,
            error_replies: 0,
            nested_ticks: 0,
            latency: Latency::default(),
            rates: Rates::default(),
            memory_peak: 0,
            traffic: Traffic::default(),
            expiry: ExpiryStats::default(),
            unexpected: 0,
        }
    }

    /// Sets the stopwatch's rate, known once the driver runs.
    pub(crate) fn set_rate(&mut self, ticks_per_second: u64) {
        self.ticks_per_second = ticks_per_second.max(1);
    }

    /// Counts a command that ran.
    #[inline]
    pub(crate) fn record_call(&mut self, id: CommandId, ticks: u64) {
        let stats = &mut self.commands[id as usize];
        stats.calls += 1;
        stats.ticks += ticks;
        stats.histogram[(63 - (ticks | 1).leading_zeros()) as usize] += 1;
    }

    /// Counts a command that answered an error, by the error's first word.
    #[cold]
    pub(crate) fn failed(&mut self, id: CommandId, reply: &[u8]) {
        self.failed_again(id);
        self.error(reply);
    }

    /// Counts a script that failed with a command's error, without counting that error twice.
    pub(crate) fn failed_again(&mut self, id: CommandId) {
        self.commands[id as usize].failed += 1;
    }

    /// Counts a command that was refused.
    #[cold]
    pub(crate) fn rejected(&mut self, id: Option<CommandId>, reply: &[u8]) {
        if let Some(id) = id {
            self.commands[id as usize].rejected += 1;
        }
        self.error(reply);
    }

    fn error(&mut self, reply: &[u8]) {
        /// Errors that scripts invent must not fill the memory.
        const KINDS: usize = 128;
        self.error_replies += 1;
        let text = reply.strip_prefix(b"-").unwrap_or(reply);
        let end = text.iter().position(|b| *b == b' ' || *b == b'\r').unwrap_or(text.len());
        let word = String::from_utf8_lossy(&text[..end]).into_owned();
        if self.errors.len() < KINDS || self.errors.contains_key(&word) {
            *self.errors.entry(word).or_default() += 1;
        }
    }

    /// Converts ticks to microseconds.
    pub(crate) fn micros(&self, ticks: u64) -> f64 {
        ticks as f64 * 1e6 / self.ticks_per_second as f64
    }

    /// Converts microseconds to ticks.
    pub(crate) fn ticks(&self, micros: u64) -> u64 {
        (u128::from(micros) * u128::from(self.ticks_per_second) / 1_000_000) as u64
    }

    /// How often a command ran.
    pub(crate) fn calls(&self, id: CommandId) -> u64 {
        self.commands[id as usize].calls
    }

    /// The total time of all commands, in microseconds.
    pub(crate) fn command_micros(&self) -> u64 {
        let ticks: u64 = self.commands.iter().map(|stats| stats.ticks).sum();
        self.micros(ticks.saturating_sub(self.nested_ticks)) as u64
    }

    /// The commands that were called or refused, with their counts.
    pub(crate) fn used(&self) -> impl Iterator<Item = (&'static command::Command, &CommandStats)> {
        command::all()
            .iter()
            .map(|spec| (spec, &self.commands[spec.id as usize]))
            .filter(|(_, stats)| stats.calls + stats.rejected + stats.failed > 0)
    }

    /// Errors by their first word.
    pub(crate) fn errors(&self) -> &BTreeMap<String, u64> {
        &self.errors
    }

    /// Returns the cumulative call counts per power of two of microseconds, for LATENCY HISTOGRAM.
    /// Empty buckets are omitted.
    pub(crate) fn histogram(&self, stats: &CommandStats) -> Vec<(u64, u64)> {
        let mut by_micros = [0; BUCKETS];
        for (log, count) in stats.histogram.iter().enumerate() {
            let upper = self.micros(1u64.checked_shl(log as u32 + 1).unwrap_or(u64::MAX));
            let upper = (upper.max(1.0) as u64).min(1 << 62);
            let power = upper.next_power_of_two().trailing_zeros() as usize;
            by_micros[power.min(BUCKETS - 1)] += count;
        }
        let mut total = 0;
        let mut out = Vec::new();
        for (power, count) in by_micros.into_iter().enumerate() {
            total += count;
            if count > 0 {
                out.push((1 << power, total));
            }
        }
        out
    }

    /// The latency that a share of the calls did not exceed, in microseconds, to within a power
    /// of two of ticks.
    pub(crate) fn percentile(&self, stats: &CommandStats, percent: f64) -> f64 {
        let wanted = (stats.calls as f64 * percent / 100.0).ceil() as u64;
        let mut seen = 0;
        for (log, count) in stats.histogram.iter().enumerate() {
            seen += count;
            if seen >= wanted {
                return self.micros(1u64.checked_shl(log as u32 + 1).unwrap_or(u64::MAX));
            }
        }
        0.0
    }

    /// Records an event in the latency monitor if it reaches `latency-monitor-threshold`.
    #[inline]
    pub(crate) fn record_latency(
        &mut self,
        event: &'static str,
        ticks: u64,
        slow: &LatencyConfig,
        seconds: u64,
    ) {
        if slow.monitor_threshold == 0 {
            return;
        }
        let millis = (self.micros(ticks) / 1000.0) as u64;
        if millis >= slow.monitor_threshold {
            self.latency.add(event, seconds, millis);
        }
    }

    /// LATENCY HISTOGRAM of these commands, or of all.
    pub(crate) fn histograms(&self, names: &[&[u8]], reply: &mut Reply<'_>) {
        let wanted = |spec: &command::Command| {
            let is = |name: String| {
                names.iter().any(|wanted| wanted.eq_ignore_ascii_case(name.as_bytes()))
            };
            // A command's name stands for all its subcommands.
            let parent = spec.parent.map(command::get);
            names.is_empty()
                || is(spec.full_name().to_string())
                || parent.is_some_and(|parent| is(parent.full_name().to_string()))
        };
        let rows: Vec<_> =
            self.used().filter(|(spec, stats)| stats.calls > 0 && wanted(spec)).collect();
        reply.map(rows.len());
        for (spec, stats) in rows {
            reply.bulk(spec.full_name().to_string().as_bytes());
            reply.map(2);
            reply.field("calls").integer(stats.calls as i64);
            reply.bulk(b"histogram_usec");
            let histogram = self.histogram(stats);
            reply.map(histogram.len());
            for (upper, count) in histogram {
                reply.integer(upper as i64);
                reply.integer(count as i64);
            }
        }
    }

    /// Forgets all counts, as CONFIG RESETSTAT does.
    pub(crate) fn reset(&mut self) {
        *self = Statistics {
            thresholds: self.thresholds,
            hot_keys: self.hot_keys.take(),
            latency: std::mem::take(&mut self.latency),
            memory_peak: self.memory_peak,
            ..Statistics::new(self.ticks_per_second)
        };
    }
}

impl CommandStats {
    fn new() -> Self {
        CommandStats { calls: 0, ticks: 0, rejected: 0, failed: 0, histogram: [0; 64] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_counted_by_their_first_word() {
        let mut statistics = Statistics::new(1_000_000);
        statistics.failed(CommandId::Get, b"-WRONGTYPE Operation\r\n");
        statistics.failed(CommandId::Get, b"-WRONGTYPE again\r\n");
        statistics.rejected(None, b"-ERR unknown\r\n");
        let errors: Vec<_> = statistics.errors().iter().map(|(k, v)| (k.as_str(), *v)).collect();
        assert_eq!(errors, [("ERR", 1), ("WRONGTYPE", 2)]);
    }

    #[test]
    fn histograms_cumulate_in_powers_of_two() {
        let mut statistics = Statistics::new(1_000_000);
        for micros in [1, 1, 3, 900] {
            statistics.record_call(CommandId::Get, micros);
        }
        let (_, stats) = statistics.used().next().unwrap();
        assert_eq!(statistics.histogram(stats), [(2, 2), (4, 3), (1024, 4)]);
        assert_eq!(statistics.percentile(stats, 50.0), 2.0);
        assert_eq!(statistics.percentile(stats, 99.9), 1024.0);
    }
}
