//! Returns the clients of this server's own `proxy-port` to the proxy in a manual failover.
//!
//! A primary serves those clients itself, so that nothing is copied. When it is demoted, all their
//! replies are committed and their next requests have not run. The proxy then needs only their
//! state to continue them on the new primary.

use super::users::credentials;
use crate::delayed_request::DelayedRequest;
use crate::node::Node;
use connector::ReturnedClient;
use machine::{ConnId, Now, Out};
use session::{Awaited, ClientSettings, Modes, Requests, Session};
use std::collections::{BTreeMap, BTreeSet};
use wire::command::CommandId;
use wire::request::encode;

/// A client with a larger transaction or request is disconnected. The proxy would not keep it.
const MAX_REQUEST_BYTES: usize = 16 << 20;

impl Node {
    /// Keeps the credentials with which a client of the proxy port has got its user. If they are
    /// unknown, the client must not be returned, because it would continue as another user.
    pub(crate) fn keep_login(&mut self, id: CommandId, args: &[&[u8]], session: &mut Session) {
        if self.member.is_absent() {
            return;
        }
        match credentials(id, args) {
            _ if !self.is_proxy_client(&session.peer) => {}
            Some([user, password]) if user == session.user().name() => {
                let request = encoded::<[u8]>(&[b"AUTH", user, password]);
                self.member.get_mut().proxy_route.keep_login(session.conn, request);
            }
            None if id == CommandId::Hello => {}
            None if id == CommandId::Reset => {
                self.member.get_mut().proxy_route.keep_login(session.conn, encoded(&["RESET"]));
            }
            _ => session.modes.must_stay = true,
        }
    }

    /// Begins to return the clients that can continue elsewhere. The others are left as they are.
    pub(crate) fn return_proxy_clients(&mut self, now: Now, out: &mut Out) {
        // Stored requests have their usual names, and any client may have a cursor.
        let is_possible = self.config.admission.renames.is_empty()
            && self.has_deployment_settings()
            && self.has_shared_hash_seed();
        if !self.failover.is_on() || !is_possible {
            return;
        }
        self.turns.resume_all(&mut self.sessions, out);
        let clients = self.sessions.iter().filter(|session| {
            self.is_proxy_client(&session.peer)
                && can_move(session)
                && !out.awaits_commit(session.conn)
        });
        let clients: BTreeSet<ConnId> = clients.map(|session| session.conn).collect();
        let mut delayed = self.pause.take_of(&clients);
        delayed.extend(clients.iter().filter_map(|conn| self.blocking.take(*conn)));
        delayed.extend(clients.iter().filter_map(|conn| self.long_reads.take(*conn)));
        delayed.extend(clients.iter().filter_map(|conn| self.long_writes.take(*conn)));
        delayed.extend(clients.iter().filter_map(|conn| self.user_pacing.take(*conn)));
        let delayed: BTreeMap<ConnId, DelayedRequest> =
            delayed.into_iter().map(|request| (request.conn, request)).collect();
        for conn in clients {
            let Some(session) = self.sessions.get_mut(conn) else { continue };
            let unanswered = delayed.get(&conn).and_then(|own| each(&own.requests).next());
            if session.waiting.is_on() && unanswered.is_none() {
                continue;
            }
            let login = self.member.get_mut().proxy_route.take_login(conn);
            let client = ReturnedClient {
                answered: login
                    .into_iter()
                    .chain(ClientSettings::of(session).requests_after(&ClientSettings::default()))
                    .chain(session.modes.knows_id.then(|| encoded(&["CLIENT", "ID"])))
                    .chain(transaction(session))
                    .collect(),
                unanswered: unanswered.unwrap_or_default(),
                waited: now.mono.since(session.activity.active),
            };
            session.waiting.begin(Awaited::Proxy);
            self.member.get_mut().proxy_route.begin_return(conn, &client, out);
        }
    }
}

/// Whether [`ClientSettings::of`] and [`transaction`] cover all of a client's state.
fn can_move(session: &Session) -> bool {
    let Modes { readonly, no_evict, no_touch, redirect, tls, notifications, .. } = session.modes;
    // The next server derives `is_own_user` from the login.
    let Modes { is_own_user, is_observer, knows_id, .. } = session.modes;
    let others = Modes { is_proxied: true, is_own_user, is_observer, knows_id, ..Modes::default() };
    let restorable = Modes { readonly, no_evict, no_touch, redirect, tls, notifications, ..others };
    let mut waiting = session.waiting;
    waiting.end(Awaited::Pause);
    waiting.end(Awaited::Elements);
    waiting.end(Awaited::LongRead);
    waiting.end(Awaited::LongWrite);
    waiting.end(Awaited::UserLimit);
    session.modes == restorable
        && !waiting.is_on()
        && !session.closing
        && session.decoder.can_restart()
        && session.push.subscribed.is_none()
        && session.push.tracked.is_none()
        && session.fieldsets.is_none()
        && session.transaction.queue.as_ref().is_none_or(|queue| !queue.aborted)
        && session.transaction.footprint() + session.waiting.kept_bytes() <= MAX_REQUEST_BYTES
}

/// The requests of its open transaction. The proxy does not repeat WATCH, but makes EXEC fail.
fn transaction(session: &Session) -> Vec<Vec<u8>> {
    let own = &session.transaction;
    let is_watching = !own.watched.is_empty() || own.is_watch_broken;
    let mut requests = Vec::from_iter(is_watching.then(|| encoded(&["WATCH", ""])));
    if let Some(queue) = &own.queue {
        requests.push(encoded(&["MULTI"]));
        requests.extend(each(&queue.requests));
    }
    requests
}

fn each(requests: &Requests) -> impl Iterator<Item = Vec<u8>> {
    (0..requests.len()).map(|index| encoded(&requests.get(index).1))
}

fn encoded<W: AsRef<[u8]> + ?Sized>(words: &[&W]) -> Vec<u8> {
    let mut request = Vec::new();
    encode(words, &mut request);
    request
}
