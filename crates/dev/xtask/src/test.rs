//! `cargo xtask test`: runs all checks that a change must pass, and stops at the first failure.
//!
//! Each step is timed and has a time limit.

mod prerequisites;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use testkit::simulations::{MODES, Mode};
use testkit::{sampling, tree};

/// The error of a step that was cancelled because another failed.
const CANCELLED: &str = "cancelled because another step failed";
/// The runbooks that also run with TLS, ACL users and I/O threads: rolling restarts with cluster
/// and Sentinel failovers, a reshard, an automatic Sentinel failover and a restore.
const SECURED_RUNBOOKS: &str = "rolling_restart::cluster rolling_restart::sentinel \
    scaling::a_shard_with_a_broken_replica_gives_slots_away replace_node::sentinel \
    backup_restore::cluster";
/// The runbooks that also run in lossless mode, with the same three: a restore under Sentinels,
/// the loss of a cluster primary that is a witness, and the loss of all copies.
const LOSSLESS_RUNBOOKS: &str =
    "backup_restore::sentinel replace_node::cluster cache_restart::standalone";

/// How many times as many fixed seeds an exhaustive run has.
const EXHAUSTIVE_SEED_FACTOR: u32 = 5;

/// The options of `cargo xtask test`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Run all cases of the tests that take a sample, more simulator seeds, and more of Redis's
    /// test suite
    #[arg(long)]
    exhaustive: bool,
}

struct Step {
    name: &'static str,
    command: Command,
    limit: Duration,
}

impl Step {
    /// The arguments are separated by spaces.
    fn new(name: &'static str, minutes: u64, program: impl AsRef<OsStr>, arguments: &str) -> Self {
        let mut command = Command::new(program);
        command.args(arguments.split_whitespace()).current_dir(tree::root());
        Self { name, command, limit: Duration::from_secs(minutes * 60) }
    }

    fn cargo(name: &'static str, minutes: u64, arguments: &str) -> Self {
        Self::new(name, minutes, tree::cargo(), arguments)
    }

    fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.command.env(name, value);
        self
    }

    /// Runs the step until it exits, times out or is cancelled through `stop`.
    fn run(&mut self, stop: &AtomicBool) -> Result<()> {
        let begun = Instant::now();
        let outcome = run_with_timeout(&mut self.command, self.limit, stop);
        let took = begun.elapsed();
        match outcome {
            Ok(status) if status.success() => {
                println!("== {}: passed in {took:.1?}", self.name);
                Ok(())
            }
            Ok(status) => bail!("{}: failed after {took:.1?} ({status})", self.name),
            Err(error) => Err(error).context(format!("{}: failed after {took:.1?}", self.name)),
        }
    }
}

/// Runs all steps; the first that fails ends the run.
pub(crate) fn run(options: &Options) -> Result<()> {
    prerequisites::check()?;
    let output = tree::target_dir().join("simulation.txt");
    let file = File::create(&output).with_context(|| output.display().to_string())?;
    let mut steps = checks_and_build()?;
    let preparations = steps.len();
    steps.extend(tests(options)?);
    if options.exhaustive {
        steps = steps.into_iter().map(|step| step.env(sampling::EXHAUSTIVE, "yes")).collect();
    }
    let mut simulations = simulations(options, &file)?;
    let names: Vec<&str> = steps.iter().map(|step| step.name).collect();
    println!("steps: {}; simulations run concurrently after the build", names.join(", "));
    let start = Instant::now();
    let (count, stop) = (steps.len(), AtomicBool::new(false));
    let mut run = |(index, step): (usize, &mut Step)| {
        println!("\n== {}/{count} {} (timeout {:.0?})", index + 1, step.name, step.limit);
        step.run(&stop)
    };
    let mut steps = steps.iter_mut().enumerate();
    steps.by_ref().take(preparations).try_for_each(&mut run)?;
    thread::scope(|scope| {
        // The first side to fail cancels the other.
        let beside = scope.spawn(|| {
            let played = simulations.iter_mut().try_for_each(|seeds| seeds.run(&stop));
            if played.is_err() && !stop.swap(true, Relaxed) {
                println!("{}", fs::read_to_string(&output).unwrap_or_default());
            }
            played
        });
        let others = steps.try_for_each(run);
        stop.fetch_or(others.is_err(), Relaxed);
        let played = beside.join().unwrap_or_else(|panic| resume_unwind(panic));
        first_cause(others, played)
    })?;
    println!("\n== all {} steps passed in {:.1?}", count + simulations.len(), start.elapsed());
    Ok(())
}

/// Returns the original failure rather than the cancellation that it caused.
fn first_cause(others: Result<()>, beside: Result<()>) -> Result<()> {
    match (&others, &beside) {
        (Err(why), Err(_)) if why.root_cause().to_string() == CANCELLED => beside,
        _ => others.and(beside),
    }
}

/// The simulation steps. They use virtual time, so they run at the lowest priority and do not
/// disturb tests of real servers.
fn simulations(options: &Options, output: &File) -> Result<Vec<Step>> {
    let step = |name, arguments: &str| {
        let mut step = Step::new(name, 30, "nice", "-n 19");
        step.command.arg(built("sim")).args(arguments.split_whitespace());
        step.command.stdout(output.try_clone()?).stderr(output.try_clone()?);
        Ok(step)
    };
    // The same seeds each time: `cargo systest simulation/new-seeds` looks for others.
    let factor = if options.exhaustive { EXHAUSTIVE_SEED_FACTOR } else { 1 };
    let fixed_seeds = |&(name, mode, count, _): &Mode| {
        step(name, &format!("{mode} --seed 1 --count {}", count * factor))
    };
    // Some seeds of these two modes are the test of a rule.
    let replayed: &[&str] =
        if options.exhaustive { &[""] } else { &["--exactly-once-cluster", "--sick-hosts"] };
    let replay = |mode: &&str| step("seeds that once failed", &format!("--regressions {mode}"));
    MODES.iter().map(fixed_seeds).chain(replayed.iter().map(replay)).collect()
}

/// A program that an earlier step has built.
fn built(name: &str) -> PathBuf {
    tree::target_dir().join("debug").join(name)
}

/// The steps that compile. The disk I/O of a compiler would stall the servers of the tests.
fn checks_and_build() -> Result<Vec<Step>> {
    let (xtask, root) = (std::env::current_exe()?, tree::root());
    // The fuzz targets are a separate workspace. With the same lock file and target directory,
    // Cargo reuses the compiled dependencies.
    fs::copy(root.join("Cargo.lock"), root.join("fuzz/Cargo.lock")).context("fuzz/Cargo.lock")?;
    let lint_fuzz_targets = "clippy --manifest-path fuzz/Cargo.toml --bins -- -D warnings";
    Ok(vec![
        Step::cargo("format", 2, "fmt --all --check"),
        Step::new("tidy", 2, &xtask, "tidy"),
        Step::new("scripts", 10, &xtask, "scripts"),
        Step::cargo("clippy", 20, "clippy --workspace --all-targets -- -D warnings"),
        // `--all-targets` leaves out the tests that `cargo test` does not run.
        Step::cargo("clippy on the other tests", 20, "clippy --workspace --test * -- -D warnings"),
        Step::cargo("fuzz targets", 10, lint_fuzz_targets)
            .env("CARGO_TARGET_DIR", tree::target_dir()),
        Step::cargo("rustdoc", 20, "doc --no-deps --workspace --document-private-items")
            .env("RUSTDOCFLAGS", "-D warnings"),
        Step::cargo("build", 30, "build --workspace --bin=sim --tests"),
        // `--tests` leaves out the tests that `cargo test` does not run.
        Step::cargo("build the other tests", 30, "test --workspace --bin sim --test * --no-run"),
    ])
}

fn tests(options: &Options) -> Result<Vec<Step>> {
    const RUNBOOKS: &str = "test --workspace --test runbooks";
    let xtask = std::env::current_exe()?;
    let mut conformance = Step::new("conformance", 30, xtask, "conformance --fast --jobs 4");
    conformance.command.arg("--ours").arg(built("holdfast"));
    conformance.command.args(options.exhaustive.then_some("--heavy"));
    Ok(vec![
        // Cargo stops at the first target that fails, so the log ends with the failure's output.
        Step::cargo("cargo test", 30, "test --workspace"),
        Step::cargo("scenarios", 30, "test --workspace --bin sim"),
        Step::cargo("operations", 30, "test --workspace --test operations"),
        Step::cargo("peers", 30, "test --workspace --test peers -- --skip browser::"),
        // Beside the other tests, Chromium gets too little CPU time.
        Step::cargo("browser", 10, "test --workspace --test peers -- browser::"),
        Step::cargo("runbooks", 30, RUNBOOKS),
        Step::cargo("runbooks with TLS", 15, &format!("{RUNBOOKS} -- {SECURED_RUNBOOKS}"))
            .env("HOLDFAST_TEST_IO_THREADS", "2")
            .env("RUNBOOK_SECURITY", "tls"),
        Step::cargo("lossless runbooks", 15, &format!("{RUNBOOKS} -- {LOSSLESS_RUNBOOKS}"))
            .env("HOLDFAST_TEST_IO_THREADS", "4")
            .env("RUNBOOK_SECURITY", "tls")
            .env("RUNBOOK_LOSSLESS", "yes"),
        conformance,
    ])
}

/// Runs a command. On timeout or cancellation, kills it and its descendants.
fn run_with_timeout(
    command: &mut Command,
    limit: Duration,
    give_up: &AtomicBool,
) -> Result<ExitStatus> {
    let mut child = command.spawn().context("cannot start the command")?;
    let deadline = Instant::now() + limit;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        if give_up.load(Relaxed) || Instant::now() > deadline {
            stop(&mut child)?;
            ensure!(!give_up.load(Relaxed), CANCELLED);
            bail!("not done within {limit:.0?}");
        }
        sleep(Duration::from_millis(50));
    }
}

/// Kills a child and its descendants, since Cargo does not forward the signal.
fn stop(child: &mut Child) -> Result<()> {
    let descendants = descendants(child.id());
    child.kill()?;
    for pid in descendants.into_iter().filter_map(|pid| Pid::from_raw(pid as i32)) {
        // It may have ended with its parent.
        let _ = kill_process(pid, Signal::KILL);
    }
    child.wait()?;
    Ok(())
}

fn descendants(pid: u32) -> Vec<u32> {
    let mut found = Vec::new();
    let Ok(tasks) = fs::read_dir(format!("/proc/{pid}/task")) else { return found };
    for task in tasks.flatten() {
        let children = fs::read_to_string(task.path().join("children")).unwrap_or_default();
        for child in children.split_whitespace().filter_map(|word| word.parse().ok()) {
            found.push(child);
            found.extend(descendants(child));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_kills_the_command_and_its_children() {
        let mut command = Command::new("sh");
        command.args(["-c", "sleep 60 & wait"]);
        let stopped =
            run_with_timeout(&mut command, Duration::from_millis(200), &AtomicBool::new(false));
        assert_eq!(stopped.unwrap_err().to_string(), "not done within 200ms");
    }
}
