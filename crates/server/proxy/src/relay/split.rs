//! Routes multi-key requests, splitting those that span shards.

use super::dedicated::DedicatedReason;
use super::dispatch::OutgoingRequest;
use super::merge::{MergePolicy, ReplyMerger};
use super::reply_queue::RequestId;
use super::{ClientContext, Relay};
use crate::relay::backend::Backend;
use std::collections::BTreeMap;
use wire::command::{Command, CommandId, KeyPositions, flag};
use wire::request::{put_count, put_word};

impl Relay {
    /// Dispatches a request with keys. Returns false if it must wait.
    pub(super) fn route_multi_key(
        &mut self,
        spec: &Command,
        args: &[&[u8]],
        keys: &KeyPositions,
        raw: &[u8],
        cx: &mut ClientContext<'_>,
    ) -> bool {
        let backend = &self.backends[usize::from(cx.client.front)];
        let random = cx.client.replies.generation;
        let shards: Option<Vec<u16>> =
            keys.iter().map(|key| backend.shard_of(args[key.index], random)).collect();
        let Some(shards) = shards else {
            self.no_server(cx);
            return true;
        };
        if !cx.may_follow(&shards) {
            return false;
        }
        let writes = spec.flags.has(flag::WRITE) || !spec.flags.has(flag::READONLY);
        // A node of a cluster replies CROSSSLOT itself, or NOPERM, which takes precedence.
        let is_pool = matches!(backend, Backend::Pool(_));
        if may_block(spec, args) {
            if is_pool && shards.iter().any(|spot| *spot != shards[0]) {
                cx.reply_error("CROSSSLOT Keys in request don't hash to the same slot");
                return true;
            }
            let sending = OutgoingRequest { shard: shards[0], writes, request: raw };
            return self.forward_dedicated(&sending, DedicatedReason::Blocks, cx);
        }
        if shards.iter().all(|spot| *spot == shards[0]) {
            if shards.len() > 1 {
                self.fence(shards[0], cx);
            }
            self.forward(&OutgoingRequest { shard: shards[0], writes, request: raw }, cx);
        } else if can_be_split(spec) {
            self.split(spec, args, &shards, cx);
        } else if !is_pool || !matches!(spec.id, CommandId::Msetnx | CommandId::Msetex) {
            // Like nutcracker, route by the first key and rely on the client to use hash tags.
            self.forward(&OutgoingRequest { shard: shards[0], writes, request: raw }, cx);
        } else {
            cx.reply_error("CROSSSLOT Keys in request don't hash to the same slot");
        }
        true
    }

    /// Sends one fragment per shard. Keys keep their order and their values.
    fn split(
        &mut self,
        spec: &Command,
        args: &[&[u8]],
        shards: &[u16],
        cx: &mut ClientContext<'_>,
    ) {
        let step = if spec.id == CommandId::Mset { 2 } else { 1 };
        if !(args.len() - 1).is_multiple_of(step) {
            return cx.reply_error(&session::wrong_arity(spec));
        }
        let mut parts: BTreeMap<u16, (u32, Vec<&[u8]>)> = BTreeMap::new();
        let mut order = Vec::with_capacity(shards.len());
        for (spot, words) in shards.iter().zip(args[1..].chunks(step)) {
            let next = parts.len() as u32;
            let (part, all) = parts.entry(*spot).or_insert_with(|| (next, Vec::new()));
            order.push(*part);
            all.extend_from_slice(words);
        }
        let how = match spec.id {
            CommandId::Mget => MergePolicy::Elements(order),
            CommandId::Mset => MergePolicy::AllSucceed,
            _ => MergePolicy::Sum,
        };
        let conn = cx.session.conn;
        if let Backend::Pool(members) = &mut self.backends[usize::from(cx.client.front)] {
            members.counts.fragments += parts.len() as u64;
        }
        let number = cx.client.replies.expect_parts(ReplyMerger::new(how, parts.len()));
        let writes = spec.flags.has(flag::WRITE);
        let mut request = Vec::new();
        for (spot, (part, words)) in parts {
            if words.len() > step {
                self.fence(spot, cx);
            }
            request.clear();
            put_count(words.len() + 1, &mut request);
            put_word(args[0], &mut request);
            words.iter().for_each(|word| put_word(word, &mut request));
            let request_id =
                RequestId { conn, generation: cx.client.replies.generation, number, part };
            self.send_for(
                request_id,
                &OutgoingRequest { shard: spot, writes, request: &request },
                cx,
            );
        }
    }
}

/// Returns whether a command can be split by key. MSETNX cannot, because it is all-or-nothing.
pub(super) fn can_be_split(spec: &Command) -> bool {
    use CommandId::{Del, Exists, Mget, Mset, Touch, Unlink};
    matches!(spec.id, Mget | Mset | Del | Unlink | Exists | Touch)
}

/// Returns whether a request may block.
fn may_block(spec: &Command, args: &[&[u8]]) -> bool {
    let reads = matches!(spec.id, CommandId::Xread | CommandId::Xreadgroup);
    spec.flags.has(flag::BLOCKING)
        && (!reads || args.iter().any(|word| word.eq_ignore_ascii_case(b"block")))
}
