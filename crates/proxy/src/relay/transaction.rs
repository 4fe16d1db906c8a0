//! MULTI, EXEC and WATCH. The proxy buffers a transaction and sends it to one server at EXEC.

use super::backend::Backend;
use super::dedicated::DedicatedReason;
use super::dispatch::OutgoingRequest;
use super::keyless;
use super::large::LARGE;
use super::links::LinkId;
use super::{ClientContext, Relay};
use front::gate;
use wire::command::{self, Command, CommandId, Group, flag};

/// The requests between MULTI and EXEC.
#[derive(Default)]
pub(super) struct Transaction {
    /// The encoded requests, starting with MULTI.
    bytes: Vec<u8>,
    count: u32,
    /// The shard of their keys.
    pub(super) shard: Option<u16>,
    writes: bool,
    /// A command was rejected, so EXEC fails.
    aborted: bool,
}

impl Transaction {
    /// Whether it may be a large request once EXEC and ASKING are added, under any names.
    fn is_large(&self) -> bool {
        self.bytes.len() > LARGE / 2
    }
}

/// The keys that a client watches.
#[derive(Clone, Copy)]
pub(super) struct Watched {
    /// Their shard, or `None` if the pool has been migrated since.
    pub(super) shard: Option<u16>,
    /// The connection that received the first WATCH.
    pub(super) link: Option<LinkId>,
}

/// Maximum size of a buffered transaction, in bytes.
const MAX_TRANSACTION_BYTES: usize = 512 << 20;

impl Relay {
    /// Dispatches a transaction command. Returns `None` for any other command.
    pub(super) fn transact(
        &mut self,
        spec: &Command,
        args: &[&[u8]],
        raw: &[u8],
        cx: &mut ClientContext<'_>,
    ) -> Option<bool> {
        match spec.id {
            CommandId::Multi if cx.client.transaction.is_some() => {
                cx.reply_error("ERR MULTI calls can not be nested");
                Some(true)
            }
            CommandId::Watch if cx.client.transaction.is_some() => {
                cx.reply_error("ERR WATCH inside MULTI is not allowed");
                Some(true)
            }
            CommandId::Multi => {
                let spot = cx.client.watched.and_then(|watched| watched.shard);
                let queue =
                    Transaction { shard: spot, bytes: raw.to_vec(), ..Transaction::default() };
                cx.client.transaction = Some(Box::new(queue));
                cx.session.set_closed(gate::QUEUED | gate::SINGLE, true);
                cx.reply(b"+OK\r\n");
                Some(true)
            }
            CommandId::Exec if cx.client.transaction.as_ref().is_some_and(|it| it.is_large()) => {
                Some(cx.in_isolation(|cx| self.exec(raw, cx)))
            }
            CommandId::Exec => Some(self.exec(raw, cx)),
            CommandId::Discard if cx.client.transaction.is_none() => {
                cx.reply_error("ERR DISCARD without MULTI");
                Some(true)
            }
            CommandId::Discard => {
                cx.end_queue();
                Some(self.unwatch(cx))
            }
            CommandId::Unwatch => Some(self.unwatch(cx)),
            CommandId::Watch => Some(self.watch(spec, args, raw, cx)),
            _ => None,
        }
    }

    /// Queues a command inside MULTI.
    pub(super) fn enqueue(
        &mut self,
        spec: &Command,
        args: &[&[u8]],
        raw: &[u8],
        cx: &mut ClientContext<'_>,
    ) {
        match self.queued(spec, args, raw, cx) {
            Ok(()) => cx.reply(b"+QUEUED\r\n"),
            Err(why) => cx.reject(&why),
        }
    }

    fn queued(
        &mut self,
        spec: &Command,
        args: &[&[u8]],
        raw: &[u8],
        cx: &mut ClientContext<'_>,
    ) -> Result<(), String> {
        if spec.flags.has(flag::NO_MULTI) {
            return Err("ERR Command not allowed inside a transaction".into());
        }
        if let Some(why) = keyless::unsupported_error(spec) {
            return Err(why);
        }
        // The transaction may run on a shared connection.
        let changes_connection = match spec.id {
            CommandId::Ping | CommandId::Echo => false,
            CommandId::Select => args[1] != b"0" || self.logins.get(cx.client.login).db != 0,
            _ => spec.group == Group::Connection,
        };
        let backend = &self.backends[usize::from(cx.client.front)];
        let for_several = keyless::is_for_all(spec) && backend.shards().len() != 1;
        if changes_connection || for_several || spec.flags.has(flag::PUBSUB) && !is_publish(spec) {
            let name = keyless::display_name(spec);
            return Err(format!("ERR {name} is not possible in a transaction through a proxy"));
        }
        let limit = MAX_TRANSACTION_BYTES.min(self.admission(cx.client.front).max_query);
        let Some(queue) = &mut cx.client.transaction else { return Ok(()) };
        let keys = command::key_positions(spec, args);
        let shards =
            keys.iter().map(|key| backend.shard_of(args[key.index], cx.client.replies.generation));
        let publishes_on_one_shard =
            spec.id == CommandId::Publish && matches!(backend, Backend::Pool(_));
        for shard in shards.chain(publishes_on_one_shard.then(|| Some(backend.pubsub_shard()))) {
            if queue.shard.is_some() && queue.shard != shard || shard.is_none() {
                return Err("CROSSSLOT Keys in request don't hash to the same slot".into());
            }
            queue.shard = shard;
        }
        if queue.bytes.len() + raw.len() > limit {
            return Err("ERR This transaction is too large for a proxy".into());
        }
        queue.bytes.extend_from_slice(raw);
        queue.count += 1;
        queue.writes |= !spec.flags.has(flag::READONLY);
        Ok(())
    }

    fn exec(&mut self, raw: &[u8], cx: &mut ClientContext<'_>) -> bool {
        let Some(queue) = &cx.client.transaction else {
            cx.reply_error("ERR EXEC without MULTI");
            return true;
        };
        if queue.aborted {
            if !self.unwatch_quietly(cx) {
                return false;
            }
            cx.end_queue();
            cx.reply_error("EXECABORT Transaction discarded because of previous errors.");
            return true;
        }
        let watched = cx.client.watched;
        if queue.count == 0 && watched.is_none() {
            cx.end_queue();
            cx.reply(b"*0\r\n");
            return true;
        }
        let spot = queue.shard;
        let follows = self.is_in_order(cx) && cx.may_follow(spot.as_slice());
        if !follows || watched.is_some() && !cx.is_answered() {
            return false;
        }
        let Some(mut queue) = cx.end_queue() else { return true };
        queue.bytes.extend_from_slice(raw);
        if let Some(watched) = cx.client.watched.take() {
            let Some(spot) = self.still_watched(watched, cx) else {
                // The watching connection is gone or the keys have moved, so they may have changed.
                self.close_dedicated(cx);
                cx.reply_null_array();
                return true;
            };
            let sending =
                OutgoingRequest { shard: spot, writes: queue.writes, request: &queue.bytes };
            return self.forward_dedicated(&sending, DedicatedReason::Watches(queue.count + 1), cx);
        }
        let spot = queue.shard.unwrap_or_else(|| self.any_shard(cx));
        let sending = OutgoingRequest { shard: spot, writes: queue.writes, request: &queue.bytes };
        self.fence(spot, cx);
        self.forward_group(&sending, queue.count + 1, cx);
        true
    }

    /// Returns the shard of the watched keys if their owner has watched them without interruption.
    fn still_watched(&self, watched: Watched, cx: &ClientContext<'_>) -> Option<u16> {
        let (owner, _) = self.backends[usize::from(cx.client.front)].owner(watched.shard?)?;
        watched.shard.filter(|_| watched.link.and_then(|id| self.links.server(id)) == Some(owner))
    }

    fn watch(
        &mut self,
        spec: &Command,
        args: &[&[u8]],
        raw: &[u8],
        cx: &mut ClientContext<'_>,
    ) -> bool {
        let backend = &self.backends[usize::from(cx.client.front)];
        let mut spot = cx.client.watched.and_then(|watched| watched.shard);
        for key in command::key_positions(spec, args) {
            let own = backend.shard_of(args[key.index], cx.client.replies.generation);
            if own.is_none() || spot.is_some() && spot != own {
                cx.reply_error("CROSSSLOT Keys in request don't hash to the same slot");
                return true;
            }
            spot = own;
        }
        let Some(spot) = spot else { return true };
        let sent = self.forward_dedicated(
            &OutgoingRequest { shard: spot, writes: false, request: raw },
            DedicatedReason::Watches(0),
            cx,
        );
        if sent && !cx.client.replies.is_empty() {
            cx.client.watched.get_or_insert(Watched { shard: Some(spot), link: None });
        }
        sent
    }

    fn unwatch(&mut self, cx: &mut ClientContext<'_>) -> bool {
        if !self.unwatch_quietly(cx) {
            return false;
        }
        cx.reply(b"+OK\r\n");
        true
    }

    /// Clears the watches by closing their connection. Returns false if the client must wait.
    fn unwatch_quietly(&mut self, cx: &mut ClientContext<'_>) -> bool {
        if cx.client.watched.is_some() && !cx.is_answered() {
            return false;
        }
        if cx.client.watched.take().is_some() {
            self.close_dedicated(cx);
        }
        true
    }

    pub(super) fn close_dedicated(&mut self, cx: &mut ClientContext<'_>) {
        if let Some(own) = cx.client.dedicated.take() {
            self.links.remove(own, cx.out);
        }
    }
}

fn is_publish(spec: &Command) -> bool {
    matches!(spec.id, CommandId::Publish | CommandId::Spublish)
}

impl ClientContext<'_> {
    /// Rejects a command. Inside MULTI, also makes EXEC fail.
    pub(super) fn reject(&mut self, why: &str) {
        if let Some(queue) = &mut self.client.transaction {
            queue.aborted = true;
        }
        self.reply_error(why);
    }

    fn end_queue(&mut self) -> Option<Box<Transaction>> {
        self.session.set_closed(gate::QUEUED | gate::SINGLE, false);
        self.client.transaction.take()
    }

    fn reply_null_array(&mut self) {
        let mut reply = Vec::new();
        wire::reply::Reply::new(&mut reply, self.session.protocol).null_array();
        self.reply(&reply);
    }
}
