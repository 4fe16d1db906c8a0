//! SPOP and SRANDMEMBER.

use super::super::sampling::{self, SampleStrategy};
use super::super::{Context, Request};
use super::{as_set, with_set};
use crate::command::args::text;
use crate::events::Event;
use crate::pack::Element;
use crate::random::Random;
use crate::set::{self, SetRef};
use std::collections::BTreeSet;

/// Maximum members per propagated SREM.
const BATCH: usize = 1024;

pub(super) fn spop(cx: &mut Context<'_>, request: &Request<'_>) {
    match request.args {
        [_, _] => pop_one(cx, request),
        [_, _, count] => match wire::number::parse_i64(count) {
            Some(count @ 0..) => pop_many(cx, request, count as usize),
            _ => cx.reply.error("ERR value is out of range, must be positive"),
        },
        _ => cx.reply.error(text::SYNTAX),
    }
}

fn pop_one(cx: &mut Context<'_>, request: &Request<'_>) {
    let hasher = cx.data.keyspace.hasher();
    let key = request.arg(1);
    let mut random = cx.data.keyspace.random.clone();
    let Some(mut edit) = cx.data.edit_existing(request.hash, key) else { return cx.reply.null() };
    let member = match as_set(edit.entry()) {
        Err(error) => return cx.reply.error(error),
        Ok(set) => set.and_then(|set| set.random(|| random.number())).map(Element::to_vec),
    };
    let Some(member) = member else { return cx.reply.null() };
    set::remove(&mut edit, hasher, &member);
    cx.data.keyspace.random = random;
    cx.data.effects.command(1, &[b"SREM", key, &member]);
    cx.data.notify_removal(Event::SPOP, request.hash, key);
    cx.reply.bulk(&member);
}

fn pop_many(cx: &mut Context<'_>, request: &Request<'_>, count: usize) {
    let hasher = cx.data.keyspace.hasher();
    let key = request.arg(1);
    let mut random = cx.data.keyspace.random.clone();
    let Some(mut edit) = cx.data.edit_existing(request.hash, key) else {
        return cx.reply.set(0);
    };
    let (members, all) = match as_set(edit.entry()) {
        Err(error) => return cx.reply.error(error),
        Ok(None) => return cx.reply.set(0),
        Ok(Some(set)) => (pick_different(set, count, &mut random), count >= set.len()),
    };
    let members: Vec<Vec<u8>> = members.into_iter().map(Element::to_vec).collect();
    cx.reply.set(members.len());
    for member in &members {
        cx.reply.bulk(member);
    }
    if all {
        edit.remove();
        cx.data.effects.command(members.len() as u64, &[b"DEL", key]);
    } else {
        for member in &members {
            set::remove(&mut edit, hasher, member);
        }
        for batch in members.chunks(BATCH) {
            let mut words: Vec<&[u8]> = vec![b"SREM", key];
            words.extend(batch.iter().map(Vec::as_slice));
            cx.data.effects.command(batch.len() as u64, &words);
        }
    }
    cx.data.keyspace.random = random;
    if !members.is_empty() {
        cx.data.notify_removal(Event::SPOP, request.hash, key);
    }
}

pub(super) fn srandmember(cx: &mut Context<'_>, request: &Request<'_>) {
    let mut random = cx.data.keyspace.random.clone();
    let count = match request.args {
        [_, _] => None,
        [_, _, count] => match sampling::parse_count(count) {
            Ok(count) => Some(count),
            Err(error) => return cx.reply.error(error),
        },
        _ => return cx.reply.error(text::SYNTAX),
    };
    with_set(cx, request, |set, reply| match (set, count) {
        (None, None) => reply.null(),
        (None, Some(_)) => reply.array(0),
        (Some(set), None) => match set.random(|| random.number()) {
            Some(member) => member.reply(reply),
            None => reply.null(),
        },
        (Some(set), Some(count))
            if sampling::is_reply_too_large(count, set.footprint(), set.len()) =>
        {
            reply.error("ERR value is out of range");
        }
        (Some(set), Some(count @ ..0)) => {
            reply.array(count.unsigned_abs() as usize);
            for _ in 0..count.unsigned_abs() {
                match set.random(|| random.number()) {
                    Some(member) => member.reply(reply),
                    None => reply.null(),
                }
            }
        }
        (Some(set), Some(count)) => {
            let picked = pick_different(set, count as usize, &mut random);
            reply.array(picked.len());
            for member in picked {
                member.reply(reply);
            }
        }
    });
    cx.data.keyspace.random = random;
}

fn pick_different<'a>(set: SetRef<'a>, count: usize, random: &mut Random) -> Vec<Element<'a>> {
    match (SampleStrategy::of(count, set.len()), set) {
        (SampleStrategy::Draw, SetRef::Map(map)) => {
            let mut seen = BTreeSet::new();
            while seen.len() < count {
                let Some(item) = map.random(|| random.number()) else { break };
                seen.insert(item.key);
            }
            seen.into_iter().map(Element::Bytes).collect()
        }
        (way, _) => {
            let mut members = set.members();
            if way != SampleStrategy::All {
                sampling::keep_random(&mut members, count, random);
            }
            members
        }
    }
}
