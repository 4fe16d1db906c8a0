//! Intersections, unions and differences of sets.

use super::super::args::{is, positive, text};
use super::super::{Context, Data, Handler, Request, finish};
use super::as_set;
use crate::events::Event;
use crate::map::Map;
use crate::set::{self, SetRef};
use crate::table::{Hash, Hasher};
use wire::command::CommandId;

pub(in super::super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Sdiff, |cx, request| reply_result(cx, request, Operation::Difference)),
    (CommandId::Sdiffcard, |cx, request| finish(count(cx, request, Operation::Difference), cx)),
    (CommandId::Sdiffstore, |cx, request| store_result(cx, request, Operation::Difference)),
    (CommandId::Sinter, |cx, request| reply_result(cx, request, Operation::Intersection)),
    (CommandId::Sintercard, |cx, request| finish(count(cx, request, Operation::Intersection), cx)),
    (CommandId::Sinterstore, |cx, request| store_result(cx, request, Operation::Intersection)),
    (CommandId::Sunion, |cx, request| reply_result(cx, request, Operation::Union)),
    (CommandId::Sunioncard, |cx, request| finish(count(cx, request, Operation::Union), cx)),
    (CommandId::Sunionstore, |cx, request| store_result(cx, request, Operation::Union)),
];

/// What is done with the sets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

fn reply_result(cx: &mut Context<'_>, request: &Request<'_>, operation: Operation) {
    match members(cx, &request.args[1..], operation, usize::MAX) {
        Ok(members) => {
            cx.reply.set(members.len());
            for member in &members {
                cx.reply.bulk(member);
            }
        }
        Err(error) => cx.reply.error(error),
    }
}

fn store_result(cx: &mut Context<'_>, request: &Request<'_>, operation: Operation) {
    let members = match members(cx, &request.args[2..], operation, usize::MAX) {
        Ok(members) => members,
        Err(error) => return cx.reply.error(error),
    };
    let existed = store(&mut cx.data, request, &members);
    if existed || !members.is_empty() {
        cx.data.effects.verbatim(1);
    }
    let event = match operation {
        Operation::Union => Event::SUNIONSTORE,
        Operation::Intersection => Event::SINTERSTORE,
        Operation::Difference => Event::SDIFFSTORE,
    };
    cx.data.notify_store(event, request.arg(1), existed, members.len());
    cx.reply.integer(members.len() as i64);
}

/// Replaces the first key with a set, or deletes it if `members` is empty. Returns whether the key
/// existed.
fn store(data: &mut Data<'_>, request: &Request<'_>, members: &[Vec<u8>]) -> bool {
    if members.is_empty() {
        return data.clear(request.hash, request.arg(1));
    }
    let settings = (data.keyspace.hasher(), data.thresholds);
    let mut edit = data.edit(request.hash, request.arg(1));
    let existed = edit.remove();
    // Add a non-integer first, if any, so that the initial encoding suits all members.
    let odd = members.iter().position(|member| wire::number::parse_i64(member).is_none());
    let first = odd.map(|odd| &members[odd]);
    for member in first.into_iter().chain(members) {
        set::add(&mut edit, settings, member, members.len());
    }
    existed
}

fn count(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    operation: Operation,
) -> Result<(), &'static str> {
    let count = positive(request.arg(1)).ok_or("ERR numkeys should be greater than 0")?;
    let split = request.args[2..].split_at_checked(count);
    let (keys, mut options) =
        split.ok_or("ERR Number of keys can't be greater than number of args")?;
    let mut most = usize::MAX;
    while !options.is_empty() {
        (most, options) = match options {
            [name, b"0", rest @ ..] if is(name, "limit") => (usize::MAX, rest),
            [name, limit, rest @ ..] if is(name, "limit") => {
                (positive(limit).ok_or("ERR LIMIT can't be negative")?, rest)
            }
            // The exact number is a valid estimate.
            [name, rest @ ..] if is(name, "approx") && operation == Operation::Union => {
                (most, rest)
            }
            _ => return Err(text::SYNTAX),
        };
    }
    let members = members(cx, keys, operation, most)?;
    cx.reply.integer(members.len() as i64);
    Ok(())
}

/// Computes up to `most` members of the result. Checks every key's type even if the result is
/// already empty.
fn members(
    cx: &mut Context<'_>,
    keys: &[&[u8]],
    operation: Operation,
    most: usize,
) -> Result<Vec<Vec<u8>>, &'static str> {
    let mut found: Vec<(Hash, bool)> = Vec::with_capacity(keys.len());
    for key in keys {
        let hash = cx.data.keyspace.hash(key);
        let set = as_set(cx.data.read(hash, key))?;
        found.push((hash, set.is_some()));
    }
    let (keyspace, db_slot) = (&*cx.data.keyspace, cx.data.db_slot);
    let sets: Vec<Option<SetRef<'_>>> = keys
        .iter()
        .zip(found)
        // On a replica an expired key still exists but is hidden.
        .map(|(key, (hash, shown))| keyspace.get(db_slot, hash, key).filter(|_| shown))
        .map(|entry| entry.and_then(|entry| SetRef::of(entry.view())))
        .collect();
    let hasher = keyspace.hasher();
    Ok(match operation {
        Operation::Union => union(sets.into_iter().flatten(), hasher, most),
        Operation::Intersection => match sets.into_iter().collect::<Option<Vec<_>>>() {
            Some(sets) => intersection(sets, hasher, most),
            None => Vec::new(),
        },
        Operation::Difference => difference(&sets, hasher, most),
    })
}

fn union<'a>(sets: impl Iterator<Item = SetRef<'a>>, hasher: Hasher, most: usize) -> Vec<Vec<u8>> {
    let (mut seen, mut members) = (Map::default(), Vec::new());
    for set in sets {
        set.each(|member| {
            member.with(|member| {
                if members.len() < most
                    && seen.put(hasher, (hasher.hash(member), member), b"", None)
                {
                    members.push(member.to_vec());
                }
            });
        });
    }
    members
}

fn intersection(mut sets: Vec<SetRef<'_>>, hasher: Hasher, most: usize) -> Vec<Vec<u8>> {
    // The smallest one bounds the result.
    sets.sort_by_key(|set| set.len());
    let mut members = Vec::new();
    let Some((first, others)) = sets.split_first() else { return members };
    first.each(|member| {
        member.with(|member| {
            if members.len() < most && others.iter().all(|set| set.contains(hasher, member)) {
                members.push(member.to_vec());
            }
        });
    });
    members
}

fn difference(sets: &[Option<SetRef<'_>>], hasher: Hasher, most: usize) -> Vec<Vec<u8>> {
    let mut members = Vec::new();
    let Some((Some(first), others)) = sets.split_first() else { return members };
    let mut others: Vec<SetRef<'_>> = others.iter().copied().flatten().collect();
    // The largest one is the most likely to hold a member.
    others.sort_by_key(|set| std::cmp::Reverse(set.len()));
    first.each(|member| {
        member.with(|member| {
            if members.len() < most && !others.iter().any(|set| set.contains(hasher, member)) {
                members.push(member.to_vec());
            }
        });
    });
    members
}
