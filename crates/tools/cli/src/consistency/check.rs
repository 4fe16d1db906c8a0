//! `holdfast check`: detects lost acknowledged writes in a cluster or Sentinel deployment.
//!
//! It increments 1,000 counters and remembers their expected values. Each counter is read before it
//! is incremented: a lower value means that acknowledged writes were lost, a higher one that a
//! write was applied without a reply, or twice if no write has failed.

mod counts;
mod route;

use crate::consistency::Error;
use client::ConnectionOptions;
use counts::{Counts, line, report};
use machine::Rng;
use route::Route;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use wire::value::Value;

/// The counters are named by this prefix and a number, so that they are not an application's keys.
const PREFIX: &str = "holdfast:check:";
/// The number of counters.
const KEYS: usize = 1000;
/// Pause after an error.
const PAUSE: Duration = Duration::from_millis(5);

/// Options of `holdfast check`.
#[derive(clap::Args, Debug)]
pub struct Options {
    /// Seed nodes or a proxy: HOST:PORT [HOST:PORT ...], or HOST PORT
    #[arg(required_unless_present_any = ["sentinel", "uri"])]
    nodes: Vec<String>,
    #[command(flatten)]
    watched: route::SentinelOptions,
    /// Stop after this many seconds
    #[arg(long)]
    duration: Option<u64>,
    /// Number of concurrent clients, each with its own counters
    #[arg(long, default_value_t = 4)]
    clients: usize,
    /// Reply timeout in milliseconds; a slower reply counts as an error
    #[arg(long, default_value_t = 250, value_parser = clap::value_parser!(u64).range(1..))]
    timeout_ms: u64,
    /// Print only the final result, as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Runs the check. Returns whether no acknowledged write was lost.
pub fn run(options: &Options) -> Result<bool, Error> {
    let clients = options.clients.clamp(1, KEYS);
    let timeout = Duration::from_millis(options.timeout_ms);
    let seeds = crate::consistency::seeds(&options.nodes, &options.connection)?;
    let route = route::find(seeds, &options.watched, options.connection.connector(timeout)?)?;
    let counts = Arc::new(Counts::default());
    for signal in [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&counts.stop))?;
    }
    let threads: Vec<_> = (0..clients)
        .map(|number| {
            let (counts, route) = (Arc::clone(&counts), Arc::clone(&route));
            std::thread::spawn(move || Worker::new(route(), number, clients).run(&counts))
        })
        .collect();
    let began = Instant::now();
    let over = |began: Instant| {
        options.duration.is_some_and(|secs| began.elapsed() >= Duration::from_secs(secs))
    };
    while !counts.stop.load(Ordering::Relaxed) && !over(began) {
        std::thread::sleep(Duration::from_millis(
            1000 - u64::from(began.elapsed().subsec_millis()),
        ));
        if !options.json {
            println!("{}", line(&counts));
        }
    }
    counts.stop.store(true, Ordering::Relaxed);
    for thread in threads {
        drop(thread.join());
    }
    report(&counts, options.json);
    if Counts::get(&counts.writes) == 0 {
        return Err("inconclusive: no write succeeded; see the reported errors".into());
    }
    Ok(Counts::get(&counts.lost) == 0)
}

/// One client with its share of the counters.
struct Worker {
    route: Route,
    counters: Vec<Counter>,
    /// When each slot group became unavailable.
    down: Vec<Option<Instant>>,
    rng: Rng,
}

#[derive(Default)]
struct Counter {
    key: String,
    /// The value that it must hold, once known.
    expected: Option<i64>,
    /// The increments that have failed, and so may yet take effect.
    in_doubt: u64,
}

impl Worker {
    fn new(route: Route, number: usize, of: usize) -> Self {
        let mine = (number..KEYS).step_by(of);
        Worker {
            counters: mine
                .map(|i| Counter { key: format!("{PREFIX}{i}"), ..Counter::default() })
                .collect(),
            down: vec![None; route.parts()],
            route,
            rng: Rng::new(number as u64),
        }
    }

    fn run(mut self, counts: &Counts) {
        while !counts.stop.load(Ordering::Relaxed) {
            let index = self.rng.below(self.counters.len() as u64) as usize;
            if !self.step(index, counts) {
                std::thread::sleep(PAUSE);
            }
        }
        // An outage that never ended lasts until the end of the run.
        for part in 0..self.down.len() {
            self.note(part, true, counts);
        }
        self.verify_all(counts);
    }

    /// Compares all counters a final time to catch the latest losses. Skips unavailable ones.
    fn verify_all(&mut self, counts: &Counts) {
        for index in 0..self.counters.len() {
            let key = self.counters[index].key.clone();
            let Ok(value) = self.route.call(key.as_bytes(), &[b"GET", key.as_bytes()]) else {
                return;
            };
            self.compare(index, &value, counts);
        }
    }

    /// Reads, compares and increments a counter. Returns whether both commands succeeded.
    fn step(&mut self, index: usize, counts: &Counts) -> bool {
        let key = self.counters[index].key.clone();
        let part = self.route.part(key.as_bytes());
        match self.route.call(key.as_bytes(), &[b"GET", key.as_bytes()]) {
            Ok(value) => {
                Counts::add(&counts.reads, 1);
                self.compare(index, &value, counts);
            }
            Err(error) => {
                counts.record_failure(&error);
                Counts::add(&counts.read_errors, 1);
                self.note(part, false, counts);
                return false;
            }
        }
        let asked = Instant::now();
        match self.route.call(key.as_bytes(), &[b"INCR", key.as_bytes()]) {
            Ok(Value::Integer(n)) => {
                Counts::add(&counts.writes, 1);
                counts.slowest_us.fetch_max(asked.elapsed().as_micros() as u64, Ordering::Relaxed);
                self.note(part, true, counts);
                self.record_increment(index, n, counts);
                true
            }
            other => {
                match other {
                    Ok(_) => counts.record_error("INCR gave no number".into()),
                    Err(error) => counts.record_failure(&error),
                }
                self.counters[index].in_doubt += 1;
                Counts::add(&counts.write_errors, 1);
                self.note(part, false, counts);
                false
            }
        }
    }

    fn compare(&mut self, index: usize, value: &Value, counts: &Counts) {
        let found = match value {
            Value::Bulk(text) => wire::number::parse_i64(text).unwrap_or(0),
            _ => 0,
        };
        self.settle(index, found, counts);
    }

    /// Records that INCR returned `n`.
    fn record_increment(&mut self, index: usize, n: i64, counts: &Counts) {
        self.settle(index, n - 1, counts);
        self.counters[index].expected = Some(n);
    }

    /// Counts the difference between the found and the expected value, then expects the found one.
    fn settle(&mut self, index: usize, found: i64, counts: &Counts) {
        let Counter { expected, in_doubt, .. } = &mut self.counters[index];
        if let Some(expected) = *expected {
            if found < expected {
                Counts::add(&counts.lost, expected.abs_diff(found));
            } else if found > expected {
                let excess = found.abs_diff(expected);
                Counts::add(&counts.unacknowledged, excess);
                Counts::add(&counts.duplicates, excess.saturating_sub(*in_doubt));
                *in_doubt = in_doubt.saturating_sub(excess);
            }
        }
        *expected = Some(found);
    }

    /// Records whether a slot group responded.
    fn note(&mut self, part: usize, answered: bool, counts: &Counts) {
        if !answered {
            self.down[part].get_or_insert_with(Instant::now);
        } else if let Some(since) = self.down[part].take() {
            counts.longest_us.fetch_max(since.elapsed().as_micros() as u64, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_and_unacknowledged_writes_are_distinguished() {
        let counts = Counts::default();
        let connector = client::Connector::new(None, Duration::ZERO);
        let client = client::ClusterClient::new(Vec::new(), connector);
        let mut worker = Worker::new(Route::Cluster(client), 0, KEYS);
        worker.compare(0, &Value::Null, &counts);
        worker.record_increment(0, 1, &counts);
        worker.record_increment(0, 2, &counts);
        assert_eq!(line(&counts), "0 R (0 err) | 0 W (0 err) |");
        worker.counters[0].in_doubt = 1;
        worker.compare(0, &Value::Bulk(b"5".to_vec()), &counts);
        assert_eq!((Counts::get(&counts.unacknowledged), Counts::get(&counts.duplicates)), (3, 2));
        worker.compare(0, &Value::Bulk(b"0".to_vec()), &counts);
        assert_eq!(Counts::get(&counts.lost), 5);
        worker.record_increment(0, 1, &counts);
        assert_eq!(line(&counts), "0 R (0 err) | 0 W (0 err) | 5 lost | 3 noack |");
    }
}
