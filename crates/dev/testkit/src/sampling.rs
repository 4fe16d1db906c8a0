//! Chooses the steps of a tool at which a test injects a fault.
//!
//! Every step takes a round with new processes, so by default each kind of fault gets every third
//! step. Three kinds together then cover all steps.

/// If this environment variable is set, each kind of fault gets every step.
pub const EXHAUSTIVE: &str = "HOLDFAST_TEST_EXHAUSTIVE";
const STRIDE: usize = 3;

/// The step that fails in a round. `kind` numbers the kinds of fault.
pub fn failing_step(round: usize, kind: usize) -> usize {
    if std::env::var_os(EXHAUSTIVE).is_some() { round } else { sampled_step(round, kind) }
}

/// Every kind begins with the first step, which even the shortest run has.
fn sampled_step(round: usize, kind: usize) -> usize {
    round.checked_sub(1).map_or(0, |later| 1 + STRIDE * later + kind % STRIDE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn three_kinds_cover_every_step() {
        let steps = (0..3).flat_map(|kind| (0..4).map(move |round| sampled_step(round, kind)));
        assert_eq!(BTreeSet::from_iter(steps), BTreeSet::from_iter(0..10));
    }
}
