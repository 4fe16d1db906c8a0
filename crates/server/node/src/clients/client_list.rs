//! CLIENT LIST: built at once for few clients, and incrementally for many.
//!
//! The list has the clients that were connected when it was requested and still are when their line
//! is written. Only the requesting client waits.

use super::{client_stats, kind};
use crate::primary::ReplicaLinks;
use machine::{ConnId, Instant, Out};
use session::{Awaited, ClientFilter, Session, Sessions, describe};
use std::collections::VecDeque;
use wire::reply::{Protocol, Reply};

/// Up to this many clients are listed within one event-loop iteration.
const MAX_INLINE_CLIENTS: usize = 1000;
/// Clients listed in one unit of background work.
const CLIENTS_PER_UNIT: usize = 2;
/// The share of the time that lists get while there is other work, in percent.
const SHARE: u8 = 30;
/// Lines are collected in pieces of this size.
const PIECE: usize = 64 << 10;
/// The maximum length of a line, excluding names.
const LINE: usize = 640;

/// A CLIENT LIST reply under construction.
pub(crate) struct ClientList {
    conn: ConnId,
    filter: ClientFilter,
    protocol: Protocol,
    /// The requesting client's own line, as of the request.
    own: Vec<u8>,
    /// The range of client IDs still to visit.
    next: u64,
    last: u64,
    pieces: Vec<Vec<u8>>,
}

impl ClientList {
    /// Starts a list for `session`, whose own line is `own`.
    pub(crate) fn new(session: &Session, filter: ClientFilter, own: Vec<u8>, last: u64) -> Self {
        let (conn, protocol) = (session.conn, session.protocol);
        ClientList { conn, filter, protocol, own, next: 0, last, pieces: Vec::new() }
    }

    /// Builds the whole list at once.
    pub(crate) fn complete(
        mut self,
        sessions: &Sessions,
        replica_links: &ReplicaLinks,
        now: Instant,
        out: &Out,
    ) -> Vec<u8> {
        self.list(usize::MAX, sessions, replica_links, now, out);
        self.pieces.concat()
    }

    /// The piece to which the next line goes.
    fn piece(&mut self) -> &mut Vec<u8> {
        if self.pieces.last().is_none_or(|piece| piece.capacity() - piece.len() < LINE) {
            self.pieces.push(Vec::with_capacity(PIECE));
        }
        self.pieces.last_mut().expect("there is one now")
    }

    /// Lists up to `most` more clients. Returns whether the list is complete.
    fn list(
        &mut self,
        most: usize,
        sessions: &Sessions,
        replica_links: &ReplicaLinks,
        now: Instant,
        out: &Out,
    ) -> bool {
        let mut sessions = sessions.range(self.next..=self.last);
        for (id, other) in sessions.by_ref().take(most) {
            self.next = id + 1;
            match other {
                Some(other) if other.conn != self.conn => {
                    let stats = client_stats(other, kind(other, replica_links), out);
                    if !other.closing && self.filter.matches(other, &stats, now) {
                        describe(other, &stats, now, self.piece());
                    }
                }
                _ => {
                    let own = std::mem::take(&mut self.own);
                    self.piece().extend_from_slice(&own);
                }
            }
        }
        sessions.next().is_none()
    }

    fn send(self, out: &mut Out) {
        let len = self.pieces.iter().map(Vec::len).sum();
        let mut head = Vec::new();
        Reply::new(&mut head, self.protocol).verbatim_header(*b"txt", len);
        out.queue(self.conn, &head);
        for piece in self.pieces {
            out.queue_owned(self.conn, piece);
        }
        out.queue(self.conn, b"\r\n");
    }
}

/// The CLIENT LIST replies being built incrementally.
#[derive(Default)]
pub(crate) struct ClientLists(VecDeque<ClientList>);

impl ClientLists {
    /// Whether there are few enough clients to list at once.
    pub(crate) fn is_short(sessions: &Sessions) -> bool {
        sessions.len() <= MAX_INLINE_CLIENTS
    }

    /// Queues a list and blocks its client.
    pub(crate) fn begin(&mut self, listing: ClientList, session: &mut Session, out: &mut Out) {
        session.waiting.begin(Awaited::Listing);
        self.0.push_back(listing);
        out.more_work(SHARE);
    }

    /// Continues the oldest list. Returns its client if the list is now complete.
    pub(crate) fn advance(
        &mut self,
        units: u32,
        sessions: &mut Sessions,
        replica_links: &ReplicaLinks,
        now: Instant,
        out: &mut Out,
    ) -> Option<ConnId> {
        let listing = self.0.front_mut()?;
        let most = units as usize * CLIENTS_PER_UNIT;
        let whole = most > 0 && listing.list(most, sessions, replica_links, now, out);
        let done = if whole { self.0.pop_front() } else { None };
        if !self.0.is_empty() {
            out.more_work(SHARE);
        }
        let listing = done?;
        let conn = listing.conn;
        if sessions.wants_reply(conn) {
            listing.send(out);
        }
        sessions.end_wait(conn, Awaited::Listing, out);
        Some(conn)
    }

    /// Cancels the list of a closed connection.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.0.retain(|listing| listing.conn != conn);
    }
}
