//! Replays the seeds that have failed before.
//!
//! What a seed does changes with the code, so these say less over time. The cause of each failure
//! has a test of its own where it can be staged, and a rare path has a mark.

use crate::lossless::LosslessStats;
use crate::options::{Mode, Options, Variant};
use crate::pubsub::PubSubStats;
use crate::run::RunStats;
use crate::runner::{self, lock};
use std::sync::Mutex;

const LIST: &str = include_str!("../../../regressions.txt");

/// Runs the listed seeds of the selected mode, or all. Returns whether they have passed.
pub(crate) fn run(options: &Options) -> bool {
    runner::report_seed_of_panic();
    let runs_all = options.variant == Variant::default();
    let mut listed = listed();
    listed.retain(|run| runs_all || run.variant == options.variant);
    let (remaining, passed) = (Mutex::new(listed.iter()), Mutex::new(Vec::new()));
    let next = || lock(&remaining).next();
    let work = || {
        while let Some(&Options { first: seed, variant, .. }) = next() {
            match runner::run_seed(seed, variant) {
                (_, _, Ok(stats)) => lock(&passed).push((variant, stats)),
                (_, _, Err(why)) => println!("{}", runner::failure_message(seed, variant, &why)),
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..options.threads {
            scope.spawn(work);
        }
    });
    let passed = lock(&passed);
    println!("{} of {} seeds that once failed have passed", passed.len(), listed.len());
    if let Some(mode) = idle_mode(&passed).filter(|_| runs_all) {
        println!("FAILED: little happened with {mode}");
        return false;
    }
    passed.len() == listed.len() && !listed.is_empty()
}

fn listed() -> Vec<Options> {
    let lines = LIST.lines().filter_map(|line| line.split('#').next());
    let parse = |line: &str| {
        let words: Vec<String> = line.split_whitespace().map(String::from).collect();
        Options::parse(&words).expect("valid arguments").expect("a run")
    };
    lines.filter(|line| !line.is_empty()).map(parse).collect()
}

/// The option of a mode whose clients have done too little for its seeds to prove anything.
fn idle_mode(runs: &[(Variant, RunStats)]) -> Option<&'static str> {
    let (mut pubsub, mut lossless) = (PubSubStats::default(), LosslessStats::default());
    let mut migrations = 0;
    for (variant, stats) in runs {
        match variant.mode {
            Mode::PubSub if !variant.lossless => pubsub.add(&stats.tally),
            Mode::Migrations => migrations += stats.migrations,
            Mode::Usual | Mode::Outages | Mode::Sentinels => lossless.add(&stats.lossless),
            _ => {}
        }
    }
    let checks = [
        ("--pubsub", pubsub.heard > 1000 && pubsub.redirected > 5 && pubsub.invalidated > 100),
        ("--lossless", lossless.checked > 1000 && lossless.timed > 0),
        ("--migrations", migrations > 20),
    ];
    checks.into_iter().find(|(_, is_busy)| !is_busy).map(|(option, _)| option)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_names_one_seed() {
        let listed = listed();
        assert!(listed.len() > 100 && listed.iter().all(|run| run.count == Some(1)));
    }

    #[test]
    fn runs_in_which_nothing_happens_prove_nothing() {
        assert_eq!(idle_mode(&[]), Some("--pubsub"));
    }
}
