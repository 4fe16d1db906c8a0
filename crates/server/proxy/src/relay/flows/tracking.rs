//! Passes the nodes' invalidations to tracking clients, and keeps their connections open.

use super::Relay;
use crate::relay::request::{ClientId, PendingRequest, Recipient};
use crate::relay::trackers::invalidation;
use machine::{Instant, Out};
use session::TrackingMode;
use wire::command::CommandId;
use wire::reply::Protocol;

impl Relay {
    /// Invalidates the encoded `keys` of a client, or all.
    pub(super) fn invalidate(&mut self, id: ClientId, keys: Option<&[u8]>, out: &mut Out) {
        let Some((client, session)) = self.clients.with_session(id) else { return };
        let Some(tracked) = &mut session.push.tracked else { return };
        let (redirect, protocol) = (tracked.redirect, session.protocol);
        if redirect == 0 || redirect == session.id && protocol == Protocol::Resp3 {
            let dedicated =
                client.dedicated.and_then(|link| self.links.get(link)?.pending().front());
            let is_blocked = client.is_blocked || dedicated.is_some_and(|request| request.blocks);
            if protocol != Protocol::Resp3 {
                return;
            } else if is_blocked || client.is_answered() {
                return out.queue(id.conn, &invalidation(keys, protocol));
            }
            return client.invalidations.extend(invalidation(keys, protocol));
        }
        match self.clients.sessions().by_id(redirect) {
            Some(to) if to.protocol == Protocol::Resp3 || self.clients.is_subscriber(to.conn) => {
                out.queue(to.conn, &invalidation(keys, to.protocol));
            }
            Some(_) => {}
            None => self.report_broken_redirect(id, out),
        }
    }

    fn report_broken_redirect(&mut self, id: ClientId, out: &mut Out) {
        let Some((_, session)) = self.clients.with_session(id) else { return };
        let Some(tracked) = &mut session.push.tracked else { return };
        tracked.broken = true;
        if session.protocol == Protocol::Resp3 {
            let message =
                format!(">2\r\n$21\r\ntracking-redir-broken\r\n:{}\r\n", tracked.redirect);
            out.queue(id.conn, message.as_bytes());
        }
    }

    /// Invalidates the caches that a lost connection or a moved slot may have left out of date.
    pub(super) fn advance_tracking(&mut self, now: Instant, out: &mut Out) {
        let mut stale = self.links.take_interrupted_trackers();
        if self.backends.fronts().is_empty() {
            return;
        } else if self.trackers.take_map_change(self.backends[0].version()) {
            stale = self.trackers.all();
        }
        stale.dedup();
        for id in stale {
            self.invalidate(id, None, out);
            self.trackers.reconnect_soon(now);
        }
        if self.trackers.take_due_reconnect(now) {
            for id in self.trackers.all() {
                self.connect_broadcast(id, now, out);
            }
        }
    }

    /// Connects a BCAST client to every primary, because it expects invalidations without reading.
    fn connect_broadcast(&mut self, id: ClientId, now: Instant, out: &mut Out) {
        let Some((client, session)) = self.clients.with_session(id) else { return };
        if session
            .push
            .tracked
            .as_ref()
            .is_none_or(|tracked| tracked.mode != TrackingMode::Broadcast)
        {
            return;
        }
        let (backend, mut request) = (&self.backends[client.front], Vec::new());
        self.frontends.renames(client.front).encode(
            CommandId::Deployment,
            &[b"PROXIED"],
            &mut request,
        );
        for (server, _) in backend.shards().into_iter().filter_map(|shard| backend.owner(shard)) {
            if self.links.shared(server, client.login).is_none() {
                let pending = PendingRequest::query(Recipient::Tracking(id), &request, now);
                self.links.send(server, client.login, pending, &request, out);
            }
        }
    }
}
