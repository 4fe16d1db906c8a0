//! Client connects and disconnects.

use super::backend::Backend;
use super::login::Login;
use super::permission::Checks;
use super::reply_queue::ReplyQueue;
use super::requests::INITIAL_WINDOW;
use super::statistics::STATISTICS;
use super::{Client, Relay};
use machine::{Action, CloseReason, ConnId, Instant, Now, Out, Peer, Token};
use session::gate;

impl Relay {
    /// Handles a new connection.
    pub(super) fn accepted(
        &mut self,
        conn: ConnId,
        listener: Token,
        peer: &Peer,
        now: Now,
        out: &mut Out,
    ) {
        if listener == STATISTICS {
            return self.send_statistics(conn, now, out);
        }
        let Some(front) = self.listeners.get(&listener).map(|listener| listener.front) else {
            return out.close(conn);
        };
        let (front, paused) = self.effective_frontend(front);
        let capacity = self.setup.files.saturating_sub(self.links.len());
        let admission = &self.setup.frontends[usize::from(front)].admission;
        if !admission.accept(&mut self.sessions, capacity, conn, peer, now.mono, out) {
            return;
        }
        let login = match &self.backends[usize::from(front)] {
            Backend::Cluster(_) => {
                self.sessions
                    .get_mut(conn)
                    .into_iter()
                    .for_each(|it| it.closed_gates |= gate::AUTH);
                Login::default()
            }
            Backend::Pool(members) => Login::of_pool(&members.pool),
        };
        self.count_client(front);
        let generation = self.sessions.last_id() as u32;
        let client = Client {
            replies: ReplyQueue::new(generation),
            front,
            login: self.logins.acquire(&login),
            waits: false,
            full: false,
            paused,
            probed: false,
            window: INITIAL_WINDOW,
            held: None,
            transaction: None,
            dedicated: None,
            watched: None,
            pubsub_links: Vec::new(),
            pending_auth: None,
            checks: Checks::default(),
        };
        let at = conn.0 as usize;
        if self.clients.len() <= at {
            self.clients.resize_with(at + 1, || None);
        }
        self.clients[at] = Some(Box::new(client));
    }

    /// Handles EOF. A server connection is closed; a half-closed client still gets its replies.
    pub(super) fn finished(&mut self, conn: ConnId, out: &mut Out) {
        let client = match self.links.at(conn) {
            None => self.clients.get_mut(conn.0 as usize).and_then(Option::as_deref_mut),
            Some(_) => None,
        };
        match client {
            // It may have unread requests. The event is repeated when reading resumes.
            Some(client) if client.full => out.act(Action::PauseReads { conn }),
            // A blocked or subscribed client could wait indefinitely.
            Some(client) if client.dedicated.is_some() || !client.pubsub_links.is_empty() => {
                out.close(conn)
            }
            Some(client) if !client.replies.is_empty() => {
                client.waits = true;
                if let Some(session) = self.sessions.get_mut(conn) {
                    session.closing = true;
                }
            }
            _ => out.close_after_flush(conn),
        }
    }

    /// Frees the state of a disconnected client.
    pub(super) fn client_closed(
        &mut self,
        conn: ConnId,
        why: CloseReason,
        now: Instant,
        out: &mut Out,
    ) {
        self.close_client_links(conn, out);
        self.sessions.close(conn);
        self.retries.forget(conn);
        let client = self.clients.get_mut(conn.0 as usize).and_then(Option::take);
        if let Some(client) = client {
            self.release_login(client.login, now);
            self.count_departure(
                client.front,
                client.replies.ends_with_protocol_error || matches!(why, CloseReason::Error(_)),
            );
        }
    }
}
