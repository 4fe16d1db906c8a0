//! Handlers of the data commands.
//!
//! A handler parses its request, modifies the keyspace through [`Context`], writes its reply and
//! records its effects. It does no I/O.

mod args;
mod bitmap;
mod block;
mod conditional;
mod cost;
mod database;
mod dump_restore;
mod expiry;
mod generic;
mod geo;
mod hash;
mod hyperloglog;
mod incr;
mod increx;
mod json;
mod lcs;
mod list;
mod long_double;
mod notify;
mod object;
mod rename_copy;
mod sampling;
mod scan_keys;
mod scan_members;
pub mod search;
mod set;
mod set_options;
mod sort;
mod stream;
mod string;
mod substring;
mod timeout;
mod zset;

pub use args::Args;
pub use block::{Block, WakeCondition};
pub use cost::{Cost, Estimator, Method, estimated_from, estimator};
pub use hash::import_hash;
pub use object::encoding_name;
pub use scan_keys::key_listing;

use crate::access::{AccessClock, LfuPolicy};
use crate::effects::Effects;
use crate::events::{Event, EventClasses};
use crate::hash::HashRef;
use crate::keyspace::{DbSlot, Keyspace};
use crate::string::{STRING_MAX, StringRef};
use crate::table::{Edit, EntryRef, Hash};
use crate::thresholds::Thresholds;
use crate::value::{BigString, PAGE, View};
use machine::Splice;
use std::ops::Range;
use std::sync::Arc;
use wire::command::CommandId;
use wire::reply::Reply;

/// A request for the store.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The command's name and its arguments.
    pub args: &'a [&'a [u8]],
    /// The hash of the first key.
    pub hash: Hash,
    /// The same arguments as shared bytes, when they came that way; else empty.
    pub bodies: &'a [Arc<[u8]>],
}

impl<'a> Request<'a> {
    /// Returns an argument by index, or an empty one if missing (ruled out by the arity check).
    #[inline]
    pub fn arg(&self, index: usize) -> &'a [u8] {
        self.args.get(index).copied().unwrap_or_default()
    }
}

/// The keyspace access and reply buffers of a handler.
pub struct Context<'c> {
    /// The keyspace and per-command state.
    pub data: Data<'c>,
    /// Where the reply goes.
    pub reply: Reply<'c>,
    /// Large values within the reply.
    pub splices: &'c mut Vec<Splice>,
    /// Set by a blocking command. The written reply is used only if the client cannot block.
    pub block: &'c mut Option<Block>,
}

/// Keyspace access for one command, with expiry handling, statistics and effects.
pub struct Data<'c> {
    /// All keys.
    pub keyspace: &'c mut Keyspace,
    /// Database, and slot in cluster mode, of the command's keys.
    pub db_slot: DbSlot,
    /// The time of the command, in Unix milliseconds.
    pub now: u64,
    /// Access bits for a key that is touched now.
    pub access: AccessClock,
    /// What to do about expired keys.
    pub expired: Expired,
    /// What the command did.
    pub effects: &'c mut Effects,
    /// What INFO counts.
    pub counters: &'c mut Counters,
    /// Size limits of the compact encodings.
    pub thresholds: &'c Thresholds,
}

/// How a command treats an expired key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expired {
    /// Delete it and propagate a DEL: on a primary.
    Delete,
    /// Treat it as missing until the primary deletes it: for clients of a replica.
    Hide,
    /// Treat it as live: for commands from the replication stream.
    Ignore,
}

/// INFO statistics and settings used by handlers.
#[derive(Default, Clone, Debug)]
pub struct Counters {
    /// The data is a copy in a lossless shard, which only the primary may change.
    pub is_exact_copy: bool,
    /// This is a replica of Valkey or Holdfast, which replicate the deletion of a document as DEL.
    pub primary_is_like_valkey: bool,
    /// `keyspace_hits`.
    pub hits: u64,
    /// `keyspace_misses`.
    pub misses: u64,
    /// `expired_keys`.
    pub expired: u64,
    /// `expired_fields`.
    pub expired_fields: u64,
    /// LFU settings and RNG.
    pub frequency: LfuPolicy,
    /// An LRU or LFU policy is active, so OBJECT REFCOUNT does not report small integers as shared.
    pub unshared: bool,
    /// Whether a script issued the command.
    pub in_script: bool,
    /// The user may not use all keys that the request could reach without naming them. SORT then
    /// rejects BY and GET patterns, and an FT command its index.
    pub denies_patterns: bool,
    /// The memory that a query of an index may take, if the server knows its limit.
    pub max_query_bytes: Option<usize>,
    /// The reply of an FT command is a shard's part, which covers these slots.
    pub searched_slots: Option<wire::bus::SlotSet>,
    /// SCAN stops after this slot, and returns the cursor of the next one.
    pub last_scanned_slot: Option<u16>,
    /// `import-mode`: a time that has passed is stored, instead of deleting the key.
    pub defers_expiry: bool,
    /// PFDEBUG SIMD OFF: HyperLogLog commands use the portable loops.
    pub hll_portable: bool,
}

impl Counters {
    /// Resets the statistics.
    pub fn reset(&mut self) {
        (self.hits, self.misses, self.expired, self.expired_fields) = (0, 0, 0, 0);
    }

    /// Counts a look-up.
    fn looked_up(&mut self, found: bool) {
        if found {
            self.hits += 1;
        } else {
            self.misses += 1;
        }
    }
}

/// Returns the member or field that a command looks up in its first key, for prefetching.
#[inline]
pub fn member_of<'a>(id: CommandId, args: &[&'a [u8]]) -> Option<&'a [u8]> {
    use CommandId::{
        Hdel, Hexists, Hget, Hincrby, Hincrbyfloat, Hmget, Hmset, Hset, Hsetnx, Hstrlen, Sadd,
        Sismember, Smismember, Srem, Zadd, Zincrby, Zmscore, Zrank, Zrem, Zrevrank, Zscore,
    };
    let at = match id {
        Hdel | Hexists | Hget | Hincrby | Hincrbyfloat | Hmget | Hmset | Hset | Hsetnx
        | Hstrlen | Sadd | Sismember | Smismember | Srem | Zmscore | Zrank | Zrem | Zrevrank
        | Zscore => 2,
        Zadd | Zincrby => 3,
        CommandId::Hexpire | CommandId::Hpexpire | CommandId::Hpexpireat => args.len() - 1,
        _ => return None,
    };
    args.get(at).copied()
}

/// A handler. The arity has been checked.
pub type Handler = fn(&mut Context<'_>, &Request<'_>);

/// Returns the handler of a data command, if it is implemented.
#[inline]
pub fn handler(id: CommandId) -> Option<Handler> {
    HANDLERS[id as usize]
}

const HANDLERS: [Option<Handler>; wire::command::COUNT] = {
    let mut table = [None; wire::command::COUNT];
    let mut family = 0;
    let families: [&[(CommandId, Handler)]; 27] = [
        string::HANDLERS,
        substring::HANDLERS,
        incr::HANDLERS,
        increx::HANDLERS,
        conditional::HANDLERS,
        bitmap::HANDLERS,
        hyperloglog::HANDLERS,
        geo::HANDLERS,
        generic::HANDLERS,
        expiry::HANDLERS,
        rename_copy::HANDLERS,
        scan_keys::HANDLERS,
        database::HANDLERS,
        object::HANDLERS,
        lcs::HANDLERS,
        dump_restore::HANDLERS,
        hash::HANDLERS,
        hash::FIELD_EXPIRY,
        set::HANDLERS,
        set::ALGEBRA,
        zset::HANDLERS,
        zset::ALGEBRA,
        list::HANDLERS,
        sort::HANDLERS,
        stream::HANDLERS,
        json::HANDLERS,
        search::HANDLERS,
    ];
    while family < families.len() {
        let mut row = 0;
        while row < families[family].len() {
            let (id, handler) = families[family][row];
            table[id as usize] = Some(handler);
            row += 1;
        }
        family += 1;
    }
    table
};

/// Ends a command that may have stopped at an error.
#[inline]
fn finish(result: Result<(), impl AsRef<[u8]>>, cx: &mut Context<'_>) {
    if let Err(error) = result {
        cx.reply.error_bytes(error.as_ref());
    }
}

impl Data<'_> {
    /// Looks up a key for reading: counts a hit or miss, updates the access bits and applies
    /// expiry.
    #[inline(always)]
    pub fn read(&mut self, hash: Hash, key: &[u8]) -> Option<EntryRef<'_>> {
        self.look_up::<true>(hash, key)
    }

    /// Like [`Data::read`], without updating the access bits.
    pub fn read_no_touch(&mut self, hash: Hash, key: &[u8]) -> Option<EntryRef<'_>> {
        self.look_up::<false>(hash, key)
    }

    #[inline(always)]
    fn look_up<const TOUCH: bool>(&mut self, hash: Hash, key: &[u8]) -> Option<EntryRef<'_>> {
        let access = self.access;
        let Some(mut edit) = self.keyspace.edit_existing(self.db_slot, hash, key) else {
            self.counters.misses += 1;
            self.effects.notify(Event::KEYMISS, self.db_slot.db(), key);
            return None;
        };
        match edit.entry() {
            Some(entry) if !is_expired(entry, self.now, self.expired) => {
                if TOUCH {
                    self.counters.frequency.touch(access, entry);
                }
            }
            found => {
                self.counters.misses += 1;
                if found.is_some() && self.expired == Expired::Delete {
                    expire_now(&mut edit, self.db_slot, self.now, self.effects, self.counters);
                }
                self.effects.notify(Event::KEYMISS, self.db_slot.db(), key);
                return None;
            }
        }
        self.counters.hits += 1;
        edit.into_entry()
    }

    /// Looks up a key without updating hit counts or access bits.
    pub fn peek(&mut self, hash: Hash, key: &[u8]) -> Option<EntryRef<'_>> {
        let mut edit = self.keyspace.edit_existing(self.db_slot, hash, key)?;
        if is_expired(edit.entry()?, self.now, self.expired) {
            if self.expired == Expired::Delete {
                expire_now(&mut edit, self.db_slot, self.now, self.effects, self.counters);
            }
            return None;
        }
        edit.into_entry()
    }

    /// Like [`Data::read`], for a key that must hold a string.
    #[inline]
    fn read_string(
        &mut self,
        hash: Hash,
        key: &[u8],
    ) -> Result<Option<StringRef<'_>>, &'static str> {
        let string = self.read(hash, key).map(|entry| StringRef::of(entry.view()));
        string.map(|string| string.ok_or(args::text::WRONG_TYPE)).transpose()
    }

    /// Returns a live key without side effects, so that several can be borrowed at once.
    fn get(&self, key: &[u8]) -> Option<EntryRef<'_>> {
        let entry = self.keyspace.get(self.db_slot, self.keyspace.hash(key), key);
        entry.filter(|entry| !is_expired(*entry, self.now, self.expired))
    }

    /// Returns the length to which a command may grow a string. `proto-max-bulk-len` does not apply
    /// to the replication stream or the AOF, which may have been written with a higher limit.
    #[inline]
    fn max_string_len(&self) -> usize {
        match self.expired {
            Expired::Ignore => STRING_MAX,
            _ => self.thresholds.string_bytes.min(STRING_MAX as u64) as usize,
        }
    }

    /// As [`Data::edit`], for a key that will not be added.
    pub fn edit_existing<'s, 'k>(&'s mut self, hash: Hash, key: &'k [u8]) -> Option<Edit<'s, 'k>> {
        let mut edit = self.keyspace.edit_existing(self.db_slot, hash, key)?;
        let entry = edit.entry()?;
        if is_expired(entry, self.now, self.expired) {
            expire_now(&mut edit, self.db_slot, self.now, self.effects, self.counters);
            return None;
        }
        self.counters.frequency.touch(self.access, entry);
        Some(edit)
    }

    /// Whether a new expiry deletes its key or field at once. Only a primary expires them.
    fn has_passed(&self, at: u64) -> bool {
        at <= self.now && self.expired == Expired::Delete && !self.counters.defers_expiry
    }

    /// Hash fields that expired before this time are treated as missing.
    #[inline]
    fn field_cutoff(&self) -> u64 {
        if self.is_replicated() { 0 } else { self.now }
    }

    /// Whether the command comes from the replication stream or the AOF.
    #[inline]
    fn is_replicated(&self) -> bool {
        self.expired == Expired::Ignore
    }

    /// Deletes a key and returns whether it existed. As in Redis, expiry is not checked.
    fn clear(&mut self, hash: Hash, key: &[u8]) -> bool {
        self.keyspace.edit_existing(self.db_slot, hash, key).is_some_and(|mut edit| edit.remove())
    }

    /// Like [`Data::clear`], and propagates and announces the deletion.
    fn delete(&mut self, hash: Hash, key: &[u8]) {
        if self.clear(hash, key) {
            self.effects.command(1, &[b"DEL", key]);
            self.notify(Event::DEL, key);
        }
    }

    /// Looks up a key for modification, deleting it first if expired.
    #[inline(always)]
    pub fn edit<'s, 'k>(&'s mut self, hash: Hash, key: &'k [u8]) -> Edit<'s, 'k> {
        let mut edit = self.keyspace.edit(self.db_slot, hash, key);
        edit.start_with_access(self.access.bits());
        if let Some(entry) = edit.entry() {
            if is_expired(entry, self.now, self.expired) {
                expire_now(&mut edit, self.db_slot, self.now, self.effects, self.counters);
            } else {
                self.counters.frequency.touch(self.access, entry);
            }
        }
        edit
    }
}

#[cold]
fn expire_now(
    edit: &mut Edit<'_, '_>,
    db_slot: DbSlot,
    now: u64,
    effects: &mut Effects,
    counters: &mut Counters,
) {
    if let Some(entry) = edit.entry() {
        note_expired(entry, db_slot, now, effects, counters);
        effects.command(1, &[b"DEL", entry.key()]);
    }
    edit.remove();
}

/// Records the statistics and events of a key that is deleted because it or all its fields have
/// expired.
fn note_expired(
    entry: EntryRef<'_>,
    db_slot: DbSlot,
    now: u64,
    effects: &mut Effects,
    counters: &mut Counters,
) {
    if entry.expires().is_some_and(|at| at < now) {
        counters.expired += 1;
        effects.notify(Event::EXPIRED, db_slot.db(), entry.key());
    } else {
        counters.expired_fields += HashRef::of(entry.view(), 0).map_or(0, HashRef::len) as u64;
        effects.notify(Event::HEXPIRED, db_slot.db(), entry.key());
        let hash =
            HashRef::of(entry.view(), 0).filter(|_| effects.records_any(EventClasses::FIELDS));
        if let Some(hash) = hash {
            hash.each(|field, _| effects.name_fields(Event::HEXPIRED, [field.to_vec()]));
        }
        effects.notify(Event::DEL, db_slot.db(), entry.key());
    }
}

#[inline]
pub(crate) fn is_expired(entry: EntryRef<'_>, now: u64, rule: Expired) -> bool {
    entry.is_expired(now) && rule != Expired::Ignore
}

fn reply_help(lines: &[&str], reply: &mut Reply<'_>) {
    reply.array(lines.len());
    for line in lines {
        reply.simple(line);
    }
}

/// Strings of at least this length are sent without copying.
const SHARE_FROM: usize = 16 * 1024;

/// Writes a string value as a bulk reply.
#[inline]
pub fn reply_string(reply: &mut Reply<'_>, splices: &mut Vec<Splice>, view: View<'_>) {
    match view {
        View::Bytes(bytes) => reply.bulk(bytes),
        View::Int(n) => reply.bulk(itoa::Buffer::new().format(n).as_bytes()),
        View::Big(big) => reply_big(reply, splices, big, 0..big.len()),
        View::Packed(..) | View::Large(_) => reply.error(args::text::WRONG_TYPE),
    }
}

/// Writes a part of a string value as a bulk reply; the range must lie inside.
fn reply_range(
    reply: &mut Reply<'_>,
    splices: &mut Vec<Splice>,
    view: View<'_>,
    range: Range<usize>,
) {
    match view {
        View::Bytes(bytes) => reply.bulk(&bytes[range]),
        View::Int(n) => reply.bulk(&itoa::Buffer::new().format(n).as_bytes()[range]),
        View::Big(big) => reply_big(reply, splices, big, range),
        View::Packed(..) | View::Large(_) => reply.error(args::text::WRONG_TYPE),
    }
}

/// Writes shared bytes as a bulk reply.
fn reply_shared(reply: &mut Reply<'_>, splices: &mut Vec<Splice>, bytes: &Arc<[u8]>) {
    if bytes.len() < SHARE_FROM {
        return reply.bulk(bytes);
    }
    reply.bulk_header(bytes.len());
    let range = 0..bytes.len();
    splices.push(Splice { at: reply.position(), bytes: Arc::clone(bytes), range });
    reply.bulk_trailer();
}

#[cold]
fn reply_big(
    reply: &mut Reply<'_>,
    splices: &mut Vec<Splice>,
    big: &BigString,
    range: Range<usize>,
) {
    let shared = range.len() >= SHARE_FROM;
    reply.bulk_header(range.len());
    let mut send = |bytes: &Arc<[u8]>, range: Range<usize>| {
        if shared {
            splices.push(Splice { at: reply.position(), bytes: Arc::clone(bytes), range });
        } else {
            reply.raw(&bytes[range]);
        }
    };
    match big {
        BigString::Shared(bytes) => send(bytes, range),
        BigString::Paged(pages) => {
            let mut at = range.start;
            while at < range.end {
                let page = &pages.pages()[at / PAGE];
                let within = at % PAGE;
                let n = (range.end - at).min(page.len - within);
                send(&page.bytes, page.start + within..page.start + within + n);
                at += n;
            }
        }
    }
    reply.bulk_trailer();
}
