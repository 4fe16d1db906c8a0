//! Invariant: a server does not leak file descriptors, even after disk faults.

use crate::deployment::{Deployment, Outcome};
use machine::Span;

/// The append-only file, and a few that are read now and then.
const MAX_OPEN_FILES: usize = 4;

/// Checks the number of open files of each idle server.
pub(crate) fn files_are_closed(deployment: &mut Deployment) -> Outcome<()> {
    let open = |d: &Deployment, n: usize| d.world.open_files(d.servers[n].node);
    let leaking = |d: &Deployment| (0..d.servers.len()).find(|n| open(d, *n) > MAX_OPEN_FILES);
    deployment.until(Span::secs(10), |d| leaking(d).is_none())?;
    let Some(server) = leaking(deployment) else { return Ok(()) };
    Err(format!("server {server} has {} files open at rest", open(deployment, server)))
}
