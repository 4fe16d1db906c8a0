//! ZRANDMEMBER and ZSCAN.

use super::super::args::{is, text};
use super::super::sampling::parse_count;
use super::super::sampling::{REPEATED_MAX, is_reply_too_large};
use super::super::scan_keys::Found;
use super::super::scan_members::{Step, scan_collection};
use super::{Context, ErrorText, Pairs, Request, finish};
use crate::random::Random;
use crate::zset::ZsetRef;
use std::collections::BTreeSet;
use wire::number::DoubleBuffer;

pub(super) fn zrandmember(cx: &mut Context<'_>, request: &Request<'_>) {
    let result = match &request.args[2..] {
        [] => one(cx, request),
        options => many(cx, request, options),
    };
    finish(result, cx);
}

fn one(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), ErrorText> {
    let number = cx.data.keyspace.random.number();
    match cx.data.sorted(request)? {
        None => cx.reply.null(),
        Some(zset) => {
            let rank = Random::new(number).below(zset.len() as u64) as usize;
            zset.range(rank..rank + 1, false, |member, _| member.reply(&mut cx.reply));
        }
    }
    Ok(())
}

fn many(cx: &mut Context<'_>, request: &Request<'_>, options: &[&[u8]]) -> Result<(), ErrorText> {
    let count = parse_count(options.first().copied().unwrap_or_default())?;
    let scores = match &options[1..] {
        [] => false,
        [word] if is(word, "withscores") => true,
        _ => return Err(text::SYNTAX),
    };
    let many = if scores { i64::MAX as u64 / 2 } else { i64::MAX as u64 };
    if count.unsigned_abs() > many || count < -REPEATED_MAX {
        return Err("ERR value is out of range");
    }
    let mut random = Random::new(cx.data.keyspace.random.number());
    let pairs = Pairs { scores };
    let (zset, reply) = (cx.data.sorted(request)?, &mut cx.reply);
    let Some(zset) = zset.filter(|_| count != 0) else {
        reply.array(0);
        return Ok(());
    };
    if is_reply_too_large(count, zset.footprint(), zset.len()) {
        return Err("ERR value is out of range");
    }
    let (len, most) = (zset.len(), usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX));
    if count > 0 && most >= len {
        pairs.begin(reply, len);
        zset.each(|member, score| pairs.add(reply, member, score));
        return Ok(());
    }
    pairs.begin(reply, most);
    let mut give = |rank: usize| {
        zset.range(rank..rank + 1, false, |member, score| pairs.add(reply, member, score));
    };
    if count < 0 {
        (0..most).for_each(|_| give(random.below(len as u64) as usize));
    } else {
        sample(len, most, &mut random).into_iter().for_each(give);
    }
    Ok(())
}

/// Returns `count` distinct uniformly random numbers below `len`, which must be larger.
fn sample(len: usize, count: usize, random: &mut Random) -> BTreeSet<usize> {
    let mut chosen = BTreeSet::new();
    // Floyd's sampling algorithm.
    for end in len - count..len {
        let picked = random.below(end as u64 + 1) as usize;
        if !chosen.insert(picked) {
            chosen.insert(end);
        }
    }
    chosen
}

pub(super) fn zscan(cx: &mut Context<'_>, request: &Request<'_>) {
    scan_collection(cx, request, |view, options, cursor| {
        let add = |found: &mut Found, member: &[u8], score: f64| {
            if options.matches_pattern(member) {
                found.add(member);
                if !options.names_only {
                    found.add(DoubleBuffer::new().format(score));
                }
            }
        };
        Some(match ZsetRef::of(view)? {
            ZsetRef::Large(zset) => options.from(cursor, |position, found| {
                let mut visited = 0;
                let next = zset.scan(position, |member, score| {
                    visited += 1;
                    add(found, member, score);
                });
                (next, visited)
            }),
            ZsetRef::Small(pack) => {
                let (mut step, mut elements) = (Step::default(), pack.iter());
                // The scores are text already.
                while let (Some(member), Some(score)) = (elements.next(), elements.next()) {
                    if member.with(|member| options.matches_pattern(member)) {
                        step.found.add_element(member);
                        if !options.names_only {
                            step.found.add_element(score);
                        }
                    }
                }
                step
            }
        })
    });
}
