//! Pairs of client and server connections that the forwarder copies between.

use crate::client::Client;
use machine::ConnId;

/// One end of a pair.
#[derive(Debug)]
pub(crate) struct End {
    /// The opposite end.
    pub(crate) other: ConnId,
    /// `None` at the server's end.
    pub(crate) client: Option<Box<Client>>,
    /// This end has half-closed.
    pub(crate) finished: bool,
}

/// All pairs, indexed by connection ID because every read needs a lookup.
#[derive(Default)]
pub(crate) struct Pairs {
    ends: Vec<Option<End>>,
    count: usize,
}

impl Pairs {
    /// Returns the number of pairs.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn other(&self, conn: ConnId) -> Option<ConnId> {
        Some(self.ends.get(conn.0 as usize)?.as_ref()?.other)
    }

    pub(crate) fn end_mut(&mut self, conn: ConnId) -> Option<&mut End> {
        self.ends.get_mut(conn.0 as usize)?.as_mut()
    }

    /// The client at this end, unless that is a server's.
    pub(crate) fn client_mut(&mut self, conn: ConnId) -> Option<&mut Client> {
        self.end_mut(conn)?.client.as_deref_mut()
    }

    pub(crate) fn insert(&mut self, conn: ConnId, server: ConnId, client: Box<Client>) {
        for (conn, other, client) in [(conn, server, Some(client)), (server, conn, None)] {
            let at = conn.0 as usize;
            if self.ends.len() <= at {
                self.ends.resize_with(at + 1, || None);
            }
            self.ends[at] = Some(End { other, client, finished: false });
        }
        self.count += 1;
    }

    /// Removes the pair that contains `conn`, and returns that end.
    pub(crate) fn remove(&mut self, conn: ConnId) -> Option<End> {
        let end = self.ends.get_mut(conn.0 as usize)?.take()?;
        self.ends[end.other.0 as usize] = None;
        self.count -= 1;
        Some(end)
    }

    /// Returns the clients of a route.
    pub(crate) fn of(&self, route: &str) -> Vec<ConnId> {
        let is_client =
            |end: &&End| end.client.as_ref().is_some_and(|client| client.route == route);
        let clients = self.ends.iter().flatten().filter(is_client);
        clients.filter_map(|end| self.other(end.other)).collect()
    }
}
