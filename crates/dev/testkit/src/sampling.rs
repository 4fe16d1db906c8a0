//! Chooses the cases of a test that starts processes for each case, such as a fault at each step of
//! a tool.
//!
//! By default, each kind of fault gets every third step. Three kinds together cover all steps.

/// If this environment variable is set, the tests run all cases.
pub const EXHAUSTIVE: &str = "HOLDFAST_TEST_EXHAUSTIVE";
const STRIDE: usize = 3;

/// The step that fails in a round. `kind` numbers the kinds of fault.
pub fn failing_step(round: usize, kind: usize) -> usize {
    if std::env::var_os(EXHAUSTIVE).is_some() { round } else { sampled_step(round, kind) }
}

/// The cases that run, of those that are numbered below `count`.
pub fn cases(count: usize, kind: usize) -> impl Iterator<Item = usize> {
    (0..).map(move |round| failing_step(round, kind)).take_while(move |case| *case < count)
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
