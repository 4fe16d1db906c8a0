//! Runs many seeds on up to two threads, and prints progress and a summary.

use crate::coverage;
use crate::declared;
use crate::deployment::Outcome;
use crate::lossless::LosslessStats;
use crate::options::{MODES, Mode, Options, Variant};
use crate::outage;
use crate::plan::Plan;
use crate::pubsub::PubSubStats;
use crate::run::{self, RunStats};
use crate::sentinels;
use cluster::Mark;
use sim::World;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::io::{IsTerminal, Write};
use std::sync::Mutex;
use std::time::{Duration, Instant};

thread_local! {
    /// The seed that this thread is running, for the panic hook.
    static CURRENT_SEED: Cell<Option<(u64, Variant)>> = const { Cell::new(None) };
}

/// What all threads share.
#[derive(Default)]
struct Runner {
    next: u64,
    end: u64,
    total: Total,
    reached: BTreeSet<Mark>,
    failed: bool,
    /// When progress was last printed, since the start.
    printed: Duration,
}

/// Results of all seeds so far.
#[derive(Default)]
struct Total {
    seeds: u64,
    acknowledged: u64,
    kept: u64,
    lost: u64,
    seeds_with_losses: u64,
    longest_ms: u64,
    /// The seed that took longest to heal, and the one that lost most.
    slowest: u64,
    most_lost: (u64, u64),
    virtual_secs: u64,
    tally: PubSubStats,
    delivered: u64,
    migrations: u64,
    lossless: LosslessStats,
}

/// Runs the seeds that the options select, and returns whether all have passed.
pub(crate) fn run(options: &Options) -> bool {
    report_seed_of_panic();
    let begun = Instant::now();
    let end = options.count.map_or(u64::MAX, |count| options.first.saturating_add(count));
    let runner = Mutex::new(Runner { next: options.first, end, ..Runner::default() });
    std::thread::scope(|scope| {
        for _ in 0..options.threads {
            scope.spawn(|| run_worker(options, &runner, begun));
        }
    });
    let runner = runner.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    if std::io::stderr().is_terminal() {
        eprint!("\r\x1b[K");
    }
    println!("{} in {:.1?}", runner.total.line(), begun.elapsed());
    !runner.failed
}

/// Makes a panic print its seed, and end the process.
pub(crate) fn report_seed_of_panic() {
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        usual(info);
        if let Some((seed, variant)) = CURRENT_SEED.get() {
            eprintln!("{}", failure_message(seed, variant, "it panicked"));
        }
        std::process::exit(1);
    }));
}

/// One thread: a seed after the other.
fn run_worker(options: &Options, runner: &Mutex<Runner>, begun: Instant) {
    let mode = options.variant;
    loop {
        let seed = {
            let mut runner = lock(runner);
            let late = options.time.is_some_and(|time| begun.elapsed() >= time);
            if runner.failed && !options.keep_going || late || runner.next >= runner.end {
                return;
            }
            runner.next += 1;
            runner.next - 1
        };
        let ((plan, world, outcome), marks) =
            coverage::observe(options.without, || run_seed(seed, mode));
        let mut runner = lock(runner);
        for mark in marks.into_iter().filter(|mark| options.marks && runner.reached.insert(*mark)) {
            println!("{mark:?} is reached by seed {seed}");
        }
        if options.transcript {
            println!("seed {seed}\n{plan}");
            world.transcript().iter().for_each(|entry| println!("{entry}"));
        }
        match outcome {
            Ok(metrics) => {
                runner.total.add(seed, &metrics);
                runner.progress(options, begun);
            }
            Err(why) => {
                let why = format!("at {:.3} s: {why}", world.time() as f64 / 1e9);
                runner.failed = true;
                println!("\n{plan}{}", failure_message(seed, mode, &why));
            }
        }
    }
}

/// Runs one seed and returns its plan as text, its world and its outcome.
pub(crate) fn run_seed(seed: u64, variant: Variant) -> (String, World, Outcome<RunStats>) {
    CURRENT_SEED.set(Some((seed, variant)));
    let (plan, world, outcome) = run_mode(seed, variant);
    let outcome = crate::invariants::check_comparisons(&world).and(outcome);
    (plan, world, outcome)
}

fn run_mode(seed: u64, variant: Variant) -> (String, World, Outcome<RunStats>) {
    let Variant { mode, lossless, mixed } = variant;
    let (plan, (world, outcome)) = match mode {
        Mode::Deployments
        | Mode::Operator
        | Mode::SickHosts
        | Mode::Search
        | Mode::ExactlyOnce
        | Mode::ExactlyOnceCluster => {
            return declared::run(seed, mode);
        }
        Mode::Outages => {
            let plan = outage::Plan::new(seed);
            let plan = if lossless { plan.with_lossless() } else { plan };
            (plan.to_string(), outage::run(&plan))
        }
        Mode::Sentinels => {
            let plan = sentinels::Plan::new(seed);
            let plan = if mixed { plan.with_full_disks_and_waits() } else { plan };
            let plan = if lossless { plan.with_lossless() } else { plan };
            (plan.to_string(), sentinels::run(&plan))
        }
        _ => {
            let (pubsub, proxies) = (mode == Mode::PubSub, mode == Mode::Proxies);
            let plan = Plan { pubsub, proxies, streams: mode == Mode::Streams, ..Plan::new(seed) };
            let plan = if mode == Mode::Migrations { Plan::of_migrations(seed) } else { plan };
            let plan = if mixed { plan.with_mixed_settings() } else { plan };
            let plan = if lossless { plan.with_lossless() } else { plan };
            (plan.to_string(), run::run(&plan))
        }
    };
    (plan, world, outcome)
}

pub(crate) fn lock<T>(shared: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

pub(crate) fn failure_message(
    seed: u64,
    Variant { mode, lossless, mixed }: Variant,
    why: &str,
) -> String {
    let mode = MODES.iter().map(|(option, other)| (*other == mode, *option));
    let options = [(lossless, "--lossless"), (mixed, "--mixed")].into_iter().chain(mode);
    let argument: String =
        options.filter(|(is_set, _)| *is_set).map(|(_, option)| format!(" {option}")).collect();
    format!(
        "FAILED: seed {seed} {why}\nto play it again:\n  \
         cargo sim{argument} --seed {seed} --transcript"
    )
}

impl Runner {
    /// A line that is written over on a terminal, and now and then elsewhere.
    fn progress(&mut self, options: &Options, begun: Instant) {
        let terminal = std::io::stderr().is_terminal();
        let every = Duration::from_secs(if terminal { 0 } else { 30 });
        if begun.elapsed() < self.printed + every {
            return;
        }
        self.printed = begun.elapsed();
        let done = match (options.time, options.count) {
            (Some(time), _) => begun.elapsed().as_secs_f64() / time.as_secs_f64().max(1.0),
            (None, count) => self.total.seeds as f64 / count.unwrap_or(1).max(1) as f64,
        };
        let line = format!("{:3.0} % {}", (done * 100.0).min(100.0), self.total.line());
        let mut stderr = std::io::stderr().lock();
        // Progress output is best effort.
        let _ =
            if terminal { write!(stderr, "\r\x1b[K{line}") } else { writeln!(stderr, "{line}") };
    }
}

impl Total {
    fn add(&mut self, seed: u64, metrics: &RunStats) {
        if metrics.recovery_time.as_millis() > self.longest_ms {
            self.slowest = seed;
        }
        self.most_lost = self.most_lost.max((metrics.lost, seed));
        self.seeds += 1;
        self.acknowledged += metrics.acknowledged;
        self.kept += metrics.fsynced;
        self.lost += metrics.lost;
        self.seeds_with_losses += u64::from(metrics.lost > 0);
        self.longest_ms = self.longest_ms.max(metrics.recovery_time.as_millis());
        self.virtual_secs += metrics.lasted.0 / 1_000_000_000;
        self.tally.add(&metrics.tally);
        self.delivered += metrics.delivered;
        self.migrations += metrics.migrations;
        self.lossless.add(&metrics.lossless);
    }

    fn line(&self) -> String {
        let Total { seeds, virtual_secs, acknowledged, kept, lost, seeds_with_losses, .. } = self;
        let mut line = format!(
            "{seeds} seeds, {virtual_secs} virtual s, {acknowledged} writes acknowledged ({kept} \
             on all disks), {lost} lost in {seeds_with_losses} seeds with cuts or crashes (most in \
             {}), all served after at most {} ms (seed {})",
            self.most_lost.1, self.longest_ms, self.slowest
        );
        let PubSubStats { heard, redirected, invalidated } = self.tally;
        if heard > 0 {
            line.push_str(&format!(
                ", {heard} messages heard, {redirected} subscribers sent to other owners, \
                 {invalidated} cached values invalidated"
            ));
        }
        if self.delivered > 0 {
            line.push_str(&format!(", {} entries delivered", self.delivered));
        }
        if self.migrations > 0 {
            line.push_str(&format!(", at least {} atomic migrations", self.migrations));
        }
        if self.lossless.operations > 0 {
            line.push_str(&format!(", {}", self.lossless));
        }
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mark_is_reached() {
        let lines = include_str!("../../../marks.txt").lines();
        let listed: Vec<(&str, &str)> = lines.filter_map(|line| line.split_once(' ')).collect();
        let is_reached = |mark: &Mark| {
            let arguments = listed.iter().find(|(name, _)| *name == format!("{mark:?}"));
            arguments
                .is_some_and(|(_, line)| coverage::observe(None, || play(line)).1.contains(mark))
        };
        let missed: Vec<&Mark> = Mark::ALL.iter().filter(|mark| !is_reached(mark)).collect();
        assert!(missed.is_empty(), "marks.txt has no run that reaches {missed:?}");
    }

    fn parse(arguments: &str) -> Options {
        let words: Vec<String> = arguments.split_whitespace().map(String::from).collect();
        Options::parse(&words).expect("valid arguments").expect("a run")
    }

    fn play(arguments: &str) {
        let options = parse(arguments);
        let Some(name) = options.scenario else {
            pass(options.first, options.variant);
            return;
        };
        let path = format!("{}/scenarios/{name}", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(path).expect("a scenario");
        assert_eq!(crate::scenario::play(&text).1, Ok(()));
    }

    /// What once failed has tests of its own in crate `sentinel`.
    #[test]
    fn sentinel_invariants_hold() {
        let variant = Variant { mode: Mode::Sentinels, lossless: false, mixed: false };
        let written = (1..=12).map(|seed| pass(seed, variant).acknowledged);
        assert!(written.sum::<u64>() > 1000, "little happened");
    }

    fn pass(seed: u64, variant: Variant) -> RunStats {
        let (_, _, outcome) = run_seed(seed, variant);
        outcome.unwrap_or_else(|why| panic!("{}", failure_message(seed, variant, &why)))
    }
}
