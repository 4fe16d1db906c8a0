//! MULTI, EXEC, DISCARD, WATCH and UNWATCH.

use super::{Context, Relay};
use crate::relay::clients::client::{Client, Watched};
use crate::relay::clients::transaction::{QueueContext, Transaction};
use crate::relay::commands::next_request;
use crate::relay::commands::rules::CROSSSLOT;
use crate::relay::lanes::Lane;
use crate::relay::links::Links;
use crate::relay::merge::{MergePolicy, QUEUED, ReplyMerger, complete};
use crate::relay::request::{OutgoingRequest, PendingRequest, Recipient, Request};
use session::gate;
use wire::command::{self, Command, CommandId, flag};

impl Relay {
    /// Dispatches a transaction command. Returns `None` for any other command.
    pub(super) fn transact(&mut self, request: Request<'_>, cx: &mut Context<'_>) -> Option<bool> {
        let Request { spec, raw, .. } = request;
        Some(match (spec.id, &cx.client.transaction) {
            (CommandId::Multi, Some(_)) => cx.reply_error("ERR MULTI calls can not be nested"),
            (CommandId::Multi, None) => {
                cx.begin_transaction(Transaction::new(raw, watched_shard(cx.client)));
                cx.reply(b"+OK\r\n")
            }
            (CommandId::Exec, None) => cx.reply_error("ERR EXEC without MULTI"),
            (CommandId::Exec, Some(transaction)) if transaction.is_large() => {
                cx.in_isolation(|cx| self.exec(raw, cx))
            }
            (CommandId::Exec, Some(_)) => self.exec(raw, cx),
            (CommandId::Discard, None) => cx.reply_error("ERR DISCARD without MULTI"),
            (CommandId::Discard | CommandId::Unwatch, _) => {
                if cx.client.watched.is_some() && !cx.client.is_answered() {
                    return Some(false);
                }
                if spec.id == CommandId::Discard {
                    self.end_transaction(cx);
                }
                unwatch(&mut self.links, cx);
                cx.reply(b"+OK\r\n")
            }
            (CommandId::Watch, Some(_)) => cx.reply_error("ERR WATCH inside MULTI is not allowed"),
            (CommandId::Watch, None) => self.watch(request, cx),
            _ => return None,
        })
    }

    /// Begins a transaction if all of it follows `multi` in the input, and can be sent as it is.
    pub(super) fn begin_pipelined(&self, multi: &[u8], cx: &mut Context<'_>) -> bool {
        let is_first = cx.client.transaction.is_none() && cx.client.checks.verdict.is_none();
        let Some(mut rest) = cx.input_after(multi).filter(|_| is_first) else { return false };
        let front = cx.client.front;
        let context = self.queue_context(cx.client);
        let mut transaction = Transaction::new(multi, watched_shard(cx.client));
        loop {
            let before = rest;
            let Some(words) = next_request(&mut rest) else { return false };
            let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            let Some(name) = args.first() else { return false };
            let Some(parent) = self.commands.find(&self.frontends, front, name) else {
                return false;
            };
            let Ok(spec) = cx.admit(&self.frontends[front], parent, &args) else { return false };
            if spec.id == CommandId::Exec {
                transaction.set_pipelined();
                cx.begin_transaction(transaction);
                return true;
            }
            let raw = &before[..before.len() - rest.len()];
            // Outside MULTI a blocking command would block a shared connection.
            if gate::demands(spec) & gate::QUEUED == 0
                || spec.flags.has(flag::BLOCKING)
                // The proxy rewrites this one.
                || spec.id == CommandId::HimportSet
                || transaction.append(Request { spec, args: &args, raw }, &context).is_err()
            {
                return false;
            }
        }
    }

    /// Queues a command inside MULTI. The node that has accepted MULTI queues and checks it too.
    pub(super) fn enqueue(&mut self, request: Request<'_>, cx: &mut Context<'_>) -> bool {
        let context = self.queue_context(cx.client);
        let Some(transaction) = &mut cx.client.transaction else { return true };
        if let Err(why) = transaction.append(request, &context) {
            return cx.reject(&why);
        }
        let link = cx.client.checks.link.filter(|link| self.links.get(*link).is_some());
        let Some(link) = link else { return cx.reply(QUEUED) };
        let (recipient, raw) = (Recipient::Queued(cx.expect()), request.raw);
        self.links.push(link, PendingRequest::query(recipient, raw, cx.now.mono), raw);
        true
    }

    fn queue_context(&self, client: &Client) -> QueueContext<'_> {
        QueueContext {
            backend: &self.backends[client.front],
            generation: client.id.generation,
            db: self.links.login(client.login).db,
            max_query: self.frontends[client.front].admission.max_query,
        }
    }

    fn exec(&mut self, raw: &[u8], cx: &mut Context<'_>) -> bool {
        let Some(transaction) = &cx.client.transaction else { return true };
        let (shard, pipelined) = (transaction.shard(), transaction.pipelined_commands());
        // A tracking client has links of its own, and each further one repeats its invalidations.
        let changes_lane = self.links.logs_replies()
            && transaction.can_take_long()
            && cx.session.push.tracked.is_none()
            && cx.client.lane < Lane::SLOW[0];
        // The checks of its commands may still abort it, and it may use another connection than the
        // client's earlier requests.
        let must_wait = pipelined.is_none() || cx.client.watched.is_some() || changes_lane;
        if must_wait && !cx.client.is_answered() {
            return false;
        }
        if changes_lane {
            cx.client.lane = self.links.slow_lane(cx.client.login, cx.now.mono);
        }
        let is_in_order = cx.is_in_order(&self.backends[cx.client.front]);
        if !is_in_order || !cx.may_follow(shard.as_slice()) || !self.may_send(true, cx) {
            return false;
        }
        let Some(transaction) = self.end_transaction(cx) else { return true };
        if transaction.is_aborted() {
            unwatch(&mut self.links, cx);
            return cx.reply_error("EXECABORT Transaction discarded because of previous errors.");
        }
        self.send_transaction(*transaction, raw, cx);
        if let Some(count) = pipelined {
            cx.client.replies.merge_last(ReplyMerger::new(MergePolicy::Transaction(count), 1));
        } else {
            cx.client.wait_for_replies();
        }
        true
    }

    fn send_transaction(&mut self, mut queue: Transaction, exec: &[u8], cx: &mut Context<'_>) {
        let (front, now) = (cx.client.front, cx.now.mono);
        let backend = &self.backends[front];
        let Some(watched) = cx.client.watched.take() else {
            let shard = queue.destination(backend, cx.client.id.generation);
            cx.fence(backend, shard);
            let (outgoing, framing) = queue.finish(exec, shard);
            let pending = PendingRequest::new(Recipient::Client(cx.expect()), &outgoing, now);
            let pending =
                PendingRequest { lane: cx.client.lane, ..pending.of_transaction(framing) };
            return self.send(front, cx.client.login, pending, outgoing.request, now, cx.out);
        };
        if let Some(shard) = watched.shard
            && let Some((owner, _)) = backend.owner(shard)
            && watched.link.and_then(|id| self.links.server(id)) == Some(owner)
        {
            let (outgoing, framing) = queue.finish(exec, shard);
            self.forward_dedicated(&outgoing, |pending| pending.of_transaction(framing), cx);
            return;
        }
        // The watching connection is gone or the keys have moved, so they may have changed.
        self.links.close(cx.client.dedicated.take(), cx.out);
        let mut null = Vec::new();
        wire::reply::Reply::new(&mut null, cx.session.protocol).null_array();
        let whole = queue.pipelined_commands().map(|count| complete(count, &null));
        cx.reply(&whole.unwrap_or(null));
    }

    /// Rejects a request for which the user lacks a permission. A rejected EXEC discards.
    pub(super) fn deny(&mut self, spec: &Command, error: &str, cx: &mut Context<'_>) -> bool {
        if spec.id == CommandId::Exec {
            self.end_transaction(cx);
            unwatch(&mut self.links, cx);
        }
        cx.reject(error)
    }

    /// Takes the client's transaction, and discards the copy that a node has checked, so that the
    /// connection to that node can be reused.
    pub(super) fn end_transaction(&mut self, cx: &mut Context<'_>) -> Option<Box<Transaction>> {
        if let Some(link) = cx.client.checks.link.take() {
            let mut request = Vec::new();
            self.frontends.renames(cx.client.front).encode(CommandId::Discard, &[], &mut request);
            let pending = PendingRequest::query(Recipient::Discard, &request, cx.now.mono);
            self.links.push(link, pending, &request);
        }
        cx.session.set_closed(gate::QUEUED | gate::SINGLE, false);
        cx.client.transaction.take()
    }

    fn watch(&mut self, Request { spec, args, raw }: Request<'_>, cx: &mut Context<'_>) -> bool {
        let backend = &self.backends[cx.client.front];
        let generation = cx.client.id.generation;
        let keys = command::key_positions(spec, args);
        let mut shards = keys.iter().map(|key| backend.shard_of(args[key.index], generation));
        let first = shards.next().flatten();
        // A node of a cluster compares the slots itself, after it has checked the permissions.
        let agree = (backend.is_cluster() || shards.all(|shard| shard == first))
            && watched_shard(cx.client).is_none_or(|shard| Some(shard) == first);
        let Some(shard) = first.filter(|_| agree) else { return cx.reply_error(CROSSSLOT) };
        let outgoing = OutgoingRequest { shard, writes: false, request: raw };
        let is_taken = self.forward_dedicated(&outgoing, |pending| pending, cx);
        if is_taken && !cx.client.replies.is_empty() {
            cx.client.watched.get_or_insert(Watched { shard: Some(shard), link: None });
        }
        is_taken
    }
}

fn watched_shard(client: &Client) -> Option<u16> {
    client.watched?.shard
}

/// Clears the watches by closing their connection, unless the client has unanswered requests.
fn unwatch(links: &mut Links, cx: &mut Context<'_>) {
    if cx.client.watched.is_some() && cx.client.is_answered() {
        cx.client.watched = None;
        links.close(cx.client.dedicated.take(), cx.out);
    }
}
