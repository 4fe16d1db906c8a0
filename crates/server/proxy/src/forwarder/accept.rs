//! Accepts clients.

use super::{Forwarder, WaitingClient};
use crate::client::Client;
use crate::client_state::ClientState;
use crate::greeting::Transport;
use connector::RouteTls;
use machine::{Action, ConnId, Instant, Out, Peer, Token};
use session::admission::{DENIED_PUBLIC, TOO_MANY_CLIENTS, is_public};

impl Forwarder {
    pub(super) fn accepted(
        &mut self,
        conn: ConnId,
        peer: &Peer,
        listener: Token,
        now: Instant,
        out: &mut Out,
    ) {
        let is_new = listener != Token::STARTED_TLS;
        let port = if let Peer::Tcp { local, .. } = peer { local.port() } else { 0 };
        let name = if is_new { self.ports.name(listener) } else { self.ports.name_at(port) };
        let Some(route) = name.map(String::from) else { return out.close(conn) };
        if self.pairs.count() + self.waiting.len() >= self.max_clients {
            out.queue(conn, format!("-{TOO_MANY_CLIENTS}\r\n").as_bytes());
            return out.close_after_flush(conn);
        }
        if is_public(peer) && self.ports.route(&route).is_some_and(|route| route.private_only) {
            out.queue(conn, DENIED_PUBLIC.as_bytes());
            return out.close_after_flush(conn);
        }
        let entry = match peer {
            Peer::Tcp { local, .. } if !session::is_local(peer) => Some(local.ip().to_canonical()),
            _ => None,
        };
        let (state, transport) =
            (ClientState::new(!self.moves_clients), self.transport(listener, out));
        let mut client =
            Client { route, entry, port, connected_at: now, state, transport, ..Client::default() };
        if let Some(route) = &self.replica_set
            && (route.prefers_replica || port != 0 && route.read_port == port)
        {
            client.state.prefer_replica();
        }
        self.waiting
            .insert(conn, WaitingClient { is_new, ..WaitingClient::new(Box::new(client), now) });
        out.act(Action::PauseReads { conn });
        self.connect(conn, now, out);
    }

    /// How the proxy connects to the servers for a client that it has just accepted.
    fn transport(&self, listener: Token, out: &mut Out) -> Transport {
        let uses_tls = match self.replica_set.as_ref().map(|route| &route.tls) {
            Some(RouteTls::Separate { connects, .. }) => *connects,
            _ => listener == Token::STARTED_TLS,
        };
        if uses_tls {
            Transport::Decrypted(out.take_client_certificate())
        } else {
            Transport::Plain
        }
    }

    /// Whether the TLS sessions of the clients end at this proxy.
    pub(super) fn decrypts(&self) -> bool {
        use RouteTls::{Decrypt, DecryptWithUsers, Separate};
        let tls = self.replica_set.as_ref().map(|route| &route.tls);
        matches!(tls, Some(Decrypt | DecryptWithUsers(_) | Separate { listens: true, .. }))
    }
}
