//! Pairs of client and server connections that the forwarder copies between.

use machine::ConnId;

/// One end of a pair.
#[derive(Clone, Debug)]
pub(crate) struct End {
    /// The opposite end.
    pub(crate) other: ConnId,
    pub(crate) is_server: bool,
    /// Name of the route that created the pair.
    pub(crate) route: String,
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

    pub(crate) fn insert(&mut self, client: ConnId, server: ConnId, route: &str) {
        for (conn, other) in [(client, server), (server, client)] {
            let at = conn.0 as usize;
            if self.ends.len() <= at {
                self.ends.resize_with(at + 1, || None);
            }
            let end =
                End { other, is_server: conn == server, route: route.into(), finished: false };
            self.ends[at] = Some(end);
        }
        self.count += 1;
    }

    /// Removes the pair that contains `conn`, and returns the opposite end.
    pub(crate) fn remove(&mut self, conn: ConnId) -> Option<ConnId> {
        let other = self.ends.get_mut(conn.0 as usize)?.take()?.other;
        self.ends[other.0 as usize] = None;
        self.count -= 1;
        Some(other)
    }

    /// Returns the (client, server) pairs of a route.
    pub(crate) fn of(&self, route: &str) -> Vec<(ConnId, ConnId)> {
        let clients = self.ends.iter().flatten().filter(|end| end.is_server && end.route == route);
        let pair = |end: &End| Some((end.other, self.other(end.other)?));
        clients.filter_map(pair).collect()
    }
}
