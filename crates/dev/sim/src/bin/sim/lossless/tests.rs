//! Shows that the lossless runs can fail, and stages what their seeds seldom reach.

use super::Spec;
use crate::deployment::Outcome;
use crate::run::RunStats;
use crate::{plan, run, scenario, sentinels};
use machine::Span;
use sim::local_client::show;

/// Without lossless mode, a restore discards writes before the operator's command.
const RESTORE: &str = "restore a backup";

fn as_control(spec: &mut Option<Spec>) {
    let spec = spec.as_mut().expect("a lossless plan");
    (spec.is_control, spec.min_replicas) = (true, 0);
    spec.changes.fill(None);
}

fn is_caught(outcome: Outcome<RunStats>) -> bool {
    outcome.is_err_and(|why| why.contains("is not linearizable"))
}

#[test]
fn an_asynchronous_cluster_is_not_linearizable() {
    assert!((1..=20).any(|seed| {
        let mut plan = plan::Plan::new(seed).with_lossless();
        as_control(&mut plan.shape.lossless);
        !plan.to_string().contains(RESTORE) && is_caught(run::run(&plan).1)
    }));
}

#[test]
fn asynchronous_replication_with_sentinels_is_not_linearizable() {
    assert!((1..=20).any(|seed| {
        let mut plan = sentinels::Plan::new(seed).with_lossless();
        as_control(&mut plan.shape.lossless);
        !plan.to_string().contains(RESTORE) && is_caught(sentinels::run(&plan).1)
    }));
}

#[test]
fn the_only_copy_stays_in_sync_across_a_shutdown_just_after_a_full_disk() {
    let mut d = scenario::formed("deployment seed=1 save=3600,1 witnesses=1,2,4");
    let host = d.servers[0].host;
    d.expect_ok(0, "SET b v").unwrap();
    d.world.fill_disk(host, true);
    d.kill(3);
    d.run(Span::secs(5)).unwrap();
    d.world.fill_disk(host, false);
    d.terminate(0).unwrap();
    d.kill(0);
    d.restart(0);
    d.run(Span::secs(15)).unwrap();
    assert_eq!(show(&d.expect_reply(0, "GET b").unwrap()), "v");
}
