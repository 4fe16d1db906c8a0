//! Subscribe and unsubscribe commands.
//!
//! Each subscriber has a dedicated server connection. Every subscription command is followed by a
//! marker PING, whose reply, even an error, shows that the command is fully answered.

use super::{Context, Relay};
use crate::relay::commands::rules::CROSSSLOT;
use crate::relay::request::{OutgoingRequest, PendingRequest, Recipient, Request, RequestId};
use session::admission::TOO_MANY_CLIENTS;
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
        let current = client.pubsub_links.first().and_then(|id| self.links.server(*id));
        let server = match shard {
            None if current.is_some() => current,
            _ => backend.owner(shard.unwrap_or(backend.pubsub_shard())).map(|(server, _)| server),
        };
        let Some(server) = server else { return self.deferred.defer(&mut self.backends, cx) };
        let known = client.pubsub_links.iter().find(|id| self.links.server(**id) == Some(server));
        let id = match known {
            Some(id) => *id,
            None if self.links.can_acquire(server, client.login) => {
                let id = self.links.acquire(server, client.login, client.id, cx.out);
                client.pubsub_links.push(id);
                id
            }
            None => return cx.reply_error(TOO_MANY_CLIENTS),
        };
        let mut request = raw.to_vec();
        self.frontends.renames(client.front).encode(CommandId::Ping, &[MARKER], &mut request);
        let recipient = Recipient::Client(RequestId { client: client.id, number: 0, part: 0 });
        let outgoing = OutgoingRequest { shard: 0, writes: true, request: &request };
        let pending = PendingRequest::new(recipient, &outgoing, cx.now.mono);
        if let Some(link) = self.links.get_mut(id) {
            link.begin_pubsub();
        }
        self.links.push(id, PendingRequest { dedicated: true, ..pending }, &request);
        cx.hold(args);
        true
    }
}
