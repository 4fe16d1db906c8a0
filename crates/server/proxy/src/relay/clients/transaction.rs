//! A client's transaction, which the proxy buffers and sends to one server at EXEC.
//!
//! A server that refuses MULTI runs the commands after it one by one. So either the client gets the
//! server's own reply to each request, which is possible if it has sent the whole transaction at
//! once, or the commands are sent only after the server has accepted MULTI.

use crate::relay::backends::Backend;
use crate::relay::commands::rules;
use crate::relay::lanes;
use crate::relay::request::{Framing, LARGE, OutgoingRequest, Request};
use wire::command::{self, CommandId, Group, flag};

/// Maximum size of a buffered transaction, in bytes.
const MAX_TRANSACTION_BYTES: usize = 512 << 20;

/// The requests between MULTI and EXEC.
#[derive(Default)]
pub(crate) struct Transaction {
    /// The encoded requests, starting with MULTI.
    bytes: Vec<u8>,
    /// The length of MULTI.
    multi_len: usize,
    count: u32,
    /// If the transaction was read in one piece: how many of its commands the decoder has yet to
    /// pass. None of its requests has been answered.
    read_ahead: Option<u32>,
    /// The shard of their keys.
    shard: Option<u16>,
    writes: bool,
    publishes: bool,
    /// It has a command that needs one of the slow lanes.
    can_take_long: bool,
    /// A command was rejected, so EXEC fails.
    is_aborted: bool,
}

/// What decides whether a client's command can be queued.
pub(crate) struct QueueContext<'c> {
    pub(crate) backend: &'c Backend,
    pub(crate) generation: u32,
    pub(crate) db: u32,
    pub(crate) max_query: usize,
}

impl Transaction {
    /// Begins a transaction. If keys are watched, `shard` is theirs.
    pub(crate) fn new(multi: &[u8], shard: Option<u16>) -> Self {
        Transaction { shard, bytes: multi.to_vec(), multi_len: multi.len(), ..Self::default() }
    }

    /// Queues a command, or returns the error for it.
    pub(crate) fn append(
        &mut self,
        Request { spec, args, raw }: Request<'_>,
        &QueueContext { backend, generation, db, max_query }: &QueueContext<'_>,
    ) -> Result<(), String> {
        if spec.flags.has(flag::NO_MULTI) {
            return Err("ERR Command not allowed inside a transaction".into());
        }
        if let Some(why) = rules::unsupported_error(spec) {
            return Err(why);
        }
        // The transaction may run on a shared connection.
        let changes_connection = match spec.id {
            CommandId::Ping | CommandId::Echo | CommandId::Publish | CommandId::Spublish => false,
            CommandId::Select => args[1] != b"0" || db != 0,
            CommandId::Asking | CommandId::Readonly | CommandId::Readwrite => true,
            _ => spec.group == Group::Connection || spec.flags.has(flag::PUBSUB),
        };
        let uses_index = spec.group == Group::Search && backend.deployment().is_some();
        if changes_connection
            || uses_index
            || rules::is_for_all(spec) && backend.shards().len() != 1
        {
            let name = rules::display_name(spec);
            return Err(format!("ERR {name} is not possible in a transaction through a proxy"));
        }
        let keys = command::key_positions(spec, args);
        let shards = keys.iter().map(|key| backend.shard_of(args[key.index], generation));
        let publishes_on_one_shard = spec.id == CommandId::Publish && !backend.is_cluster();
        for shard in shards.chain(publishes_on_one_shard.then(|| Some(backend.pubsub_shard()))) {
            if self.shard.is_some() && self.shard != shard || shard.is_none() {
                return Err(rules::CROSSSLOT.into());
            }
            self.shard = shard;
        }
        if self.bytes.len() + raw.len() > MAX_TRANSACTION_BYTES.min(max_query) {
            return Err("ERR This transaction is too large for a proxy".into());
        }
        self.bytes.extend_from_slice(raw);
        self.count += 1;
        self.writes |= !spec.flags.has(flag::READONLY);
        self.publishes |= spec.id == CommandId::Publish;
        self.can_take_long |= lanes::can_take_long(spec);
        Ok(())
    }

    /// The shard on which it runs, unless it has a watched key.
    pub(crate) fn destination(&self, backend: &Backend, generation: u32) -> u16 {
        match self.shard {
            Some(shard) => shard,
            None if self.publishes => backend.pubsub_shard(),
            None => backend.any_shard(generation),
        }
    }

    pub(crate) fn can_take_long(&self) -> bool {
        self.can_take_long
    }

    /// Records that all of its commands were queued before the decoder has passed them.
    pub(crate) fn set_pipelined(&mut self) {
        self.read_ahead = Some(self.count);
    }

    /// If it was read in one piece, the number of its commands.
    pub(crate) fn pipelined_commands(&self) -> Option<u32> {
        self.read_ahead.map(|_| self.count)
    }

    /// Whether the next request has been read ahead, and so is queued already.
    pub(crate) fn skips_request(&mut self) -> bool {
        let Some(left @ 1..) = &mut self.read_ahead else { return false };
        *left -= 1;
        true
    }

    pub(crate) fn abort(&mut self) {
        self.is_aborted = true;
    }

    pub(crate) fn is_aborted(&self) -> bool {
        self.is_aborted
    }

    pub(crate) fn shard(&self) -> Option<u16> {
        self.shard
    }

    /// Forgets the shard, because the pool has been migrated.
    pub(super) fn clear_shard(&mut self) {
        self.shard = None;
    }

    /// Whether it may be a large request once EXEC and ASKING are added, under any names.
    pub(crate) fn is_large(&self) -> bool {
        self.bytes.len() > LARGE / 2
    }

    /// Adds EXEC, and returns the whole request.
    pub(crate) fn finish(&mut self, exec: &[u8], shard: u16) -> (OutgoingRequest<'_>, Framing) {
        self.bytes.extend_from_slice(exec);
        let held_back =
            if self.read_ahead.is_some() { 0 } else { self.bytes.len() - self.multi_len };
        let framing = Framing { before_exec: self.count + 1, held_back: held_back as u32 };
        (OutgoingRequest { shard, writes: self.writes, request: &self.bytes }, framing)
    }
}
