//! List commands.
//!
//! A key holds a packed or a large list ([`crate::list`]); [`ListEditor`] edits either and converts
//! between them. Pops are functions of a key and a side, independent of the request, so blocked
//! clients are served by the same code.

mod editor;
mod lmove;
mod lmovem;
mod pop;
mod read;

use super::args::{clip, is, text};
use super::{Context, Data, Handler, Request, finish, reply_string};
use crate::events::Event;
use crate::list::{ChunkLimit, Item, ListRef, NewElement, Side};
use crate::pack::Element;
use crate::table::EntryRef;
use crate::value::{BigString, View};
use editor::ListEditor;
use machine::Splice;
use std::sync::Arc;
use wire::command::CommandId;
use wire::number;
use wire::reply::Reply;

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Blmove, |cx, request| finish(lmove::blmove(cx, request), cx)),
    (CommandId::Blmovem, |cx, request| finish(lmovem::blmovem(cx, request), cx)),
    (CommandId::Blmpop, |cx, request| finish(pop::blmpop(cx, request), cx)),
    (CommandId::Blpop, |cx, request| finish(pop::pop_or_wait(cx, request, Side::Left), cx)),
    (CommandId::Brpop, |cx, request| finish(pop::pop_or_wait(cx, request, Side::Right), cx)),
    (CommandId::Brpoplpush, |cx, request| finish(lmove::brpoplpush(cx, request), cx)),
    (CommandId::Lindex, read::lindex),
    (CommandId::Linsert, linsert),
    (CommandId::Llen, read::llen),
    (CommandId::Lmove, |cx, request| finish(lmove::lmove(cx, request), cx)),
    (CommandId::Lmovem, |cx, request| finish(lmovem::lmovem(cx, request), cx)),
    (CommandId::Lmpop, |cx, request| finish(pop::lmpop(cx, request), cx)),
    (CommandId::Lpop, |cx, request| finish(pop::pop(cx, request, Side::Left), cx)),
    (CommandId::Lpos, |cx, request| finish(read::lpos(cx, request), cx)),
    (CommandId::Lpush, |cx, request| push(cx, request, Side::Left, Absent::Make)),
    (CommandId::Lpushx, |cx, request| push(cx, request, Side::Left, Absent::Leave)),
    (CommandId::Lrange, read::lrange),
    (CommandId::Lrem, lrem),
    (CommandId::Lset, |cx, request| finish(lset(cx, request), cx)),
    (CommandId::Ltrim, ltrim),
    (CommandId::Rpop, |cx, request| finish(pop::pop(cx, request, Side::Right), cx)),
    (CommandId::Rpoplpush, |cx, request| finish(lmove::rpoplpush(cx, request), cx)),
    (CommandId::Rpush, |cx, request| push(cx, request, Side::Right, Absent::Make)),
    (CommandId::Rpushx, |cx, request| push(cx, request, Side::Right, Absent::Leave)),
];

/// What a command does about a key that is not there.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Absent {
    Make,
    Leave,
}

/// Returns the entry's list, `None` for a missing key, or WRONGTYPE.
#[inline]
fn as_list(entry: Option<EntryRef<'_>>) -> Result<Option<ListRef<'_>>, &'static str> {
    entry.map(|entry| ListRef::of(entry.view()).ok_or(text::WRONG_TYPE)).transpose()
}

/// LEFT or RIGHT.
fn side(word: &[u8]) -> Option<Side> {
    match word {
        _ if is(word, "left") => Some(Side::Left),
        _ if is(word, "right") => Some(Side::Right),
        _ => None,
    }
}

/// Returns the event for a push at this end.
fn pushed(side: Side) -> Event {
    match side {
        Side::Left => Event::LPUSH,
        Side::Right => Event::RPUSH,
    }
}

/// Returns the event for a pop from this end.
fn popped(side: Side) -> Event {
    match side {
        Side::Left => Event::LPOP,
        Side::Right => Event::RPOP,
    }
}

/// The bounds of a chunk, by the settings.
fn limit(cx: &Context<'_>) -> ChunkLimit {
    ChunkLimit::of(cx.data.thresholds)
}

/// An argument as an element.
fn element<'a>(request: &Request<'a>, index: usize) -> NewElement<'a> {
    NewElement { bytes: request.arg(index), shared: request.bodies.get(index) }
}

/// Writes an element as a bulk string; a long one is sent without copying.
fn reply_item(reply: &mut Reply<'_>, splices: &mut Vec<Splice>, item: Item<'_>) {
    match item {
        Item::Packed(element) => element.reply(reply),
        Item::Plain(text) => {
            reply_string(reply, splices, View::Big(&BigString::Shared(Arc::clone(text))));
        }
    }
}

/// Replaces a key with a list, or deletes it if `texts` is empty. Returns whether the key existed.
pub(super) fn store(data: &mut Data<'_>, key: &[u8], elements: &[Element<'_>]) -> bool {
    /// Integers are formatted in batches of this size, to bound the memory.
    const BATCH: usize = 4096;
    let limit = ChunkLimit::of(data.thresholds);
    let hash = data.keyspace.hash(key);
    if elements.is_empty() {
        return data.clear(hash, key);
    }
    let mut edit = data.edit(hash, key);
    let existed = edit.remove();
    let (mut bytes, mut ends) = (Vec::new(), Vec::new());
    for batch in elements.chunks(BATCH) {
        bytes.clear();
        ends.splice(.., [0]);
        for element in batch {
            element.write_to(&mut bytes);
            ends.push(bytes.len());
        }
        let texts = Vec::from_iter(ends.array_windows().map(|&[start, end]| &bytes[start..end]));
        ListEditor::new(&mut edit, limit).push(Side::Right, &texts, &[]);
    }
    existed
}

fn push(cx: &mut Context<'_>, request: &Request<'_>, side: Side, absent: Absent) {
    let limit = limit(cx);
    let texts = request.args.get(2..).unwrap_or_default();
    let bodies = request.bodies.get(2..).unwrap_or_default();
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    let len = match edit.entry().map(|entry| ListRef::of(entry.view())) {
        None if absent == Absent::Leave => return cx.reply.integer(0),
        None => 0,
        Some(Some(list)) => list.len(),
        Some(None) => return cx.reply.error(text::WRONG_TYPE),
    };
    ListEditor::new(&mut edit, limit).push(side, texts, bodies);
    let new = edit.has_added();
    cx.data.effects.verbatim(texts.len() as u64);
    cx.data.notify_write(pushed(side), request.arg(1), new);
    cx.reply.integer((len + texts.len()) as i64);
}

fn linsert(cx: &mut Context<'_>, request: &Request<'_>) {
    let after = match request.arg(2) {
        word if is(word, "after") => 1,
        word if is(word, "before") => 0,
        _ => return cx.reply.error(text::SYNTAX),
    };
    let limit = limit(cx);
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    let (len, rank) = match edit.entry().map(|entry| ListRef::of(entry.view())) {
        None => return cx.reply.integer(0),
        Some(None) => return cx.reply.error(text::WRONG_TYPE),
        Some(Some(list)) => (list.len(), read::find(list, request.arg(3))),
    };
    let Some(rank) = rank else { return cx.reply.integer(-1) };
    ListEditor::new(&mut edit, limit).insert(rank + after, element(request, 4));
    cx.data.effects.verbatim(1);
    cx.data.notify(Event::LINSERT, request.arg(1));
    cx.reply.integer(len as i64 + 1);
}

fn lset(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let limit = limit(cx);
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    let list = as_list(edit.entry())?.ok_or("ERR no such key")?;
    let index = number::parse_i64(request.arg(2)).ok_or(text::NOT_INTEGER)?;
    let rank = list.rank(index).ok_or("ERR index out of range")?;
    ListEditor::new(&mut edit, limit).set(rank, element(request, 3));
    cx.data.effects.verbatim(1);
    cx.data.notify(Event::LSET, request.arg(1));
    cx.reply.ok();
    Ok(())
}

fn lrem(cx: &mut Context<'_>, request: &Request<'_>) {
    let count = match number::parse_i64(request.arg(2)) {
        None => return cx.reply.error(text::NOT_INTEGER),
        Some(i64::MIN) => return cx.reply.error(text::OUT_OF_SYMMETRIC_RANGE),
        Some(count) => count,
    };
    let side = if count < 0 { Side::Right } else { Side::Left };
    let most = if count == 0 { usize::MAX } else { count.unsigned_abs() as usize };
    let limit = limit(cx);
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    match edit.entry().map(|entry| ListRef::of(entry.view())) {
        None => return cx.reply.integer(0),
        Some(None) => return cx.reply.error(text::WRONG_TYPE),
        Some(Some(_)) => {}
    }
    let removed = ListEditor::new(&mut edit, limit).remove_matches(request.arg(3), most, side);
    if removed > 0 {
        cx.data.effects.verbatim(removed as u64);
        cx.data.notify_removal(Event::LREM, request.hash, request.arg(1));
    }
    cx.reply.integer(removed as i64);
}

fn ltrim(cx: &mut Context<'_>, request: &Request<'_>) {
    let bounds = (number::parse_i64(request.arg(2)), number::parse_i64(request.arg(3)));
    let (Some(start), Some(end)) = bounds else {
        return cx.reply.error(text::NOT_INTEGER);
    };
    let limit = limit(cx);
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    let len = match edit.entry().map(|entry| ListRef::of(entry.view())) {
        None => return cx.reply.ok(),
        Some(None) => return cx.reply.error(text::WRONG_TYPE),
        Some(Some(list)) => list.len(),
    };
    let kept = clip(start, end, len);
    let removed = len - kept.len();
    if removed > 0 {
        let mut change = ListEditor::new(&mut edit, limit);
        change.remove(kept.end..len);
        change.remove(0..kept.start);
        change.finish();
        cx.data.effects.verbatim(removed as u64);
    } else {
        edit.touch();
    }
    cx.data.notify_removal(Event::LTRIM, request.hash, request.arg(1));
    cx.reply.ok();
}
