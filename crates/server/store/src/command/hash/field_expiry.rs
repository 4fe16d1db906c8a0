//! The HEXPIRE family, HPERSIST, HGETEX, HGETDEL and HSETEX.
//!
//! Replicas get absolute times, no conditions, and only the fields that changed, because they
//! cannot tell which fields had expired when the primary ran the command.

use super::field_options::{
    ExOptions, ExpiryOption, FieldList, WRONG_COUNT, only_fields, parse_time,
};
use super::{as_hash, new_pairs, remove_fields, reply_value};
use crate::command::args::text;
use crate::command::expiry::Conditions;
use crate::command::set_options::Unit;
use crate::command::{Context, Data, Handler, Request, finish};
use crate::events::Event;
use crate::hash::{self, Value};
use smallvec::SmallVec;
use wire::command::CommandId;
use wire::reply::Reply;

pub(in crate::command) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Hexpire, |cx, r| finish(expire(cx, r, Unit::Ex), cx)),
    (CommandId::Hpexpire, |cx, r| finish(expire(cx, r, Unit::Px), cx)),
    (CommandId::Hexpireat, |cx, r| finish(expire(cx, r, Unit::Exat), cx)),
    (CommandId::Hpexpireat, |cx, r| finish(expire(cx, r, Unit::Pxat), cx)),
    (CommandId::Httl, |cx, r| finish(ttl(cx, r, Unit::Ex), cx)),
    (CommandId::Hpttl, |cx, r| finish(ttl(cx, r, Unit::Px), cx)),
    (CommandId::Hexpiretime, |cx, r| finish(ttl(cx, r, Unit::Exat), cx)),
    (CommandId::Hpexpiretime, |cx, r| finish(ttl(cx, r, Unit::Pxat), cx)),
    (CommandId::Hpersist, |cx, r| finish(persist(cx, r), cx)),
    (CommandId::Hgetex, |cx, r| finish(hgetex(cx, r), cx)),
    (CommandId::Hgetdel, |cx, r| finish(hgetdel(cx, r), cx)),
    (CommandId::Hsetex, |cx, r| finish(hsetex(cx, r), cx)),
];

/// `Ok` if the handler replied; otherwise the error to reply with.
type Outcome = Result<(), Vec<u8>>;

/// Replies about one field.
mod status {
    pub(super) const NO_FIELD: i64 = -2;
    pub(super) const NO_EXPIRY: i64 = -1;
    pub(super) const CONDITION_NOT_MET: i64 = 0;
    pub(super) const CHANGED: i64 = 1;
    pub(super) const DELETED: i64 = 2;
}

/// A change to the expiry of fields.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    Persist,
    ExpireAt(u64),
    /// The new expiry has passed.
    Delete,
}

impl Change {
    fn expire_at(at: u64, data: &Data<'_>) -> Change {
        if data.has_passed(at) { Change::Delete } else { Change::ExpireAt(at) }
    }

    /// Replies with an array, and changes the fields for which `decide` returns true. `decide` gets
    /// a field's live value and writes its reply.
    fn apply(
        self,
        cx: &mut Context<'_>,
        request: &Request<'_>,
        fields: &[&[u8]],
        decide: impl Fn(Option<Value<'_>>, &mut Reply<'_>) -> bool,
    ) -> Outcome {
        let (hasher, cutoff) = (cx.data.keyspace.hasher(), cx.data.field_cutoff());
        let mut edit = cx.data.edit(request.hash, request.arg(1));
        as_hash(edit.entry(), cutoff)?;
        cx.reply.array(fields.len());
        let (mut changed, mut from) = (SmallVec::<&[u8], 8>::new(), None);
        for (index, field) in fields.iter().enumerate() {
            // The first field may have converted the hash.
            if let (Change::ExpireAt(at), 1, rest @ [_, _, ..]) = (self, index, &fields[index..])
                && hash::set_expiries_in_order(&mut edit, (rest, at), |index, value| {
                    let live = Some(value).filter(|value| !value.is_expired(cutoff));
                    let is_changed = decide(live, &mut cx.reply);
                    changed.extend(is_changed.then_some(rest[index]));
                    is_changed
                })
            {
                break;
            }
            let hash = as_hash(edit.entry(), cutoff)?;
            let value = hash.and_then(|hash| hash.get_next(hasher, field, &mut from));
            if decide(value, &mut cx.reply) {
                from = None;
                match self {
                    Change::Persist => hash::set_expiry(&mut edit, hasher, field, None),
                    Change::ExpireAt(at) => hash::set_expiry(&mut edit, hasher, field, Some(at)),
                    Change::Delete => drop(hash::remove(&mut edit, hasher, field)),
                }
                changed.push(field);
            }
        }
        if !changed.is_empty() {
            self.propagate(&mut cx.data, request.arg(1), &changed);
            self.notify(&mut cx.data, request, &changed);
        }
        Ok(())
    }

    fn propagate(self, data: &mut Data<'_>, key: &[u8], fields: &[&[u8]]) {
        if !data.effects.is_recording() {
            return data.effects.verbatim(fields.len() as u64);
        }
        let [mut time, mut count] = [itoa::Buffer::new(); 2];
        let count = count.format(fields.len()).as_bytes();
        let head: &[&[u8]] = match self {
            Change::Persist => &[b"HPERSIST", key, b"FIELDS", count],
            Change::ExpireAt(at) => {
                &[b"HPEXPIREAT", key, time.format(at).as_bytes(), b"FIELDS", count]
            }
            Change::Delete => &[b"HDEL", key],
        };
        data.effects.command(fields.len() as u64, &[head, fields].concat());
    }

    fn notify(self, data: &mut Data<'_>, request: &Request<'_>, fields: &[&[u8]]) {
        let event = match self {
            Change::Persist => Event::HPERSIST,
            Change::ExpireAt(_) => Event::HEXPIRE,
            Change::Delete => {
                data.counters.expired_fields += fields.len() as u64;
                Event::HEXPIRED
            }
        };
        data.notify_removal(event, request.hash, request.arg(1));
        data.effects.name_fields(event, fields);
    }
}

fn expire(cx: &mut Context<'_>, request: &Request<'_>, unit: Unit) -> Outcome {
    let list = FieldList::find(request.args, 3, 1, |words| Conditions::parse(words).map(drop))?;
    let conditions = list.parse(Conditions::parse)?;
    let at = parse_time(unit, request.arg(2), cx.data.now, request.arg(0))?;
    let change = Change::expire_at(at, &cx.data);
    change.apply(cx, request, &request.args[list.fields], |value, reply| {
        let status = match value {
            None => status::NO_FIELD,
            Some(value) if !conditions.allow(value.expires, at as i64) => status::CONDITION_NOT_MET,
            Some(_) if change == Change::Delete => status::DELETED,
            Some(_) => status::CHANGED,
        };
        reply.integer(status);
        status >= status::CHANGED
    })
}

fn persist(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let fields = only_fields(request.args, WRONG_COUNT)?;
    Change::Persist.apply(cx, request, fields, |value, reply| {
        let status = match value {
            None => status::NO_FIELD,
            Some(Value { expires: None, .. }) => status::NO_EXPIRY,
            Some(_) => status::CHANGED,
        };
        reply.integer(status);
        status == status::CHANGED
    })
}

fn ttl(cx: &mut Context<'_>, request: &Request<'_>, unit: Unit) -> Outcome {
    let fields = only_fields(request.args, text::SYNTAX)?;
    let (hasher, cutoff) = (cx.data.keyspace.hasher(), cx.data.field_cutoff());
    let now = cx.data.now;
    let hash = as_hash(cx.data.read(request.hash, request.arg(1)), cutoff)?;
    cx.reply.array(fields.len());
    let mut from = None;
    for field in fields {
        cx.reply.integer(match hash.and_then(|hash| hash.get_next(hasher, field, &mut from)) {
            None => status::NO_FIELD,
            Some(Value { expires: None, .. }) => status::NO_EXPIRY,
            Some(Value { expires: Some(at), .. }) => unit.of_unix(at, now),
        });
    }
    Ok(())
}

/// Parses the arguments of HGETEX, or of HSETEX if `sets`.
fn parse_ex<'a>(
    request: &Request<'a>,
    sets: bool,
) -> Result<(ExOptions<'a>, std::ops::Range<usize>), &'static str> {
    let check = |words: &[&[u8]]| ExOptions::parse(words, sets).map(drop);
    let list = FieldList::find(request.args, 2, 1 + usize::from(sets), check)?;
    Ok((list.parse(|words| ExOptions::parse(words, sets))?, list.fields))
}

fn hgetex(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (options, fields) = parse_ex(request, false)?;
    // This lookup counts the hit or miss.
    as_hash(cx.data.read(request.hash, request.arg(1)), 0)?;
    let change = match options.expiry {
        ExpiryOption::Time(unit, word) => {
            Change::expire_at(parse_time(unit, word, cx.data.now, request.arg(0))?, &cx.data)
        }
        ExpiryOption::Absent | ExpiryOption::Keyword => Change::Persist,
    };
    change.apply(cx, request, &request.args[fields], |value, reply| {
        reply_value(value, reply);
        value.is_some_and(|value| match options.expiry {
            ExpiryOption::Absent => false,
            ExpiryOption::Keyword => value.expires.is_some(),
            ExpiryOption::Time(..) => true,
        })
    })
}

fn hgetdel(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let fields = only_fields(request.args, WRONG_COUNT)?;
    let (start, reply) = (cx.reply.position(), &mut cx.reply);
    let removed = remove_fields(&mut cx.data, request, fields, |value| reply_value(value, reply))?;
    reply.insert(start, |reply| reply.array(fields.len()));
    if removed.count() > 0 {
        Change::Delete.propagate(&mut cx.data, request.arg(1), fields);
        removed.notify(&mut cx.data, request);
    }
    Ok(())
}

fn hsetex(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (options, range) = parse_ex(request, true)?;
    let (hasher, cutoff, now) = (cx.data.keyspace.hasher(), cx.data.field_cutoff(), cx.data.now);
    let edit = cx.data.edit(request.hash, request.arg(1));
    let hash = as_hash(edit.entry(), cutoff)?;
    if options.key_exists.is_some_and(|must| must != hash.is_some()) {
        cx.reply.integer(0);
        return Ok(());
    }
    let expires = match options.expiry {
        ExpiryOption::Time(unit, word) => Some(parse_time(unit, word, now, request.arg(0))?),
        ExpiryOption::Absent | ExpiryOption::Keyword => None,
    };
    let exists = |field: &[u8]| hash.is_some_and(|hash| hash.get(hasher, field).is_some());
    let mut fields = request.args[range.clone()].iter().step_by(2);
    let is_allowed =
        options.fields_exist.is_none_or(|must| fields.all(|field| exists(field) == must));
    match expires.map(|at| Change::expire_at(at, &cx.data)) {
        _ if !is_allowed => {}
        Some(Change::Delete) => set_expired(&mut cx.data, request, range),
        _ => set(&mut cx.data, request, range, expires, options.expiry == ExpiryOption::Keyword),
    }
    cx.reply.integer(is_allowed.into());
    Ok(())
}

/// Stores the fields and values in `range` with this expiry, or with their own if `keeps`.
fn set(
    data: &mut Data<'_>,
    request: &Request<'_>,
    range: std::ops::Range<usize>,
    expires: Option<u64>,
    keeps: bool,
) {
    let (limits, cutoff) = ((data.keyspace.hasher(), data.thresholds), data.field_cutoff());
    let (key, count) = (request.arg(1), range.len() / 2);
    let mut edit = data.edit(request.hash, key);
    let (mut replaced, mut kept) = (Vec::new(), false);
    let pairs = new_pairs(request, range.clone());
    let old = edit.entry().and_then(|entry| hash::ExpiringRef::of(entry.view()));
    let needs_old = old.is_some_and(|old| keeps || old.next_expiry().is_some_and(|at| at < cutoff));
    let is_done = !needs_old && hash::set_all(&mut edit, limits, pairs.clone(), expires);
    for (field, value) in pairs.take(if is_done { 0 } else { count }) {
        let old = hash::expiry_of(&edit, field);
        let is_expired = old.is_some_and(|at| at < cutoff);
        let own = old.filter(|_| keeps && !is_expired);
        kept |= own.is_some();
        replaced.extend(is_expired.then_some(field));
        hash::set_with_expiry(&mut edit, limits, field, value, own.or(expires));
    }
    let added = edit.has_added();
    data.note_expired_fields(key, &replaced);
    notify_set(
        data,
        key,
        request.args[range.clone()].iter().step_by(2),
        [added, expires.is_some()],
    );
    if !data.effects.is_recording() {
        return data.effects.verbatim(count as u64);
    }
    let [mut time, mut digits] = [itoa::Buffer::new(); 2];
    let number = digits.format(count).as_bytes();
    let head: &[&[u8]] = match expires {
        Some(at) => &[b"HSETEX", key, b"PXAT", time.format(at).as_bytes(), b"FIELDS", number],
        None if kept => &[b"HSETEX", key, b"KEEPTTL", b"FIELDS", number],
        None => &[b"HSET", key],
    };
    data.effects.command(count as u64, &[head, &request.args[range.clone()]].concat());
    if kept && !replaced.is_empty() {
        // A replica has kept the expiry of these as well.
        replaced.sort_unstable();
        let pairs = request.args[range].chunks(2);
        let pairs = pairs.filter(|pair| replaced.binary_search(&pair[0]).is_ok()).flatten();
        let words: Vec<&[u8]> = [&b"HSET"[..], key].into_iter().chain(pairs.copied()).collect();
        data.effects.command(0, &words);
    }
}

fn notify_set<'a>(
    data: &mut Data<'_>,
    key: &[u8],
    fields: impl Iterator<Item = &'a &'a [u8]> + Clone,
    [is_new, expires]: [bool; 2],
) {
    data.notify_write(Event::HSET, key, is_new);
    data.effects.name_fields(Event::HSET, fields.clone());
    if expires {
        data.notify(Event::HEXPIRE, key);
        data.effects.name_fields(Event::HEXPIRE, fields);
    }
}

/// HSETEX with an expiry that has passed: removes the fields in `range`.
fn set_expired(data: &mut Data<'_>, request: &Request<'_>, range: std::ops::Range<usize>) {
    let (hasher, key) = (data.keyspace.hasher(), request.arg(1));
    let mut fields: Vec<&[u8]> = request.args[range].iter().step_by(2).copied().collect();
    let all = fields.clone();
    let mut edit = data.edit(request.hash, key);
    let is_new = edit.entry().is_none();
    fields.retain(|field| hash::remove(&mut edit, hasher, field));
    if !fields.is_empty() {
        Change::Delete.propagate(data, key, &fields);
    }
    notify_set(data, key, all.iter(), [is_new, true]);
    Change::Delete.notify(data, request, &all);
}
