//! Prints results in redis-benchmark's formats or as JSON.

use super::hosts::Host;
use super::load::Outcome;
use super::options::{Load, Style};
use hdrhistogram::Histogram;
use serde::Serialize;
use std::time::Duration;

/// One test's result.
pub(crate) struct TestResult {
    pub(crate) title: String,
    /// The value size in bytes, or the request size of a custom command.
    pub(crate) payload: usize,
    pub(crate) requests: u64,
    pub(crate) outcome: Outcome,
}

/// Prints the results of a run.
pub(crate) struct Report<'a> {
    pub(crate) style: Style,
    pub(crate) load: &'a Load,
    pub(crate) cluster: bool,
    pub(crate) hosts: Vec<Host>,
}

const CSV_HEAD: &str = "\"test\",\"rps\",\"avg_latency_ms\",\"min_latency_ms\",\
    \"p50_latency_ms\",\"p95_latency_ms\",\"p99_latency_ms\",\"max_latency_ms\"";

/// Requests a second.
pub(crate) fn rate(requests: u64, took: Duration) -> f64 {
    requests as f64 / took.as_secs_f64().max(1e-6)
}

impl TestResult {
    fn rate(&self) -> f64 {
        rate(self.requests, self.outcome.took)
    }

    /// Mean, minimum, p50, p95, p99 and maximum, in milliseconds.
    fn latencies(&self) -> [f64; 6] {
        let h = &self.outcome.latencies;
        let at = |share: f64| h.value_at_quantile(share) as f64;
        [h.mean(), h.min() as f64, at(0.5), at(0.95), at(0.99), h.max() as f64].map(|us| us / 1e3)
    }
}

impl Report<'_> {
    /// Prints the header.
    pub(crate) fn head(&self) {
        match self.style {
            Style::Csv => println!("{CSV_HEAD}"),
            Style::Full if self.cluster => {
                println!("Cluster has {} master nodes:\n", self.hosts.len());
                for (index, host) in self.hosts.iter().enumerate() {
                    println!("Master {index}: {} {}", host.name, host.endpoint);
                }
                println!();
            }
            _ => {}
        }
    }

    /// One row, as soon as it is known.
    pub(crate) fn row(&self, result: &TestResult) {
        match self.style {
            Style::Quiet => {
                let p50 = result.latencies()[2];
                let rate = result.rate();
                println!("{}: {rate:.2} requests per second, p50={p50:.3} msec", result.title);
            }
            Style::Csv => {
                let latencies = result.latencies().map(|ms| format!(",\"{ms:.3}\"")).concat();
                println!(
                    "\"{}\",\"{:.2}\"{latencies}",
                    result.title.replace('"', "\"\""),
                    result.rate()
                );
            }
            Style::Json => {}
            Style::Full => self.full(result),
        }
        if result.outcome.repeated > 0 && self.style != Style::Json {
            eprintln!("{}: {} requests were sent again", result.title, result.outcome.repeated);
        }
    }

    fn full(&self, result: &TestResult) {
        let load = self.load;
        println!("====== {} ======", result.title);
        let seconds = result.outcome.took.as_secs_f64();
        println!("  {} requests completed in {seconds:.2} seconds", result.requests);
        println!("  {} parallel clients", load.clients);
        println!("  {} bytes payload", result.payload);
        println!("  keep alive: {}", u8::from(load.keep_alive));
        self.settings();
        println!("  multi-thread: {}", if load.threads > 0 { "yes" } else { "no" });
        if load.threads > 0 {
            println!("  threads: {}", load.threads);
        }
        distribution(result);
        println!("\nSummary:");
        println!("  throughput summary: {:.2} requests per second", result.rate());
        println!("  latency summary (msec):");
        println!(
            "    {:>9} {:>9} {:>9} {:>9} {:>9} {:>9}",
            "avg", "min", "p50", "p95", "p99", "max"
        );
        let latencies = result.latencies().map(|ms| format!(" {ms:>9.3}")).concat();
        println!("   {latencies}");
    }

    fn settings(&self) {
        if self.cluster {
            println!("  cluster mode: yes ({} masters)", self.hosts.len());
        }
        for (index, host) in self.hosts.iter().enumerate() {
            let Some(settings) = &host.settings else { continue };
            let (save, append_only) = (&settings.save, &settings.append_only);
            if self.cluster {
                println!("  node [{index}] configuration:");
                println!("    save: {}", if save.is_empty() { "NONE" } else { save });
                println!("    appendonly: {append_only}");
            } else {
                println!("  host configuration \"save\": {save}");
                println!("  host configuration \"appendonly\": {append_only}");
            }
        }
    }

    /// Prints what follows the last row.
    pub(crate) fn tail(&self, rows: &[TestResult]) {
        match self.style {
            Style::Json => println!("{}", to_json(rows)),
            Style::Full => println!(),
            Style::Quiet | Style::Csv => {}
        }
    }
}

/// Prints the percentile and cumulative latency distributions.
fn distribution(result: &TestResult) {
    let h = &result.outcome.latencies;
    let line = |percent: f64, micros: u64, count: u64| {
        let ms = micros as f64 / 1e3;
        println!("{percent:.3}% <= {ms:.3} milliseconds (cumulative count {count})");
    };
    println!("\nLatency by percentile distribution:");
    for step in h.iter_quantiles(1) {
        let micros = step.value_iterated_to().min(h.max());
        line(step.quantile_iterated_to() * 100.0, micros, h.count_between(0, micros));
    }
    println!("\nCumulative distribution of latencies:");
    // Use redis-benchmark's coarser bucket boundaries, so that runs are comparable.
    let coarse = Histogram::<u64>::new_with_bounds(10, 3_000_000, h.sigfig());
    let coarse = coarse.expect("the bounds are in order");
    let (mut step, mut before) = (100, None);
    loop {
        let micros = coarse.highest_equivalent(step);
        let count = h.count_between(0, micros);
        let last = micros >= h.max();
        // Skip empty buckets.
        if before != Some(count) || last {
            line(count as f64 * 100.0 / result.requests.max(1) as f64, micros, count);
        }
        if last {
            break;
        }
        before = Some(count);
        step += if step <= 2_000 { 100 } else { 1_000 };
    }
}

#[derive(Serialize)]
struct ReportJson<'r> {
    tests: Vec<TestJson<'r>>,
}

#[derive(Serialize)]
struct TestJson<'r> {
    test: &'r str,
    requests: u64,
    seconds: f64,
    rps: f64,
    repeated: u64,
    latency_ms: LatencyJson,
}

#[derive(Serialize)]
struct LatencyJson {
    avg: f64,
    min: f64,
    p50: f64,
    p95: f64,
    p99: f64,
    max: f64,
}

fn to_json(rows: &[TestResult]) -> String {
    let rounded = |value: f64, digits: i32| {
        let scale = 10f64.powi(digits);
        (value * scale).round() / scale
    };
    let tests = rows.iter().map(|result| {
        let [avg, min, p50, p95, p99, max] = result.latencies().map(|ms| rounded(ms, 3));
        TestJson {
            test: &result.title,
            requests: result.requests,
            seconds: rounded(result.outcome.took.as_secs_f64(), 6),
            rps: rounded(result.rate(), 2),
            repeated: result.outcome.repeated,
            latency_ms: LatencyJson { avg, min, p50, p95, p99, max },
        }
    });
    client::json::compact(&ReportJson { tests: tests.collect() })
}
