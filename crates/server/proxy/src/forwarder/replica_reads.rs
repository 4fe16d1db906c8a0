//! Splits the requests of a client that has sent READONLY between the primary and a replica.
//!
//! Only one of the two has unanswered requests at a time, so the replies need no sorting, and a
//! read follows the client's own writes.

use super::{Forwarder, MAX_QUEUED, appears_local, source_for};
use crate::readers::{Failure, Replica};
use machine::{Action, ConnId, Event, Instant, Out};
use wire::reply_scanner::StreamScanner;

/// A request that is incomplete at this length is forwarded to the primary as it arrives.
const MAX_READ: usize = 64 << 10;

/// Whether a replica gets a client's next request.
pub(super) enum Offer {
    /// It does, and the request has this length.
    Taken(usize),
    /// The request is incomplete, or waits for the replies to earlier ones.
    Later,
    Declined,
}

impl Forwarder {
    /// Sends the first request in a client's input to a replica, if that is to answer it.
    #[inline]
    pub(super) fn offer_to_replica(
        &mut self,
        conn: ConnId,
        input: &[u8],
        now: Instant,
        out: &mut Out,
    ) -> Offer {
        let is_busy = self.readers.is_busy(conn);
        let client = self.pairs.client_mut(conn);
        let Some(client) = client.filter(|client| is_busy || client.state.prefers_replica()) else {
            return Offer::Declined;
        };
        let is_array = client.state.may_read_elsewhere() && input[0] == b'*';
        let request = match is_array.then(|| StreamScanner::default().advance(input)) {
            Some(Ok(None)) if input.len() < MAX_READ => return Offer::Later,
            Some(Ok(len)) => len.map(|len| &input[..len]),
            _ => None,
        };
        let read = request.filter(|request| client.state.is_replica_read(request));
        let replica = self.replica_set.as_ref().filter(|_| read.is_some()).and_then(|route| {
            let target = route.replica.as_ref()?;
            let source = source_for(client, target, false, self.source);
            Some(Replica { target, source, tls: &route.tls })
        });
        client.awaits_primary = replica.is_some() && client.state.awaits_replies();
        if !client.awaits_primary {
            match read.zip(replica).filter(|_| self.readers.accepts(conn, now)) {
                Some((read, replica)) if !self.readers.is_full(conn) => {
                    self.readers.send((conn, client), read, &replica, now, out);
                    return Offer::Taken(read.len());
                }
                _ if is_busy => client.awaits_replica = true,
                _ => return Offer::Declined,
            }
        }
        out.act(Action::PauseReads { conn });
        Offer::Later
    }

    /// Handles an event of a connection to a replica. Returns whether it is one.
    #[inline]
    pub(super) fn on_replica_event(
        &mut self,
        event: &Event<'_>,
        now: Instant,
        out: &mut Out,
    ) -> bool {
        let client = match *event {
            Event::Received { conn, .. }
            | Event::Closed { conn, .. }
            | Event::HalfClosed { conn } => self.readers.client_of(conn),
            Event::Connected { token, .. }
            | Event::ConnectFailed { token, .. }
            | Event::Resolved { token, .. } => self.readers.attempt_of(token),
            _ => None,
        };
        let Some(client) = client else { return false };
        let failure = match *event {
            Event::Received { conn, bytes } => self.replica_replies(client, conn, bytes, now, out),
            Event::Resolved { addresses, .. } => {
                (!self.readers.resolved(client, addresses, out)).then_some(Failure::Replica)
            }
            Event::Connected { conn, peer, .. } => {
                if self.pairs.client_mut(client).is_none_or(|client| appears_local(client, peer)) {
                    out.close(conn);
                    Some(Failure::Client)
                } else {
                    self.readers.connected(client, conn, out);
                    None
                }
            }
            _ => {
                if matches!(event, Event::Closed { .. }) {
                    self.readers.on_closed(client);
                }
                Some(if self.readers.is_busy(client) { Failure::Replica } else { Failure::None })
            }
        };
        if let Some(failure) = failure {
            self.leave_replica(client, failure, now, out);
        }
        true
    }

    fn replica_replies(
        &mut self,
        client: ConnId,
        conn: ConnId,
        bytes: &[u8],
        now: Instant,
        out: &mut Out,
    ) -> Option<Failure> {
        let taken = self.readers.received(client, bytes, now, out);
        out.consumed(taken.unwrap_or(bytes.len()));
        if taken.is_ok() && out.queued(client) > MAX_QUEUED {
            out.act(Action::PauseReads { conn });
            out.notify_when_drained(client);
        }
        self.resume_after_replica(client, out);
        taken.err()
    }

    fn resume_after_replica(&mut self, conn: ConnId, out: &mut Out) {
        let client = self.pairs.client_mut(conn).filter(|_| !self.readers.is_busy(conn));
        if client.is_some_and(|client| std::mem::take(&mut client.awaits_replica)) {
            out.act(Action::ResumeReads { conn });
        }
    }

    /// Closes a client's connection to the replica, and sends the primary what that has not
    /// answered.
    pub(super) fn leave_replica(
        &mut self,
        conn: ConnId,
        failure: Failure,
        now: Instant,
        out: &mut Out,
    ) {
        let requests = self.take_back_reads(conn, failure, now, out);
        if let Some(primary) = self.pairs.other(conn).filter(|_| !requests.is_empty()) {
            out.queue_owned(primary, requests);
        }
        self.resume_after_replica(conn, out);
    }

    /// The same for a client that has lost its primary. The next one gets those reads, if the
    /// client is resumed.
    pub(super) fn recall_reads(&mut self, conn: ConnId, now: Instant, out: &mut Out) {
        if let Some(client) = self.pairs.client_mut(conn).filter(|own| own.resumption.is_some()) {
            client.awaits_replica = false;
            self.take_back_reads(conn, Failure::None, now, out);
        }
    }

    /// Returns the bytes for the primary.
    fn take_back_reads(
        &mut self,
        conn: ConnId,
        failure: Failure,
        now: Instant,
        out: &mut Out,
    ) -> Vec<u8> {
        let mut bytes = Vec::new();
        for read in self.readers.close(conn, failure, now, out) {
            let client = self.pairs.client_mut(conn);
            if client.is_some_and(|client| client.on_input(&read, false, now, &mut bytes).is_ok()) {
                bytes.extend_from_slice(&read);
            }
        }
        bytes
    }
}
