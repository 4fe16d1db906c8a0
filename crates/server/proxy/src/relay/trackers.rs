//! The clients that have sent CLIENT TRACKING ON, and the form of their invalidations.
//!
//! Each has connections of its own, on which the nodes track its keys. Whenever invalidations may
//! have been lost, the client is told to discard its whole cache.

use super::request::ClientId;
use crate::client_state::INVALIDATION;
use machine::{ConnId, Instant, Span};
use session::{Session, Sessions, Tracking, TrackingMode};
use std::collections::BTreeMap;
use wire::reply::{Protocol, Reply};

/// The pause before the lost connection of a BCAST client is opened again.
const RECONNECT_DELAY: Span = Span::millis(100);

#[derive(Default)]
pub(crate) struct Trackers {
    /// Keeps the options of the sessions. It tracks no keys.
    options: Tracking,
    clients: BTreeMap<ConnId, ClientId>,
    /// The version of the slot map for which their caches are valid.
    map_version: u32,
    reconnect_at: Option<Instant>,
}

impl Trackers {
    /// Runs CLIENT TRACKING. Returns the options for the nodes if tracking is on.
    ///
    /// # Errors
    /// The error reply.
    pub(crate) fn configure(
        &mut self,
        (id, session): (ClientId, &mut Session),
        words: &[&[u8]],
        sessions: &Sessions,
    ) -> Result<Option<Vec<Vec<u8>>>, String> {
        session::track(words, session, sessions, &mut self.options)?;
        let Some(tracked) = &session.push.tracked else {
            self.clients.remove(&id.conn);
            return Ok(None);
        };
        self.clients.insert(id.conn, id);
        // With OPTIN and OPTOUT the nodes track every read, which only adds invalidations.
        let mut options: Vec<Vec<u8>> = Vec::new();
        options.extend((tracked.mode == TrackingMode::Broadcast).then(|| b"BCAST".into()));
        options
            .extend(tracked.prefixes.iter().flat_map(|prefix| [b"PREFIX".into(), prefix.to_vec()]));
        options.extend(tracked.no_loop.then(|| b"NOLOOP".into()));
        Ok(Some(options))
    }

    /// Turns tracking off for a client.
    pub(crate) fn remove(&mut self, session: &mut Session) {
        self.options.end(session);
        self.clients.remove(&session.conn);
    }

    pub(crate) fn all(&self) -> Vec<ClientId> {
        self.clients.values().copied().collect()
    }

    /// Returns whether a slot has changed its owner since the last call.
    pub(crate) fn take_map_change(&mut self, version: u32) -> bool {
        std::mem::replace(&mut self.map_version, version) != version
    }

    pub(crate) fn reconnect_soon(&mut self, now: Instant) {
        self.reconnect_at.get_or_insert(now + RECONNECT_DELAY);
    }

    pub(crate) fn take_due_reconnect(&mut self, now: Instant) -> bool {
        self.reconnect_at.take_if(|at| *at <= now).is_some()
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.reconnect_at
    }
}

/// An invalidation of the encoded `keys`, or of all. In RESP2 it is a pub/sub message.
pub(crate) fn invalidation(keys: Option<&[u8]>, protocol: Protocol) -> Vec<u8> {
    let mut message = Vec::new();
    let mut reply = Reply::new(&mut message, protocol);
    if protocol == Protocol::Resp3 {
        reply.raw(INVALIDATION);
    } else {
        reply.push(3);
        reply.bulk(b"message");
        reply.bulk(b"__redis__:invalidate");
    }
    match keys {
        Some(keys) => reply.raw(keys),
        None => reply.null(),
    }
    message
}
