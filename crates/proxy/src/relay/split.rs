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
        row: &Command,
        args: &[&[u8]],
        keys: &KeyPositions,
        raw: &[u8],
        visit: &mut ClientContext<'_>,
    ) -> bool {
        let behind = &self.backends[usize::from(visit.client.front)];
        let chance = visit.client.replies.generation;
        let spots: Option<Vec<u16>> =
            keys.iter().map(|key| behind.shard_of(args[key.index], chance)).collect();
        let Some(spots) = spots else {
            self.no_server(visit);
            return true;
        };
        if !visit.may_follow(&spots) {
            return false;
        }
        let writes = row.flags.has(flag::WRITE) || !row.flags.has(flag::READONLY);
        if may_block(row, args) {
            if spots.iter().any(|spot| *spot != spots[0]) {
                visit.reply_error("CROSSSLOT Keys in request don't hash to the same slot");
                return true;
            }
            let sending = OutgoingRequest { shard: spots[0], writes, request: raw };
            return self.forward_dedicated(&sending, DedicatedReason::Blocks, visit);
        }
        if spots.iter().all(|spot| *spot == spots[0]) {
            if spots.len() > 1 {
                self.fence(spots[0], visit);
            }
            self.forward(&OutgoingRequest { shard: spots[0], writes, request: raw }, visit);
        } else if can_be_split(row) {
            self.split(row, args, &spots, visit);
        } else if matches!(behind, Backend::Pool(_)) && row.id != CommandId::Msetnx {
            // Like nutcracker, route by the first key and rely on the client to use hash tags.
            self.forward(&OutgoingRequest { shard: spots[0], writes, request: raw }, visit);
        } else {
            visit.reply_error("CROSSSLOT Keys in request don't hash to the same slot");
        }
        true
    }

    /// Sends one fragment per shard. Keys keep their order and their values.
    fn split(
        &mut self,
        row: &Command,
        args: &[&[u8]],
        spots: &[u16],
        visit: &mut ClientContext<'_>,
    ) {
        let step = if row.id == CommandId::Mset { 2 } else { 1 };
        if !(args.len() - 1).is_multiple_of(step) {
            return visit.reply_error(&front::wrong_arity(row));
        }
        let mut parts: BTreeMap<u16, (u32, Vec<&[u8]>)> = BTreeMap::new();
        let mut order = Vec::with_capacity(spots.len());
        for (spot, words) in spots.iter().zip(args[1..].chunks(step)) {
            let next = parts.len() as u32;
            let (part, all) = parts.entry(*spot).or_insert_with(|| (next, Vec::new()));
            order.push(*part);
            all.extend_from_slice(words);
        }
        let how = match row.id {
            CommandId::Mget => MergePolicy::Elements(order),
            CommandId::Mset => MergePolicy::AllSucceed,
            _ => MergePolicy::Sum,
        };
        let conn = visit.session.conn;
        if let Backend::Pool(members) = &mut self.backends[usize::from(visit.client.front)] {
            members.counts.fragments += parts.len() as u64;
        }
        let number = visit.client.replies.expect_parts(ReplyMerger::new(how, parts.len()));
        let writes = row.flags.has(flag::WRITE);
        let mut request = Vec::new();
        for (spot, (part, words)) in parts {
            if words.len() > step {
                self.fence(spot, visit);
            }
            request.clear();
            put_count(words.len() + 1, &mut request);
            put_word(args[0], &mut request);
            words.iter().for_each(|word| put_word(word, &mut request));
            let place =
                RequestId { conn, generation: visit.client.replies.generation, number, part };
            self.send_for(
                place,
                &OutgoingRequest { shard: spot, writes, request: &request },
                0,
                visit,
            );
        }
    }
}

/// Returns whether a command can be split by key. MSETNX cannot, because it is all-or-nothing.
fn can_be_split(row: &Command) -> bool {
    use CommandId::{Del, Exists, Mget, Mset, Touch, Unlink};
    matches!(row.id, Mget | Mset | Del | Unlink | Exists | Touch)
}

/// Returns whether a request may block.
fn may_block(row: &Command, args: &[&[u8]]) -> bool {
    let reads = matches!(row.id, CommandId::Xread | CommandId::Xreadgroup);
    row.flags.has(flag::BLOCKING)
        && (!reads || args.iter().any(|word| word.eq_ignore_ascii_case(b"block")))
}
