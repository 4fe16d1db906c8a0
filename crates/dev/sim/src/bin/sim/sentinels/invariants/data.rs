//! Invariant: a server that restarts with an empty disk never wipes the servers that have data.

use crate::deployment::Outcome;
use crate::sentinels::deployment::Deployment;
use crate::sentinels::plan::FREQUENT_SAVES;
use machine::Span;
use sim::local_client::show;

/// Written once, before anything goes wrong.
pub(in crate::sentinels) const KEPT: &str = "kept";

/// All replicas have a write by then.
const SPREADING: Span = Span::millis(500);
/// A server that persists its data has a write on its disk by then.
const PERSISTING: Span = Span::secs(4);

/// Writes the marker key and waits until it is replicated and persisted. As in Redis, a replica
/// that restarts from an older file may be promoted without the later writes.
pub(in crate::sentinels) fn write_marker(site: &mut Deployment) -> Outcome<()> {
    let primary = site.last_written_server().ok_or("nobody has written")?;
    write_marker_on(site, primary)?;
    if site.shape.save == FREQUENT_SAVES || site.shape.aof.on {
        site.run(PERSISTING)?;
    }
    Ok(())
}

/// Writes the marker key on a primary and waits for it to replicate.
pub(in crate::sentinels) fn write_marker_on(site: &mut Deployment, primary: usize) -> Outcome<()> {
    site.request(primary, &format!("SET {KEPT} 1"))?;
    site.run(SPREADING)
}

/// Checks that the primary still has the marker key.
pub(in crate::sentinels) fn check_data_survives(site: &mut Deployment) -> Outcome<()> {
    let server = site.last_written_server().unwrap_or(0);
    let value = show(&site.request(server, &format!("GET {KEPT}"))?);
    if value == "1" { Ok(()) } else { Err(format!("server {server} has lost its data: {value}")) }
}
