//! Invariant: after the faults end there is one primary, all other servers replicate from it, and
//! all Sentinels report it.

use crate::deployment::Outcome;
use crate::sentinels::deployment::Deployment;
use crate::server::{PORT, ip};
use machine::Span;

/// Maximum age of an INFO reply.
const NEWS: Span = Span::secs(1);

/// Checks the invariant on the last INFO of every process.
///
/// # Errors
/// Describes the first disagreement.
pub(in crate::sentinels) fn all_agree(site: &Deployment) -> Outcome<()> {
    let now = site.world.time();
    if let Some(number) = site.programs.iter().position(|one| one.last_info_time() + NEWS.0 < now) {
        return Err(format!("program {number} has said nothing lately"));
    }
    site.lossless.iter().try_for_each(|lossless| lossless.check_steady())?;
    let servers = &site.programs[..site.shape.servers];
    let is_primary = |n: &usize| servers[*n].field("role") == Some("master");
    let primaries: Vec<usize> = (0..site.shape.servers).filter(is_primary).collect();
    let [primary] = primaries[..] else {
        return Err(format!("these take themselves for primaries: {primaries:?}"));
    };
    let (host, port) = (ip(primary).to_string(), PORT.to_string());
    for (number, server) in servers.iter().enumerate().filter(|(number, _)| *number != primary) {
        let whom = (server.field("master_host"), server.field("master_port"));
        if whom != (Some(&host), Some(&port)) {
            return Err(format!("server {number} follows {whom:?}, and not server {primary}"));
        }
        if server.field("master_link_status") != Some("up") {
            let why = server.field("master_refused").unwrap_or("it does not say why");
            return Err(format!("server {number} has no link to server {primary}: {why}"));
        }
    }
    let known = format!("slaves={},sentinels={}", site.shape.servers - 1, site.shape.sentinels);
    for number in site.sentinels() {
        let sentinel = &site.programs[number];
        let group = sentinel.field("master0").unwrap_or_default();
        let is_well = group.contains("status=ok") && group.contains(&known);
        if sentinel.reported_primary() != Some(primary) || !is_well {
            return Err(format!("program {number} says {group}, not server {primary}"));
        }
    }
    Ok(())
}
