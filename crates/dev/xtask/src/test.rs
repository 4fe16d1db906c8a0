//! `cargo xtask test`: runs all checks that a change must pass, and stops at the first failure.
//!
//! Each step is timed and has a time limit.

mod prerequisites;

use std::fs::{self, File};
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use testkit::tree;

/// The error of a step that was cancelled because another failed.
const CANCELLED: &str = "cancelled because another step failed";

struct Step {
    name: &'static str,
    command: Command,
    limit: Duration,
}

impl Step {
    fn cargo(name: &'static str, minutes: u64, arguments: &[&str]) -> Self {
        let mut command = Command::new(tree::cargo());
        command.args(arguments).current_dir(tree::root());
        Self { name, command, limit: Duration::from_secs(minutes * 60) }
    }

    /// Another task of this program.
    fn task(name: &'static str, minutes: u64, arguments: &[&str]) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(arguments).current_dir(tree::root());
        Ok(Self { name, command, limit: Duration::from_secs(minutes * 60) })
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
pub(crate) fn run() -> Result<()> {
    prerequisites::check()?;
    let (mut steps, (mut simulations, told)) = (steps()?, simulations()?);
    let names: Vec<&str> = steps.iter().map(|step| step.name).collect();
    println!("steps: {}; simulations run concurrently with the last four", names.join(", "));
    let start = Instant::now();
    let (count, stop) = (steps.len(), AtomicBool::new(false));
    let mut run = |(index, step): (usize, &mut Step)| {
        println!("\n== {}/{count} {} (timeout {:.0?})", index + 1, step.name, step.limit);
        step.run(&stop)
    };
    let mut steps = steps.iter_mut().enumerate();
    steps.by_ref().take(count - 4).try_for_each(&mut run)?;
    thread::scope(|scope| {
        // The first side to fail cancels the other.
        let beside = scope.spawn(|| {
            let played = simulations.iter_mut().try_for_each(|seeds| seeds.run(&stop));
            if played.is_err() && !stop.swap(true, Relaxed) {
                println!("{}", fs::read_to_string(&told).unwrap_or_default());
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

/// Returns the simulation steps and their output file. They use virtual time, so they run at the
/// lowest priority and do not disturb tests of real servers.
fn simulations() -> Result<([Step; 18], PathBuf)> {
    let path = tree::target_dir().join("simulation.txt");
    let output = File::create(&path).with_context(|| format!("{}", path.display()))?;
    let seeds = |name, arguments: &[&str]| -> Result<Step> {
        let mut command = Command::new("nice");
        command.args(["-n", "19"]).arg(built("sim")).current_dir(tree::root());
        // The same seeds each time: `cargo systest simulation/new-seeds` looks for others.
        command.args(arguments);
        command.stdout(output.try_clone()?).stderr(output.try_clone()?);
        Ok(Step { name, command, limit: Duration::from_secs(1800) })
    };
    let lossless = |name, mode: &[&str], count| {
        seeds(name, &[mode, &["--lossless", "--seed", "1", "--count", count]].concat())
    };
    let steps = [
        seeds("simulation", &["--seed", "1", "--count", "500"])?,
        seeds("subscribers", &["--pubsub", "--seed", "1", "--count", "100"])?,
        seeds("proxies", &["--proxies", "--seed", "1", "--count", "100"])?,
        seeds("streams", &["--streams", "--seed", "1", "--count", "20"])?,
        seeds("outages", &["--outages", "--seed", "1", "--count", "60"])?,
        seeds("sentinels", &["--sentinels", "--seed", "1", "--count", "200"])?,
        seeds("migrations", &["--migrations", "--seed", "1", "--count", "40"])?,
        seeds("mixed settings", &["--mixed", "--seed", "1", "--count", "100"])?,
        seeds("mixed sentinels", &["--mixed", "--sentinels", "--seed", "1", "--count", "60"])?,
        lossless("lossless mixed", &["--mixed"], "3")?,
        lossless("lossless mixed sentinels", &["--mixed", "--sentinels"], "12")?,
        lossless("lossless clusters", &[], "6")?,
        lossless("lossless migrations", &["--migrations"], "4")?,
        lossless("lossless outages", &["--outages"], "8")?,
        lossless("lossless sentinels", &["--sentinels"], "30")?,
        lossless("lossless replication", &["--replication"], "56")?,
        seeds("deployments", &["--deployments", "--seed", "1", "--count", "40"])?,
        seeds("operator", &["--operator", "--seed", "1", "--count", "40"])?,
    ];
    Ok((steps, path))
}

/// A program that an earlier step has built.
fn built(name: &str) -> PathBuf {
    tree::target_dir().join("debug").join(name)
}

fn steps() -> Result<Vec<Step>> {
    let clippy = |targets: &[&'static str]| {
        [&["clippy", "--workspace"], targets, &["--", "-D", "warnings"]].concat()
    };
    let build = ["build", "--workspace", "--bin=sim", "--test=peers", "--test=runbooks"];
    let peers = ["test", "--workspace", "--test", "peers", "--"];
    let mut conformance = Step::task("conformance", 30, &["conformance", "--fast", "--jobs", "4"])?;
    conformance.command.arg("--ours").arg(built("holdfast"));
    Ok(vec![
        Step::cargo("format", 2, &["fmt", "--all", "--check"]),
        Step::task("tidy", 2, &["tidy"])?,
        Step::cargo("clippy", 20, &clippy(&["--all-targets"])),
        // `--all-targets` leaves out the tests that `cargo test` does not run.
        Step::cargo("clippy on the other tests", 20, &clippy(&["--test", "*"])),
        fuzz_targets()?,
        rustdoc(),
        // Cargo stops at the first target that fails, so the log ends with the failure's output.
        Step::cargo("cargo test", 45, &["test", "--workspace"]),
        // Builds before the steps below, because the disk I/O of compiling stalls their clusters.
        Step::cargo("build", 20, &build),
        Step::cargo("peers", 30, &[&peers[..], &["--skip", "browser::"]].concat()),
        // Beside the other tests, Chromium gets too little CPU time.
        Step::cargo("browser", 10, &[&peers[..], &["browser::"]].concat()),
        Step::cargo("runbooks", 30, &["test", "--workspace", "--test", "runbooks"]),
        secured_runbooks(),
        lossless_runbooks(),
        conformance,
    ])
}

/// A sample of the runbooks with TLS, ACL users and I/O threads: rolling restarts with cluster and
/// Sentinel failovers, a reshard, an automatic Sentinel failover and a restore.
fn secured_runbooks() -> Step {
    let mut step =
        Step::cargo("runbooks with TLS", 15, &["test", "--workspace", "--test", "runbooks", "--"]);
    step.command.env("HOLDFAST_TEST_IO_THREADS", "2");
    step.command.env("RUNBOOK_SECURITY", "tls").args([
        "rolling_restart::cluster",
        "rolling_restart::sentinel",
        "scaling::a_shard_with_a_broken_replica_gives_slots_away",
        "replace_node::sentinel",
        "backup_restore::cluster",
    ]);
    step
}

/// A sample of the runbooks in lossless mode, with the same three: a restore under
/// Sentinels, the loss of a cluster primary that is a witness, and the loss of all copies.
fn lossless_runbooks() -> Step {
    let mut step =
        Step::cargo("lossless runbooks", 15, &["test", "--workspace", "--test", "runbooks", "--"]);
    step.command.env("HOLDFAST_TEST_IO_THREADS", "4");
    step.command.env("RUNBOOK_LOSSLESS", "yes").env("RUNBOOK_SECURITY", "tls").args([
        "backup_restore::sentinel",
        "replace_node::cluster",
        "cache_restart::standalone",
    ]);
    step
}

/// Checks the doc comments, including those of private items.
fn rustdoc() -> Step {
    let arguments = ["doc", "--no-deps", "--workspace", "--document-private-items"];
    let mut step = Step::cargo("rustdoc", 20, &arguments);
    step.command.env("RUSTDOCFLAGS", "-D warnings");
    step
}

/// Lints the fuzz targets, which are a separate workspace. With the same lock file and target
/// directory, Cargo reuses the compiled dependencies.
fn fuzz_targets() -> Result<Step> {
    let root = tree::root();
    fs::copy(root.join("Cargo.lock"), root.join("fuzz/Cargo.lock")).context("fuzz/Cargo.lock")?;
    let manifest = "fuzz/Cargo.toml";
    let arguments = ["clippy", "--manifest-path", manifest, "--bins", "--", "-D", "warnings"];
    let mut step = Step::cargo("fuzz targets", 10, &arguments);
    step.command.env("CARGO_TARGET_DIR", tree::target_dir());
    Ok(step)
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
        if give_up.load(Relaxed) {
            stop(&mut child)?;
            bail!(CANCELLED);
        }
        if Instant::now() > deadline {
            stop(&mut child)?;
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
