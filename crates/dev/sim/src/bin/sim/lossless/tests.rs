//! Shows that the lossless runs can fail.

use super::Spec;
use crate::deployment::Outcome;
use crate::run::RunStats;
use crate::{plan, run, sentinels};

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
        let mut plan = sentinels::Plan::new(seed).with_lossless(false);
        as_control(&mut plan.shape.lossless);
        !plan.to_string().contains(RESTORE) && is_caught(sentinels::run(&plan).1)
    }));
}
