//! Migration of a pool into a cluster: the PROXY command, the marker keys and the cutover.

use super::{Context, Relay};
use crate::relay::login::Login;
use crate::relay::request::{OutgoingRequest, PendingRequest, Recipient};
use crate::relay::retries::RETRY_TIMEOUT_ERROR;
use machine::{Action, Instant, Out};
use wire::request::encode;
use wire::slot::slot;

impl Relay {
    /// Handles PROXY POOL, PROXY TICKET and PROXY HOLD, which `holdfast cluster import` sends.
    #[cold]
    pub(super) fn proxy_command(&mut self, args: &[&[u8]], cx: &mut Context<'_>) -> bool {
        let (front, now) = (cx.client.front, cx.now.mono);
        let Some(state) = self.backends[front].pool() else {
            return cx.reply_error(
                "ERR PROXY applies only to a twemproxy pool; this port already serves a cluster",
            );
        };
        let Some((_, markers)) = self.migrations.destination(front) else {
            let advice = "add 'cluster: HOST:PORT' to it, and send SIGHUP";
            return cx.reply_error(&format!("ERR This pool names no cluster: {advice}"));
        };
        let word = if let [_, word] = args { word.to_ascii_lowercase() } else { Vec::new() };
        let mut encoded = Vec::new();
        match &word[..] {
            // The importer copies one database, and only the servers know which one has the keys.
            b"pool" if Login::of_pool(state.config()).selects_first => {
                cx.reply_error(
                    "ERR This pool has redis_auth, so redis_db applies only to servers without a \
                     password. Remove redis_db if the servers have one, and otherwise redis_auth",
                );
            }
            b"pool" => {
                let pool = state.config();
                let (servers, db) = (pool.servers.len().to_string(), pool.redis_db.to_string());
                encode(&[&pool.name, &servers, &db, &pool.layout()], &mut encoded);
                cx.reply(&encoded);
            }
            // Reading the ticket proves that the proxy can access the same cluster as the importer.
            b"ticket" => {
                encode(&["GET", &markers.ticket], &mut encoded);
                self.query_markers(front, Recipient::Client(cx.expect()), &encoded, 0, now, cx.out);
            }
            b"hold" if state.has_ejected() => {
                cx.reply_error("ERR A server of the pool is ejected, and its keys map to others");
            }
            b"hold" => {
                self.migrations.hold(front, cx.expect(), now, cx.out);
                for client in self.clients.of_frontend(front).chain([&mut *cx.client]) {
                    client.is_paused = true;
                }
            }
            _ => return cx.reply_error("ERR PROXY takes one of POOL, TICKET and HOLD"),
        }
        true
    }

    /// Sends requests for a pool's marker keys, skipping the first replies.
    pub(super) fn query_markers(
        &mut self,
        front: u16,
        recipient: Recipient,
        request: &[u8],
        skip_replies: u32,
        now: Instant,
        out: &mut Out,
    ) {
        let Some((to, markers)) = self.migrations.destination(front) else { return };
        let Some(cluster) = self.backends[to].cluster_mut() else { return };
        let shard = slot(markers.ticket.as_bytes());
        let login = cluster.login(self.links.logins());
        let outgoing = OutgoingRequest { shard, writes: false, request };
        let pending = PendingRequest::new(recipient, &outgoing, now);
        self.send(to, login, PendingRequest { skip_replies, ..pending }, request, now, out);
        // Only a client's request waits until the node is known.
        if recipient == Recipient::Migration(front) && self.backends[to].owner(shard).is_none() {
            self.marker_reply(front, RETRY_TIMEOUT_ERROR, now, out);
        }
    }

    /// Handles the reply, or the error, to the check of a pool's marker keys.
    #[cold]
    pub(super) fn marker_reply(&mut self, front: u16, reply: &[u8], now: Instant, out: &mut Out) {
        if self.migrations.markers_checked(front, reply, &mut self.backends, now, out) {
            self.move_clients(front, self.migrations.serving_frontend(front), out);
        }
    }

    /// Unpauses the clients of frontend `from` and moves them to `to`, which may be the same.
    pub(super) fn move_clients(&mut self, from: u16, to: u16, out: &mut Out) {
        let ids: Vec<_> = self.clients.of_frontend(from).map(|client| client.id).collect();
        for id in ids {
            let Some((client, session)) = self.clients.with_session(id) else { continue };
            if std::mem::take(&mut client.is_paused) {
                out.act(Action::ResumeReads { conn: id.conn });
            }
            if from == to {
                continue;
            }
            let is_bound = !client.replies.is_empty() || !client.pubsub_links.is_empty();
            client.close_links(&mut self.links, out);
            // Subscribed and blocked clients must reconnect, as after a failover. So must clients
            // that return to a pool, which has not checked their password.
            if is_bound || !self.backends[to].is_cluster() {
                out.close_after_flush(id.conn);
                continue;
            }
            self.backends[from].count(|counts| counts.client_connections -= 1);
            client.move_to(to);
            // From now on the nodes ask for the password.
            let mut login = Login { db: 0, ..self.links.login(client.login).clone() };
            login.credentials.take_if(|_| !session.is_authenticated());
            let old = std::mem::replace(&mut client.login, self.links.logins().acquire(&login));
            self.links.logins().release(old);
        }
    }
}
