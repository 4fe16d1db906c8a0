//! Commands on hashes.

use super::args::{is, text};
use super::long_double::LongDouble;
use super::sampling::{self, SampleStrategy};
use super::scan_members::{Step, scan_collection};
use super::{Context, Handler, Request, reply_shared};
use crate::events::Event;
use crate::hash::{self, HashRef, NewValue, Value};
use crate::pack::Element;
use crate::table::EntryRef;
use std::collections::BTreeSet;
use wire::command::CommandId;
use wire::number;
use wire::reply::{Protocol, Reply};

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
    (CommandId::Hrandfield, hrandfield),
    (CommandId::Hscan, hscan),
    (CommandId::Hset, hset),
    (CommandId::Hsetnx, hsetnx),
    (CommandId::Hstrlen, hstrlen),
    (CommandId::Hvals, hvals),
];

/// Returns the entry's hash, `None` for a missing key, or WRONGTYPE.
fn as_hash(entry: Option<EntryRef<'_>>) -> Result<Option<HashRef<'_>>, &'static str> {
    match entry {
        None => Ok(None),
        Some(entry) => HashRef::of(entry.view()).map(Some).ok_or(text::WRONG_TYPE),
    }
}

/// Looks up the hash and calls `answer`, or replies WRONGTYPE.
#[inline]
fn with_hash(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    answer: impl FnOnce(Option<HashRef<'_>>, &mut Reply<'_>),
) {
    match as_hash(cx.data.read(request.hash, request.arg(1))) {
        Ok(hash) => answer(hash, &mut cx.reply),
        Err(error) => cx.reply.error(error),
    }
}

fn reply_value(cx: &mut Context<'_>, key: &Request<'_>, field: &[u8]) {
    let hasher = cx.data.keyspace.hasher();
    match as_hash(cx.data.read(key.hash, key.arg(1))) {
        Err(error) => cx.reply.error(error),
        Ok(hash) => match hash.and_then(|hash| hash.get(hasher, field)) {
            None => cx.reply.null(),
            Some(Value { shared: Some(shared), .. }) => {
                reply_shared(&mut cx.reply, cx.splices, shared);
            }
            Some(value) => value.element.reply(&mut cx.reply),
        },
    }
}

fn hget(cx: &mut Context<'_>, request: &Request<'_>) {
    reply_value(cx, request, request.arg(2));
}

fn hmget(cx: &mut Context<'_>, request: &Request<'_>) {
    let hasher = cx.data.keyspace.hasher();
    with_hash(cx, request, |hash, reply| {
        reply.array(request.args.len() - 2);
        for field in &request.args[2..] {
            match hash.and_then(|hash| hash.get(hasher, field)) {
                None => reply.null(),
                Some(value) => value.element.reply(reply),
            }
        }
    });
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
        reply.map(hash.map_or(0, HashRef::len));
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
        reply.array(hash.map_or(0, HashRef::len));
        if let Some(hash) = hash {
            hash.each(|field, _| field.reply(reply));
        }
    });
}

fn hvals(cx: &mut Context<'_>, request: &Request<'_>) {
    with_hash(cx, request, |hash, reply| {
        reply.array(hash.map_or(0, HashRef::len));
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
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    if !hash::is_hash_or_none(&edit) {
        cx.reply.error(text::WRONG_TYPE);
        return None;
    }
    let mut new = 0;
    for (index, pair) in pairs.chunks_exact(2).enumerate() {
        let value = new_value(request, 3 + index * 2);
        new += i64::from(hash::set(&mut edit, (hasher, thresholds), pair[0], value));
    }
    let added = edit.has_added();
    cx.data.effects.verbatim(pairs.len() as u64 / 2);
    cx.data.notify_write(Event::HSET, request.arg(1), added);
    Some(new)
}

/// Converts an argument to a value, sharing its allocation if it has one.
fn new_value<'a>(request: &Request<'a>, index: usize) -> NewValue<'a> {
    let shared = request.bodies.get(index).filter(|body| !body.is_empty());
    NewValue { bytes: request.arg(index), shared }
}

fn hsetnx(cx: &mut Context<'_>, request: &Request<'_>) {
    let (hasher, thresholds) = (cx.data.keyspace.hasher(), cx.data.thresholds);
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    let field = request.arg(2);
    match as_hash(edit.entry()) {
        Err(error) => cx.reply.error(error),
        Ok(Some(hash)) if hash.get(hasher, field).is_some() => cx.reply.integer(0),
        Ok(_) => {
            hash::set(&mut edit, (hasher, thresholds), field, new_value(request, 3));
            let new = edit.has_added();
            cx.data.effects.verbatim(1);
            cx.data.notify_write(Event::HSET, request.arg(1), new);
            cx.reply.integer(1);
        }
    }
}

fn hdel(cx: &mut Context<'_>, request: &Request<'_>) {
    let hasher = cx.data.keyspace.hasher();
    let Some(mut edit) = cx.data.edit_existing(request.hash, request.arg(1)) else {
        return cx.reply.integer(0);
    };
    if !hash::is_hash_or_none(&edit) {
        return cx.reply.error(text::WRONG_TYPE);
    }
    let fields = &request.args[2..];
    let removed = fields.iter().filter(|field| hash::remove(&mut edit, hasher, field)).count();
    if removed > 0 {
        cx.data.effects.verbatim(removed as u64);
        cx.data.notify_removal(Event::HDEL, request.hash, request.arg(1));
    }
    cx.reply.integer(removed as i64);
}

fn hincrby(cx: &mut Context<'_>, request: &Request<'_>) {
    let Some(by) = number::parse_i64(request.arg(3)) else {
        return cx.reply.error(text::NOT_INTEGER);
    };
    let (hasher, thresholds) = (cx.data.keyspace.hasher(), cx.data.thresholds);
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    let sum = as_hash(edit.entry()).and_then(|hash| {
        let old = match hash.and_then(|hash| hash.get(hasher, request.arg(2))) {
            None => Some(0),
            Some(value) => match value.element {
                Element::Int(n) => Some(n),
                Element::Bytes(bytes) => number::parse_i64(bytes),
            },
        };
        let old = old.ok_or("ERR hash value is not an integer")?;
        old.checked_add(by).ok_or("ERR increment or decrement would overflow")
    });
    match sum {
        Ok(sum) => {
            let mut digits = itoa::Buffer::new();
            let value = digits.format(sum).as_bytes().into();
            hash::set(&mut edit, (hasher, thresholds), request.arg(2), value);
            let new = edit.has_added();
            cx.data.effects.verbatim(1);
            cx.data.notify_write(Event::HINCRBY, request.arg(1), new);
            cx.reply.integer(sum);
        }
        Err(error) => cx.reply.error(error),
    }
}

fn hincrbyfloat(cx: &mut Context<'_>, request: &Request<'_>) {
    let by = match LongDouble::parse(request.arg(3)) {
        None => return cx.reply.error(text::NOT_FLOAT),
        Some(by) if by.is_infinite() => return cx.reply.error("ERR value is NaN or Infinity"),
        Some(by) => by,
    };
    let (hasher, thresholds) = (cx.data.keyspace.hasher(), cx.data.thresholds);
    let (key, field) = (request.arg(1), request.arg(2));
    let mut edit = cx.data.edit(request.hash, key);
    let sum = as_hash(edit.entry()).and_then(|hash| {
        let old = match hash.and_then(|hash| hash.get(hasher, field)) {
            None => Some(LongDouble::ZERO),
            Some(value) => value.element.with(LongDouble::parse),
        };
        let old = old.ok_or("ERR hash value is not a float")?;
        old.add(by).ok_or("ERR increment would produce NaN or Infinity")
    });
    match sum {
        Ok(sum) => {
            let digits = sum.to_text();
            hash::set(&mut edit, (hasher, thresholds), field, digits.as_slice().into());
            let new = edit.has_added();
            cx.data.effects.command(1, &[b"HSET", key, field, &digits]);
            cx.data.notify_write(Event::HINCRBYFLOAT, key, new);
            cx.reply.bulk(&digits);
        }
        Err(error) => cx.reply.error(error),
    }
}

fn hscan(cx: &mut Context<'_>, request: &Request<'_>) {
    scan_collection(cx, request, |view, options, at| {
        let hash = HashRef::of(view)?;
        let step = match hash {
            HashRef::Map(map) => options.leaves(map, at, |item, found| {
                if options.matches_pattern(item.key) {
                    found.add(item.key);
                    if !options.names_only {
                        found.add(item.value);
                    }
                }
            }),
            HashRef::Packed(_) => {
                let mut step = Step::default();
                hash.each(|field, value| {
                    if field.with(|field| options.matches_pattern(field)) {
                        step.found.add_element(field);
                        if !options.names_only {
                            step.found.add_element(value.element);
                        }
                    }
                });
                step
            }
        };
        Some(step)
    });
}

fn hrandfield(cx: &mut Context<'_>, request: &Request<'_>) {
    let values = match request.args {
        [_, _] => return one_random(cx, request),
        [_, _, _] => false,
        [_, _, _, word] if is(word, "withvalues") => true,
        _ => return cx.reply.error(text::SYNTAX),
    };
    let count = match sampling::parse_count(request.arg(2)) {
        Ok(count) if values && !(-(i64::MAX / 2)..=i64::MAX / 2).contains(&count) => {
            return cx.reply.error("ERR value is out of range");
        }
        Ok(count) => count,
        Err(error) => return cx.reply.error(error),
    };
    let mut random = std::mem::replace(&mut cx.data.keyspace.random, crate::random::Random::new(0));
    match as_hash(cx.data.read(request.hash, request.arg(1))) {
        Err(error) => cx.reply.error(error),
        Ok(None) => cx.reply.array(0),
        Ok(Some(hash)) if sampling::is_reply_too_large(count, hash.footprint(), hash.len()) => {
            cx.reply.error("ERR value is out of range");
        }
        Ok(Some(hash)) => {
            let mut reply = Fields { reply: &mut cx.reply, values };
            if count < 0 {
                reply.begin(count.unsigned_abs() as usize);
                for _ in 0..count.unsigned_abs() {
                    if let Some((field, value)) = pick(hash, &mut || random.number()) {
                        reply.add(field, value);
                    }
                }
            } else {
                let picked = pick_different(hash, count as usize, &mut random);
                reply.begin(picked.len());
                picked.into_iter().for_each(|(field, value)| reply.add(field, value));
            }
        }
    }
    cx.data.keyspace.random = random;
}

fn one_random(cx: &mut Context<'_>, request: &Request<'_>) {
    let mut random = cx.data.keyspace.random.clone();
    with_hash(cx, request, |hash, reply| {
        match hash.and_then(|hash| pick(hash, &mut || random.number())) {
            None => reply.null(),
            Some((field, _)) => field.reply(reply),
        }
    });
    cx.data.keyspace.random = random;
}

/// Writes fields and optional values: flat in RESP2, as pairs in RESP3.
struct Fields<'r, 'b> {
    reply: &'r mut Reply<'b>,
    values: bool,
}

impl Fields<'_, '_> {
    fn begin(&mut self, count: usize) {
        let flat = self.values && self.reply.protocol() == Protocol::Resp2;
        self.reply.array(if flat { count * 2 } else { count });
    }

    fn add(&mut self, field: Element<'_>, value: Element<'_>) {
        if self.values && self.reply.protocol() == Protocol::Resp3 {
            self.reply.array(2);
        }
        field.reply(self.reply);
        if self.values {
            value.reply(self.reply);
        }
    }
}

type Pair<'a> = (Element<'a>, Element<'a>);

fn pick<'a>(hash: HashRef<'a>, random: &mut dyn FnMut() -> u64) -> Option<Pair<'a>> {
    match hash {
        HashRef::Map(map) => {
            let item = map.random(random)?;
            Some((Element::Bytes(item.key), Element::Bytes(item.value)))
        }
        HashRef::Packed(pack) => {
            let index = (u128::from(random()) * (pack.len() as u128 / 2)) >> 64;
            let at = pack.nth(index as i64 * 2)?;
            Some((pack.get(at), pack.get(pack.next(at)?)))
        }
    }
}

fn pick_different<'a>(
    hash: HashRef<'a>,
    count: usize,
    random: &mut crate::random::Random,
) -> Vec<Pair<'a>> {
    let mut pairs = Vec::new();
    match (SampleStrategy::of(count, hash.len()), hash) {
        (SampleStrategy::Draw, HashRef::Map(map)) => {
            let mut seen = BTreeSet::new();
            while seen.len() < count {
                let Some(item) = map.random(|| random.number()) else { break };
                if seen.insert(item.key) {
                    pairs.push((Element::Bytes(item.key), Element::Bytes(item.value)));
                }
            }
        }
        (way, _) => {
            hash.each(|field, value| pairs.push((field, value.element)));
            if way != SampleStrategy::All {
                sampling::keep_random(&mut pairs, count, random);
            }
        }
    }
    pairs
}
