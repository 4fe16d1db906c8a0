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

impl Forwarder {
    /// Forwards the input of such a client.
    pub(super) fn split_requests(
        &mut self,
        conn: ConnId,
        primary: ConnId,
        bytes: &[u8],
        now: Instant,
        out: &mut Out,
    ) {
        let mut at = 0;
        while let Some(client) = self.pairs.client_mut(conn).filter(|_| at < bytes.len()) {
            let rest = &bytes[at..];
            let is_array = client.state.may_read_elsewhere() && rest[0] == b'*';
            let len = match is_array.then(|| StreamScanner::default().advance(rest)) {
                Some(Ok(None)) if rest.len() < MAX_READ => break,
                Some(Ok(len)) => len,
                _ => None,
            };
            let request = &rest[..len.unwrap_or(rest.len())];
            let is_read = len.is_some() && client.state.is_replica_read(request);
            let route = self.replica_set.as_ref().filter(|_| is_read);
            let replica = route.and_then(|route| {
                let target = route.replica.as_ref()?;
                Some(Replica {
                    target,
                    source: source_for(client, target, false, self.source),
                    tls: &route.tls,
                })
            });
            client.awaits_primary = replica.is_some() && client.state.awaits_replies();
            if client.awaits_primary {
                out.act(Action::PauseReads { conn });
                break;
            }
            match replica.filter(|_| self.readers.accepts(conn, now)) {
                Some(replica) if !self.readers.is_full(conn) => {
                    self.readers.send((conn, client), request, &replica, now, out)
                }
                _ if self.readers.is_busy(conn) => {
                    client.awaits_replica = true;
                    out.act(Action::PauseReads { conn });
                    break;
                }
                _ => {
                    let forwarded = client.state.on_requests(request).map(|()| request);
                    self.forward(conn, primary, forwarded, now, out);
                }
            }
            at += request.len();
        }
        out.consumed(at);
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
        for request in self.readers.close(conn, failure, now, out) {
            let Some((primary, client)) = self.pairs.other(conn).zip(self.pairs.client_mut(conn))
            else {
                return;
            };
            if client.state.on_requests(&request).is_ok() {
                out.queue(primary, &request);
            }
        }
        self.resume_after_replica(conn, out);
    }
}
