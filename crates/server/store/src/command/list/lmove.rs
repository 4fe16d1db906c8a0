//! LMOVE, RPOPLPUSH and their blocking variants.

use super::super::args::text;
use super::super::{Block, timeout};
use super::editor::ListEditor;
use super::{Context, Request, limit, popped, pushed, reply_item, side};
use crate::list::{Item, ListRef, Side};
use crate::table::Hash;
use crate::value::Kind;
use std::sync::Arc;

/// An end of a key's list.
#[derive(Clone, Copy)]
struct End<'a> {
    key: &'a [u8],
    hash: Hash,
    side: Side,
}

pub(super) fn lmove(cx: &mut Context<'_>, request: &Request<'_>) {
    match (side(request.arg(3)), side(request.arg(4))) {
        (Some(from), Some(to)) => move_as_asked(cx, request, from, to),
        _ => cx.reply.error(text::SYNTAX),
    }
}

pub(super) fn rpoplpush(cx: &mut Context<'_>, request: &Request<'_>) {
    move_as_asked(cx, request, Side::Right, Side::Left);
}

/// BLMOVE.
pub(super) fn blmove(cx: &mut Context<'_>, request: &Request<'_>) {
    match (side(request.arg(3)), side(request.arg(4))) {
        (Some(from), Some(to)) => move_or_wait(cx, request, from, to, 5),
        _ => cx.reply.error(text::SYNTAX),
    }
}

/// BRPOPLPUSH.
pub(super) fn brpoplpush(cx: &mut Context<'_>, request: &Request<'_>) {
    move_or_wait(cx, request, Side::Right, Side::Left, 3);
}

fn move_or_wait(cx: &mut Context<'_>, request: &Request<'_>, from: Side, to: Side, time: usize) {
    let millis = match timeout::parse(request.arg(time), cx.data.now) {
        Ok(millis) => millis,
        Err(error) => return cx.reply.error(error),
    };
    let (source, target) = (request.arg(1), request.arg(2));
    let from = End { key: source, hash: request.hash, side: from };
    let to = End { key: target, hash: cx.data.keyspace.hash(target), side: to };
    match move_element(cx, from, to) {
        Moved::Refused => {}
        Moved::Nothing => {
            cx.reply.null();
            *cx.block = Some(Block::new(1..2, Kind::List, millis));
        }
        Moved::Yes if time == 3 => cx.data.effects.command(1, &[b"RPOPLPUSH", source, target]),
        Moved::Yes => {
            let words = [b"LMOVE", source, target, request.arg(3), request.arg(4)];
            cx.data.effects.command(1, &words);
        }
    }
}

fn move_as_asked(cx: &mut Context<'_>, request: &Request<'_>, from: Side, to: Side) {
    let (source, target) = (request.arg(1), request.arg(2));
    let from = End { key: source, hash: request.hash, side: from };
    let to = End { key: target, hash: cx.data.keyspace.hash(target), side: to };
    match move_element(cx, from, to) {
        Moved::Yes => cx.data.effects.verbatim(1),
        Moved::Nothing => cx.reply.null(),
        Moved::Refused => {}
    }
}

/// The outcome of a move.
enum Moved {
    /// An element was moved and written to the reply.
    Yes,
    /// The source does not exist; no reply was written.
    Nothing,
    /// A WRONGTYPE error was written.
    Refused,
}

/// Moves an element and answers with it.
fn move_element(cx: &mut Context<'_>, from: End<'_>, to: End<'_>) -> Moved {
    let limit = limit(cx);
    let wrong = match cx.data.peek(from.hash, from.key).map(|entry| ListRef::of(entry.view())) {
        None => return Moved::Nothing,
        Some(None) => true,
        Some(Some(_)) => {
            let target = cx.data.peek(to.hash, to.key);
            target.is_some_and(|entry| ListRef::of(entry.view()).is_none())
        }
    };
    if wrong {
        cx.reply.error(text::WRONG_TYPE);
        return Moved::Refused;
    }
    let mut scratch = std::mem::take(&mut cx.data.keyspace.scratch);
    let mut edit = cx.data.edit(from.hash, from.key);
    let mut shared = None;
    let list = edit.entry().and_then(|entry| ListRef::of(entry.view()));
    let take = |item: Item<'_>| {
        reply_item(&mut cx.reply, cx.splices, item);
        scratch.clear();
        match item {
            Item::Packed(element) => element.write_to(&mut scratch),
            Item::Plain(text) => shared = Some(Arc::clone(text)),
        }
    };
    let moved = list.and_then(|list| list.with_end(from.side, take)).is_some();
    if moved {
        let bytes = shared.as_deref().unwrap_or(&scratch);
        let bodies = shared.as_slice();
        let mut new = false;
        let mut change = ListEditor::new(&mut edit, limit);
        change.pop(from.side);
        // Rotating a one-element list must not delete the key in between.
        if from.key == to.key {
            change.push(to.side, &[bytes], bodies);
            change.finish();
        } else {
            change.finish();
            let mut edit = cx.data.edit(to.hash, to.key);
            ListEditor::new(&mut edit, limit).push(to.side, &[bytes], bodies);
            new = edit.has_added();
        }
        cx.data.notify_write(pushed(to.side), to.key, new);
        cx.data.notify_removal(popped(from.side), from.hash, from.key);
    }
    cx.data.keyspace.scratch = scratch;
    if moved { Moved::Yes } else { Moved::Nothing }
}
