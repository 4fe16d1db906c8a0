//! Invariant: the comparison of a shard's copies finds no difference but one that the run has made.

use crate::deployment::Outcome;
use sim::World;

/// The directive with which the copies are compared all the time.
pub(crate) const COMPARE_OFTEN: (&str, &str) = ("deployment-compare-interval", "1");
/// The only key that a run corrupts.
pub(crate) const CORRUPTED_KEY: &str = "corrupted";

const FINDING: &str = "differs from other copies in ";

/// The log lines of all servers about a difference.
pub(crate) fn findings(world: &World) -> impl Iterator<Item = &sim::Entry> {
    world.transcript().iter().filter(|entry| entry.text.contains(FINDING))
}

pub(crate) fn check_comparisons(world: &World) -> Outcome<()> {
    let expected = format!("{FINDING}\"{CORRUPTED_KEY}\". ");
    let unexpected = findings(world).find(|entry| !entry.text.contains(&expected));
    unexpected.map_or(Ok(()), |entry| Err(format!("the copies differ without a cause: {entry}")))
}
