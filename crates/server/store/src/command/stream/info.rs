//! XINFO.

use super::arguments::{self, ErrorReply, NO_KEY};
use super::{Outcome, key_at, read, reply_each, reply_entry};
use crate::command::args::is;
use crate::command::{Context, Request};
use crate::stream::{Group, Id, Idempotency, Log, Pending, Stream};
use wire::reply::Reply;

pub(super) const HELP: &[&str] = &[
    "XINFO <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CONSUMERS <key> <groupname>",
    "    List the consumers of a group.",
    "GROUPS <key>",
    "    List the consumer groups of a stream.",
    "STREAM <key> [FULL [COUNT <count>]]",
    "    Show stream metadata. FULL adds its entries, groups and pending entries.",
    "HELP",
    "    Print this help.",
];

/// Default COUNT of XINFO STREAM FULL.
const SHOWN: usize = 10;

/// Writes the name of a map's next value.
fn field<'r, 'b>(reply: &'r mut Reply<'b>, name: &str) -> &'r mut Reply<'b> {
    reply.bulk(name.as_bytes());
    reply
}

pub(super) fn stream(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let stream = read(&mut cx.data, key_at(request, 2))?.ok_or(NO_KEY)?;
    let (log, groups) = (&stream.log, stream.groups());
    let full = match &request.args[3..] {
        [] => None,
        [full] if is(full, "full") => Some(SHOWN),
        [full, name, count] if is(full, "full") && is(name, "count") => {
            Some(usize::try_from(arguments::integer(count)?).map_or(SHOWN, arguments::or_all))
        }
        _ => return Err(ErrorReply::subcommand(request.args)),
    };
    let reply = &mut cx.reply;
    // Clients of Redis 7.2 may reject further fields, so only a stream that needs them has them.
    let added = stream.idempotency().map(idempotency_fields);
    reply.map(if full.is_some() { 9 } else { 10 } + added.map_or(0, |fields| fields.len()));
    field(reply, "length").integer(log.len() as i64);
    field(reply, "radix-tree-keys").integer(log.node_count() as i64);
    // Holdfast has no radix tree; report the minimum that Redis would have.
    field(reply, "radix-tree-nodes").integer(log.node_count() as i64 + 1);
    field(reply, "last-generated-id").bulk(&log.last_id.text());
    field(reply, "max-deleted-entry-id").bulk(&log.max_deleted.text());
    field(reply, "entries-added").integer(log.added as i64);
    field(reply, "recorded-first-entry-id").bulk(&log.first_id().text());
    added.into_iter().flatten().for_each(|(name, value)| field(reply, name).integer(value as i64));
    if let Some(count) = full {
        reply_each(field(reply, "entries"), log.from(Id::MIN).take(count), reply_entry);
        field(reply, "groups").array(groups.len());
        for (name, group) in groups.iter() {
            group_in_full(name, group, stream, count, reply);
        }
        return Ok(());
    }
    field(reply, "groups").integer(groups.len() as i64);
    for (name, entry) in [("first-entry", log.first()), ("last-entry", log.last())] {
        match entry {
            Some(entry) => reply_entry(field(reply, name), entry),
            None => field(reply, name).null(),
        }
    }
    Ok(())
}

fn idempotency_fields(idempotency: &Idempotency) -> [(&'static str, u64); 6] {
    [
        ("idmp-duration", idempotency.limits().duration),
        ("idmp-maxsize", idempotency.limits().max_size),
        ("pids-tracked", idempotency.producers().len() as u64),
        ("iids-tracked", idempotency.len() as u64),
        ("iids-added", idempotency.added),
        ("iids-duplicates", idempotency.duplicates),
    ]
}

fn group_in_full(name: &[u8], group: &Group, stream: &Stream, count: usize, reply: &mut Reply<'_>) {
    let (log, is_extended) = (&stream.log, stream.idempotency().is_some());
    reply.map(7 + usize::from(is_extended));
    field(reply, "name").bulk(name);
    progress(group, log, reply);
    field(reply, "pel-count").integer(group.pending().len() as i64);
    if is_extended {
        field(reply, "nacked-count").integer(group.released() as i64);
    }
    let all = group.pending().iter().take(count);
    reply_each(field(reply, "pending"), all, |reply, (id, one)| pending(*id, one, true, reply));
    field(reply, "consumers").array(group.consumers().len());
    for (name, consumer) in group.consumers().iter() {
        reply.map(5);
        field(reply, "name").bulk(name);
        field(reply, "seen-time").integer(consumer.seen as i64);
        field(reply, "active-time").integer(consumer.active.get().map_or(-1, |time| time as i64));
        field(reply, "pel-count").integer(consumer.pending.len() as i64);
        let own = group.pending_of(name, Id::MIN).take(count);
        reply_each(field(reply, "pending"), own, |reply, (id, one)| pending(id, one, false, reply));
    }
}

fn pending(id: Id, pending: &Pending, with_consumer: bool, reply: &mut Reply<'_>) {
    reply.array(3 + usize::from(with_consumer));
    reply.bulk(&id.text());
    if with_consumer {
        reply.bulk(pending.owner());
    }
    reply.integer(pending.delivered() as i64);
    reply.integer(pending.count as i64);
}

/// Writes `last-delivered-id`, `entries-read` and `lag`.
fn progress(group: &Group, log: &Log, reply: &mut Reply<'_>) {
    field(reply, "last-delivered-id").bulk(&group.last_id.text());
    let read = group.read.get().map(|read| read as i64);
    for (name, count) in [("entries-read", read), ("lag", group.lag(log))] {
        match count {
            Some(count) => field(reply, name).integer(count),
            None => field(reply, name).null(),
        }
    }
}

pub(super) fn groups(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let stream = read(&mut cx.data, key_at(request, 2))?.ok_or(NO_KEY)?;
    let (log, groups) = (&stream.log, stream.groups());
    reply_each(&mut cx.reply, groups.iter(), |reply, (name, group)| {
        reply.map(6);
        field(reply, "name").bulk(name);
        field(reply, "consumers").integer(group.consumers().len() as i64);
        field(reply, "pending").integer(group.pending().len() as i64);
        progress(group, log, reply);
    });
    Ok(())
}

pub(super) fn consumers(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (key, name, now) = (key_at(request, 2), request.arg(3), cx.data.now);
    let group = read(&mut cx.data, key)?.ok_or(NO_KEY)?.groups().get(name);
    let group = group.ok_or_else(|| ErrorReply::no_group(key.1, name))?;
    let since = |time| now.saturating_sub(time) as i64;
    reply_each(&mut cx.reply, group.consumers().iter(), |reply, (name, consumer)| {
        reply.map(4);
        field(reply, "name").bulk(name);
        field(reply, "pending").integer(consumer.pending.len() as i64);
        field(reply, "idle").integer(since(consumer.seen));
        field(reply, "inactive").integer(consumer.active.get().map_or(-1, since));
    });
    Ok(())
}
