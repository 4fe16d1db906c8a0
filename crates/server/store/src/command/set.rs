//! Commands on sets.

mod algebra;
mod random;

pub(super) use algebra::HANDLERS as ALGEBRA;

use super::args::text;
use super::scan_members::{Step, scan_collection};
use super::{Context, Handler, Request};
use crate::events::Event;
use crate::set::{self, SetRef};
use crate::table::EntryRef;
use wire::command::CommandId;
use wire::reply::Reply;

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Sadd, sadd),
    (CommandId::Scard, scard),
    (CommandId::Sismember, sismember),
    (CommandId::Smembers, smembers),
    (CommandId::Smismember, smismember),
    (CommandId::Smove, smove),
    (CommandId::Spop, random::spop),
    (CommandId::Srandmember, random::srandmember),
    (CommandId::Srem, srem),
    (CommandId::Sscan, sscan),
];

/// Returns the entry's set, `None` for a missing key, or WRONGTYPE.
fn as_set(entry: Option<EntryRef<'_>>) -> Result<Option<SetRef<'_>>, &'static str> {
    match entry {
        None => Ok(None),
        Some(entry) => SetRef::of(entry.view()).map(Some).ok_or(text::WRONG_TYPE),
    }
}

/// Looks up the set and calls `answer`, or replies WRONGTYPE.
#[inline]
fn with_set(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    answer: impl FnOnce(Option<SetRef<'_>>, &mut Reply<'_>),
) {
    match as_set(cx.data.read(request.hash, request.arg(1))) {
        Ok(set) => answer(set, &mut cx.reply),
        Err(error) => cx.reply.error(error),
    }
}

fn sadd(cx: &mut Context<'_>, request: &Request<'_>) {
    let settings = (cx.data.keyspace.hasher(), cx.data.thresholds);
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    if !set::is_set_or_none(&edit) {
        return cx.reply.error(text::WRONG_TYPE);
    }
    let members = &request.args[2..];
    let expected = members.len();
    let added = set::create_integers(&mut edit, settings.1, members).unwrap_or_else(|| {
        members.iter().filter(|one| set::add(&mut edit, settings, one, expected)).count()
    });
    let new = edit.has_added();
    if added > 0 {
        cx.data.effects.verbatim(added as u64);
        cx.data.notify_write(Event::SADD, request.arg(1), new);
    }
    cx.reply.integer(added as i64);
}

fn srem(cx: &mut Context<'_>, request: &Request<'_>) {
    let hasher = cx.data.keyspace.hasher();
    let Some(mut edit) = cx.data.edit_existing(request.hash, request.arg(1)) else {
        return cx.reply.integer(0);
    };
    if !set::is_set_or_none(&edit) {
        return cx.reply.error(text::WRONG_TYPE);
    }
    let members = &request.args[2..];
    let removed = members.iter().filter(|one| set::remove(&mut edit, hasher, one)).count();
    if removed > 0 {
        cx.data.effects.verbatim(removed as u64);
        cx.data.notify_removal(Event::SREM, request.hash, request.arg(1));
    }
    cx.reply.integer(removed as i64);
}

fn scard(cx: &mut Context<'_>, request: &Request<'_>) {
    with_set(cx, request, |set, reply| reply.integer(set.map_or(0, SetRef::len) as i64));
}

fn sismember(cx: &mut Context<'_>, request: &Request<'_>) {
    let hasher = cx.data.keyspace.hasher();
    with_set(cx, request, |set, reply| {
        let found = set.is_some_and(|set| set.contains(hasher, request.arg(2)));
        reply.integer(i64::from(found));
    });
}

fn smismember(cx: &mut Context<'_>, request: &Request<'_>) {
    let hasher = cx.data.keyspace.hasher();
    with_set(cx, request, |set, reply| {
        reply.array(request.args.len() - 2);
        for member in &request.args[2..] {
            let found = set.is_some_and(|set| set.contains(hasher, member));
            reply.integer(i64::from(found));
        }
    });
}

fn smembers(cx: &mut Context<'_>, request: &Request<'_>) {
    with_set(cx, request, |set, reply| {
        reply.set(set.map_or(0, SetRef::len));
        if let Some(set) = set {
            set.each(|member| member.reply(reply));
        }
    });
}

fn smove(cx: &mut Context<'_>, request: &Request<'_>) {
    let settings = (cx.data.keyspace.hasher(), cx.data.thresholds);
    let [_, from, to, member] = *request.args else { return cx.reply.error(text::SYNTAX) };
    let to_hash = cx.data.keyspace.hash(to);
    let has = match as_set(cx.data.edit(request.hash, from).into_entry()) {
        Err(error) => return cx.reply.error(error),
        Ok(None) => return cx.reply.integer(0),
        Ok(Some(set)) => set.contains(settings.0, member),
    };
    if let Err(error) = as_set(cx.data.edit(to_hash, to).into_entry()) {
        return cx.reply.error(error);
    }
    if from == to || !has {
        return cx.reply.integer(i64::from(has));
    }
    set::remove(&mut cx.data.edit(request.hash, from), settings.0, member);
    cx.data.notify_removal(Event::SREM, request.hash, from);
    let mut edit = cx.data.edit(to_hash, to);
    let added = set::add(&mut edit, settings, member, 1);
    let new = edit.has_added();
    cx.data.effects.verbatim(1 + u64::from(added));
    if added {
        cx.data.notify_write(Event::SADD, to, new);
    }
    cx.reply.integer(1);
}

fn sscan(cx: &mut Context<'_>, request: &Request<'_>) {
    scan_collection(cx, request, |view, options, at| {
        let set = SetRef::of(view)?;
        let step = match set {
            SetRef::Map(map) => options.leaves(map, at, |item, found| {
                if options.matches_pattern(item.key) {
                    found.add(item.key);
                }
            }),
            SetRef::Integers(_) | SetRef::Packed(_) => {
                let mut step = Step::default();
                set.each(|member| {
                    if member.with(|member| options.matches_pattern(member)) {
                        step.found.add_element(member);
                    }
                });
                step
            }
        };
        Some(step)
    });
}
