//! Development tasks, which are not shipped with Holdfast.
//!
//! `cargo xtask --help` lists them; each has its own module.
#![forbid(unsafe_code)]

mod bench;
mod conformance;
mod docs;
mod scripts;
mod test;
mod tidy;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Development tasks for Holdfast")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Benchmark Holdfast against Valkey and Redis on this machine
    Bench(Box<bench::Options>),
    /// Run Redis's test suite against Holdfast
    Conformance(conformance::Options),
    /// Regenerate docs/reference/configuration.md
    Docs,
    /// Lint the shell and Python scripts, and check the types of the Python ones
    Scripts,
    /// Run all checks that a change must pass, stopping at the first failure
    Test(test::Options),
    /// Check crate dependencies, size limits, banned code and documentation links
    Tidy(tidy::Options),
}

fn main() -> ExitCode {
    let result = match Arguments::parse().task {
        Task::Bench(options) => bench::run(&options),
        Task::Conformance(options) => conformance::run(&options),
        Task::Docs => docs::run(),
        Task::Scripts => scripts::run(),
        Task::Test(options) => test::run(&options),
        Task::Tidy(options) => tidy::run(&options),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}
