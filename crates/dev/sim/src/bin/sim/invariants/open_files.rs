//! Invariant: a server does not leak file descriptors, even after disk faults.

use crate::deployment::{Deployment, Outcome};
use machine::Span;

/// The append-only file, and a few that are read now and then.
const MAX_OPEN_FILES: usize = 4;

/// Checks the number of open files of each idle server.
pub(crate) fn files_are_closed(deployment: &mut Deployment) -> Outcome<()> {
    let open = |d: &Deployment, n: usize| d.world.open_files(d.servers[n].node);
    let closed = |d: &Deployment| (0..d.servers.len()).all(|n| open(d, n) <= MAX_OPEN_FILES);
    deployment.until(Span::secs(10), closed)?;
    match (0..deployment.servers.len()).find(|n| open(deployment, *n) > MAX_OPEN_FILES) {
        Some(server) => {
            Err(format!("server {server} has {} files open at rest", open(deployment, server)))
        }
        None => Ok(()),
    }
}
