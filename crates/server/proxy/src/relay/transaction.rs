//! MULTI, EXEC and WATCH. The proxy buffers a transaction and sends it to one server at EXEC.
//!
//! A server that refuses MULTI runs the commands after it one by one. So either the client gets the
//! server's own reply to each request, which is possible if it has sent the whole transaction at
//! once, or the commands are sent only after the server has accepted MULTI.

use super::backend::Backend;
use super::dedicated::DedicatedReason;
use super::dispatch::OutgoingRequest;
use super::keyless;
use super::large::LARGE;
use super::link::{Framing, PendingRequest, Recipient};
use super::links::LinkId;
use super::merge::{MergePolicy, ReplyMerger, complete};
use super::parse::next_request;
use super::{Client, ClientContext, Relay};
use session::gate;
use wire::command::{self, Command, CommandId, Group, flag};

/// The requests between MULTI and EXEC.
#[derive(Default)]
pub(super) struct Transaction {
    /// The encoded requests, starting with MULTI.
    bytes: Vec<u8>,
    /// The length of MULTI.
    multi_len: usize,
    count: u32,
    /// If the transaction was read in one piece: how many of its commands the decoder has yet to
    /// pass. None of its requests has been answered.
    read_ahead: Option<u32>,
    /// The shard of their keys.
    pub(super) shard: Option<u16>,
    writes: bool,
    /// A command was rejected, so EXEC fails.
    pub(super) aborted: bool,
}

impl Transaction {
    fn new(multi: &[u8], client: &Client) -> Self {
        let shard = client.watched.and_then(|watched| watched.shard);
        Transaction { shard, bytes: multi.to_vec(), multi_len: multi.len(), ..Self::default() }
    }

    /// Whether the next request has been read ahead, and so is queued already.
    pub(super) fn skips_request(&mut self) -> bool {
        let left = self.read_ahead.as_mut().filter(|left| **left > 0);
        left.map(|left| *left -= 1).is_some()
    }

    fn framing(&self) -> Framing {
        let held_back =
            if self.read_ahead.is_some() { 0 } else { self.bytes.len() - self.multi_len };
        Framing { before_exec: self.count + 1, held_back: held_back as u32 }
    }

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
                cx.begin_queue(Transaction::new(raw, cx.client));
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
            CommandId::Discard if cx.client.watched.is_some() && !cx.is_answered() => Some(false),
            CommandId::Discard => {
                self.end_queue(cx);
                Some(self.unwatch(cx))
            }
            CommandId::Unwatch => Some(self.unwatch(cx)),
            CommandId::Watch => Some(self.watch(spec, args, raw, cx)),
            _ => None,
        }
    }

    /// Begins a transaction if all of it follows `multi` in the input, and can be sent as it is.
    pub(super) fn begin_pipelined(&self, multi: &[u8], cx: &mut ClientContext<'_>) -> bool {
        let is_first = cx.client.transaction.is_none() && cx.client.checks.verdict.is_none();
        let Some(mut rest) = cx.input_after(multi).filter(|_| is_first) else { return false };
        let mut queue = Transaction::new(multi, cx.client);
        loop {
            let before = rest;
            let Some(words) = next_request(&mut rest) else { return false };
            let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            let parent = args.first().and_then(|name| self.command_named(cx.client.front, name));
            let Some(Ok(spec)) = parent.map(|it| self.admit(it, &args, cx)) else { return false };
            if spec.id == CommandId::Exec {
                cx.begin_queue(Transaction { read_ahead: Some(queue.count), ..queue });
                return true;
            }
            let raw = &before[..before.len() - rest.len()];
            // Outside MULTI a blocking command would block a shared connection.
            if gate::demands(spec) & gate::QUEUED == 0
                || spec.flags.has(flag::BLOCKING)
                || self.append(&mut queue, spec, &args, raw, cx).is_err()
            {
                return false;
            }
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
        let Some(mut queue) = cx.client.transaction.take() else { return };
        let appended = self.append(&mut queue, spec, args, raw, cx);
        cx.client.transaction = Some(queue);
        match appended {
            Ok(()) => self.check_queued(raw, cx),
            Err(why) => cx.reject(&why),
        }
    }

    fn append(
        &self,
        queue: &mut Transaction,
        spec: &Command,
        args: &[&[u8]],
        raw: &[u8],
        cx: &ClientContext<'_>,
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
            CommandId::Asking | CommandId::Readonly | CommandId::Readwrite => true,
            _ => spec.group == Group::Connection,
        };
        let backend = &self.backends[usize::from(cx.client.front)];
        let for_several = keyless::is_for_all(spec) && backend.shards().len() != 1;
        if changes_connection || for_several || spec.flags.has(flag::PUBSUB) && !is_publish(spec) {
            let name = keyless::display_name(spec);
            return Err(format!("ERR {name} is not possible in a transaction through a proxy"));
        }
        let limit = MAX_TRANSACTION_BYTES.min(self.admission(cx.client.front).max_query);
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
        // The checks of its commands may still abort it, and its connection is not the shared one.
        let is_pipelined = queue.read_ahead.is_some();
        let (shard, watched) = (queue.shard, cx.client.watched);
        if (!is_pipelined || watched.is_some()) && !cx.is_answered() {
            return false;
        }
        if !self.is_in_order(cx) || !cx.may_follow(shard.as_slice()) {
            return false;
        }
        let Some(mut queue) = self.end_queue(cx) else { return true };
        if queue.aborted {
            self.unwatch_quietly(cx);
            cx.reply_error("EXECABORT Transaction discarded because of previous errors.");
            return true;
        }
        queue.bytes.extend_from_slice(raw);
        self.send_transaction(&queue, cx);
        if is_pipelined {
            cx.client
                .replies
                .merge_last(ReplyMerger::new(MergePolicy::Transaction(queue.count), 1));
        }
        cx.client.waits |= !is_pipelined && !cx.client.replies.is_empty();
        true
    }

    fn send_transaction(&mut self, queue: &Transaction, cx: &mut ClientContext<'_>) {
        let sending =
            |shard| OutgoingRequest { shard, writes: queue.writes, request: &queue.bytes };
        let Some(watched) = cx.client.watched.take() else {
            let shard = queue.shard.unwrap_or_else(|| self.any_shard(cx));
            self.fence(shard, cx);
            let (recipient, now) = (Recipient::Client(cx.expect()), cx.now.mono);
            let request = PendingRequest::new(recipient, &sending(shard), now);
            return self.send(
                cx.client.front,
                cx.client.login,
                request.of_transaction(queue.framing()),
                &queue.bytes,
                now,
                cx.out,
            );
        };
        if let Some(shard) = self.still_watched(watched, cx) {
            self.forward_dedicated(&sending(shard), DedicatedReason::Executes(queue.framing()), cx);
            return;
        }
        // The watching connection is gone or the keys have moved, so they may have changed.
        self.close_dedicated(cx);
        let mut null = Vec::new();
        wire::reply::Reply::new(&mut null, cx.session.protocol).null_array();
        cx.reply(&if queue.read_ahead.is_some() { complete(queue.count, &null) } else { null });
    }

    /// Rejects a request for which the user lacks a permission. A rejected EXEC discards.
    pub(super) fn deny(&mut self, spec: &Command, error: &str, cx: &mut ClientContext<'_>) {
        if spec.id == CommandId::Exec {
            self.end_queue(cx);
            self.unwatch_quietly(cx);
        }
        cx.reject(error);
    }

    pub(super) fn end_queue(&mut self, cx: &mut ClientContext<'_>) -> Option<Box<Transaction>> {
        self.end_checks(cx);
        cx.session.set_closed(gate::QUEUED | gate::SINGLE, false);
        cx.client.transaction.take()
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
        let shard_of = |key: &[u8]| backend.shard_of(key, cx.client.replies.generation);
        let keys = command::key_positions(spec, args);
        let mut shards = keys.iter().map(|key| shard_of(args[key.index]));
        let first = shards.next().flatten();
        // A node of a cluster compares the slots itself, after it has checked the permissions.
        let agree = matches!(backend, Backend::Cluster(_)) || shards.all(|shard| shard == first);
        let watched = cx.client.watched.and_then(|watched| watched.shard);
        let Some(spot) = first.filter(|_| agree && watched.is_none_or(|it| Some(it) == first))
        else {
            cx.reply_error("CROSSSLOT Keys in request don't hash to the same slot");
            return true;
        };
        let sent = self.forward_dedicated(
            &OutgoingRequest { shard: spot, writes: false, request: raw },
            DedicatedReason::Watches,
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

impl<'v> ClientContext<'v> {
    /// Rejects a command. Inside MULTI, also makes EXEC fail.
    pub(super) fn reject(&mut self, why: &str) {
        if let Some(queue) = &mut self.client.transaction {
            queue.aborted = true;
        }
        self.reply_error(why);
    }

    fn begin_queue(&mut self, queue: Transaction) {
        self.client.transaction = Some(Box::new(queue));
        self.session.set_closed(gate::QUEUED | gate::SINGLE, true);
    }

    /// The input after `request`; `None` if that is a copy rather than a part of the input.
    fn input_after(&self, request: &[u8]) -> Option<&'v [u8]> {
        let start = self.input.element_offset(request.first()?)?;
        self.input.get(start + request.len()..)
    }
}
