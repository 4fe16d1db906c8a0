//! Dedicated server connections, for blocking commands and WATCH.

use super::dispatch::OutgoingRequest;
use super::link::{Framing, Owner, PendingRequest, Recipient};
use super::links::LinkId;
use super::reply_queue::RequestId;
use super::{ClientContext, Relay};
use machine::{ConnId, Instant, Out};
use session::admission::TOO_MANY_CLIENTS;

/// Why a request needs a dedicated connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DedicatedReason {
    /// It may block.
    Blocks,
    /// It is WATCH.
    Watches,
    /// It is a transaction after WATCH.
    Executes(Framing),
}

impl Relay {
    /// Sends a request on the client's dedicated connection, with no other request of the client in
    /// flight. Returns false if it must wait for earlier ones.
    pub(super) fn forward_dedicated(
        &mut self,
        sending: &OutgoingRequest<'_>,
        why: DedicatedReason,
        cx: &mut ClientContext<'_>,
    ) -> bool {
        if !cx.is_answered() {
            return false;
        }
        let owner = self.backends[usize::from(cx.client.front)].owner(sending.shard);
        if cx.client.dedicated.is_none() && owner.is_some_and(|(it, _)| !self.can_acquire(it, cx)) {
            cx.reply_error(TOO_MANY_CLIENTS);
            return true;
        }
        let (conn, birth) = (cx.session.conn, cx.client.replies.generation);
        let mut expected = PendingRequest {
            dedicated: true,
            blocks: why == DedicatedReason::Blocks,
            ..PendingRequest::new(Recipient::Client(cx.expect()), sending, cx.now.mono)
        };
        if let DedicatedReason::Executes(framing) = why {
            expected = expected.of_transaction(framing);
        }
        cx.client.waits = true;
        let front = cx.client.front;
        let Some((server, _)) = owner else {
            self.send(front, cx.client.login, expected, sending.request, cx.now.mono, cx.out);
            return true;
        };
        let link = match cx.client.dedicated.filter(|own| self.links.server(*own) == Some(server)) {
            Some(own) => own,
            None => {
                if let Some(old) = cx.client.dedicated.take() {
                    self.links.remove(old, cx.out);
                }
                self.acquire(server, cx.client.login, Owner { conn, generation: birth }, cx.out)
            }
        };
        cx.client.dedicated = Some(link);
        self.links.push(link, expected, sending.request);
        true
    }

    /// Resends a request on the client's dedicated connection.
    #[cold]
    pub(super) fn send_dedicated(
        &mut self,
        server: u32,
        request_id: RequestId,
        expected: PendingRequest,
        request: &[u8],
        out: &mut Out,
    ) {
        let Some(client) = self.client_mut(request_id.conn) else { return };
        if client.replies.generation != request_id.generation {
            return;
        }
        let (own, login) = (client.dedicated.take(), client.login);
        let link = match own.filter(|own| self.links.server(*own) == Some(server)) {
            Some(own) => own,
            None => {
                if let Some(old) = own {
                    self.links.remove(old, out);
                }
                let owner = Owner { conn: request_id.conn, generation: request_id.generation };
                self.acquire(server, login, owner, out)
            }
        };
        if let Some(client) = self.client_mut(request_id.conn) {
            client.dedicated = Some(link);
        }
        self.links.push(link, expected, request);
    }

    /// Returns whether the client can get a dedicated connection to this server.
    pub(super) fn can_acquire(&self, server: u32, cx: &ClientContext<'_>) -> bool {
        self.has_files() || self.links.has_idle(server, cx.client.login)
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
            self.links.open(server, target, login, out)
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
        is_refused: bool,
        now: Instant,
        out: &mut Out,
    ) {
        match self
            .client_mut(owner.conn)
            .filter(|client| client.replies.generation == owner.generation)
        {
            Some(client) if client.dedicated == Some(id) => {
                // The first WATCH has failed.
                client.watched.take_if(|watched| is_refused && watched.link.is_none());
                if let Some(watched) = &mut client.watched {
                    watched.link = watched.link.or(Some(id));
                    return;
                }
                client.dedicated = None;
                self.links.release(id);
                self.sweep_after(now);
            }
            _ => drop(self.links.remove(id, out)),
        }
    }

    /// Closes a client's connections that other clients do not share.
    pub(super) fn close_client_links(&mut self, conn: ConnId, out: &mut Out) {
        let Some(client) = self.client_mut(conn) else { return };
        let own = client.dedicated.take().into_iter().chain(client.checks.link.take());
        let ids: Vec<LinkId> = client.pubsub_links.drain(..).chain(own).collect();
        ids.into_iter().for_each(|id| drop(self.links.remove(id, out)));
    }
}
