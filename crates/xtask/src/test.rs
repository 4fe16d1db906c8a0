//! `cargo xtask test`: everything a change must pass, in order, up to the first red.
//!
//! Each step has a heading, a time of its own and a limit.

use std::fs::{self, File};
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use crate::tree;

/// Why a step ended that nobody wanted any more.
const GIVEN_UP: &str = "given up";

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

    /// Runs it to its end, unless that takes too long or `stop` says that nobody wants it any more.
    fn run(&mut self, stop: &AtomicBool) -> Result<()> {
        let begun = Instant::now();
        let outcome = bounded(&mut self.command, self.limit, stop);
        let took = begun.elapsed();
        match outcome {
            Ok(status) if status.success() => {
                println!("== {}: green in {took:.1?}", self.name);
                Ok(())
            }
            Ok(status) => bail!("{}: red after {took:.1?} ({status})", self.name),
            Err(error) => Err(error).context(format!("{}: red after {took:.1?}", self.name)),
        }
    }
}

/// Runs all steps; the first that fails ends the run.
pub(crate) fn run() -> Result<()> {
    let (mut steps, (mut simulations, told)) = (steps()?, simulations()?);
    let names: Vec<&str> = steps.iter().map(|step| step.name).collect();
    println!("steps: {}; beside the last three: simulations", names.join(", "));
    let start = Instant::now();
    let (count, stop) = (steps.len(), AtomicBool::new(false));
    let mut run = |(index, step): (usize, &mut Step)| {
        println!("\n== {}/{count} {} (at most {:.0?})", index + 1, step.name, step.limit);
        step.run(&stop)
    };
    let mut steps = steps.iter_mut().enumerate();
    steps.by_ref().take(count - 3).try_for_each(&mut run)?;
    thread::scope(|scope| {
        // Whichever is red first gives up the other.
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
    println!("\n== all {} steps green in {:.1?}", count + 2, start.elapsed());
    Ok(())
}

/// Of two that may have given each other up, the one that is to blame.
fn first_cause(others: Result<()>, beside: Result<()>) -> Result<()> {
    match (&others, &beside) {
        (Err(why), Err(_)) if why.root_cause().to_string() == GIVEN_UP => beside,
        _ => others.and(beside),
    }
}

/// Takes what processor time the others leave, and so disturbs no test of a real server: its own
/// time is virtual. Also where its output goes.
fn simulations() -> Result<([Step; 6], PathBuf)> {
    let path = tree::target_folder().join("simulation.txt");
    let output = File::create(&path).with_context(|| format!("{}", path.display()))?;
    let seeds = |name, arguments: &[&str]| -> Result<Step> {
        let mut command = Command::new("nice");
        command.args(["-n", "19"]).arg(tree::cargo()).current_dir(tree::root());
        // The same seeds each time: `soak --hours` looks for others.
        command.args(["run", "--profile", "tested", "-p", "sim", "--bin", "sim", "--"]);
        command.args(arguments);
        command.stdout(output.try_clone()?).stderr(output.try_clone()?);
        Ok(Step { name, command, limit: Duration::from_secs(1800) })
    };
    let steps = [
        seeds("simulation", &["--seed", "1", "--count", "500"])?,
        seeds("listeners", &["--listeners", "--seed", "1", "--count", "100"])?,
        seeds("proxies", &["--proxies", "--seed", "1", "--count", "100"])?,
        seeds("streams", &["--streams", "--seed", "1", "--count", "20"])?,
        seeds("outages", &["--outages", "--seed", "1", "--count", "60"])?,
        seeds("sentinels", &["--sentinels", "--seed", "1", "--count", "200"])?,
    ];
    Ok((steps, path))
}

fn steps() -> Result<Vec<Step>> {
    let root = tree::root();
    let mut tidy = Command::new(std::env::current_exe()?);
    tidy.arg("tidy").current_dir(&root);
    let mut steps = vec![
        Step::cargo("format", 2, &["fmt", "--all", "--check"]),
        Step::cargo(
            "clippy",
            20,
            &["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"],
        ),
        fuzz_targets(),
        Step { name: "tidy", command: tidy, limit: Duration::from_secs(60) },
    ];
    // The end-to-end tests have a step of their own, with the program as released.
    if nextest() {
        let mut tests =
            Step::cargo("tests", 30, &["nextest", "run", "--workspace", "--no-fail-fast"]);
        tests.command.args(["-E", "not binary(e2e) and not binary(runbooks)"]);
        steps.push(tests);
        steps.push(Step::cargo("doc tests", 20, &["test", "--workspace", "--doc"]));
    } else {
        let arguments = ["test", "--workspace", "--no-fail-fast", "--exclude", "testkit"];
        steps.push(Step::cargo("tests", 40, &arguments));
    }
    steps.push(Step::cargo("build", 30, &["build", "--profile", "tested", "-p", "holdfast"]));
    // Not beside the end-to-end tests: compiling keeps the disk busy, and clusters wait for it.
    let simulator = ["build", "--profile", "tested", "-p", "sim", "--bin", "sim"];
    steps.push(Step::cargo("simulator", 30, &simulator));
    let built = tree::target_folder().join("tested/holdfast");
    let mut end_to_end = Step::cargo("end to end", 30, &["test", "-p", "testkit", "--test", "e2e"]);
    end_to_end.command.env("HOLDFAST", &built);
    steps.push(end_to_end);
    let mut runbooks =
        Step::cargo("runbooks", 30, &["test", "-p", "testkit", "--test", "runbooks"]);
    // They mostly wait for default timeouts, so more of them run at once than there are CPUs.
    runbooks.command.args(["--", "--test-threads", "6"]).env("HOLDFAST", &built);
    steps.push(runbooks);
    let mut suite = Command::new(std::env::current_exe()?);
    suite.args(["conformance", "--fast", "--ours"]).current_dir(&root);
    suite.arg(&built);
    steps.push(Step { name: "conformance", command: suite, limit: Duration::from_secs(600) });
    Ok(steps)
}

/// Nothing else here builds them: they are a workspace of their own.
fn fuzz_targets() -> Step {
    let manifest = "fuzz/Cargo.toml";
    let arguments = ["clippy", "--manifest-path", manifest, "--bins", "--", "-D", "warnings"];
    let mut step = Step::cargo("fuzz targets", 10, &arguments);
    step.command.env("CARGO_TARGET_DIR", tree::target_folder().join("fuzz"));
    step
}

fn nextest() -> bool {
    let output = Command::new(tree::cargo()).args(["nextest", "--version"]).output();
    output.is_ok_and(|output| output.status.success())
}

/// Waits for a command, but no longer than this; then it is stopped, with all that it started.
fn bounded(command: &mut Command, limit: Duration, give_up: &AtomicBool) -> Result<ExitStatus> {
    let mut child = command.spawn().context("starting it")?;
    let deadline = Instant::now() + limit;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        if give_up.load(Relaxed) {
            stop(&mut child)?;
            bail!(GIVEN_UP);
        }
        if Instant::now() > deadline {
            stop(&mut child)?;
            bail!("not done within {limit:.0?}");
        }
        sleep(Duration::from_millis(50));
    }
}

/// Cargo does not pass a kill on, so whatever descends from it is found first.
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
    fn what_takes_too_long_is_stopped_with_its_children() {
        let mut command = Command::new("sh");
        command.args(["-c", "sleep 60 & wait"]);
        let begun = Instant::now();
        assert!(
            bounded(&mut command, Duration::from_millis(200), &AtomicBool::new(false)).is_err()
        );
        assert!(begun.elapsed() < Duration::from_secs(20));
    }
}
