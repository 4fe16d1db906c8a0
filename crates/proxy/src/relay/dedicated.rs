//! Dedicated server connections, for blocking commands and WATCH.

use super::dispatch::OutgoingRequest;
use super::link::{Owner, PendingRequest, Recipient};
use super::links::LinkId;
use super::reply_queue::RequestId;
use super::{ClientContext, Relay};
use front::admission::TOO_MANY_CLIENTS;
use machine::{ConnId, Instant, Out};

/// Why a request needs a dedicated connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DedicatedReason {
    /// It may block.
    Blocks,
    /// It involves watched keys. The value is the number of replies to skip.
    Watches(u32),
}

impl Relay {
    /// Sends a request on the client's dedicated connection, with no other request of the client in
    /// flight. Returns false if it must wait for earlier ones.
    pub(super) fn forward_dedicated(
        &mut self,
        sending: &OutgoingRequest<'_>,
        why: DedicatedReason,
        visit: &mut ClientContext<'_>,
    ) -> bool {
        if !visit.is_answered() {
            return false;
        }
        let owner = self.backends[usize::from(visit.client.front)].owner(sending.shard);
        if visit.client.dedicated.is_none()
            && owner.is_some_and(|(it, _)| !self.can_acquire(it, visit))
        {
            visit.reply_error(TOO_MANY_CLIENTS);
            return true;
        }
        let (conn, birth) = (visit.session.conn, visit.client.replies.generation);
        let number = visit.client.replies.expect();
        let whom = Recipient::Client(RequestId { conn, generation: birth, number, part: 0 });
        let expected = PendingRequest {
            dedicated: true,
            blocks: why == DedicatedReason::Blocks,
            skip_replies: if let DedicatedReason::Watches(passed) = why { passed } else { 0 },
            ..PendingRequest::new(whom, sending, visit.now.mono)
        };
        visit.client.waits = true;
        let front = visit.client.front;
        let Some((server, _)) = owner else {
            let way = (front, visit.client.login);
            self.send(way, expected, sending.request, visit.now.mono, visit.out);
            return true;
        };
        let link =
            match visit.client.dedicated.filter(|own| self.links.server(*own) == Some(server)) {
                Some(own) => own,
                None => {
                    if let Some(old) = visit.client.dedicated.take() {
                        self.links.remove(old, visit.out);
                    }
                    self.acquire(
                        server,
                        visit.client.login,
                        Owner { conn, generation: birth },
                        visit.out,
                    )
                }
            };
        visit.client.dedicated = Some(link);
        self.links.push(link, expected, sending.request);
        true
    }

    /// Resends a request on the client's dedicated connection.
    #[cold]
    pub(super) fn send_dedicated(
        &mut self,
        (server, place): (u32, RequestId),
        expected: PendingRequest,
        request: &[u8],
        out: &mut Out,
    ) {
        let Some(client) = self.client_mut(place.conn) else { return };
        if client.replies.generation != place.generation {
            return;
        }
        let (own, login) = (client.dedicated.take(), client.login);
        let link = match own.filter(|own| self.links.server(*own) == Some(server)) {
            Some(own) => own,
            None => {
                if let Some(old) = own {
                    self.links.remove(old, out);
                }
                let owner = Owner { conn: place.conn, generation: place.generation };
                self.acquire(server, login, owner, out)
            }
        };
        if let Some(client) = self.client_mut(place.conn) {
            client.dedicated = Some(link);
        }
        self.links.push(link, expected, request);
    }

    /// Returns whether the client can get a dedicated connection to this server.
    pub(super) fn can_acquire(&self, server: u32, visit: &ClientContext<'_>) -> bool {
        self.has_files() || self.links.has_idle(server, visit.client.login)
    }

    /// Takes an idle connection, or opens one, and dedicates it to `owner`.
    pub(super) fn acquire(
        &mut self,
        server: u32,
        login: super::LoginId,
        owner: Owner,
        out: &mut Out,
    ) -> LinkId {
        let id = self.links.take_idle(server, login).unwrap_or_else(|| {
            let target = &self.servers[server as usize].0;
            self.links.open((server, target), login, out)
        });
        if let Some(link) = self.links.get_mut(id) {
            link.owner = Some(owner);
        }
        id
    }

    /// Releases a dedicated connection after its reply, unless keys are watched on it.
    #[cold]
    pub(super) fn release_dedicated(
        &mut self,
        id: LinkId,
        owner: Owner,
        now: Instant,
        out: &mut Out,
    ) {
        match self
            .client_mut(owner.conn)
            .filter(|client| client.replies.generation == owner.generation)
        {
            Some(client) if client.dedicated == Some(id) => match &mut client.watched {
                Some(watched) => watched.link = watched.link.or(Some(id)),
                None => {
                    client.dedicated = None;
                    self.links.release(id);
                    self.sweep_after(now);
                }
            },
            _ => drop(self.links.remove(id, out)),
        }
    }

    /// Closes a client's dedicated and pub/sub connections.
    pub(super) fn close_client_links(&mut self, conn: ConnId, out: &mut Out) {
        let Some(client) = self.client_mut(conn) else { return };
        let own = client.dedicated.take();
        let ids: Vec<LinkId> = client.pubsub_links.drain(..).chain(own).collect();
        ids.into_iter().for_each(|id| drop(self.links.remove(id, out)));
    }
}
