//! Connections of a client's own: for requests that wait, and for keys that are watched.

use super::dispatch::Sending;
use super::line::Place;
use super::link::{Expected, Owner, Whom};
use super::links::LinkId;
use super::{Relay, Visit};
use front::admission::TOO_MANY_CLIENTS;
use machine::{ConnId, Instant, Out};

/// Why a request needs a connection of its own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Alone {
    /// It may wait for what other clients do.
    Blocks,
    /// It is about watched keys; so many replies come before the one that the client gets.
    Watches(u32),
}

impl Relay {
    /// Sends a request that may wait, or that depends on what the same connection has said before.
    /// Nothing of the client goes on beside it. False: it has to wait for the earlier ones.
    pub(super) fn pass_alone(
        &mut self,
        sending: &Sending<'_>,
        why: Alone,
        visit: &mut Visit<'_>,
    ) -> bool {
        if !visit.is_answered() {
            return false;
        }
        let owner = self.behind[usize::from(visit.client.front)].owner(sending.spot);
        if visit.client.own.is_none() && owner.is_some_and(|(it, _)| !self.can_acquire(it, visit)) {
            visit.refuse(TOO_MANY_CLIENTS);
            return true;
        }
        let (conn, birth) = (visit.session.conn, visit.client.line.birth);
        let number = visit.client.line.expect();
        let whom = Whom::Client(Place { conn, birth, number, part: 0 });
        let expected = Expected {
            alone: true,
            blocks: why == Alone::Blocks,
            passed: if let Alone::Watches(passed) = why { passed } else { 0 },
            ..Expected::new(whom, sending, visit.now.mono)
        };
        visit.client.waits = true;
        let front = visit.client.front;
        let Some((server, _)) = owner else {
            let way = (front, visit.client.login);
            self.send(way, expected, sending.request, visit.now.mono, visit.out);
            return true;
        };
        let link = match visit.client.own.filter(|own| self.links.server(*own) == Some(server)) {
            Some(own) => own,
            None => {
                if let Some(old) = visit.client.own.take() {
                    self.links.remove(old, visit.out);
                }
                self.acquire(server, visit.client.login, Owner { conn, birth }, visit.out)
            }
        };
        visit.client.own = Some(link);
        self.links.push(link, expected, sending.request);
        true
    }

    /// The same for a request that is sent again.
    #[cold]
    pub(super) fn send_alone(
        &mut self,
        (server, place): (u32, Place),
        expected: Expected,
        request: &[u8],
        out: &mut Out,
    ) {
        let Some(client) = self.client_mut(place.conn) else { return };
        if client.line.birth != place.birth {
            return;
        }
        let (own, login) = (client.own.take(), client.login);
        let link = match own.filter(|own| self.links.server(*own) == Some(server)) {
            Some(own) => own,
            None => {
                if let Some(old) = own {
                    self.links.remove(old, out);
                }
                let owner = Owner { conn: place.conn, birth: place.birth };
                self.acquire(server, login, owner, out)
            }
        };
        if let Some(client) = self.client_mut(place.conn) {
            client.own = Some(link);
        }
        self.links.push(link, expected, request);
    }

    /// Whether the client can have a connection of its own to this server.
    pub(super) fn can_acquire(&self, server: u32, visit: &Visit<'_>) -> bool {
        self.has_files() || self.links.has_idle(server, visit.client.login)
    }

    /// A connection that nobody else uses.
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

    /// A client's own connection has answered it. Unless keys are watched, others may have it.
    #[cold]
    pub(super) fn answered_alone(&mut self, id: LinkId, owner: Owner, now: Instant, out: &mut Out) {
        match self.client_mut(owner.conn).filter(|client| client.line.birth == owner.birth) {
            Some(client) if client.own == Some(id) => match &mut client.watched {
                Some(watched) => watched.over = watched.over.or(Some(id)),
                None => {
                    client.own = None;
                    self.links.release(id);
                    self.sweep_after(now);
                }
            },
            _ => drop(self.links.remove(id, out)),
        }
    }

    /// Closes what only this client used.
    pub(super) fn let_go(&mut self, conn: ConnId, out: &mut Out) {
        let Some(client) = self.client_mut(conn) else { return };
        let own = client.own.take();
        let ids: Vec<LinkId> = client.streams.drain(..).chain(own).collect();
        ids.into_iter().for_each(|id| drop(self.links.remove(id, out)));
    }
}
