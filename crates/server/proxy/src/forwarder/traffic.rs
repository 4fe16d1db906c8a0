//! Passes the bytes of a pair from one end to the other, with backpressure.

use super::replica_reads::Offer;
use super::{Forwarder, MAX_QUEUED};
use crate::client::Client;
use crate::client_state::{Disconnect, INVALIDATE_ALL};
use crate::pairs::End;
use crate::resumption::Output;
use machine::{Action, ConnId, Instant, Out};

impl Forwarder {
    pub(super) fn received(&mut self, conn: ConnId, bytes: &[u8], now: Instant, out: &mut Out) {
        let Some(End { other, client, finished: false }) = self.pairs.end_mut(conn) else {
            if self.tunnels.is_in_handshake(conn) {
                return self.on_handshake_reply(conn, bytes, now, out);
            }
            // The server is not connected yet, or the client is being closed.
            return out.act(Action::PauseReads { conn });
        };
        let other = *other;
        let forwarded = match client {
            Some(client) => {
                let is_held = self.holds.contains_key(&client.route) && client.state.can_wait();
                if is_held || client.is_blocked() {
                    return out.act(Action::PauseReads { conn });
                }
                self.forward_requests(conn, other, bytes, now, out)
            }
            None => self.forward_replies(other, conn, bytes, now, out),
        };
        out.consumed(*forwarded.as_ref().unwrap_or(&bytes.len()));
        if forwarded.is_err() {
            let mut clients = [conn, other].into_iter();
            let is_in_doubt = clients.any(|end| {
                self.pairs.client_mut(end).is_some_and(|own| own.state.awaits_replies())
            });
            self.outcomes.unknown += u64::from(is_in_doubt);
            self.pairs.remove(conn);
            for end in [conn, other] {
                self.readers.remove(end, now, out);
                out.close_after_flush(end);
            }
        }
    }

    /// Returns how much of a client's input has been taken.
    fn forward_requests(
        &mut self,
        conn: ConnId,
        server: ConnId,
        bytes: &[u8],
        now: Instant,
        out: &mut Out,
    ) -> Result<usize, Disconnect> {
        let (mut at, mut own_requests) = (0, Vec::new());
        let is_reading = out.queued(conn) <= MAX_QUEUED;
        while at < bytes.len() {
            match self.offer_to_replica(conn, &bytes[at..], now, out) {
                Offer::Taken(len) => {
                    at += len;
                    continue;
                }
                Offer::Later => break,
                Offer::Declined => {}
            }
            let client = self.pairs.client_mut(conn).ok_or(Disconnect)?;
            if self.drain_end.is_some() && client.state.begins_pop(&bytes[at..]) {
                self.finished(conn, now, out);
                return Ok(bytes.len());
            }
            // Most requests need nothing else from this loop, and are queued in one piece.
            let (start, is_plain) =
                (at, self.drain_end.is_none() && !client.state.prefers_replica());
            let taken = loop {
                match client.on_input(&bytes[at..], is_reading, now, &mut own_requests) {
                    Ok(Some(len))
                        if is_plain && own_requests.is_empty() && at + len < bytes.len() =>
                    {
                        at += len;
                    }
                    taken => break taken,
                }
            };
            if at > start {
                out.queue(server, &bytes[start..at]);
            }
            let taken = taken?;
            if !own_requests.is_empty() {
                out.queue(server, &own_requests);
                own_requests.clear();
            }
            let Some(len) = taken else {
                client.awaits_primary = true;
                out.act(Action::PauseReads { conn });
                // The reply to the proxy's own request must not wait for the client to read.
                out.act(Action::ResumeReads { conn: server });
                break;
            };
            out.queue(server, &bytes[at..at + len]);
            at += len;
        }
        limit_queue(conn, server, out);
        if self.maintenance.is_some() {
            self.notify(conn, now, out);
        }
        Ok(at)
    }

    /// Returns how much of a server's output has been taken.
    fn forward_replies(
        &mut self,
        conn: ConnId,
        server: ConnId,
        bytes: &[u8],
        now: Instant,
        out: &mut Out,
    ) -> Result<usize, Disconnect> {
        let client = self.pairs.client_mut(conn).ok_or(Disconnect)?;
        let (was_blocked, could_wait) = (client.is_blocked(), client.state.can_wait());
        // A client that has given up may repeat its requests by itself.
        let was_interrupted = client.is_interrupted();
        if was_interrupted && out.is_disconnected(conn) {
            return Err(Disconnect);
        }
        let mut taken = 0;
        loop {
            let len = pass_output(client, (conn, server), &bytes[taken..], now, out)?;
            taken += len;
            if len == 0 || taken == bytes.len() || !client.state.is_subscriber() {
                break;
            }
        }
        self.outcomes.resumed += u64::from(was_interrupted && !client.is_interrupted());
        if client.is_blocked() {
            return Ok(taken);
        }
        // A client that writes its whole pipeline before it reads must not wait for its replies.
        let is_backed_up = limit_queue(server, conn, out);
        let is_released = client.awaits_primary && (is_backed_up || !client.state.awaits_replies());
        client.awaits_primary &= !is_released;
        // A transaction that has turned out to be open may still end before the failover.
        let leaves_hold = could_wait && !client.state.can_wait() && !self.holds.is_empty();
        if was_blocked || is_released || leaves_hold {
            out.act(Action::ResumeReads { conn });
        }
        let unacknowledged_len = client.unacknowledged_len();
        self.acknowledge_soon(conn, unacknowledged_len, now, out);
        Ok(taken)
    }
}

/// Lets a client take some of its server's output, and sends what results. Returns how much.
#[inline]
fn pass_output(
    client: &mut Client,
    (conn, server): (ConnId, ConnId),
    bytes: &[u8],
    now: Instant,
    out: &mut Out,
) -> Result<usize, Disconnect> {
    let mut output = Output::default();
    let taken = client.on_output(bytes, now, &mut output);
    out.queue(conn, output.to_client);
    let taken = taken.inspect_err(|_| out.queue(conn, output.last_reply))?;
    if output.invalidates_all {
        client.state.is_between_replies().then_some(()).ok_or(Disconnect)?;
        out.queue(conn, INVALIDATE_ALL);
    }
    if !output.to_server.is_empty() {
        out.queue_owned(server, output.to_server);
    }
    Ok(taken)
}

/// Stops reading from one end while too much is queued for the other. Returns whether it has.
#[inline]
fn limit_queue(from: ConnId, to: ConnId, out: &mut Out) -> bool {
    let is_full = out.queued(to) > MAX_QUEUED;
    if is_full {
        out.act(Action::PauseReads { conn: from });
        out.notify_when_drained(to);
    }
    is_full
}
