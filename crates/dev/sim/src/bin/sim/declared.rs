//! `--deployments`: servers with the `deployment-*` directives.
//!
//! Servers are replaced, restarted at other addresses and scaled, under faults and with stale DNS.
//! A second deployment of the same name takes addresses that the first has given up. The history
//! must be linearizable throughout, the two must never mix, and each event must end in the
//! declared state. `--operator` adds lost majorities, their recovery, and an operator's mistakes.

mod checks;
mod client;
mod console;
mod events;
mod lost_majority;
mod mistakes;
mod plan;
mod pods;

use crate::deployment::Outcome;
use crate::lossless::LosslessStats;
use crate::run::RunStats;
use machine::Span;
use plan::Plan;
use pods::Site;
use sim::World;

/// Runs one seed and returns its plan as text, its world and its outcome.
pub(crate) fn run(seed: u64, has_operator: bool) -> (String, World, Outcome<RunStats>) {
    let plan = if has_operator { Plan::with_operator(seed) } else { Plan::new(seed) };
    let mut site = Site::new(&plan);
    let outcome = events::execute(&mut site, &plan);
    // A violation in the history is the likely cause of any other failure.
    let checked = site.sets.iter().map(|set| set.history.borrow().check()).sum::<Outcome<u64>>();
    let stats = checked.and_then(|checked| {
        let operations = site.sets.iter().map(|set| set.history.borrow().answered()).sum();
        Ok(RunStats {
            recovery_time: outcome?,
            lasted: Span(site.world.time()),
            acknowledged: site.sets.iter().map(|set| set.progress.borrow().writes).sum(),
            lossless: LosslessStats { operations, checked, ..LosslessStats::default() },
            ..RunStats::default()
        })
    });
    (plan.to_string(), site.world, stats)
}
