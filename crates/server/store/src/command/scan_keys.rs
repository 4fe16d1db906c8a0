//! KEYS, SCAN and RANDOMKEY.

use super::args::{is, split_sign, text};
use super::{Args, Context, Data, Expired, Handler, Request};
use crate::frozen_read::SplicedReply;
use crate::key_listing::KeyListing;
use crate::keyspace::DbSlot;
use crate::pack::Element;
use crate::table::EntryRef;
use crate::value::Kind;
use wire::command::CommandId;
use wire::glob;
use wire::reply::Reply;
use wire::slot::SLOTS;

pub(super) const HANDLERS: &[(CommandId, Handler)] =
    &[(CommandId::Keys, keys), (CommandId::Randomkey, randomkey), (CommandId::Scan, scan)];

/// The most keys that a SCAN visits, unless it lists the whole database. COUNT is only a hint, and
/// this many take about two milliseconds.
const MAX_SCAN_COUNT: usize = 10_000;

/// Buffered bulk strings for an array whose length is not yet known.
#[derive(Default)]
pub(super) struct Found {
    bytes: Vec<u8>,
    count: usize,
}

impl Found {
    pub(super) fn add(&mut self, key: &[u8]) {
        Reply::new(&mut self.bytes, wire::reply::Protocol::Resp2).bulk(key);
        self.count += 1;
    }

    pub(super) fn add_element(&mut self, element: Element<'_>) {
        element.reply(&mut Reply::new(&mut self.bytes, wire::reply::Protocol::Resp2));
        self.count += 1;
    }

    pub(super) fn reply(&self, reply: &mut Reply<'_>) {
        reply.array(self.count);
        reply.raw(&self.bytes);
    }
}

fn keys(cx: &mut Context<'_>, request: &Request<'_>) {
    let (pattern, db) = (request.arg(1), cx.data.db_slot.db());
    let (now, rule) = (cx.data.now, cx.data.expired);
    let keyspace = &*cx.data.keyspace;
    if glob::is_literal(pattern) {
        let slot = if keyspace.is_slotted() { wire::slot::slot(pattern) } else { 0 };
        let table = keyspace.table(DbSlot::new(db, slot)).filter(|_| keyspace.is_listed(slot));
        let entry = table.and_then(|table| table.get(keyspace.hash(pattern), pattern));
        let mut found = Found::default();
        if entry.is_some_and(|entry| !super::is_expired(entry, now, rule)) {
            found.add(pattern);
        }
        return found.reply(&mut cx.reply);
    }
    let mut listing = KeyListing::new(keyspace, db, pattern, now, rule);
    listing.advance(keyspace, usize::MAX);
    let SplicedReply { head, parts } = listing.into_reply();
    cx.reply.raw(&head);
    for part in parts {
        cx.reply.raw(&part.bytes);
    }
}

fn randomkey(cx: &mut Context<'_>, _request: &Request<'_>) {
    /// A replica cannot delete expired keys; after this many tries it returns one.
    const MAX_EXPIRED_TRIES: u32 = 100;
    let (db, now, rule) = (cx.data.db_slot.db(), cx.data.now, cx.data.expired);
    let mut tries = 0;
    loop {
        let Some((db_slot, entry)) = cx.data.keyspace.random(db) else {
            return cx.reply.null();
        };
        tries += 1;
        if !super::is_expired(entry, now, rule)
            || (rule == Expired::Hide && tries == MAX_EXPIRED_TRIES)
        {
            return cx.reply.bulk(entry.key());
        }
        if rule == Expired::Delete {
            let key = entry.key().to_vec();
            remove_expired(cx, db_slot, &key);
        }
    }
}

/// Deletes an expired key.
fn remove_expired(cx: &mut Context<'_>, db_slot: DbSlot, key: &[u8]) {
    let hash = cx.data.keyspace.hash(key);
    let own = std::mem::replace(&mut cx.data.db_slot, db_slot);
    cx.data.peek(hash, key);
    cx.data.db_slot = own;
    cx.data.effects.mark_independent();
}

/// The options of SCAN, HSCAN, SSCAN and ZSCAN.
pub(super) struct ScanOptions<'a> {
    pub(super) count: usize,
    pattern: Option<&'a [u8]>,
    kind: Option<&'a [u8]>,
    /// NOVALUES or NOSCORES.
    pub(super) names_only: bool,
}

impl<'a> ScanOptions<'a> {
    /// The defaults: COUNT 10 and no filter.
    pub(super) const NONE: ScanOptions<'static> =
        ScanOptions { count: 10, pattern: None, kind: None, names_only: false };

    /// Parses the options of the command that scans a `collection`, or of SCAN.
    pub(super) fn parse(
        words: &'a [&'a [u8]],
        collection: Option<Kind>,
    ) -> Result<Self, &'static str> {
        let mut args = Args::new(words);
        let mut options = ScanOptions::NONE;
        while let Some(word) = args.next() {
            if is(word, "novalues") {
                options.names_only = true;
                if collection != Some(Kind::Hash) {
                    args.fail("ERR NOVALUES option can only be used in HSCAN");
                }
            } else if is(word, "noscores") {
                options.names_only = true;
                if collection != Some(Kind::Zset) {
                    args.fail("ERR NOSCORES option can only be used in ZSCAN");
                }
            } else if args.is_empty() {
                args.fail(text::SYNTAX);
            } else if is(word, "count") {
                match args.integer() {
                    count @ 1.. => options.count = count as usize,
                    // An earlier error stays the first.
                    _ => args.fail(text::SYNTAX),
                }
            } else if is(word, "match") {
                options.pattern = args.next().filter(|pattern| *pattern != b"*");
            } else if is(word, "type") && collection.is_none() {
                options.kind = args.next();
            } else {
                args.fail(text::SYNTAX);
            }
        }
        args.finish().map(|()| options)
    }

    /// Whether a name matches the MATCH pattern.
    pub(super) fn matches_pattern(&self, name: &[u8]) -> bool {
        self.pattern.is_none_or(|pattern| glob::matches(pattern, name))
    }

    fn fits(&self, entry: EntryRef<'_>) -> bool {
        self.matches_pattern(entry.key())
            && self.kind.is_none_or(|kind| is(kind, entry.view().type_name()))
    }
}

/// A cursor as strtoul reads it: empty is 0, a sign is allowed, and a NUL ends it.
pub(super) fn parse_cursor(word: &[u8]) -> Option<u64> {
    let word = word.split(|&byte| byte == 0).next().unwrap_or_default();
    if word.is_empty() {
        return Some(0);
    }
    let (negative, digits) = split_sign(word);
    if digits.is_empty() {
        return None;
    }
    let value = digits.iter().try_fold(0u64, |sum, digit| {
        let digit = digit.is_ascii_digit().then(|| u64::from(digit - b'0'))?;
        sum.checked_mul(10)?.checked_add(digit)
    })?;
    Some(if negative { value.wrapping_neg() } else { value })
}

/// A SCAN cursor: a slot and a hash prefix within its table.
///
/// It is encoded in 48 bits so that any client can represent it: the prefix's leading bits or, in
/// cluster mode, 34 of them above the 14-bit slot. No table has more buckets than that.
#[derive(Clone, Copy)]
struct Cursor {
    slot: usize,
    position: u64,
}

const SLOT_BITS: u32 = SLOTS.trailing_zeros();

impl Cursor {
    fn of(number: u64, slotted: bool) -> Self {
        if slotted {
            let slot = number as usize % SLOTS;
            Cursor { slot, position: number >> SLOT_BITS << (16 + SLOT_BITS) }
        } else {
            Cursor { slot: 0, position: number << 16 }
        }
    }

    fn number(self, slotted: bool) -> u64 {
        if slotted {
            self.position >> (16 + SLOT_BITS) << SLOT_BITS | self.slot as u64
        } else {
            self.position >> 16
        }
    }
}

/// Whether a request is a SCAN that Redis answers with all keys. Its client may rely on that.
pub(super) fn is_whole(data: &Data<'_>, request: &Request<'_>) -> bool {
    let has_room = |options: ScanOptions<'_>| options.count >= data.keyspace.len(data.db_slot.db());
    request.arg(1) == b"0"
        && data.counters.last_scanned_slot.is_none()
        && ScanOptions::parse(&request.args[2..], None).is_ok_and(has_room)
}

/// Begins the listing for a KEYS, or for a SCAN of all keys.
pub fn key_listing(data: &Data<'_>, id: CommandId, request: &Request<'_>) -> KeyListing {
    let new = |pattern| {
        KeyListing::new(data.keyspace, data.db_slot.db(), pattern, data.now, data.expired)
    };
    if id == CommandId::Keys {
        return new(request.arg(1));
    }
    let options = ScanOptions::parse(&request.args[2..], None).expect("the request has a cost");
    new(options.pattern.unwrap_or(b"*")).for_scan(options.kind)
}

fn scan(cx: &mut Context<'_>, request: &Request<'_>) {
    let Some(number) = parse_cursor(request.arg(1)) else {
        return cx.reply.error("ERR invalid cursor");
    };
    let options = match ScanOptions::parse(&request.args[2..], None) {
        Ok(options) => options,
        Err(error) => return cx.reply.error(error),
    };
    let slotted = cx.data.keyspace.is_slotted();
    let (db, now, rule) = (cx.data.db_slot.db(), cx.data.now, cx.data.expired);
    let mut found = Found::default();
    let mut expired: Vec<(DbSlot, Vec<u8>)> = Vec::new();
    let is_limited = options.count > MAX_SCAN_COUNT && !is_whole(&cx.data, request);
    let count = if is_limited { MAX_SCAN_COUNT } else { options.count };
    let cursor = walk(cx, Cursor::of(number, slotted), count, |slot, entry| {
        if !super::is_expired(entry, now, rule) {
            if options.fits(entry) {
                found.add(entry.key());
            }
        } else if rule == Expired::Delete && !cx.data.keyspace.is_hidden(slot) {
            expired.push((DbSlot::new(db, slot), entry.key().to_vec()));
        }
    });
    for (db_slot, key) in &expired {
        remove_expired(cx, *db_slot, key);
    }
    cx.reply.array(2);
    let number = cursor.map_or(0, |cursor| cursor.number(slotted));
    cx.reply.bulk(itoa::Buffer::new().format(number).as_bytes());
    found.reply(&mut cx.reply);
}

/// Visits about `count` entries from `at`, in at most ten times as many buckets. Returns the next
/// cursor, or `None` at the end.
fn walk(
    cx: &Context<'_>,
    mut at: Cursor,
    count: usize,
    mut each: impl FnMut(u16, EntryRef<'_>),
) -> Option<Cursor> {
    let keyspace = &*cx.data.keyspace;
    let tables = if keyspace.is_slotted() { SLOTS } else { 1 };
    let (mut entries, mut buckets) = (0, count.saturating_mul(10));
    while at.slot < tables {
        if cx.data.counters.last_scanned_slot.is_some_and(|last| at.slot > usize::from(last)) {
            return Some(at);
        }
        let slot = at.slot as u16;
        let table = keyspace.table(DbSlot::new(cx.data.db_slot.db(), slot));
        if let Some(table) = table.filter(|_| keyspace.is_listed(slot)) {
            loop {
                if entries >= count || buckets == 0 {
                    return Some(at);
                }
                buckets -= 1;
                at.position = table.scan(at.position, |entry| {
                    entries += 1;
                    each(slot, entry);
                });
                if at.position == 0 {
                    break;
                }
            }
        }
        at = Cursor { slot: at.slot + 1, position: 0 };
    }
    None
}
