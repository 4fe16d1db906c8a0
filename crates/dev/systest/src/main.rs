//! `cargo systest`: system tests that take too long for CI, or need an otherwise idle machine.
//!
//! [`catalog`] lists them. They run real processes, using the harness in `testkit`.
#![forbid(unsafe_code)]

mod catalog;
mod cluster_nodes;
mod lan;
mod options;
mod soak;
mod tutorials;
mod twemproxy;

use anyhow::{Context, Result, ensure};
use catalog::Test;
use clap::Parser;
use options::Options;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;
use testkit::tree;

#[derive(Parser)]
#[command(name = "cargo systest", about = "Runs system tests; without a name, lists them")]
struct Arguments {
    /// A test, such as failover/cluster, or a group, such as tutorial
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// List the selected tests instead of running them
    #[arg(long)]
    list: bool,
    /// A built `holdfast`, instead of the `dist` build of this tree
    #[arg(long, value_name = "PATH")]
    ours: Option<PathBuf>,
    /// How often a test repeats its measurement or fault; each has a default
    #[arg(long)]
    rounds: Option<u32>,
    #[command(flatten)]
    options: Options,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("systest: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<()> {
    let tests = catalog::select(&arguments.names)?;
    let width = tests.iter().map(|test| test.name.len()).max().unwrap_or(0);
    if arguments.list || arguments.names.is_empty() {
        for test in &tests {
            println!("{:<width$}  {}", test.name, test.what);
        }
        return Ok(());
    }
    let ours = match &arguments.ours {
        Some(path) => path.canonicalize().with_context(|| path.display().to_string())?,
        None => tree::build_dist()?,
    };
    testkit::set_holdfast(&ours);
    let run = |test: &Test| {
        println!("== {}: {}", test.name, test.what);
        let rounds = arguments.rounds.unwrap_or(test.rounds);
        let options = Options { ours: ours.clone(), rounds, ..arguments.options.clone() };
        let began = Instant::now();
        let outcome = (test.run)(&options).inspect_err(|error| println!("FAILED: {error:#}"));
        (outcome.is_ok(), began.elapsed().as_secs_f64())
    };
    let results: Vec<(bool, f64)> = tests.iter().map(run).collect();
    println!("\n{:<width$}  result  seconds", "test");
    for (test, (passed, seconds)) in tests.iter().zip(&results) {
        let result = if *passed { "ok" } else { "FAILED" };
        println!("{:<width$}  {result:<6}  {seconds:>7.1}", test.name);
    }
    let failed = results.iter().filter(|(passed, _)| !passed).count();
    ensure!(failed == 0, "{failed} of {} tests failed", tests.len());
    Ok(())
}
