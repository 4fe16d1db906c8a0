//! The clients that replay another deployment's writes with REPLAY. While there is one, a primary
//! neither expires nor evicts keys, because a later write may still need them.

use machine::{ConnId, Out};
use std::collections::BTreeSet;

#[derive(Default)]
pub(crate) struct Replays {
    clients: BTreeSet<ConnId>,
    mirror: Option<ConnId>,
}

impl Replays {
    pub(crate) fn is_active(&self) -> bool {
        !self.clients.is_empty()
    }

    pub(crate) fn add(&mut self, conn: ConnId) {
        self.clients.insert(conn);
    }

    /// Disconnects the previous mirror, whose requests may still be on their way: they must not run
    /// after its successor has read the checkpoints.
    pub(crate) fn set_mirror(&mut self, conn: Option<ConnId>, out: &mut Out) {
        let previous = std::mem::replace(&mut self.mirror, conn);
        if let Some(old) = previous.filter(|old| Some(*old) != conn) {
            out.close(old);
        }
    }

    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.clients.remove(&conn);
        self.mirror.take_if(|mirror| *mirror == conn);
    }
}
