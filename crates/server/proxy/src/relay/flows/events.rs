//! The entry point: passes each event to its flow or component.

use super::Relay;
use super::search_results::SearchResult;
use crate::CloseClients;
use crate::relay::config::Frontend;
use crate::relay::links::Link;
use crate::relay::login::Login;
use crate::relay::probes::Probes;
use crate::relay::statistics::STATS_PORT;
use connector::{KeepClients, MoveClients, SlotMap};
use machine::{Action, Address, AnyMessage, CloseReason, ConnId, Detail, Event, Instant};
use machine::{Level, Machine, Now, Out, Peer, Status, Token};
use session::{Admission, gate};

impl Machine for Relay {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match event {
            Event::Received { conn, bytes } => match self.links.at(conn) {
                Some(link) if self.links.is_reattaching(link) => {
                    self.reattachment_replies(link, bytes, now, out)
                }
                Some(link) => self.replies(link, bytes, now, out),
                None => self.requests(conn, bytes, now, out),
            },
            Event::Body { conn, body } => {
                if let Some(session) = self.clients.sessions_mut().get_mut(conn) {
                    session.decoder.body(body);
                } else if let Some(link) = self.links.at(conn) {
                    self.large_reply(link, body, now, out);
                }
            }
            Event::Started => self.start(now.mono, out),
            Event::Accepted { conn, listener, peer } => {
                self.accepted(conn, listener, peer, now, out)
            }
            Event::Connected { conn, token, .. } => self.connected(conn, token, out),
            Event::ConnectFailed { token, why } => {
                if let Some(link) = self.links.attempt(token) {
                    self.lost(link, Some(why), now, out);
                }
            }
            Event::Resolved { token, addresses } => {
                if let Some(link) = self.links.attempt(token)
                    && let Some(attempt) = self.links.connecting(link)
                    && let Err(why) = attempt.resolved(addresses, out)
                {
                    self.lost(link, Some(why), now, out);
                }
            }
            Event::Closed { conn, why } => self.closed(conn, why, now, out),
            Event::HalfClosed { conn } => self.clients.half_closed(conn, out),
            Event::Drained { conn } if self.links.at(conn).is_some() => {
                out.act(Action::HalfClose { conn });
            }
            Event::Drained { conn } => self.clients.drained(conn, out),
            Event::ListenFailed { token: STATS_PORT, why } => {
                out.log(Level::Warning, format_args!("Listening on the stats port failed: {why}"));
                out.act(Action::Exit { status: 1 });
            }
            Event::ListenFailed { token, why } => self.frontends.listen_failed(token, why, out),
            Event::Message { from, message } => self.on_message(from, message, now, out),
            Event::JobDone { ref result, .. } if let Some(reply) = result.downcast_ref() => {
                self.merged_reply(reply, now, out);
            }
            Event::JobDone { result, .. } if result.is::<SearchResult>() => {
                let result = result.downcast().expect("its type has been checked");
                self.finish_search(*result, now, out);
            }
            Event::Signal(_) => self.shutdown.on_signal(now),
            Event::Wake => self.wake(now, out),
            Event::TurnEnd { .. } => {
                self.merge_searches(now, out);
                self.advance_migrations(now, out);
                self.advance_tracking(now.mono, out);
                if self.shutdown.take_pop_hold()
                    && let Some(cluster) = self.backends[0].cluster_mut()
                {
                    cluster.request_pop_hold(&mut self.links, now.mono, out);
                }
                self.links.flush(out);
                self.shutdown.advance(
                    (&mut self.frontends, &mut self.clients),
                    &mut self.links,
                    now,
                    out,
                );
            }
            _ => {}
        }
    }

    fn status(&mut self, _: Now, detail: Detail, _: &mut Out) -> Status {
        // A failed server does not make the proxy unready: every other proxy would fail as well.
        let not_ready = (!self.backends.can_route()).then_some("no slot map");
        let not_ready = not_ready.or(self.shutdown.has_begun().then_some("shutting down"));
        let mut status = Status { not_ready, ..Status::default() };
        if detail == Detail::Statistics {
            status.field("proxy_clients", self.clients.sessions().len());
            status.field("proxy_connections_received", self.clients.sessions().last_id());
            self.outcomes.report(&mut status);
            for front in self.backends.fronts() {
                self.backends[front].report(&mut status);
            }
            self.links.report(&mut status);
        }
        status
    }

    fn deadline(&self) -> Option<Instant> {
        let deadlines = [
            self.backends.deadline(&self.links),
            self.links.deadline(),
            self.retries.deadline(),
            self.deferred.deadline(),
            self.probes.values().filter_map(Probes::deadline).min(),
            self.migrations.deadline(),
            self.trackers.deadline(),
            self.cursors.deadline(),
            self.shutdown.deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }
}

impl Relay {
    fn start(&mut self, now: Instant, out: &mut Out) {
        out.hold_writes(true);
        out.keep_half_open();
        for frontend in self.frontends.take_configured() {
            self.open(&frontend, out);
        }
        self.statistics.start(now, out);
    }

    /// Runs the timers that are due.
    fn wake(&mut self, now: Now, out: &mut Out) {
        self.advance_maintenance(now.mono, out);
        self.advance_reattachments(now, out);
        self.run_retries(now, out);
        while let Some(client) = self.deferred.pop_due(now.mono) {
            if self.clients.get(client).is_some() {
                self.resume(client.conn, now, out);
            }
        }
        self.advance_migrations(now, out);
        self.check_timeouts(now, out);
        self.links.sweep(now.mono, out);
        self.cursors.expire(now.mono, out);
        for front in self.backends.fronts() {
            self.backends[front].wake(&mut self.links, now.mono, out);
            self.advance_probes(front, now, out);
        }
    }

    fn on_message(&mut self, from: Address, message: AnyMessage, now: Now, out: &mut Out) {
        if message.is::<CloseClients>() {
            return self.shutdown.begin(now.mono);
        } else if message.is::<KeepClients>() {
            self.shutdown.keep_clients();
        } else if let Some(request) = message.downcast_ref::<MoveClients>() {
            self.shutdown.move_clients(request.clone(), from, now);
        } else if let Some(admission) = message.downcast_ref::<Admission>() {
            self.frontends.set_admission(admission);
        } else if let Some(transport) = message.downcast_ref() {
            self.set_transport(*transport, out);
        } else if let Some(map) = message.downcast_ref::<SlotMap>() {
            if let Some(cluster) = self.backends[0].cluster_mut() {
                cluster.set_own_map(map, from, &mut self.links);
                cluster.refresh(&mut self.links, now.mono, out);
            }
        } else {
            if let Ok(settings) = message.downcast::<Result<Vec<Frontend>, String>>() {
                self.reload(*settings, out);
            }
            return;
        }
        // The node frees what it has allocated, because `used_memory` is counted by thread.
        out.send_message(from, message);
    }

    fn accepted(&mut self, conn: ConnId, listener: Token, peer: &Peer, now: Now, out: &mut Out) {
        let sessions = self.clients.sessions_mut();
        if listener == STATS_PORT {
            let text =
                self.statistics.json(&self.frontends, &self.backends, sessions, &self.links, now);
            out.queue(conn, text.as_bytes());
            return out.close_after_flush(conn);
        }
        let Some(listening) = self.frontends.of_listener(listener) else { return out.close(conn) };
        let front = self.migrations.serving_frontend(listening);
        let admission = &self.frontends[front].admission;
        let capacity = admission.capacity().min(self.links.client_capacity());
        if !admission.accept(sessions, sessions.len() < capacity, conn, peer, now.mono, out) {
            return;
        }
        self.links.set_client_count(sessions.len());
        let backend = &mut self.backends[front];
        if let Some(session) = sessions.get_mut(conn).filter(|_| backend.is_cluster()) {
            session.closed_gates |= gate::AUTH;
            session.modes.readonly = self.frontends.begins_readonly(front, peer);
        }
        backend.count(|counts| counts.client_connections += 1);
        let login = backend.pool().map(|pool| Login::of_pool(pool.config())).unwrap_or_default();
        let client = self.clients.add(conn, front, self.links.logins().acquire(&login));
        client.is_paused = self.migrations.pauses_clients(listening);
    }

    fn connected(&mut self, conn: ConnId, token: Token, out: &mut Out) {
        let link = self.links.attempt(token).and_then(|id| self.links.get(id));
        let Some(&Link { front, login, .. }) = link else { return out.close(conn) };
        // A node may take the proxy's certificate for a user's, whose rights are not the client's.
        let resets = self.links.uses_tls() && self.backends[front].is_cluster();
        let greeting = self.links.login(login).greeting(resets, self.frontends.renames(front));
        self.links.connected(conn, token, greeting, out);
    }

    fn closed(&mut self, conn: ConnId, why: CloseReason, now: Now, out: &mut Out) {
        let error = if let CloseReason::Error(error) = why { Some(error) } else { None };
        if let Some(link) = self.links.at(conn) {
            return self.lost(link, error, now, out);
        }
        if let Some(session) = self.clients.sessions_mut().get_mut(conn) {
            self.trackers.remove(session);
        }
        let Some(mut client) = self.clients.remove(conn) else { return };
        client.close_links(&mut self.links, out);
        self.retries.forget(conn);
        self.links.set_client_count(self.clients.sessions().len());
        self.links.release_login(client.login, now.mono);
        if self.links.login(client.login).tracker().is_some() {
            // No other client can use these connections.
            self.links.close_unused_logins(0, out);
        }
        let has_failed = client.has_protocol_error || error.is_some();
        self.backends[client.front].count(|counts| {
            counts.client_connections -= 1;
            counts.client_err += u64::from(has_failed);
            counts.client_eof += u64::from(!has_failed);
        });
    }
}
