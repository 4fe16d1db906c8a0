//! Invariant: once writes stop, replicas match their primary and acknowledged writes are present.

use crate::counter_client::{TAGS, key, slot_of};
use crate::deployment::{Deployment, Outcome};
use machine::Span;
use sim::local_client::show;
use std::collections::BTreeSet;

/// How long replicas may take to catch up with a primary that nobody writes to.
const BOUND: Span = Span::secs(30);

/// Pauses writes and compares all counters.
pub(crate) fn replicas_are_equal(deployment: &mut Deployment) -> Outcome<()> {
    deployment.journal.borrow_mut().writes_paused = true;
    deployment.run(Span::secs(1))?;
    // A failure report may still have been in flight when the cluster first looked healthy.
    deployment.wait("it is whole in quiet", BOUND, Deployment::is_healthy)?;
    for server in 0..deployment.servers.len() {
        // Replicas serve reads only after READONLY.
        deployment.request(server, "READONLY");
    }
    let mut quiet = BTreeSet::new();
    for tag in 0..TAGS {
        let slot = slot_of(tag);
        deployment.wait("a writer in quiet", BOUND, |d| d.writer(slot).is_some())?;
        let primary = deployment.writer(slot).unwrap_or_default();
        let replicas = deployment.replicas(primary);
        if quiet.insert(primary) {
            deployment.wait("replicas catch up", BOUND, |d| caught_up(d, primary, &replicas))?;
        }
        for client in 0..deployment.counters {
            compare(deployment, (client, tag), primary, &replicas)?;
        }
    }
    sizes(deployment)
}

/// PINGs of the primary move its offset, so equality is seen only now and then.
fn caught_up(deployment: &Deployment, primary: usize, replicas: &[usize]) -> bool {
    let offset = |server| deployment.invariants.offsets.offset(server);
    replicas.iter().all(|replica| {
        deployment.invariants.offsets.is_linked(*replica) && offset(*replica) >= offset(primary)
    })
}

fn compare(
    deployment: &mut Deployment,
    (client, tag): (usize, usize),
    primary: usize,
    replicas: &[usize],
) -> Outcome<()> {
    let words = format!("GET {}", key(client, tag));
    let get = |d: &mut Deployment, server| {
        let reply = d.request(server, &words).map(|reply| show(&reply));
        reply.ok_or_else(|| format!("no answer to {words} at {server}"))
    };
    let theirs = get(deployment, primary)?;
    for &replica in replicas {
        let ours = get(deployment, replica)?;
        if ours != theirs {
            return Err(format!(
                "{words} is {ours} at replica {replica} and {theirs} at primary {primary}"
            ));
        }
    }
    let value = theirs.parse().unwrap_or(0);
    deployment.invariants.acknowledged.check_value((client, tag), value)
}

/// Compares DBSIZE, with retries because a replica may have just migrated.
fn sizes(deployment: &mut Deployment) -> Outcome<()> {
    for _ in 0..10 {
        if same_sizes(deployment).is_ok() {
            return Ok(());
        }
        deployment.run(Span::secs(1))?;
    }
    same_sizes(deployment)
}

fn same_sizes(deployment: &mut Deployment) -> Outcome<()> {
    for primary in 0..deployment.servers.len() {
        let size = |d: &mut Deployment, server| d.request(server, "DBSIZE").map(|r| show(&r));
        let theirs = size(deployment, primary);
        for replica in deployment.replicas(primary) {
            let ours = size(deployment, replica);
            if ours != theirs {
                return Err(format!("DBSIZE is {ours:?} at {replica}, {theirs:?} at {primary}"));
            }
        }
    }
    Ok(())
}
