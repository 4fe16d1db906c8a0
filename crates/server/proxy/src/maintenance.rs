//! The schedule of the maintenance notifications with which a stopping proxy moves its clients.
//!
//! The proxy is not ready from the beginning. It notifies the clients after a third of the time,
//! so that a load balancer no longer sends them back, and then serves them until they have left.

use connector::{ClientsMoved, MoveClients};
use machine::{Address, Instant, Level, Now, Out, Span};
use wire::maintenance::Notifications;

/// How often the proxy looks for clients that can be notified, or that have yet to leave.
const CHECK_INTERVAL: Span = Span::millis(50);

/// A client is not notified sooner after it has connected. If the address leads back to this
/// proxy, the client would otherwise reconnect without a pause.
const MIN_AGE: Span = Span::millis(500);

/// A move of the clients that is in progress.
pub(crate) struct Maintenance {
    request: MoveClients,
    /// The machine that waits for its end.
    requester: Option<Address>,
    /// Identifies the event. Clients ignore a number that they have seen.
    sequence: i64,
    notifies_from: Instant,
    end: Instant,
    next_check: Instant,
}

/// A client that may be notified now, because it is between replies and in no transaction.
pub(crate) struct Recipient {
    pub(crate) wanted: Notifications,
    pub(crate) connected_at: Instant,
    /// When it was last notified, which may have been before an aborted shutdown.
    pub(crate) notified_at: Option<Instant>,
    /// It awaits no reply, and its library [reads only then](reads_only_replies).
    pub(crate) is_not_reading: bool,
    /// The port that it has connected to.
    pub(crate) port: u16,
    pub(crate) is_read_port: bool,
}

/// Whether the argument of CLIENT SETINFO LIB-NAME names a library that leaves its idle connections
/// unread. An unread notification would hide the later close of such a connection from its pool.
pub(crate) fn reads_only_replies(library: &[u8]) -> bool {
    library.starts_with(b"redis-py") || library.starts_with(b"go-redis")
}

impl Maintenance {
    pub(crate) fn begin(request: MoveClients, requester: Option<Address>, now: Now) -> Self {
        Maintenance {
            sequence: now.wall.secs() as i64,
            notifies_from: now.mono + Span(request.timeout.0 / 3),
            end: now.mono + request.timeout,
            next_check: now.mono,
            request,
            requester,
        }
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.next_check
    }

    /// The message for a client, if it should get one now.
    pub(crate) fn notification(&self, client: &Recipient, now: Instant) -> Option<Vec<u8>> {
        let is_wanted = client.wanted != Notifications::Off && !client.is_not_reading;
        let is_due = now >= self.notifies_from.max(client.connected_at + MIN_AGE);
        if !is_wanted || !is_due || client.notified_at >= Some(self.notifies_from) {
            return None;
        }
        let address = &self.request.address;
        let port = address.port.filter(|_| !client.is_read_port).unwrap_or(client.port);
        let seconds = self.end.since(now).as_millis().div_ceil(1000).max(1) as i64;
        Some(client.wanted.moving(self.sequence, seconds, &format!("{}:{port}", address.host)))
    }

    /// Stops waiting, because the servers are stopping too.
    pub(crate) fn cut_short(&mut self, now: Instant) {
        (self.end, self.next_check) = (now, now);
    }

    /// Takes the number of connected clients that want notifications. Returns whether it is over.
    pub(crate) fn on_checked(&mut self, remaining: usize, now: Instant, out: &mut Out) -> bool {
        self.next_check = self.end.min(now + CHECK_INTERVAL);
        if remaining > 0 && now < self.end {
            return false;
        } else if remaining > 0 {
            let host = &self.request.address.host;
            out.log(
                Level::Notice,
                format_args!("{remaining} connections have not moved to {host}"),
            );
        }
        if let Some(requester) = self.requester {
            out.send_message(requester, Box::new(ClientsMoved));
        }
        true
    }
}
