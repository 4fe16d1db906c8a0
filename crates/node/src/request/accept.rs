//! Accepts client connections.

use crate::node::Node;
use machine::{ConnId, Now, Out, Peer};

impl Node {
    /// Opens a session, unless the connection is rejected.
    pub(crate) fn accepted(&mut self, conn: ConnId, peer: &Peer, now: Now, out: &mut Out) {
        let admission = &self.config.admission;
        match admission.accept(&mut self.sessions, usize::MAX, (conn, peer), now.mono, out) {
            true => self.statistics.connections += 1,
            false => self.statistics.rejected_connections += 1,
        }
    }
}
