//! Stream commands and their shared lookup helpers.

mod add;
mod arguments;
mod claim;
mod delivery;
mod group;
mod idempotent;
mod info;
mod pending;
mod read;
mod references;
mod release;
mod trim;

pub(super) use read::{LongReads, long_reads, range_len};

use super::args::text;
use super::{Data, Handler, Request, finish, reply_help};
use crate::effects::Effects;
use crate::stream::{Entry, Group, Log, Stream};
use crate::table::{Edit, EntryRef, Hash};
use crate::value::{Large, NewEntryValue};
use arguments::ErrorReply;
use wire::command::CommandId;
use wire::reply::Reply;

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Xadd, |cx, request| finish(add::xadd(cx, request), cx)),
    (CommandId::Xtrim, |cx, request| finish(add::xtrim(cx, request), cx)),
    (CommandId::Xdel, |cx, request| finish(add::xdel(cx, request), cx)),
    (CommandId::Xdelex, |cx, request| finish(references::xdelex(cx, request), cx)),
    (CommandId::Xackdel, |cx, request| finish(references::xackdel(cx, request), cx)),
    (CommandId::Xnack, |cx, request| finish(release::xnack(cx, request), cx)),
    (CommandId::Xcfgset, |cx, request| finish(idempotent::xcfgset(cx, request), cx)),
    (CommandId::Xidmprecord, |cx, request| finish(idempotent::xidmprecord(cx, request), cx)),
    (CommandId::Xsetid, |cx, request| finish(add::xsetid(cx, request), cx)),
    (CommandId::Xlen, |cx, request| finish(read::xlen(cx, request), cx)),
    (CommandId::Xrange, |cx, request| finish(read::range(cx, request, false), cx)),
    (CommandId::Xrevrange, |cx, request| finish(read::range(cx, request, true), cx)),
    (CommandId::Xread, |cx, request| finish(read::xread(cx, request, false), cx)),
    (CommandId::Xreadgroup, |cx, request| finish(read::xread(cx, request, true), cx)),
    (CommandId::Xack, |cx, request| finish(pending::xack(cx, request), cx)),
    (CommandId::Xpending, |cx, request| finish(pending::xpending(cx, request), cx)),
    (CommandId::Xclaim, |cx, request| finish(claim::xclaim(cx, request), cx)),
    (CommandId::Xautoclaim, |cx, request| finish(claim::xautoclaim(cx, request), cx)),
    (CommandId::XgroupCreate, |cx, request| finish(group::create(cx, request), cx)),
    (CommandId::XgroupSetid, |cx, request| finish(group::set_id(cx, request), cx)),
    (CommandId::XgroupDestroy, |cx, request| finish(group::destroy(cx, request), cx)),
    (CommandId::XgroupCreateconsumer, |cx, request| {
        finish(group::create_consumer(cx, request), cx)
    }),
    (CommandId::XgroupDelconsumer, |cx, request| finish(group::delete_consumer(cx, request), cx)),
    (CommandId::XgroupHelp, |cx, _| reply_help(group::HELP, &mut cx.reply)),
    (CommandId::XinfoStream, |cx, request| finish(info::stream(cx, request), cx)),
    (CommandId::XinfoGroups, |cx, request| finish(info::groups(cx, request), cx)),
    (CommandId::XinfoConsumers, |cx, request| finish(info::consumers(cx, request), cx)),
    (CommandId::XinfoHelp, |cx, _| reply_help(info::HELP, &mut cx.reply)),
];

/// `Ok` if the handler replied; otherwise the error to reply with.
type Outcome = Result<(), ErrorReply>;

/// A key's hash and name.
type Key<'a> = (Hash, &'a [u8]);

/// The stream that a key holds, if it holds anything.
fn held(entry: Option<EntryRef<'_>>) -> Result<Option<&Stream>, &'static str> {
    entry.map(|entry| Stream::of(entry.view()).ok_or(text::WRONG_TYPE)).transpose()
}

/// Looks up a stream for reading.
fn read<'d>(data: &'d mut Data<'_>, key: Key<'_>) -> Result<Option<&'d Stream>, &'static str> {
    held(data.read(key.0, key.1))
}

/// Looks up a stream for writing, without counting a hit or miss.
fn find<'d>(data: &'d mut Data<'_>, key: Key<'_>) -> Result<Option<&'d Stream>, &'static str> {
    held(data.edit_existing(key.0, key.1).and_then(Edit::into_entry))
}

/// Creates an empty stream at a missing key.
fn make(data: &mut Data<'_>, key: Key<'_>) {
    data.edit(key.0, key.1).put(NewEntryValue::Large(Large::Stream(Box::default())), None);
    data.notify(crate::events::Event::NEW, key.1);
}

/// Edits the entries of an existing stream.
fn change_entries<R>(
    data: &mut Data<'_>,
    key: Key<'_>,
    change: impl FnOnce(&mut Stream, &mut Effects) -> R,
) -> R {
    let mut edit = data.keyspace.edit(data.db_slot, key.0, key.1);
    edit.change_large(|large| change(stream_in(large), data.effects)).expect(FOUND)
}

/// Edits an existing stream's metadata or groups. As in Redis, this does not trigger WATCH.
fn change<R>(
    data: &mut Data<'_>,
    key: Key<'_>,
    change: impl FnOnce(&mut Stream, &mut Effects) -> R,
) -> R {
    let mut edit = data.keyspace.edit(data.db_slot, key.0, key.1);
    edit.change_large_unwatched(|large| change(stream_in(large), data.effects)).expect(FOUND)
}

/// Edits an existing group without triggering WATCH.
fn change_group<R>(
    data: &mut Data<'_>,
    key: Key<'_>,
    name: &[u8],
    edit: impl FnOnce(&mut Group, &Log, &mut Effects) -> R,
) -> R {
    change(data, key, |stream, effects| {
        stream.edit_group(name, |group, log| edit(group, log, effects)).expect(FOUND)
    })
}

const FOUND: &str = "this command has already looked up the stream or group";

fn stream_in(large: &mut Large) -> &mut Stream {
    if let Large::Stream(stream) = large { stream } else { unreachable!("{FOUND}") }
}

/// Returns the request's only key, at argument `index`.
fn key_at<'a>(request: &Request<'a>, index: usize) -> Key<'a> {
    (request.hash, request.arg(index))
}

#[inline]
fn reply_entry(reply: &mut Reply<'_>, entry: Entry<'_>) {
    reply.array(2);
    reply_id_and_fields(reply, entry);
}

#[inline]
fn reply_id_and_fields(reply: &mut Reply<'_>, entry: Entry<'_>) {
    reply.bulk(&entry.id.text());
    reply.array(2 * entry.width());
    for [field, value] in entry.pairs() {
        field.reply(reply);
        value.reply(reply);
    }
}

/// Writes an array whose length is known only after iterating.
#[inline]
fn reply_each<T>(
    reply: &mut Reply<'_>,
    items: impl Iterator<Item = T>,
    mut each: impl FnMut(&mut Reply<'_>, T),
) {
    let (start, mut count) = (reply.position(), 0);
    for item in items {
        each(reply, item);
        count += 1;
    }
    reply.insert(start, |reply| reply.array(count));
}
