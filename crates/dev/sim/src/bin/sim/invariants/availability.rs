//! Invariant: after the faults end, every slot is served again within a bounded time.

use crate::counter_client::TAGS;
use crate::deployment::{Deployment, Outcome};
use machine::Span;
use std::collections::BTreeSet;

/// Waits until the cluster is healthy and each client has written all its counters. Returns the
/// elapsed time.
pub(crate) fn every_slot_is_served(deployment: &mut Deployment, bound: Span) -> Outcome<Span> {
    let begun = deployment.world.time();
    deployment.wait("every shard has its writer and replicas", bound, Deployment::is_healthy)?;
    let whole = deployment.world.time();
    let attempts = deployment.journal.borrow().attempts.clone();
    for round in 1..=160 {
        deployment.run(Span::millis(500))?;
        let unwritten = unwritten(deployment, whole);
        if unwritten.is_empty() {
            return Ok(Span(deployment.world.time() - begun));
        }
        // A client picks its counters at random, and a slow one may not have tried all yet.
        let journal = deployment.journal.borrow();
        let was_tried = |counter| journal.attempts.get(counter) != attempts.get(counter);
        if round >= 40 && unwritten.iter().any(was_tried) {
            break;
        }
    }
    let journal = deployment.journal.borrow();
    let of = |counter| journal.last_errors.get(counter).map_or("no answer", String::as_str);
    let unwritten = unwritten(deployment, whole);
    let why: Vec<String> = unwritten.iter().map(|c| format!("{c:?} ({})", of(c))).collect();
    Err(format!("20 s after the cluster became whole these are not written: {}", why.join(", ")))
}

/// The counters that were not written since then.
fn unwritten(deployment: &Deployment, since: u64) -> Vec<(usize, usize)> {
    let journal = deployment.journal.borrow();
    let recent = journal.acks.iter().rev().take_while(|ack| ack.at >= since);
    let written: BTreeSet<(usize, usize)> = recent.map(|ack| (ack.client, ack.tag)).collect();
    let all = (0..deployment.clients.len()).flat_map(|c| (0..TAGS).map(move |tag| (c, tag)));
    all.filter(|counter| !written.contains(counter)).collect()
}
