//! Pub/sub: forwards server messages to subscribers as they arrive.
//!
//! Each subscriber has a dedicated server connection. Every subscription command is followed by a
//! marker PING, whose reply, even an error, shows that the command is fully answered.

use super::backend::Backend;
use super::dispatch::OutgoingRequest;
use super::link::{Owner, PendingRequest, Recipient};
use super::links::LinkId;
use super::merge::is_error;
use super::reply_queue::RequestId;
use super::{ClientContext, Relay};
use machine::{Level, Now, Out};
use session::admission::TOO_MANY_CLIENTS;
use session::gate;
use wire::command::{self, Command, CommandId};
use wire::reply::Protocol;

/// The argument of the marker PING.
const MARK: &str = "holdfast-proxy:answered";
/// A subscriber with more unread output than this, in bytes, is disconnected.
const MAX_OUTPUT: usize = 32 << 20;

impl Relay {
    /// Dispatches a subscribe or unsubscribe command.
    pub(super) fn subscription_command(
        &mut self,
        spec: &Command,
        args: &[&[u8]],
        raw: &[u8],
        cx: &mut ClientContext<'_>,
    ) -> bool {
        if !cx.is_answered() {
            return false;
        }
        let backend = &self.backends[usize::from(cx.client.front)];
        let birth = cx.client.replies.generation;
        let keys = command::key_positions(spec, args);
        let shards: Vec<Option<u16>> =
            keys.iter().map(|key| backend.shard_of(args[key.index], birth)).collect();
        if matches!(backend, Backend::Pool(_)) && shards.iter().any(|spot| *spot != shards[0]) {
            cx.reply_error("CROSSSLOT Keys in request don't hash to the same slot");
            return true;
        }
        let spot = shards.first().copied().flatten();
        let first = cx.client.pubsub_links.first().and_then(|id| self.links.server(*id));
        let server = match spot {
            None if first.is_some() => first,
            spot => backend.owner(spot.unwrap_or(backend.pubsub_shard())).map(|(server, _)| server),
        };
        let Some(server) = server else { return self.defer(cx) };
        let at = |id: &&LinkId| self.links.server(**id) == Some(server);
        let known = cx.client.pubsub_links.iter().find(at).copied();
        if known.is_none() && !self.can_acquire(server, cx) {
            cx.reply_error(TOO_MANY_CLIENTS);
            return true;
        }
        cx.hold(args);
        let conn = cx.session.conn;
        let id = known.unwrap_or_else(|| {
            let id =
                self.acquire(server, cx.client.login, Owner { conn, generation: birth }, cx.out);
            cx.client.pubsub_links.push(id);
            id
        });
        let mut request = raw.to_vec();
        self.renames_at(server).encode(CommandId::Ping, &[MARK.as_bytes()], &mut request);
        let recipient =
            Recipient::Client(RequestId { conn, generation: birth, number: 0, part: 0 });
        let sending = OutgoingRequest { shard: 0, writes: true, request: &request };
        let expected = PendingRequest {
            dedicated: true,
            ..PendingRequest::new(recipient, &sending, cx.now.mono)
        };
        if let Some(link) = self.links.get_mut(id) {
            link.is_pubsub = true;
        }
        self.links.push(id, expected, &request);
        cx.client.waits = true;
        true
    }

    /// Handles a reply or message on a subscriber's connection.
    pub(super) fn pubsub_received(
        &mut self,
        id: LinkId,
        owner: Owner,
        received: &[u8],
        now: Now,
        out: &mut Out,
    ) {
        let Some(link) = self.links.get_mut(id) else { return };
        let kind = kind_of(received);
        if link.pending.is_empty() {
            return match kind {
                // Its slot has moved. A plain client subscribes again only on a new connection.
                b"sunsubscribe" => out.close_after_flush(owner.conn),
                _ if out.queued(owner.conn) > MAX_OUTPUT => self.drop_subscriber(owner, out),
                _ => out.queue(owner.conn, received),
            };
        }
        if is_error(received) && link.skipped.count == 0 {
            link.skipped.count = 1;
            link.skipped.first_error = Some(received.to_vec());
        } else if is_error(received) || kind == b"pong" || received.starts_with(b"$") {
            link.pop_request();
            let refusal = std::mem::take(&mut link.skipped).first_error;
            let listens = link.subscribed.contains(&true);
            let again = refusal.as_ref().and_then(|why| self.apply_redirect(id, why, now.mono));
            self.set_subscribed(id, owner, listens, out);
            if again.is_some() {
                return self.defer_held(owner.conn, now, out);
            }
            self.with_client(owner.conn, now, out, |_, cx| {
                cx.client.held = None;
                cx.reply(&refusal.unwrap_or_default());
            });
            self.resume(owner.conn, now, out);
        } else {
            if kind.ends_with(b"subscribe") {
                link.skipped.count = 1;
                let is_sharded = matches!(kind, b"ssubscribe" | b"sunsubscribe");
                link.subscribed[usize::from(is_sharded)] = !received.ends_with(b"\r\n:0\r\n");
            }
            out.queue(owner.conn, received);
        }
    }

    #[cold]
    fn drop_subscriber(&mut self, owner: Owner, out: &mut Out) {
        let client = self.sessions.get(owner.conn).map(|it| it.remote()).unwrap_or_default();
        let text = "has not read its last";
        out.log(
            Level::Warning,
            format_args!("Closing subscriber {client}: it {text} {MAX_OUTPUT} bytes"),
        );
        self.close_client_links(owner.conn, out);
        out.close(owner.conn);
    }

    /// Updates the subscribed state, which restricts a RESP2 client while any subscription remains.
    fn set_subscribed(&mut self, id: LinkId, owner: Owner, mut listens: bool, out: &mut Out) {
        let Some(session) = self.sessions.get_mut(owner.conn) else { return };
        if session.protocol == Protocol::Resp2 {
            if !listens && let Some(client) = self.clients[owner.conn.0 as usize].as_mut() {
                client.pubsub_links.retain(|stream| *stream != id);
                listens = !client.pubsub_links.is_empty();
                self.links.remove(id, out);
            }
            session.set_closed(gate::UNSUBSCRIBED, listens);
        }
    }
}

/// The first word of a list, such as `message`.
fn kind_of(received: &[u8]) -> &[u8] {
    received.split(|byte| *byte == b'\n').nth(2).unwrap_or_default().trim_ascii_end()
}
