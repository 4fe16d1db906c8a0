//! Accepts client connections.

use crate::node::Node;
use machine::{ConnId, Now, Out, Peer, Token};

impl Node {
    /// Opens a session, unless the connection is rejected.
    pub(crate) fn accepted(
        &mut self,
        conn: ConnId,
        peer: &Peer,
        listener: Token,
        now: Now,
        out: &mut Out,
    ) {
        // The route has changed while the proxy was passing it on.
        let is_proxied = self.config.is_replica_set() && self.is_proxy_client(peer);
        if is_proxied && !self.proxy_route.is_local() {
            return out.close(conn);
        }
        let admission = &self.config.admission;
        if admission.accept(&mut self.sessions, usize::MAX, conn, peer, now.mono, out) {
            self.statistics.connections += 1;
        } else {
            self.statistics.rejected_connections += 1;
        }
        if let Some(mut session) = self.sessions.take(conn) {
            session.modes.is_proxied = is_proxied;
            self.note_login(&mut session, now);
            // A client of the Unix socket needs ports that the other nodes have.
            session.modes.tls = self.listeners.uses_tls(listener)
                || self.config.port == 0 && self.config.tls.port > 0
                || listener == Token::IN_PROCESS && self.config.proxy_transport().connects_with_tls;
            self.sessions.put_back(session);
        }
    }
}
