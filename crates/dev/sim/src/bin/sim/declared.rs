//! `--deployments`: servers with the `deployment-*` directives.
//!
//! Servers are replaced, restarted at other addresses and scaled, under faults and with stale DNS.
//! A second deployment of the same name takes addresses that the first has given up. The history
//! must be linearizable throughout, the two must never mix, and each event must end in the
//! declared state. No confirmed change of a user, a directive or a library may be undone.
//! `--operator` adds lost majorities, their recovery, and an operator's mistakes.
//! `--sick-hosts` bounds the time without writes while a disk or a link works badly, and then
//! damages a file, corrupts a value and takes the memory of a host.
//! `--exactly-once` replaces primaries behind a proxy whose clients must notice only a delay.
//! `--search` has clients of search indexes, through failovers and slot migrations.

mod checks;
mod client;
mod console;
mod corruption;
mod events;
mod exactly_once;
mod libraries;
mod lost_majority;
mod mistakes;
mod plan;
mod pods;
mod search;
mod settings;
mod sick_host;
mod subscriber;
mod unfit_copy;

use crate::deployment::Outcome;
use crate::lossless::LosslessStats;
use crate::options::Mode;
use crate::run::RunStats;
use machine::Span;
use plan::Plan;
use pods::Site;
use sim::World;

/// Runs one seed and returns its plan as text, its world and its outcome.
pub(crate) fn run(seed: u64, mode: Mode) -> (String, World, Outcome<RunStats>) {
    let plan = match mode {
        Mode::Operator => Plan::with_operator(seed),
        Mode::SickHosts => Plan::with_sick_host(seed),
        Mode::ExactlyOnce => Plan::with_failovers(seed),
        Mode::ExactlyOnceCluster => Plan::with_cluster_failovers(seed),
        Mode::Search => Plan::with_search(seed),
        _ => Plan::new(seed),
    };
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lossless::Persistence;
    use deployment::Shape;

    #[test]
    fn a_founder_that_loses_power_at_any_step_needs_no_operator() {
        let shape = Shape { is_cluster: false, shards: 1, replicas: 2 };
        let persistence = Persistence::Always;
        for millis in 0..20 {
            let plan = Plan { shape, persistence, spares: 0, latency: 200, ..Plan::new(millis) };
            let mut site = Site::new(&plan);
            for number in 0..3 {
                site.configure(0, number);
                site.start(0, number);
            }
            let has_joined = |site: &Site, number| {
                site.report(number).is_some_and(|report| report.deployment.is_some())
            };
            let founder = loop {
                site.run(Span::micros(500)).expect("the servers start");
                if let Some(founder) = (0..3).find(|number| has_joined(&site, *number)) {
                    break founder;
                }
            };
            site.run(Span::millis(millis)).expect("the founding begins");
            site.world.crash(site.sets[0].pods[founder].host);
            site.start(0, founder);
            if let Err(why) = site.settle(0) {
                panic!("a crash after {millis} ms: {why}");
            }
        }
    }
}
