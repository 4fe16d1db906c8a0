//! XACK and XPENDING.

use super::arguments::{self, ErrorReply};
use super::{Outcome, change_group, key_at, read, reply_each};
use crate::command::args::{is, text};
use crate::command::{Context, Data, Request};
use crate::stream::{Group, Id, Pending};
use wire::reply::Reply;

pub(super) fn xack(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (data, key, name) = (&mut cx.data, key_at(request, 1), request.arg(2));
    let mut acknowledged = 0;
    if read(data, key)?.is_some_and(|stream| stream.groups().get(name).is_some()) {
        let ids = arguments::ids(&request.args[3..])?;
        acknowledged = change_group(data, key, name, |group, _, _| {
            ids.iter().filter_map(|id| group.acknowledge(*id)).count()
        });
    }
    if acknowledged > 0 {
        data.effects.verbatim(acknowledged as u64);
    }
    cx.reply.integer(acknowledged as i64);
    Ok(())
}

/// Looks up the group named after the request's key.
pub(super) fn group<'d>(
    data: &'d mut Data<'_>,
    request: &Request<'_>,
) -> Result<&'d Group, ErrorReply> {
    let (key, name) = (key_at(request, 1), request.arg(2));
    let group = read(data, key)?.and_then(|stream| stream.groups().get(name));
    group.ok_or_else(|| ErrorReply::no_key_or_group(key.1, name, b""))
}

pub(super) fn xpending(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (idle, rest) = match &request.args[3..] {
        [] => return group(&mut cx.data, request).map(|group| summary(group, &mut cx.reply)),
        rest if !(3..=6).contains(&rest.len()) => return Err(text::SYNTAX.into()),
        [name, idle, rest @ ..] if is(name, "idle") => (arguments::count(idle)? as u64, rest),
        rest => (0, rest),
    };
    let [start, end, count, consumer @ ..] = rest else { return Err(text::SYNTAX.into()) };
    let (count, start, end) =
        (arguments::count(count)?, arguments::start(start)?, arguments::end(end)?);
    let now = cx.data.now;
    let group = group(&mut cx.data, request)?;
    let all: &mut dyn Iterator<Item = (Id, &Pending)> = match consumer.first() {
        Some(name) => &mut group.pending_of(name, start),
        None => &mut group.pending().from(start).map(|(id, pending)| (*id, pending)),
    };
    let wanted = all.take_while(|(id, _)| *id <= end).filter(|(_, one)| one.idle(now) >= idle);
    reply_each(&mut cx.reply, wanted.take(count), |reply, (id, pending)| {
        reply.array(4);
        reply.bulk(&id.text());
        reply.bulk(pending.owner());
        reply.integer(if pending.consumer.is_some() { pending.idle(now) as i64 } else { -1 });
        reply.integer(pending.count as i64);
    });
    Ok(())
}

fn summary(group: &Group, reply: &mut Reply<'_>) {
    let pending = group.pending();
    reply.array(4);
    reply.integer(pending.len() as i64);
    let Some(((first, _), last)) = pending.iter().next().zip(pending.last()) else {
        reply.null();
        reply.null();
        return reply.null_array();
    };
    reply.bulk(&first.text());
    reply.bulk(&last.text());
    let busy = group.consumers().iter().filter(|(_, consumer)| !consumer.pending.is_empty());
    reply_each(reply, busy, |reply, (name, consumer)| {
        reply.array(2);
        reply.bulk(name);
        reply.bulk_integer(consumer.pending.len() as i64);
    });
}
