//! Before an exit: moves the clients elsewhere, and closes the others between their requests.

use super::{Forwarder, WaitingClient};
use crate::client::Client;
use crate::maintenance::{Recipient, reads_only_replies};
use crate::readers::Failure;
use connector::{DRAIN_TIME, Route};
use machine::{ConnId, Instant, Out, Span};
use wire::maintenance::Notifications;

/// A client that has had no primary for this long shows that the whole deployment is stopping.
const STRANDED_AFTER: Span = Span::millis(1500);

impl Forwarder {
    /// Notifies the clients, and ends the maintenance once they have left.
    pub(super) fn advance_maintenance(&mut self, now: Instant, out: &mut Out) {
        if self.maintenance.as_ref().is_none_or(|own| now < own.deadline()) {
            return;
        }
        let wants = |client: &Client| client.state.notifications() != Notifications::Off;
        let is_stranded = |own: &WaitingClient| now.since(own.since) > STRANDED_AFTER;
        if let Some(maintenance) = &mut self.maintenance
            && self.waiting.values().any(is_stranded)
        {
            maintenance.cut_short(now);
        }
        let mut remaining = self.waiting.values().filter(|own| wants(&own.client)).count();
        let routes = Vec::from_iter(self.ports.open_routes());
        for conn in Vec::from_iter(routes.iter().flat_map(|route| self.pairs.of(&route.name))) {
            remaining += usize::from(self.pairs.client_mut(conn).is_some_and(|own| wants(own)));
            self.notify(conn, now, out);
        }
        self.maintenance.take_if(|own| own.on_checked(remaining, now, out));
    }

    /// Sends a client its maintenance notification, if that is due.
    #[cold]
    pub(super) fn notify(&mut self, conn: ConnId, now: Instant, out: &mut Out) {
        let client = self.pairs.client_mut(conn);
        let Some((client, maintenance)) = client.zip(self.maintenance.as_ref()) else { return };
        let recipient = Recipient {
            connected_at: client.connected_at,
            notified_at: client.notified_at,
            wanted: client.state.notifications(),
            is_not_reading: reads_only_replies(client.state.settings().library_name())
                && !client.state.awaits_replies()
                && !self.readers.is_busy(conn),
            port: client.port,
            is_read_port: self.replica_set.as_ref().is_some_and(|own| own.read_port == client.port),
        };
        if client.state.may_be_notified()
            && let Some(message) = maintenance.notification(&recipient, now)
        {
            client.notified_at = Some(now);
            out.queue(conn, &message);
        }
    }

    /// Disconnects the clients that wait for a job, each with the job if one has been popped.
    pub(super) fn begin_drain(&mut self, now: Instant, out: &mut Out) {
        let mut has_workers = self.waiting.values().any(|own| own.client.state.is_worker());
        let waiting = self.waiting.iter().filter(|(_, own)| own.client.state.awaits_pop());
        for conn in waiting.map(|(conn, _)| *conn).collect::<Vec<ConnId>>() {
            self.closed(conn, now, out);
            out.close(conn);
        }
        for route in self.ports.open_routes().cloned().collect::<Vec<Route>>() {
            for conn in self.pairs.of(&route.name) {
                let Some(Client { state, .. }) = self.pairs.client_mut(conn) else { continue };
                has_workers |= state.is_worker();
                if state.awaits_pop() {
                    self.finished(conn, now, out);
                }
            }
        }
        if has_workers {
            self.drain_end = Some(now + DRAIN_TIME);
        } else {
            self.close_clients(now, out);
        }
    }

    pub(super) fn close_clients(&mut self, now: Instant, out: &mut Out) {
        self.holds.clear();
        self.is_exiting = true;
        for conn in self.waiting.keys().copied().collect::<Vec<ConnId>>() {
            self.closed(conn, now, out);
            out.close(conn);
        }
        for route in self.ports.open_routes().cloned().collect::<Vec<Route>>() {
            for conn in self.pairs.of(&route.name) {
                self.leave_replica(conn, Failure::None, now, out);
                if self.pairs.client_mut(conn).is_some_and(|client| client.state.can_move()) {
                    if let Some(server) = self.pairs.other(conn) {
                        out.close(server);
                    }
                    self.detach(conn, now, out);
                } else {
                    self.finished(conn, now, out);
                }
            }
            self.ports.drop_listeners(&route.name, out);
        }
    }
}
