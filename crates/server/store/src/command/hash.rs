//! Commands on hashes.

mod field_expiry;
mod field_options;
mod random;

pub(super) use field_expiry::HANDLERS as FIELD_EXPIRY;

use super::args::text;
use super::long_double::LongDouble;
use super::scan_members::scan_collection;
use super::{Context, Data, Handler, Request, reply_shared};
use crate::events::Event;
use crate::hash::{self, HashRef, NewValue, Value};
use crate::pack::Element;
use crate::table::EntryRef;
use smallvec::SmallVec;
use wire::command::CommandId;
use wire::number;
use wire::reply::Reply;

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Hdel, hdel),
    (CommandId::Hexists, hexists),
    (CommandId::Hget, hget),
    (CommandId::Hgetall, hgetall),
    (CommandId::Hincrby, hincrby),
    (CommandId::Hincrbyfloat, hincrbyfloat),
    (CommandId::Hkeys, hkeys),
    (CommandId::Hlen, hlen),
    (CommandId::Hmget, hmget),
    (CommandId::Hmset, hmset),
    (CommandId::Hrandfield, random::hrandfield),
    (CommandId::Hscan, hscan),
    (CommandId::Hset, hset),
    (CommandId::Hsetnx, hsetnx),
    (CommandId::Hstrlen, hstrlen),
    (CommandId::Hvals, hvals),
];

/// Returns the entry's hash, `None` for a missing key, or WRONGTYPE. Fields that expired before
/// `cutoff` are hidden.
#[inline]
fn as_hash(entry: Option<EntryRef<'_>>, cutoff: u64) -> Result<Option<HashRef<'_>>, &'static str> {
    match entry {
        None => Ok(None),
        Some(entry) => HashRef::of(entry.view(), cutoff).map(Some).ok_or(text::WRONG_TYPE),
    }
}

/// Looks up the hash and calls `answer`, or replies WRONGTYPE.
#[inline]
fn with_hash(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    answer: impl FnOnce(Option<HashRef<'_>>, &mut Reply<'_>),
) {
    let cutoff = cx.data.field_cutoff();
    match as_hash(cx.data.read(request.hash, request.arg(1)), cutoff) {
        Ok(hash) => answer(hash, &mut cx.reply),
        Err(error) => cx.reply.error(error),
    }
}

fn hget(cx: &mut Context<'_>, request: &Request<'_>) {
    let hasher = cx.data.keyspace.hasher();
    let cutoff = cx.data.field_cutoff();
    match as_hash(cx.data.read(request.hash, request.arg(1)), cutoff) {
        Err(error) => cx.reply.error(error),
        Ok(hash) => match hash.and_then(|hash| hash.get(hasher, request.arg(2))) {
            None => cx.reply.null(),
            Some(Value { shared: Some(shared), .. }) => {
                reply_shared(&mut cx.reply, cx.splices, shared);
            }
            Some(value) => value.element.reply(&mut cx.reply),
        },
    }
}

fn hmget(cx: &mut Context<'_>, request: &Request<'_>) {
    let hasher = cx.data.keyspace.hasher();
    with_hash(cx, request, |hash, reply| {
        reply.array(request.args.len() - 2);
        let mut from = None;
        for field in &request.args[2..] {
            reply_value(hash.and_then(|hash| hash.get_next(hasher, field, &mut from)), reply);
        }
    });
}

#[inline]
fn reply_value(value: Option<Value<'_>>, reply: &mut Reply<'_>) {
    match value {
        Some(value) => value.element.reply(reply),
        None => reply.null(),
    }
}

fn hexists(cx: &mut Context<'_>, request: &Request<'_>) {
    let hasher = cx.data.keyspace.hasher();
    with_hash(cx, request, |hash, reply| {
        let value = hash.and_then(|hash| hash.get(hasher, request.arg(2)));
        reply.integer(i64::from(value.is_some()));
    });
}

fn hstrlen(cx: &mut Context<'_>, request: &Request<'_>) {
    let hasher = cx.data.keyspace.hasher();
    with_hash(cx, request, |hash, reply| {
        let value = hash.and_then(|hash| hash.get(hasher, request.arg(2)));
        reply.integer(value.map_or(0, |value| value.element.len() as i64));
    });
}

fn hlen(cx: &mut Context<'_>, request: &Request<'_>) {
    with_hash(cx, request, |hash, reply| reply.integer(hash.map_or(0, HashRef::len) as i64));
}

fn hgetall(cx: &mut Context<'_>, request: &Request<'_>) {
    with_hash(cx, request, |hash, reply| {
        reply.map(hash.map_or(0, HashRef::live_len));
        if let Some(hash) = hash {
            hash.each(|field, value| {
                field.reply(reply);
                value.element.reply(reply);
            });
        }
    });
}

fn hkeys(cx: &mut Context<'_>, request: &Request<'_>) {
    with_hash(cx, request, |hash, reply| {
        reply.array(hash.map_or(0, HashRef::live_len));
        if let Some(hash) = hash {
            hash.each(|field, _| field.reply(reply));
        }
    });
}

fn hvals(cx: &mut Context<'_>, request: &Request<'_>) {
    with_hash(cx, request, |hash, reply| {
        reply.array(hash.map_or(0, HashRef::live_len));
        if let Some(hash) = hash {
            hash.each(|_, value| value.element.reply(reply));
        }
    });
}

fn hset(cx: &mut Context<'_>, request: &Request<'_>) {
    if let Some(new) = set_pairs(cx, request, "hset") {
        cx.reply.integer(new);
    }
}

fn hmset(cx: &mut Context<'_>, request: &Request<'_>) {
    if set_pairs(cx, request, "hmset").is_some() {
        cx.reply.ok();
    }
}

/// Sets fields; how many are new, or `None` after an error reply.
fn set_pairs(cx: &mut Context<'_>, request: &Request<'_>, name: &str) -> Option<i64> {
    let pairs = &request.args[2..];
    if !pairs.len().is_multiple_of(2) {
        let error = format!("ERR wrong number of arguments for '{name}' command");
        cx.reply.error(&error);
        return None;
    }
    let (hasher, thresholds) = (cx.data.keyspace.hasher(), cx.data.thresholds);
    let cutoff = cx.data.field_cutoff();
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    if !hash::is_hash_or_none(&edit) {
        cx.reply.error(text::WRONG_TYPE);
        return None;
    }
    let (mut new, mut expired) = (0, Vec::new());
    let values = new_pairs(request, 2..request.args.len());
    if hash::set_all(&mut edit, (hasher, thresholds), values.clone(), None) {
        new = values.len() as i64;
    } else {
        for (field, value) in values {
            if hash::expiry_of(&edit, field).is_some_and(|at| at < cutoff) {
                expired.push(field);
            }
            new += i64::from(hash::set(&mut edit, (hasher, thresholds), field, value));
        }
    }
    let added = edit.has_added();
    cx.data.effects.verbatim(pairs.len() as u64 / 2);
    cx.data.note_expired_fields(request.arg(1), &expired);
    cx.data.notify_write(Event::HSET, request.arg(1), added);
    cx.data.effects.name_fields(Event::HSET, pairs.iter().step_by(2));
    Some(new + expired.len() as i64)
}

/// HIMPORT SET, with the arguments of the HSET that it stands for.
pub fn import_hash(cx: &mut Context<'_>, request: &Request<'_>) {
    let key = request.arg(1);
    let mut edit = cx.data.edit(request.hash, key);
    if !hash::is_hash_or_none(&edit) {
        return cx.reply.error(text::WRONG_TYPE);
    }
    let (existed, pairs) = (edit.remove(), &request.args[2..]);
    let limits = (cx.data.keyspace.hasher(), cx.data.thresholds);
    let mut edit = cx.data.edit(request.hash, key);
    for pair in pairs.as_chunks::<2>().0 {
        hash::set(&mut edit, limits, pair[0], pair[1].into());
    }
    if existed {
        cx.data.effects.command(0, &[b"DEL", key]);
    }
    cx.data.effects.command(1, request.args);
    cx.data.notify_write(Event::HSET, key, !existed);
    cx.data.effects.name_fields(Event::HSET, pairs.iter().step_by(2));
    cx.reply.ok();
}

/// The fields and values in a range of the arguments.
#[inline]
fn new_pairs<'a>(
    request: &Request<'a>,
    range: std::ops::Range<usize>,
) -> impl ExactSizeIterator<Item = (&'a [u8], NewValue<'a>)> + Clone {
    let (start, count) = (range.start, range.len() / 2);
    (0..count)
        .map(move |pair| start + 2 * pair)
        .map(|at| (request.arg(at), new_value(request, at + 1)))
}

/// Converts an argument to a value, sharing its allocation if it has one.
fn new_value<'a>(request: &Request<'a>, index: usize) -> NewValue<'a> {
    let shared = request.bodies.get(index).filter(|body| !body.is_empty());
    NewValue { bytes: request.arg(index), shared }
}

fn hsetnx(cx: &mut Context<'_>, request: &Request<'_>) {
    let (limits, cutoff) =
        ((cx.data.keyspace.hasher(), cx.data.thresholds), cx.data.field_cutoff());
    let (key, field) = (request.arg(1), request.arg(2));
    let mut edit = cx.data.edit(request.hash, key);
    match as_hash(edit.entry(), cutoff) {
        Err(error) => cx.reply.error(error),
        Ok(Some(hash)) if hash.get(limits.0, field).is_some() => cx.reply.integer(0),
        Ok(_) => {
            let was_expired = !hash::set(&mut edit, limits, field, new_value(request, 3));
            let new = edit.has_added();
            if was_expired {
                cx.data.note_expired_fields(key, &[field]);
                cx.data.effects.command(1, &[b"HSET", key, field, request.arg(3)]);
            } else {
                cx.data.effects.verbatim(1);
            }
            cx.data.notify_write(Event::HSET, key, new);
            cx.data.effects.name_fields(Event::HSET, [field]);
            cx.reply.integer(1);
        }
    }
}

/// The fields that a command has removed.
#[derive(Default)]
struct Removed<'a> {
    live: SmallVec<&'a [u8], 8>,
    expired: Vec<&'a [u8]>,
}

impl<'a> Removed<'a> {
    fn add(&mut self, field: &'a [u8], was_live: bool) {
        if was_live { self.live.push(field) } else { self.expired.push(field) }
    }

    fn count(&self) -> usize {
        self.live.len() + self.expired.len()
    }

    fn notify(&self, data: &mut Data<'_>, request: &Request<'_>) {
        let (event, fields) = if self.live.is_empty() {
            data.counters.expired_fields += self.expired.len() as u64;
            (Event::HEXPIRED, &self.expired[..])
        } else {
            data.note_expired_fields(request.arg(1), &self.expired);
            (Event::HDEL, &self.live[..])
        };
        data.notify_removal(event, request.hash, request.arg(1));
        data.effects.name_fields(event, fields);
    }
}

/// Removes fields, passing the live value of each to `show` first. Expired fields go too, as they
/// will on a replica.
fn remove_fields<'a>(
    data: &mut Data<'_>,
    request: &Request<'_>,
    fields: &[&'a [u8]],
    mut show: impl FnMut(Option<Value<'_>>),
) -> Result<Removed<'a>, &'static str> {
    let (hasher, cutoff) = (data.keyspace.hasher(), data.field_cutoff());
    let (mut edit, mut removed) = (data.edit(request.hash, request.arg(1)), Removed::default());
    for field in fields {
        let value = as_hash(edit.entry(), cutoff)?.and_then(|hash| hash.get(hasher, field));
        let was_live = value.is_some();
        show(value);
        if hash::remove(&mut edit, hasher, field) {
            removed.add(field, was_live);
        }
    }
    Ok(removed)
}

fn hdel(cx: &mut Context<'_>, request: &Request<'_>) {
    let (hasher, cutoff) = (cx.data.keyspace.hasher(), cx.data.field_cutoff());
    let Some(mut edit) = cx.data.edit_existing(request.hash, request.arg(1)) else {
        return cx.reply.integer(0);
    };
    if !hash::is_hash_or_none(&edit) {
        return cx.reply.error(text::WRONG_TYPE);
    }
    let mut removed = Removed::default();
    for field in &request.args[2..] {
        let is_expired = hash::expiry_of(&edit, field).is_some_and(|at| at < cutoff);
        if hash::remove(&mut edit, hasher, field) {
            removed.add(field, !is_expired);
        }
    }
    if removed.count() > 0 {
        cx.data.effects.verbatim(removed.count() as u64);
        removed.notify(&mut cx.data, request);
    }
    cx.reply.integer(removed.live.len() as i64);
}

fn hincrby(cx: &mut Context<'_>, request: &Request<'_>) {
    let Some(by) = number::parse_i64(request.arg(3)) else {
        return cx.reply.error(text::NOT_INTEGER);
    };
    let (mut digits, mut sum) = (itoa::Buffer::new(), 0);
    let result = increment(&mut cx.data, request, Event::HINCRBY, |old| {
        let old = match old {
            None => Some(0),
            Some(Element::Int(n)) => Some(n),
            Some(Element::Bytes(bytes)) => number::parse_i64(bytes),
        };
        let old = old.ok_or("ERR hash value is not an integer")?;
        sum = old.checked_add(by).ok_or("ERR increment or decrement would overflow")?;
        Ok(digits.format(sum))
    });
    match result {
        Ok(_) => cx.reply.integer(sum),
        Err(error) => cx.reply.error(error),
    }
}

fn hincrbyfloat(cx: &mut Context<'_>, request: &Request<'_>) {
    let by = match LongDouble::parse(request.arg(3)) {
        None => return cx.reply.error(text::NOT_FLOAT),
        Some(by) if by.is_infinite() => return cx.reply.error("ERR value is NaN or Infinity"),
        Some(by) => by,
    };
    let result = increment(&mut cx.data, request, Event::HINCRBYFLOAT, |old| {
        let old = old.map_or(Some(LongDouble::ZERO), |old| old.with(LongDouble::parse));
        let sum = old.ok_or("ERR hash value is not a float")?.add(by);
        Ok(sum.ok_or("ERR increment would produce NaN or Infinity")?.to_text())
    });
    match result {
        Ok(digits) => cx.reply.bulk(&digits),
        Err(error) => cx.reply.error(error),
    }
}

/// Replaces a field's value by what `add` makes of it, and keeps its expiry.
#[inline]
fn increment<T: AsRef<[u8]>>(
    data: &mut Data<'_>,
    request: &Request<'_>,
    event: Event,
    add: impl FnOnce(Option<Element<'_>>) -> Result<T, &'static str>,
) -> Result<T, &'static str> {
    let (limits, cutoff) = ((data.keyspace.hasher(), data.thresholds), data.field_cutoff());
    let (key, field) = (request.arg(1), request.arg(2));
    let mut edit = data.edit(request.hash, key);
    let old = as_hash(edit.entry(), cutoff)?.and_then(|hash| hash.get(limits.0, field));
    let (was_live, expires) = (old.is_some(), old.and_then(|old| old.expires));
    let sum = add(old.map(|old| old.element))?;
    let value = sum.as_ref();
    let is_new = hash::set_with_expiry(&mut edit, limits, field, value.into(), expires);
    let (added, was_expired) = (edit.has_added(), !was_live && !is_new);
    data.note_expired_fields(key, was_expired.then_some(field).as_slice());
    data.notify_write(event, key, added);
    data.effects.name_fields(event, [field]);
    // Replicas get the result if theirs could differ, by rounding or by what has expired.
    if let Some(at) = expires {
        let mut digits = itoa::Buffer::new();
        let at = digits.format(at).as_bytes();
        data.effects.command(1, &[b"HSETEX", key, b"PXAT", at, b"FIELDS", b"1", field, value]);
    } else if was_expired || event == Event::HINCRBYFLOAT {
        data.effects.command(1, &[b"HSET", key, field, value]);
    } else {
        data.effects.verbatim(1);
    }
    Ok(sum)
}

fn hscan(cx: &mut Context<'_>, request: &Request<'_>) {
    let cutoff = cx.data.field_cutoff();
    scan_collection(cx, request, |view, options, at| {
        let hash = HashRef::of(view, cutoff)?;
        Some(options.from(at, |position, found| {
            hash.scan(position, |field, value| {
                if field.with(|field| options.matches_pattern(field)) {
                    found.add_element(field);
                    if !options.names_only {
                        found.add_element(value.element);
                    }
                }
            })
        }))
    });
}
