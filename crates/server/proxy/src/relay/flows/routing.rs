//! Sends a request to one server, splits it among several, or sends it to all of them.

use super::{Context, Relay};
use crate::relay::clients::client::HeldRead;
use crate::relay::commands::rules::{self, CROSSSLOT};
use crate::relay::login::LoginId;
use crate::relay::merge::{MergePolicy, ReplyMerger, ScanPosition};
use crate::relay::request::{OutgoingRequest, PendingRequest, Recipient, Request, RequestId};
use crate::relay::retries::{Cause, Retry};
use crate::stream_tail::TailRead;
use machine::{Instant, Out};
use session::admission::TOO_MANY_CLIENTS;
use std::collections::BTreeMap;
use wire::command::{self, CommandId, flag};
use wire::number;
use wire::proxied::SLOT_CURSOR;
use wire::request::{encode, put_count, put_word};
use wire::slot::SLOTS;

impl Relay {
    /// Sends a request to the owner of its shard, or queues it for retry if there is none.
    #[inline]
    pub(super) fn send(
        &mut self,
        front: u16,
        login: LoginId,
        pending: PendingRequest,
        request: &[u8],
        now: Instant,
        out: &mut Out,
    ) {
        let Some((first, connections)) = self.backends[front].owner(pending.shard) else {
            let Recipient::Client(id) = pending.recipient else {
                return self.backends[front].refresh_soon(now);
            };
            let bytes = request.to_vec();
            let retry = Retry { id, cause: Cause::Unanswered, front, login, pending, bytes };
            return self.retries.add(retry, &mut self.backends, now);
        };
        let is_first_try = pending.prefers_replica && pending.tries == 0 && pending.closes == 0;
        let deployment = is_first_try.then(|| self.backends[front].deployment()).flatten();
        let first =
            deployment.and_then(|deployment| deployment.replica_of(first, now)).unwrap_or(first);
        // All requests of a client use the same connection, which preserves their order.
        let offset = match pending.recipient {
            Recipient::Client(id) if connections > 1 => id.client.conn.0 % connections,
            _ => 0,
        };
        self.links.send(first + offset, login, pending, request, out);
    }

    /// Forwards a client's request, or a fragment of it.
    #[inline]
    fn forward(&mut self, id: RequestId, outgoing: &OutgoingRequest<'_>, cx: &mut Context<'_>) {
        let mut pending = PendingRequest::new(Recipient::Client(id), outgoing, cx.now.mono);
        pending.lane = cx.client.lane;
        pending.prefers_replica = cx.client.reads_replicas;
        pending.may_precede_write = cx.client.logs_reads && !outgoing.writes;
        self.send(cx.client.front, cx.client.login, pending, outgoing.request, cx.now.mono, cx.out);
    }

    /// Sends a request on the client's dedicated connection, with no other request of the client in
    /// flight. `adjust` completes its entry.
    pub(super) fn forward_dedicated(
        &mut self,
        outgoing: &OutgoingRequest<'_>,
        adjust: impl FnOnce(PendingRequest) -> PendingRequest,
        cx: &mut Context<'_>,
    ) -> bool {
        if !cx.client.is_answered() {
            return false;
        }
        let (front, login) = (cx.client.front, cx.client.login);
        let server = self.backends[front].owner(outgoing.shard).map(|(server, _)| server);
        if cx.client.dedicated.is_none()
            && server.is_some_and(|server| !self.links.can_acquire(server, login))
        {
            return cx.reply_error(TOO_MANY_CLIENTS);
        }
        let pending = PendingRequest::new(Recipient::Client(cx.expect()), outgoing, cx.now.mono);
        let pending = adjust(PendingRequest { dedicated: true, ..pending });
        cx.client.waits = true;
        if let Some(server) = server {
            let link = cx.client.dedicate(server, &mut self.links, cx.out);
            self.links.push(link, pending, outgoing.request);
        } else {
            self.send(front, login, pending, outgoing.request, cx.now.mono, cx.out);
        }
        true
    }

    /// Sends a request that may block. In a deployment, the query of a [`TailRead`] first takes the
    /// place of that request, and so follows redirects and survives failovers like any read.
    fn forward_blocking(&mut self, outgoing: &OutgoingRequest<'_>, cx: &mut Context<'_>) -> bool {
        let read = self.links.logs_replies().then(|| TailRead::parse(outgoing.request)).flatten();
        let Some(query) = read.map(|read| read.query()) else {
            return self.forward_dedicated(outgoing, PendingRequest::blocking, cx);
        };
        let mut recipient = None;
        let note_recipient = |pending: PendingRequest| {
            recipient = Some(pending.recipient);
            pending
        };
        let query = OutgoingRequest { request: &query, ..*outgoing };
        let is_taken = self.forward_dedicated(&query, note_recipient, cx);
        if let Some(Recipient::Client(id)) = recipient {
            let read = HeldRead { id, shard: outgoing.shard, request: outgoing.request.to_vec() };
            cx.client.tail_read = Some(Box::new(read));
        }
        is_taken
    }

    /// Routes a single-key request.
    #[inline]
    pub(super) fn route_single_key(
        &mut self,
        key: &[u8],
        writes: bool,
        raw: &[u8],
        cx: &mut Context<'_>,
    ) -> bool {
        self.may_send(writes, cx)
            && self.route_by(key, cx, |relay, shard, cx| {
                relay.forward(cx.expect(), &OutgoingRequest { shard, writes, request: raw }, cx);
            })
    }

    /// Whether a request may follow the client's unanswered reads. If not, the client waits.
    #[inline]
    pub(super) fn may_send(&self, writes: bool, cx: &mut Context<'_>) -> bool {
        !self.links.logs_replies() || cx.client.may_send(writes)
    }

    /// Calls `send` with the shard of a key, unless the request must wait.
    #[inline]
    pub(super) fn route_by(
        &mut self,
        key: &[u8],
        cx: &mut Context<'_>,
        send: impl FnOnce(&mut Self, u16, &mut Context<'_>),
    ) -> bool {
        let backend = &mut self.backends[cx.client.front];
        if !cx.is_in_order(backend) {
            return false;
        }
        match backend.shard_of(key, cx.client.id.generation) {
            Some(shard) if !cx.may_follow(&[shard]) => return false,
            Some(shard) => send(self, shard, cx),
            None => return cx.reply_no_server(backend),
        }
        true
    }

    /// Routes any other request.
    pub(super) fn route(&mut self, request: Request<'_>, cx: &mut Context<'_>) -> bool {
        let Request { spec, args, raw } = request;
        let keys = command::key_positions(spec, args);
        let writes = spec.flags.has(flag::WRITE) || !spec.flags.has(flag::READONLY);
        if !self.may_send(writes, cx) {
            return false;
        }
        let backend = &mut self.backends[cx.client.front];
        if !cx.is_in_order(backend) {
            return false;
        } else if keys.is_empty() {
            return cx.may_follow_all() && self.route_keyless(request, cx);
        }
        let shard_of = |key| backend.shard_of(key, cx.client.id.generation);
        let shards: Option<Vec<u16>> = keys.iter().map(|key| shard_of(args[key.index])).collect();
        let Some(shards) = shards else { return cx.reply_no_server(backend) };
        if !cx.may_follow(&shards) {
            return false;
        }
        let outgoing = OutgoingRequest { shard: shards[0], writes, request: raw };
        let spans_shards = shards.iter().any(|shard| *shard != shards[0]);
        let blocks = rules::may_block(spec, args);
        let needs_one_shard = blocks || matches!(spec.id, CommandId::Msetnx | CommandId::Msetex);
        // A node of a cluster replies CROSSSLOT itself, or NOPERM, which takes precedence.
        if spans_shards && needs_one_shard && !backend.is_cluster() {
            return cx.reply_error(CROSSSLOT);
        }
        if blocks {
            return self.forward_blocking(&outgoing, cx);
        }
        if spans_shards && rules::can_be_split(spec) {
            return self.split(request, &shards, cx);
        }
        if !spans_shards && shards.len() > 1 {
            cx.fence(backend, shards[0]);
        }
        // Like nutcracker, route by the first key and rely on the client to use hash tags.
        self.forward(cx.expect(), &outgoing, cx);
        true
    }

    /// Sends one fragment per shard. Keys keep their order and their values.
    fn split(&mut self, request: Request<'_>, shards: &[u16], cx: &mut Context<'_>) -> bool {
        let Request { spec, args, .. } = request;
        let step = if spec.id == CommandId::Mset { 2 } else { 1 };
        if !(args.len() - 1).is_multiple_of(step) {
            return cx.reply_error(&session::wrong_arity(spec));
        }
        let mut parts: BTreeMap<u16, (u32, Vec<&[u8]>)> = BTreeMap::new();
        let mut order = Vec::with_capacity(shards.len());
        for (shard, words) in shards.iter().zip(args[1..].chunks(step)) {
            let next = parts.len() as u32;
            let (part, all) = parts.entry(*shard).or_insert_with(|| (next, Vec::new()));
            order.push(*part);
            all.extend_from_slice(words);
        }
        let policy = match spec.id {
            CommandId::Mget => MergePolicy::Elements(order),
            CommandId::Mset => MergePolicy::AllSucceed,
            _ => MergePolicy::Sum,
        };
        self.backends[cx.client.front].count(|counts| counts.fragments += parts.len() as u64);
        let number = cx.client.replies.expect_parts(ReplyMerger::new(policy, parts.len()));
        let writes = spec.flags.has(flag::WRITE);
        let mut request = Vec::new();
        for (shard, (part, words)) in parts {
            if words.len() > step {
                cx.fence(&self.backends[cx.client.front], shard);
            }
            request.clear();
            put_count(words.len() + 1, &mut request);
            put_word(args[0], &mut request);
            for word in words {
                put_word(word, &mut request);
            }
            let id = RequestId { client: cx.client.id, number, part };
            self.forward(id, &OutgoingRequest { shard, writes, request: &request }, cx);
        }
        true
    }

    /// Sends a request without keys to all servers or to any one, or rejects it.
    fn route_keyless(&mut self, request: Request<'_>, cx: &mut Context<'_>) -> bool {
        let Request { spec, args, raw } = request;
        if let Some(why) = rules::unsupported_error(spec) {
            return cx.reply_error(&why);
        }
        let backend = &mut self.backends[cx.client.front];
        let shards = backend.shards();
        if shards.is_empty() && backend.is_cluster() {
            return self.deferred.defer(&mut self.backends, cx);
        } else if shards.is_empty() {
            return cx.reply_no_server(backend);
        }
        let (is_pubsub, generation) = (spec.flags.has(flag::PUBSUB), cx.client.id.generation);
        let shard = if is_pubsub { backend.pubsub_shard() } else { backend.any_shard(generation) };
        let writes = !spec.flags.has(flag::READONLY) && !rules::is_side_effect_free(spec);
        let outgoing = OutgoingRequest { shard, writes, request: raw };
        // A server rejects an invalid cursor.
        if spec.id == CommandId::Scan
            && let Some(cursor) = number::parse_u64(args[1])
        {
            self.scan(cursor, args, &shards, cx);
            return true;
        }
        match rules::merge_policy(spec) {
            Some(MergePolicy::Info) => {
                let shards = self.info_shards(cx.client.front, shard);
                self.fan_out(MergePolicy::Info, &shards, &outgoing, cx);
            }
            Some(_) if matches!(spec.id, CommandId::SlowlogGet | CommandId::CommandlogGet) => {
                self.fan_out(rules::newest(args), &shards, &outgoing, cx);
            }
            Some(policy) if matches!(spec.id, CommandId::ScriptKill | CommandId::FunctionKill) => {
                return self.kill_scripts(policy, &shards, &outgoing, cx);
            }
            Some(policy) => self.fan_out(policy, &shards, &outgoing, cx),
            None => self.forward(cx.expect(), &outgoing, cx),
        }
        true
    }

    /// Sends SCRIPT KILL or FUNCTION KILL to all shards, on connections of its own. No other
    /// request of the client is in flight meanwhile, so that its requests keep their order.
    fn kill_scripts(
        &mut self,
        policy: MergePolicy,
        shards: &[u16],
        outgoing: &OutgoingRequest<'_>,
        cx: &mut Context<'_>,
    ) -> bool {
        if !cx.client.is_answered() {
            return false;
        }
        let number = cx.client.replies.expect_parts(ReplyMerger::new(policy, shards.len()));
        let (front, login, now) = (cx.client.front, cx.client.login, cx.now.mono);
        for (&shard, part) in shards.iter().zip(0..) {
            let recipient = Recipient::Client(RequestId { client: cx.client.id, number, part });
            let pending = PendingRequest::new(recipient, outgoing, now);
            let pending = PendingRequest { shard, overtakes: true, ..pending };
            self.send(front, login, pending, outgoing.request, now, cx.out);
        }
        cx.client.waits = true;
        true
    }

    /// The shards whose INFO is added up, beginning with the one that describes itself. A shard
    /// that is down must not keep clients from connecting.
    fn info_shards(&self, front: u16, first: u16) -> Vec<u16> {
        let backend = &self.backends[front];
        let answers = |shard: &u16| {
            let owner = backend.deployment().zip(backend.owner(*shard));
            owner.is_some_and(|(deployment, (server, _))| !deployment.is_failing(server))
        };
        let mut shards: Vec<u16> = backend.shards().into_iter().filter(answers).collect();
        shards.sort_by_key(|shard| *shard != first);
        if shards.is_empty() { vec![first] } else { shards }
    }

    pub(super) fn fan_out(
        &mut self,
        policy: MergePolicy,
        shards: &[u16],
        outgoing: &OutgoingRequest<'_>,
        cx: &mut Context<'_>,
    ) {
        let number = cx.client.replies.expect_parts(ReplyMerger::new(policy, shards.len()));
        for (&shard, part) in shards.iter().zip(0..) {
            let id = RequestId { client: cx.client.id, number, part };
            self.forward(id, &OutgoingRequest { shard, ..*outgoing }, cx);
        }
    }

    /// Forwards SCAN to the owner of the cursor's slot, which visits the slots in order. So the
    /// cursor stays valid wherever they move.
    fn scan_slots(&mut self, cursor: u64, args: &[&[u8]], cx: &mut Context<'_>) {
        let word = [SLOT_CURSOR, cursor.to_string().as_bytes()].concat();
        let mut request = Vec::new();
        encode(&[&[args[0], &word], &args[2..]].concat(), &mut request);
        let shard = (cursor % SLOTS as u64) as u16;
        self.forward(cx.expect(), &OutgoingRequest { shard, writes: false, request: &request }, cx);
    }

    /// Forwards SCAN, which outside a deployment iterates over the servers in turn.
    fn scan(&mut self, cursor: u64, args: &[&[u8]], shards: &[u16], cx: &mut Context<'_>) {
        if self.backends[cx.client.front].deployment().is_some() {
            return self.scan_slots(cursor, args, cx);
        }
        let (server, cursor) = ScanPosition::split(cursor, shards.len() as u64);
        // If there were more servers when the scan began, any one provides its last reply.
        let known = shards.get(server as usize);
        let (shard, cursor) = known.map_or((shards[0], 0), |shard| (*shard, cursor));
        let cursor = cursor.to_string();
        let mut words = args.to_vec();
        words[1] = cursor.as_bytes();
        let mut request = Vec::new();
        encode(&words, &mut request);
        let policy = MergePolicy::Scan(ScanPosition { server, servers: shards.len() as u64 });
        let outgoing = OutgoingRequest { shard, writes: false, request: &request };
        self.fan_out(policy, &[shard], &outgoing, cx);
    }
}
