//! `sim`: runs whole clusters on virtual time, with faults generated from seeds.
//!
//! Like a real server, a simulated one is a node and a control plane that exchange messages. Each
//! seed determines a deployment and its faults, and checkers verify invariants throughout. A
//! failing seed replays byte for byte.

mod client;
mod counter_client;
mod coverage;
mod declared;
mod deployment;
mod displacement;
mod final_views;
mod gossip_cost;
mod invariants;
mod lossless;
#[cfg(test)]
mod migration_tests;
mod operator;
mod options;
mod outage;
mod partitions;
mod plan;
mod proxy_clients;
mod pubsub;
mod regressions;
mod resharder;
mod run;
mod runner;
mod scenario;
mod sentinels;
mod server;
mod setup;
mod slot_jobs;
mod streams;
mod zone_loss;

use options::Options;
use std::process::ExitCode;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let has_passed = match Options::parse(&arguments) {
        Ok(Some(options)) => match &options.scenario {
            Some(file) => play(file, &options),
            None if options.crowd > 0 => {
                gossip_cost::run(options.crowd, options.virtual_secs).is_ok()
            }
            None if options.zones > 0 => report(zone_loss::run(options.zones)),
            None if options.regressions => regressions::run(&options),
            None => runner::run(&options),
        },
        Ok(None) => {
            print!("{}", options::USAGE);
            true
        }
        Err(error) => {
            eprintln!("sim: {error}\n\n{}", options::USAGE);
            false
        }
    };
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints a failure, and returns whether there was none.
fn report<T>(outcome: Result<T, String>) -> bool {
    outcome.inspect_err(|why| println!("FAILED: {why}")).is_ok()
}

/// Runs a scenario file and prints its transcript.
fn play(file: &str, options: &Options) -> bool {
    let text = std::fs::read_to_string(file).inspect_err(|error| eprintln!("sim: {file}: {error}"));
    let Ok(text) = text else { return false };
    let ((transcript, outcome), marks) =
        coverage::observe(options.without, || scenario::play(&text));
    print!("{transcript}");
    marks.iter().filter(|_| options.marks).for_each(|mark| println!("{mark:?} is reached"));
    report(outcome)
}
