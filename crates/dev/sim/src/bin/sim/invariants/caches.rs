//! Invariant: once faults and writes have stopped, every cached value matches the server's.

use crate::counter_client::key;
use crate::deployment::{Deployment, Outcome};
use sim::local_client::show;

/// The value of a counter that does not exist.
const NOTHING: &str = "(null)";

/// Compares every cached value with its server's.
pub(crate) fn check_caches(deployment: &mut Deployment) -> Outcome<()> {
    let Some(record) = deployment.record.clone() else { return Ok(()) };
    let caches = std::mem::take(&mut record.borrow_mut().caches);
    for (number, cache) in caches {
        // A server may have become a replica since.
        deployment.request(cache.server, "READONLY");
        for ((client, tag), cached) in cache.values {
            let words = format!("GET {}", key(client, tag));
            let reply = deployment.request(cache.server, &words).map(|reply| show(&reply));
            let reply = reply.ok_or_else(|| format!("no answer to {words}"))?;
            // Where a slot has gone elsewhere there is nothing.
            let held = if reply.starts_with("-MOVED") { NOTHING } else { &reply };
            if held != cached {
                return Err(format!(
                    "client {number} has cached {cached} for {words}, and server {} says {reply}",
                    cache.server
                ));
            }
        }
    }
    Ok(())
}
