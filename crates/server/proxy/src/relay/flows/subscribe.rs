//! Subscribe and unsubscribe commands.
//!
//! Each subscriber has a dedicated server connection. Every subscription command is followed by a
//! marker PING, whose reply, even an error, shows that the command is fully answered.

use super::{Context, Relay};
use crate::relay::clients::client::Client;
use crate::relay::commands::rules::CROSSSLOT;
use crate::relay::links::{Link, LinkId};
use crate::relay::notifications;
use crate::relay::request::{
    ClientId, OutgoingRequest, PendingRequest, Recipient, Request, RequestId,
};
use session::admission::TOO_MANY_CLIENTS;
use std::collections::BTreeSet;
use wire::command::{self, CommandId};

/// The argument of the marker PING.
const MARKER: &[u8] = b"holdfast-proxy:answered";

impl Relay {
    /// Dispatches a subscribe or unsubscribe command.
    pub(super) fn subscribe(&mut self, request: Request<'_>, cx: &mut Context<'_>) -> bool {
        let Request { spec, args, raw } = request;
        if !cx.client.is_answered() {
            return false;
        }
        let client = &mut *cx.client;
        let backend = &self.backends[client.front];
        let generation = client.id.generation;
        let keys = command::key_positions(spec, args);
        let mut shards = keys.iter().map(|key| backend.shard_of(args[key.index], generation));
        let shard = shards.next().flatten();
        if !backend.is_cluster() && shards.any(|other| other != shard) {
            return cx.reply_error(CROSSSLOT);
        }
        let first = client.pubsub_links.first().and_then(|id| self.links.get(*id));
        let is_first_channel = self.links.logs_replies()
            && matches!(spec.id, CommandId::Subscribe | CommandId::Psubscribe)
            && !first.is_some_and(Link::has_channels_or_patterns);
        let current = first.map(|link| link.server).filter(|_| !is_first_channel);
        let server = match shard {
            None if current.is_some() => current,
            _ => backend.owner(shard.unwrap_or(backend.pubsub_shard())).map(|(server, _)| server),
        };
        let Some(server) = server else { return self.deferred.defer(&mut self.backends, cx) };
        let Some(mut id) = self.pubsub_link(server, cx) else {
            return cx.reply_error(TOO_MANY_CLIENTS);
        };
        if is_first_channel {
            cx.client.pubsub_links.sort_by_key(|link| *link != id);
        }
        let other = self.next_other_server(request, server, cx.client);
        if let Some(other) = other {
            let Some(link) = self.pubsub_link(other, cx) else {
                cx.client.notifications.iter_mut().for_each(|own| own.abandon_request());
                return cx.reply_error(TOO_MANY_CLIENTS);
            };
            id = link;
        }
        if let Some(notifications) = &mut cx.client.notifications {
            notifications.on_sent(spec.id, other.is_some());
        }
        let client = &*cx.client;
        let mut request = raw.to_vec();
        self.frontends.renames(client.front).encode(CommandId::Ping, &[MARKER], &mut request);
        let recipient = Recipient::Client(RequestId { client: client.id, number: 0, part: 0 });
        let outgoing = OutgoingRequest { shard: 0, writes: true, request: &request };
        let pending = PendingRequest::new(recipient, &outgoing, cx.now.mono);
        self.links.push(id, PendingRequest { dedicated: true, ..pending }, &request);
        cx.hold(args);
        true
    }

    /// The client's pub/sub connection to a server, unless the proxy has too many connections.
    fn pubsub_link(&mut self, server: u32, cx: &mut Context<'_>) -> Option<LinkId> {
        let client = &mut *cx.client;
        let known = client.pubsub_links.iter().find(|id| self.links.server(**id) == Some(server));
        if known.is_some() || !self.links.can_acquire(server, client.login) {
            return known.copied();
        }
        let id = self.links.acquire(server, client.login, client.id, cx.out);
        self.links.get_mut(id)?.begin_pubsub();
        client.pubsub_links.push(id);
        Some(id)
    }

    /// The next server besides `own` that needs a request because of keyspace notifications.
    fn next_other_server(
        &self,
        request: Request<'_>,
        own: u32,
        client: &mut Client,
    ) -> Option<u32> {
        let (id, backend) = (request.spec.id, &self.backends[client.front]);
        let servers = if notifications::subscribes(id, &request.args[1..]) && backend.is_cluster() {
            client.notifications.get_or_insert_default();
            backend.slot_owners().to_vec()
        } else if matches!(id, CommandId::Unsubscribe | CommandId::Punsubscribe) {
            client.pubsub_links.iter().filter_map(|link| self.links.server(*link)).collect()
        } else {
            return None;
        };
        let others = servers.into_iter().filter(|server| *server != own);
        client.notifications.as_ref()?.next_server(others)
    }

    /// Whether a subscriber of a deployment has its channels on another node than the one to which
    /// the proxies publish. The cluster bus between the two could lose messages unnoticed.
    pub(super) fn is_away_from_publishers(&mut self, id: ClientId, link: LinkId) -> bool {
        let is_first =
            self.clients.get(id).is_some_and(|own| own.pubsub_links.first() == Some(&link));
        let Some(link) = self.links.get(link).filter(|_| is_first) else { return false };
        let backend = &self.backends[link.front];
        self.links.logs_replies()
            && link.has_channels_or_patterns()
            && backend.owner(backend.pubsub_shard()).is_some_and(|(owner, _)| owner != link.server)
    }

    /// Whether a client would miss notifications or get them twice, because the primaries are no
    /// longer those to which it has subscribed. That is checked only for its first `link`.
    pub(super) fn has_outdated_notifications(&mut self, id: ClientId, link: LinkId) -> bool {
        let client = self.clients.get(id).filter(|own| own.pubsub_links.first() == Some(&link));
        // A request that is under way has changed only some of the connections.
        let Some(client) = client.filter(|own| own.notifications.is_some() && own.held.is_none())
        else {
            return false;
        };
        let servers = client.pubsub_links.iter().filter_map(|link| self.links.server(*link));
        let primaries = self.backends[client.front].slot_owners().iter().copied();
        client.notifications.as_ref().is_some_and(|own| !own.is_empty())
            && BTreeSet::from_iter(servers) != BTreeSet::from_iter(primaries)
    }
}
