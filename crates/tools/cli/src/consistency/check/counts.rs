//! The statistics of a check, and their output.

use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// Maximum number of distinct error causes.
const CAUSES: usize = 20;

/// Totals over all clients.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) reads: AtomicU64,
    pub(super) read_errors: AtomicU64,
    pub(super) writes: AtomicU64,
    pub(super) write_errors: AtomicU64,
    pub(super) lost: AtomicU64,
    pub(super) unacknowledged: AtomicU64,
    /// The unacknowledged increments that no failed INCR explains.
    pub(super) duplicates: AtomicU64,
    /// The failed requests whose connection has broken or timed out.
    pub(super) disconnects: AtomicU64,
    /// The longest time a group of slots did not answer, in microseconds.
    pub(super) longest_us: AtomicU64,
    /// The latency of the slowest acknowledged write, in microseconds.
    pub(super) slowest_us: AtomicU64,
    /// Failed requests by cause.
    causes: Mutex<BTreeMap<String, u64>>,
    pub(super) stop: Arc<AtomicBool>,
}

#[derive(Serialize)]
struct ReportJson {
    reads: u64,
    read_errors: u64,
    writes: u64,
    write_errors: u64,
    lost: u64,
    unacknowledged: u64,
    duplicates: u64,
    disconnects: u64,
    longest_unavailability_s: f64,
    slowest_write_s: f64,
    errors: BTreeMap<String, u64>,
}

impl Counts {
    pub(super) fn add(counter: &AtomicU64, n: u64) {
        counter.fetch_add(n, Ordering::Relaxed);
    }

    pub(super) fn get(counter: &AtomicU64) -> u64 {
        counter.load(Ordering::Relaxed)
    }

    /// Counts a failed request.
    pub(super) fn record_failure(&self, error: &client::Error) {
        Counts::add(&self.disconnects, u64::from(matches!(error, client::Error::Io(..))));
        self.record_error(error.cause());
    }

    /// Counts a failed request under `cause`.
    pub(super) fn record_error(&self, cause: String) {
        let mut causes = self.causes.lock().unwrap_or_else(PoisonError::into_inner);
        let known = causes.len() < CAUSES || causes.contains_key(&cause);
        let cause = if known { cause } else { String::from("something else") };
        *causes.entry(cause).or_default() += 1;
    }

    /// The most frequent first.
    pub(super) fn causes(&self) -> Vec<(String, u64)> {
        let causes = self.causes.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut causes: Vec<_> = causes.into_iter().collect();
        causes.sort_by_key(|(_, times)| std::cmp::Reverse(*times));
        causes
    }
}

/// The classic line: `N R (0 err) | N W (0 err) |`, then what went wrong, if anything did.
pub(super) fn line(counts: &Counts) -> String {
    let mut text = format!(
        "{} R ({} err) | {} W ({} err) |",
        Counts::get(&counts.reads),
        Counts::get(&counts.read_errors),
        Counts::get(&counts.writes),
        Counts::get(&counts.write_errors)
    );
    for (counter, word) in [(&counts.lost, "lost"), (&counts.unacknowledged, "noack")] {
        let n = Counts::get(counter);
        if n > 0 {
            text.push_str(&format!(" {n} {word} |"));
        }
    }
    text
}

pub(super) fn report(counts: &Counts, as_json: bool) {
    let [longest, slowest] =
        [&counts.longest_us, &counts.slowest_us].map(|us| Counts::get(us) as f64 / 1e6);
    if !as_json {
        println!("{}", line(counts));
        println!("acknowledged and lost:  {}", Counts::get(&counts.lost));
        println!("executed twice:         {}", Counts::get(&counts.duplicates));
        println!(
            "failed requests:        {}",
            Counts::get(&counts.read_errors) + Counts::get(&counts.write_errors)
        );
        println!("disconnects, timeouts:  {}", Counts::get(&counts.disconnects));
        println!("longest unavailability: {longest:.3} s");
        println!("slowest write:          {slowest:.3} s");
        let causes = counts.causes();
        if !causes.is_empty() {
            println!("errors:");
        }
        for (cause, times) in causes {
            println!("{times:>8}  {cause}");
        }
        return;
    }
    let rounded = |seconds: f64| (seconds * 1e3).round() / 1e3;
    let report = ReportJson {
        reads: Counts::get(&counts.reads),
        read_errors: Counts::get(&counts.read_errors),
        writes: Counts::get(&counts.writes),
        write_errors: Counts::get(&counts.write_errors),
        lost: Counts::get(&counts.lost),
        unacknowledged: Counts::get(&counts.unacknowledged),
        duplicates: Counts::get(&counts.duplicates),
        disconnects: Counts::get(&counts.disconnects),
        longest_unavailability_s: rounded(longest),
        slowest_write_s: rounded(slowest),
        errors: counts.causes().into_iter().collect(),
    };
    println!("{}", client::json::compact(&report));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_of_errors_are_counted_and_bounded() {
        let counts = Counts::default();
        for n in 0..2 * CAUSES {
            counts.record_error(format!("cause {n}"));
        }
        counts.record_error(String::from("cause 3"));
        let causes = counts.causes();
        assert_eq!(causes[0], (String::from("something else"), CAUSES as u64));
        assert_eq!(causes[1], (String::from("cause 3"), 2));
        assert_eq!(causes.len(), CAUSES + 1);
    }
}
