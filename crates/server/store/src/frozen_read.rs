//! A read that runs on another thread, on its keys as they were when it arrived.
//!
//! Large values are shared copy-on-write, so freezing them takes constant time. The command's usual
//! handler then runs on a keyspace that has only these keys.

use crate::access::AccessClock;
use crate::command::{Context, Counters, Data, Expired, Handler, Request};
use crate::effects::Effects;
use crate::indexes::{FrozenQuery, Rows};
use crate::keyspace::{DbSlot, Keyspace};
use crate::table::{EntryRef, Hash};
use crate::thresholds::Thresholds;
use crate::value::EntryCopy;
use machine::Splice;
use std::sync::Arc;
use wire::command::{Command, key_positions};
use wire::reply::{Protocol, Reply};

/// The start of a reply that is copied to the client's buffer. The rest is shared.
const HEAD_BYTES: usize = 16 << 10;
/// The rest is divided into parts of this size, each of which is freed when it has been sent. A
/// full MiB and its reference counts would take the allocator's next size class.
pub(crate) const PART_BYTES: usize = (1 << 20) - (4 << 10);

/// A request, with a keyspace that has only its keys.
pub(crate) struct FrozenRequest {
    handler: Handler,
    args: Vec<Vec<u8>>,
    /// The hash of the first key.
    hash: Hash,
    protocol: Protocol,
    pub(crate) keyspace: Keyspace,
    now: u64,
    access: AccessClock,
    expired: Expired,
    thresholds: Thresholds,
    pub(crate) counters: Counters,
}

/// A read with everything that its handler needs.
pub struct FrozenRead(Work);

enum Work {
    Keys(Box<FrozenRequest>),
    Query(FrozenQuery),
}

/// What a [`FrozenRead`] has found.
pub enum ReadResult {
    /// Its complete reply.
    Reply(SplicedReply),
    /// The rows for a cursor, which only the command thread can open.
    Rows(Box<Rows>),
}

/// A reply as bytes and the shared parts between them.
pub struct SplicedReply {
    /// Not empty, so that an error can be recognised.
    pub head: Vec<u8>,
    /// The parts that follow `head`. Their offsets are unset.
    pub parts: Vec<Splice>,
}

impl FrozenRequest {
    /// It has no key yet.
    pub(crate) fn new(
        data: &mut Data<'_>,
        handler: Handler,
        request: &Request<'_>,
        protocol: Protocol,
    ) -> Self {
        let mut counters = data.counters.clone();
        counters.reset();
        FrozenRequest {
            counters,
            handler,
            args: request.args.iter().map(|arg| arg.to_vec()).collect(),
            hash: request.hash,
            protocol,
            keyspace: data.keyspace.scratch_database(),
            now: data.now,
            access: data.access,
            expired: data.expired,
            thresholds: data.thresholds.clone(),
        }
    }

    /// Adds a copy of a key.
    pub(crate) fn add(&mut self, entry: EntryRef<'_>) {
        let hash = self.keyspace.hash(entry.key());
        EntryCopy::of(entry).put(self.keyspace.edit(DbSlot::default(), hash, entry.key()));
    }

    /// Runs the handler. A reply of up to `expected_len` bytes is never copied to a larger buffer.
    pub(crate) fn run(
        &mut self,
        effects: &mut Effects,
        expected_len: usize,
    ) -> (Vec<u8>, Vec<Splice>) {
        let args: Vec<&[u8]> = self.args.iter().map(Vec::as_slice).collect();
        let request = Request { args: &args, hash: self.hash, bodies: &[] };
        let (mut bytes, mut splices) = (Vec::with_capacity(expected_len), Vec::new());
        let mut context = Context {
            data: Data {
                keyspace: &mut self.keyspace,
                db_slot: DbSlot::default(),
                now: self.now,
                access: self.access,
                expired: self.expired,
                effects,
                counters: &mut self.counters,
                thresholds: &self.thresholds,
            },
            reply: Reply::new(&mut bytes, self.protocol),
            splices: &mut splices,
            block: &mut None,
        };
        (self.handler)(&mut context, &request);
        (bytes, splices)
    }
}

impl FrozenRead {
    /// Looks up the keys of a command that has an [estimator](crate::command::estimator). That
    /// counts, touches and expires them as the handler would.
    pub fn new(
        data: &mut Data<'_>,
        (spec, handler): (&Command, Handler),
        request: &Request<'_>,
        protocol: Protocol,
    ) -> Self {
        let mut frozen = FrozenRequest::new(data, handler, request, protocol);
        for key in key_positions(spec, request.args).into_iter().map(|key| request.arg(key.index)) {
            if let Some(entry) = data.read(data.keyspace.hash(key), key) {
                frozen.add(entry);
            }
        }
        FrozenRead(Work::Keys(Box::new(frozen)))
    }

    /// Runs the handler, and releases the keys.
    pub fn run(self, expected_len: usize) -> ReadResult {
        match self.0 {
            Work::Keys(mut request) => {
                let (bytes, splices) = request.run(&mut Effects::default(), expected_len);
                ReadResult::Reply(SplicedReply::of(bytes, splices))
            }
            Work::Query(query) => query.run(),
        }
    }

    pub(crate) fn of_query(query: FrozenQuery) -> Self {
        FrozenRead(Work::Query(query))
    }
}

impl ReadResult {
    /// Completes the read on the command thread.
    pub fn into_reply(self, keyspace: &mut Keyspace, now: u64) -> SplicedReply {
        match self {
            ReadResult::Reply(reply) => reply,
            ReadResult::Rows(rows) => rows.open(keyspace, now),
        }
    }
}

impl SplicedReply {
    /// Divides a reply from its end, so that the buffer shrinks while the parts are allocated.
    pub(crate) fn of(mut bytes: Vec<u8>, splices: Vec<Splice>) -> Self {
        let head_len = splices.first().map_or(bytes.len(), |first| first.at).min(HEAD_BYTES);
        let mut parts = Vec::new();
        for splice in splices.into_iter().rev() {
            move_tail(&mut bytes, splice.at, &mut parts);
            parts.push(splice);
        }
        move_tail(&mut bytes, head_len, &mut parts);
        parts.reverse();
        SplicedReply { head: bytes, parts }
    }
}

/// Moves the bytes from `start` on to `parts`, the last ones first.
fn move_tail(bytes: &mut Vec<u8>, start: usize, parts: &mut Vec<Splice>) {
    while bytes.len() > start {
        let from = bytes.len().saturating_sub(PART_BYTES).max(start);
        parts.push(Splice {
            at: 0,
            bytes: Arc::from(&bytes[from..]),
            range: 0..bytes.len() - from,
        });
        bytes.truncate(from);
        if bytes.len() < bytes.capacity() / 8 * 7 {
            bytes.shrink_to_fit();
        }
    }
}
