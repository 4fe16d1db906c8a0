//! The tutorial's redis-benchmark line, typed as it stands there.
//!
//! Rounds are interleaved: each starts Redis's server and ours in turn at the port that the line
//! means, and runs the line with Redis's program and with ours. Medians count.
//!
//! On two cores Redis's generator has a core of its own to burn and is the limit: whichever server
//! it talks to, the results differ by chance. So with it ours must be as fast up to that, and the
//! results of the tutorial must be reached with one of the generators.

use super::sandbox::Sandbox;
use anyhow::{Context, Result, ensure};
use std::collections::BTreeMap;
use testkit::Program;
use testkit::measured::median;

const LINE: &[&str] = &["-c", "50", "-n", "100000", "-d", "256", "-t", "set,get", "-q"];
/// The port that a line without one means.
const PORT: u16 = 6379;
/// What the tutorial shows.
const SHOWN: &[(&str, f64)] = &[("GET", 110_000.0), ("SET", 81_000.0)];

/// The tolerance between equally fast servers when the load generator is the bottleneck.
const CHANCE: f64 = 0.9;

/// Results by generator, server and test.
type Metrics = BTreeMap<(&'static str, &'static str, &'static str), Vec<f64>>;

pub(super) fn run(sandbox: &mut Sandbox) -> Result<()> {
    let mut metrics = Metrics::new();
    for round in 0..sandbox.rounds.max(1) {
        // Alternates the order, so that neither server always runs on a warmer machine.
        let mut servers = [Program::Redis, Program::Holdfast];
        servers.rotate_left(round % 2);
        for server in servers {
            sandbox.serve_with(server, PORT, None, &[])?;
            for generator in [Program::Redis, Program::Holdfast] {
                let printed = type_line(sandbox, generator)?;
                for (test, _) in SHOWN {
                    let key = (generator.name(), server.name(), *test);
                    metrics.entry(key).or_default().push(rate(&printed, test)?);
                }
            }
            sandbox.kill(PORT);
        }
    }
    judge(&metrics)
}

/// Runs the line; what it leaves on the screen.
fn type_line(sandbox: &Sandbox, generator: Program) -> Result<String> {
    let printed =
        testkit::checked_output(sandbox.program(generator, "redis-benchmark").args(LINE))?;
    let lines = printed.matches(" requests per second").count();
    ensure!(lines == 2, "{lines} lines, not two: {printed}");
    Ok(printed)
}

/// The result in `GET: 123456.78 requests per second, …`.
fn rate(printed: &str, test: &str) -> Result<f64> {
    let start = format!("{test}: ");
    let mut lines = printed.split(['\r', '\n']).filter_map(|line| line.strip_prefix(&start));
    let metric = lines.find_map(|line| line.split_once(" requests per second")?.0.parse().ok());
    metric.with_context(|| format!("no figure for {test} in {printed:?}"))
}

fn judge(metrics: &Metrics) -> Result<()> {
    println!("{:<12} {:<5} {:>12} {:>12}  (medians)", "generator", "test", "holdfast", "redis");
    let mut short = Vec::new();
    for (test, shown) in SHOWN {
        let mut best = 0.0_f64;
        for (generator, least) in [(Program::Redis.name(), CHANCE), (Program::Holdfast.name(), 1.0)]
        {
            let of = |server: Program| {
                let found = metrics.get(&(generator, server.name(), *test));
                found.map(|metrics| median(metrics.clone())).context("a server was not measured")
            };
            let (ours, theirs) = (of(Program::Holdfast)?, of(Program::Redis)?);
            println!("{generator:<12} {test:<5} {ours:>12.0} {theirs:>12.0}");
            best = best.max(ours);
            if ours < theirs * least {
                short.push(format!("{test} by {generator}'s: {ours:.0} is below {theirs:.0}"));
            }
        }
        if best < *shown {
            short.push(format!("{test}: {best:.0} is below {shown:.0}"));
        }
    }
    ensure!(short.is_empty(), "{}", short.join("; "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_parsed_between_progress_lines() {
        let printed =
            "SET: rps=0.0 (overall: nan)\r   \rSET: 81.50 requests per second, p50=1 msec\n";
        assert_eq!(rate(printed, "SET").unwrap(), 81.5);
        assert!(rate(printed, "GET").is_err());
    }

    #[test]
    fn a_server_that_is_slower_fails() {
        let with = |ours: f64, theirs: f64, by_redis: f64| {
            let mut metrics = Metrics::new();
            for test in ["GET", "SET"] {
                metrics.insert(("holdfast", "holdfast", test), vec![ours]);
                metrics.insert(("holdfast", "redis", test), vec![theirs]);
                metrics.insert(("redis", "holdfast", test), vec![by_redis]);
                metrics.insert(("redis", "redis", test), vec![80_000.0]);
            }
            judge(&metrics)
        };
        assert!(with(120_000.0, 119_000.0, 80_000.0).is_ok());
        assert!(with(120_000.0, 119_000.0, 75_000.0).is_ok());
        assert!(with(120_000.0, 119_000.0, 70_000.0).is_err());
        assert!(with(120_000.0, 121_000.0, 80_000.0).is_err());
        assert!(with(100_000.0, 90_000.0, 80_000.0).is_err());
    }
}
