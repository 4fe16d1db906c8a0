//! Runs many seeds on up to two threads, and prints progress and a summary.

use crate::coverage;
use crate::declared;
use crate::deployment::Outcome;
use crate::lossless::LosslessStats;
use crate::options::{Mode, Options, Variant};
use crate::outage;
use crate::plan::Plan;
use crate::pubsub::PubSubStats;
use crate::run::{Run, RunStats};
use crate::sentinels;
use cluster::Mark;
use sim::World;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::{Duration, Instant};

thread_local! {
    /// The seed that this thread is running, for the panic hook.
    static CURRENT_SEED: Cell<Option<u64>> = const { Cell::new(None) };
}

/// What all threads share.
struct Runner {
    next: u64,
    end: u64,
    total: Total,
    reached: BTreeSet<Mark>,
    failed: bool,
    told: Instant,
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

/// Runs the seeds that the options select.
pub(crate) fn run(options: &Options) -> ExitCode {
    let mode = options.variant;
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        usual(info);
        if let Some(seed) = CURRENT_SEED.get() {
            eprintln!("{}", failure_message(seed, mode, "it panicked"));
        }
        std::process::exit(1);
    }));
    let begun = Instant::now();
    let end = options.count.map_or(u64::MAX, |count| options.first.saturating_add(count));
    let swarm = Runner {
        next: options.first,
        end,
        total: Total::default(),
        reached: BTreeSet::new(),
        failed: false,
        told: Instant::now(),
    };
    let swarm = Mutex::new(swarm);
    std::thread::scope(|scope| {
        for _ in 0..options.threads {
            scope.spawn(|| run_worker(options, &swarm, begun));
        }
    });
    let swarm = swarm.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    if std::io::stderr().is_terminal() {
        eprint!("\r\x1b[K");
    }
    println!("{} in {:.1?}", swarm.total.line(), begun.elapsed());
    if swarm.failed { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

/// One thread: a seed after the other.
fn run_worker(options: &Options, swarm: &Mutex<Runner>, begun: Instant) {
    let mode = options.variant;
    loop {
        let seed = {
            let mut swarm = lock(swarm);
            let late = options.time.is_some_and(|time| begun.elapsed() >= time);
            if swarm.failed && !options.keep_going || late || swarm.next >= swarm.end {
                return;
            }
            swarm.next += 1;
            swarm.next - 1
        };
        CURRENT_SEED.set(Some(seed));
        let ((plan, world, outcome), marks) =
            coverage::observe(options.without, || run_seed(seed, mode));
        CURRENT_SEED.set(None);
        let mut swarm = lock(swarm);
        for mark in marks.into_iter().filter(|mark| options.marks && swarm.reached.insert(*mark)) {
            println!("{mark:?} is reached by seed {seed}");
        }
        if options.transcript {
            println!("seed {seed}\n{plan}");
            world.transcript().iter().for_each(|entry| println!("{entry}"));
        }
        match outcome {
            Ok(metrics) => {
                swarm.total.add(seed, &metrics);
                swarm.progress(options, begun);
            }
            Err(why) => {
                let at = world.time() as f64 / 1e9;
                swarm.failed = true;
                println!(
                    "\n{plan}{}",
                    failure_message(seed, mode, &format!("at {at:.3} s: {why}"))
                );
            }
        }
    }
}

/// Runs one seed and returns its plan as text, its world and its outcome.
fn run_seed(
    seed: u64,
    Variant { mode, lossless, mixed }: Variant,
) -> (String, World, Outcome<RunStats>) {
    if matches!(mode, Mode::Deployments | Mode::Operator) {
        return declared::run(seed, mode == Mode::Operator);
    }
    if mode == Mode::Outages {
        let plan = outage::Plan::new(seed);
        let plan = if lossless { plan.with_lossless() } else { plan };
        let mut story = outage::Run::new(&plan);
        let outcome = story.execute(&plan);
        return (plan.to_string(), story.deployment.world, outcome);
    }
    if matches!(mode, Mode::Sentinels | Mode::Replication) {
        let plan = sentinels::Plan::new(seed);
        let plan = if mixed { plan.with_full_disks_and_waits() } else { plan };
        let plan = if lossless { plan.with_lossless(mode == Mode::Replication) } else { plan };
        let mut story = sentinels::Run::new(&plan);
        let outcome = story.execute(&plan);
        return (plan.to_string(), story.into_world(), outcome);
    }
    let (pubsub, proxies) = (mode == Mode::PubSub, mode == Mode::Proxies);
    let plan = Plan { pubsub, proxies, streams: mode == Mode::Streams, ..Plan::new(seed) };
    let plan = if mode == Mode::Migrations { Plan::of_migrations(seed) } else { plan };
    let plan = if mixed { plan.with_mixed_settings() } else { plan };
    let plan = if lossless { plan.with_lossless() } else { plan };
    let mut story = Run::new(&plan);
    let outcome = story.execute(&plan);
    (plan.to_string(), story.deployment.world, outcome)
}

fn lock(swarm: &Mutex<Runner>) -> std::sync::MutexGuard<'_, Runner> {
    swarm.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

fn failure_message(seed: u64, Variant { mode, lossless, mixed }: Variant, why: &str) -> String {
    let flags = [(lossless, " --lossless"), (mixed, " --mixed"), (true, mode.argument())];
    let argument: String =
        flags.iter().filter_map(|(is_set, flag)| is_set.then_some(*flag)).collect();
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
        if self.told.elapsed() < every {
            return;
        }
        self.told = Instant::now();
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
        let mut line = format!(
            "{} seeds, {} virtual s, {} writes acknowledged ({} on all disks), {} lost in {} seeds \
             with cuts or crashes (most in {}), all served after at most {} ms (seed {})",
            self.seeds,
            self.virtual_secs,
            self.acknowledged,
            self.kept,
            self.lost,
            self.seeds_with_losses,
            self.most_lost.1,
            self.longest_ms,
            self.slowest
        );
        if self.tally.heard > 0 {
            line.push_str(&format!(", {}", self.tally));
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

    /// What a seed does changes with the code, so these say less over time. The cause of each
    /// failure has a test of its own where it can be staged, and a rare path has a mark.
    fn replay(mode: Mode, lossless: bool) -> Vec<RunStats> {
        let lines = include_str!("../../../regressions.txt").lines();
        let lines = lines.filter_map(|line| line.split('#').next()).filter(|line| !line.is_empty());
        let seeds = lines.filter_map(|line| {
            let options = parse(line);
            let variant = options.variant;
            (variant.mode == mode && variant.lossless == lossless)
                .then_some((options.first, variant))
        });
        seeds.map(|(seed, variant)| pass(seed, variant)).collect()
    }

    #[test]
    fn seeds_that_once_failed_pass() {
        assert!(replay(Mode::Usual, false).len() >= 10);
    }

    #[test]
    fn seeds_with_subscribers_that_once_failed_pass() {
        let mut all = PubSubStats::default();
        for metrics in replay(Mode::PubSub, false) {
            all.add(&metrics.tally);
        }
        let PubSubStats { heard, redirected, invalidated } = all;
        assert!(heard > 1000 && redirected > 5 && invalidated > 100, "little happened: {all}");
    }

    #[test]
    fn seeds_of_the_other_modes_that_once_failed_pass() {
        let modes = [Mode::Streams, Mode::Proxies, Mode::Outages, Mode::Sentinels];
        assert!(modes.into_iter().flat_map(|mode| replay(mode, false)).count() > 0);
    }

    #[test]
    fn seeds_of_deployments_that_once_failed_pass() {
        let modes = [Mode::Deployments, Mode::Operator];
        assert!(modes.into_iter().all(|mode| !replay(mode, false).is_empty()));
    }

    #[test]
    fn lossless_seeds_that_once_failed_pass() {
        let modes = [Mode::Usual, Mode::Outages, Mode::Sentinels, Mode::Replication];
        let mut all = LosslessStats::default();
        modes
            .into_iter()
            .flat_map(|mode| replay(mode, true))
            .for_each(|stats| all.add(&stats.lossless));
        assert!(all.checked > 1000 && all.timed > 0, "little happened: {all}");
    }

    #[test]
    fn seeds_with_atomic_migration_that_once_failed_pass() {
        let runs =
            [false, true].into_iter().flat_map(|lossless| replay(Mode::Migrations, lossless));
        assert!(runs.map(|stats| stats.migrations).sum::<u64>() > 20, "little happened");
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
