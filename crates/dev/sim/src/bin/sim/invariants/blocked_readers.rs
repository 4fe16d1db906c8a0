//! Invariant: once writes stop, stream readers block only on the primary, and never while an entry
//! is available.

use crate::counter_client::slot_of;
use crate::deployment::{Deployment, Outcome};
use crate::streams::{id, ids, items, key};
use machine::Span;
use sim::local_client::show;

/// How long readers may take to find the primary and catch up, in steps.
const STEPS: usize = 100;
const STEP: Span = Span::millis(200);
/// Later than all that was read, also of entries that were lost with a clock that was ahead.
const LAST: &str = "9999999999999-0";

/// Checks all readers after the faults, and again after one more XADD.
pub(crate) fn readers_are_served(deployment: &mut Deployment) -> Outcome<()> {
    for stream in 0..deployment.streams.len() {
        let primary = eventually(deployment, stream, caught_up)?;
        let words = format!("XADD {} {LAST} n last", key(stream));
        deployment.expect_reply(primary, &words)?;
        eventually(deployment, stream, caught_up)?;
    }
    deployment.journal.borrow().check()
}

/// Retries a check on a stream's primary until it passes, and returns that server.
pub(super) fn eventually(
    deployment: &mut Deployment,
    stream: usize,
    check: fn(&mut Deployment, usize, usize) -> Outcome<()>,
) -> Outcome<usize> {
    let mut why = String::from("it has no primary");
    for _ in 0..STEPS {
        if let Some(primary) = deployment.writer(slot_of(stream)) {
            match check(deployment, stream, primary) {
                Ok(()) => return Ok(primary),
                Err(found) => why = found,
            }
        }
        deployment.run(STEP)?;
    }
    Err(format!("{}: {why}", key(stream)))
}

fn caught_up(deployment: &mut Deployment, stream: usize, primary: usize) -> Outcome<()> {
    let newest =
        deployment.expect_reply(primary, &format!("XREVRANGE {} + - COUNT 1", key(stream)))?;
    let newest = ids(&newest).pop().unwrap_or_default();
    let groups = deployment.expect_reply(primary, &format!("XINFO GROUPS {}", key(stream)))?;
    let account = deployment.streams[stream].borrow();
    if let Some((reader, at)) = account.blocked.iter().find(|(_, at)| **at != Some(primary)) {
        return Err(format!("reader {reader} waits at {at:?}, and the primary is {primary}"));
    }
    let read = account.deliveries.last_read();
    if read < newest {
        return Err(format!("its reader waits after {read}, and there is {newest}"));
    }
    for group in items(&groups).iter().map(items) {
        let (name, delivered) = (show(&group[1]), id(&group[7]));
        if delivered < newest {
            return Err(format!("group '{name}' waits after {delivered}, and there is {newest}"));
        }
    }
    account.deliveries.all_read()
}
