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
        row: &Command,
        args: &[&[u8]],
        raw: &[u8],
        visit: &mut ClientContext<'_>,
    ) -> Option<bool> {
        match row.id {
            CommandId::Multi if visit.client.transaction.is_some() => {
                visit.reply_error("ERR MULTI calls can not be nested");
                Some(true)
            }
            CommandId::Watch if visit.client.transaction.is_some() => {
                visit.reply_error("ERR WATCH inside MULTI is not allowed");
                Some(true)
            }
            CommandId::Multi => {
                let spot = visit.client.watched.and_then(|watched| watched.shard);
                let queue =
                    Transaction { shard: spot, bytes: raw.to_vec(), ..Transaction::default() };
                visit.client.transaction = Some(Box::new(queue));
                visit.session.set_closed(gate::QUEUED | gate::SINGLE, true);
                visit.reply(b"+OK\r\n");
                Some(true)
            }
            CommandId::Exec
                if visit.client.transaction.as_ref().is_some_and(|it| it.is_large()) =>
            {
                Some(visit.in_isolation(|visit| self.exec(raw, visit)))
            }
            CommandId::Exec => Some(self.exec(raw, visit)),
            CommandId::Discard if visit.client.transaction.is_none() => {
                visit.reply_error("ERR DISCARD without MULTI");
                Some(true)
            }
            CommandId::Discard => {
                visit.end_queue();
                Some(self.unwatch(visit))
            }
            CommandId::Unwatch => Some(self.unwatch(visit)),
            CommandId::Watch => Some(self.watch(row, args, raw, visit)),
            _ => None,
        }
    }

    /// Queues a command inside MULTI.
    pub(super) fn enqueue(
        &mut self,
        row: &Command,
        args: &[&[u8]],
        raw: &[u8],
        visit: &mut ClientContext<'_>,
    ) {
        match self.queued(row, args, raw, visit) {
            Ok(()) => visit.reply(b"+QUEUED\r\n"),
            Err(why) => visit.reject(&why),
        }
    }

    fn queued(
        &mut self,
        row: &Command,
        args: &[&[u8]],
        raw: &[u8],
        visit: &mut ClientContext<'_>,
    ) -> Result<(), String> {
        if row.flags.has(flag::NO_MULTI) {
            return Err("ERR Command not allowed inside a transaction".into());
        }
        if let Some(why) = keyless::unsupported_error(row) {
            return Err(why);
        }
        // The transaction may run on a shared connection.
        let changes_connection = match row.id {
            CommandId::Ping | CommandId::Echo => false,
            CommandId::Select => args[1] != b"0" || self.logins.get(visit.client.login).db != 0,
            _ => row.group == Group::Connection,
        };
        let behind = &self.backends[usize::from(visit.client.front)];
        let for_several = keyless::is_for_all(row) && behind.shards().len() != 1;
        if changes_connection || for_several || row.flags.has(flag::PUBSUB) && !is_publish(row) {
            let name = keyless::display_name(row);
            return Err(format!("ERR {name} is not possible in a transaction through a proxy"));
        }
        let limit = MAX_TRANSACTION_BYTES.min(self.admission(visit.client.front).max_query);
        let Some(queue) = &mut visit.client.transaction else { return Ok(()) };
        let keys = command::key_positions(row, args);
        let spots = keys
            .iter()
            .map(|key| behind.shard_of(args[key.index], visit.client.replies.generation));
        let heard_at_one = row.id == CommandId::Publish && matches!(behind, Backend::Pool(_));
        for spot in spots.chain(heard_at_one.then(|| Some(behind.pubsub_shard()))) {
            if queue.shard.is_some() && queue.shard != spot || spot.is_none() {
                return Err("CROSSSLOT Keys in request don't hash to the same slot".into());
            }
            queue.shard = spot;
        }
        if queue.bytes.len() + raw.len() > limit {
            return Err("ERR This transaction is too large for a proxy".into());
        }
        queue.bytes.extend_from_slice(raw);
        queue.count += 1;
        queue.writes |= !row.flags.has(flag::READONLY);
        Ok(())
    }

    fn exec(&mut self, raw: &[u8], visit: &mut ClientContext<'_>) -> bool {
        let Some(queue) = &visit.client.transaction else {
            visit.reply_error("ERR EXEC without MULTI");
            return true;
        };
        if queue.aborted {
            if !self.unwatch_quietly(visit) {
                return false;
            }
            visit.end_queue();
            visit.reply_error("EXECABORT Transaction discarded because of previous errors.");
            return true;
        }
        let watched = visit.client.watched;
        if queue.count == 0 && watched.is_none() {
            visit.end_queue();
            visit.reply(b"*0\r\n");
            return true;
        }
        let spot = queue.shard;
        let follows = self.is_in_order(visit) && visit.may_follow(spot.as_slice());
        if !follows || watched.is_some() && !visit.is_answered() {
            return false;
        }
        let Some(mut queue) = visit.end_queue() else { return true };
        queue.bytes.extend_from_slice(raw);
        if let Some(watched) = visit.client.watched.take() {
            let Some(spot) = self.still_watched(watched, visit) else {
                // The watching connection is gone or the keys have moved, so they may have changed.
                self.close_dedicated(visit);
                visit.say_null_array();
                return true;
            };
            let sending =
                OutgoingRequest { shard: spot, writes: queue.writes, request: &queue.bytes };
            return self.forward_dedicated(
                &sending,
                DedicatedReason::Watches(queue.count + 1),
                visit,
            );
        }
        let spot = queue.shard.unwrap_or_else(|| self.any_shard(visit));
        let sending = OutgoingRequest { shard: spot, writes: queue.writes, request: &queue.bytes };
        self.fence(spot, visit);
        self.forward_group(&sending, queue.count + 1, visit);
        true
    }

    /// Returns the shard of the watched keys if their owner has watched them without interruption.
    fn still_watched(&self, watched: Watched, visit: &ClientContext<'_>) -> Option<u16> {
        let (owner, _) = self.backends[usize::from(visit.client.front)].owner(watched.shard?)?;
        watched.shard.filter(|_| watched.link.and_then(|id| self.links.server(id)) == Some(owner))
    }

    fn watch(
        &mut self,
        row: &Command,
        args: &[&[u8]],
        raw: &[u8],
        visit: &mut ClientContext<'_>,
    ) -> bool {
        let behind = &self.backends[usize::from(visit.client.front)];
        let mut spot = visit.client.watched.and_then(|watched| watched.shard);
        for key in command::key_positions(row, args) {
            let own = behind.shard_of(args[key.index], visit.client.replies.generation);
            if own.is_none() || spot.is_some() && spot != own {
                visit.reply_error("CROSSSLOT Keys in request don't hash to the same slot");
                return true;
            }
            spot = own;
        }
        let Some(spot) = spot else { return true };
        let sent = self.forward_dedicated(
            &OutgoingRequest { shard: spot, writes: false, request: raw },
            DedicatedReason::Watches(0),
            visit,
        );
        if sent && !visit.client.replies.is_empty() {
            visit.client.watched.get_or_insert(Watched { shard: Some(spot), link: None });
        }
        sent
    }

    fn unwatch(&mut self, visit: &mut ClientContext<'_>) -> bool {
        if !self.unwatch_quietly(visit) {
            return false;
        }
        visit.reply(b"+OK\r\n");
        true
    }

    /// Clears the watches by closing their connection. Returns false if the client must wait.
    fn unwatch_quietly(&mut self, visit: &mut ClientContext<'_>) -> bool {
        if visit.client.watched.is_some() && !visit.is_answered() {
            return false;
        }
        if visit.client.watched.take().is_some() {
            self.close_dedicated(visit);
        }
        true
    }

    pub(super) fn close_dedicated(&mut self, visit: &mut ClientContext<'_>) {
        if let Some(own) = visit.client.dedicated.take() {
            self.links.remove(own, visit.out);
        }
    }
}

fn is_publish(row: &Command) -> bool {
    matches!(row.id, CommandId::Publish | CommandId::Spublish)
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

    fn say_null_array(&mut self) {
        let mut reply = Vec::new();
        wire::reply::Reply::new(&mut reply, self.session.protocol).null_array();
        self.reply(&reply);
    }
}
