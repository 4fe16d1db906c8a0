//! Accepts client connections.
//!
//! The servers of a deployment reach each other on the client port, so a client that leaks
//! connections could keep out replicas, witness requests and the manager. A full server therefore
//! accepts some more connections provisionally, and decides by their first request other than
//! AUTH and PING, with which a replica begins.

use super::admit::CommandRejection;
use crate::node::Node;
use machine::{ConnId, Now, Out, Peer, Token};
use session::admission::TOO_MANY_CLIENTS;
use session::{Session, gate};
use wire::command::{Command, CommandId};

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
        let is_full = self.admitted_sessions() >= self.config.admission.capacity();
        let may_be_server = listener != Token::IN_PROCESS;
        let has_room = !is_full || may_be_server && self.find_reserved_room(out);
        if self.config.admission.accept(&mut self.sessions, has_room, conn, peer, now.mono, out) {
            self.statistics.connections += 1;
        } else {
            self.statistics.rejected_connections += 1;
        }
        if let Some(mut session) = self.sessions.take(conn) {
            if is_full {
                session.set_closed(gate::PROVISIONAL, true);
                self.provisional.push_back(session.id);
            }
            self.note_login(&mut session, now);
            // A client of the Unix socket needs ports that the other nodes have.
            session.modes.tls = out.chose_tls().unwrap_or(self.listeners.uses_tls(listener))
                || self.config.port == 0 && self.config.tls.port > 0
                || listener == Token::IN_PROCESS && self.config.proxy_transport().connects_with_tls;
            self.note_identity(&mut session, out);
            self.sessions.put_back(session);
        }
    }

    /// The number of connections beyond `maxclients` for which there are file descriptors.
    pub(crate) fn reserved_connections(&self) -> u32 {
        let clients = &self.config.clients;
        let threads = machine::io_thread_files(clients.io_threads.max(clients.earlier_io_threads));
        let used = threads + u64::from(self.config.admission.max_clients);
        clients.possible.saturating_sub(used).min(self.config.reserved_files()) as u32
    }

    /// The number of sessions that count towards `maxclients`, including one that has been taken.
    fn admitted_sessions(&mut self) -> usize {
        let is_provisional = |session: &Session| session.closed_gates & gate::PROVISIONAL != 0;
        self.provisional.retain(|id| self.sessions.by_id(*id).is_some_and(is_provisional));
        self.sessions.len() - self.provisional.len()
    }

    /// Returns whether a reserved connection is available. If all are in use, the oldest
    /// provisional session is rejected, because another server would have sent its request by now.
    fn find_reserved_room(&mut self, out: &mut Out) -> bool {
        let limit = self.config.admission.capacity() + self.reserved_connections() as usize;
        if self.sessions.len() < limit {
            return true;
        }
        let oldest = self.provisional.pop_front().and_then(|id| self.sessions.conn(id));
        let Some(session) = oldest.and_then(|conn| self.sessions.get_mut(conn)) else {
            return false;
        };
        if !std::mem::replace(&mut session.closing, true) {
            self.statistics.rejected_connections += 1;
            out.queue(session.conn, format!("-{TOO_MANY_CLIENTS}\r\n").as_bytes());
            out.close_after_flush(session.conn);
        }
        true
    }

    /// Admits or rejects a provisional session by a request that its user may send.
    #[cold]
    pub(super) fn check_provisional(
        &mut self,
        spec: &Command,
        session: &mut Session,
    ) -> Result<(), CommandRejection> {
        use CommandId as Id;
        let is_of_server = matches!(spec.id, Id::Replconf | Id::Psync | Id::ClusterSyncslots)
            || matches!(spec.id, Id::DeploymentReport | Id::DeploymentLogin);
        let has_room = self.admitted_sessions() <= self.config.admission.capacity();
        if has_room || is_of_server && session.is_authenticated() {
            session.set_closed(gate::PROVISIONAL, false);
        } else if matches!(spec.id, Id::Auth | Id::Ping | Id::DeploymentCompare) {
            self.provisional.push_back(session.id);
        } else {
            session.closing = true;
            self.statistics.rejected_connections += 1;
            return Err(CommandRejection::Error(TOO_MANY_CLIENTS.into()));
        }
        Ok(())
    }
}
