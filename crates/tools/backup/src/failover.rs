//! Continues a job on the next primaries of a deployment.

use crate::primaries::{Primaries, SURVEY_WAIT, Seed};
use crate::{Error, Result};
use std::time::{Duration, Instant};

/// How long a failover of the target may take. Sentinels wait for 30 s by default.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(90);
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// How often the same primaries may fail. A failover can show only after its first error.
const MAX_FAILURES: u32 = 3;

/// Runs `attempt` again after a server has failed, on the primaries of that time.
pub(super) fn through_failovers<T>(
    seed: &Seed,
    mut primaries: Primaries,
    mut attempt: impl FnMut(&Primaries) -> Result<T>,
) -> Result<(T, Primaries)> {
    let mut failures = 0;
    loop {
        let error = match attempt(&primaries) {
            Ok(result) => return Ok((result, primaries)),
            Err(error @ Error::Server(_)) => error,
            Err(error) => return Err(error),
        };
        let Some(present) = await_primaries(seed) else { return Err(error) };
        failures = if present.is_same(&primaries) { failures + 1 } else { 0 };
        if failures == MAX_FAILURES {
            return Err(error);
        }
        let cause = error.to_string();
        println!("Continuing after an error: {}", cause.lines().next().unwrap_or_default());
        primaries = present;
    }
}

/// The primaries, after a failover if one is in progress.
pub(super) fn present_primaries(seed: &Seed) -> Result<Primaries> {
    seed.primaries().or_else(|error| match error {
        Error::Server(_) => await_primaries(seed).ok_or(error),
        error => Err(error),
    })
}

/// Waits for a failover, which needs a server that answers.
fn await_primaries(seed: &Seed) -> Option<Primaries> {
    let deadline = Instant::now() + FAILOVER_TIMEOUT;
    while Instant::now() < deadline {
        std::thread::sleep(RETRY_DELAY);
        if let Ok(primaries) = seed.primaries() {
            return Some(primaries);
        }
        seed.survey(SURVEY_WAIT).ok()?;
    }
    None
}
