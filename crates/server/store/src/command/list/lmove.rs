//! LMOVE, RPOPLPUSH and their blocking variants.

use super::super::args::text;
use super::super::{Block, timeout};
use super::editor::ListEditor;
use super::{Context, Request, as_list, limit, popped, pushed, reply_item, side};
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

pub(super) fn lmove(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let (from, to) = side(request.arg(3)).zip(side(request.arg(4))).ok_or(text::SYNTAX)?;
    if move_element(cx, request, from, to)? {
        cx.data.effects.verbatim(1);
    }
    Ok(())
}

pub(super) fn rpoplpush(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    if move_element(cx, request, Side::Right, Side::Left)? {
        cx.data.effects.verbatim(1);
    }
    Ok(())
}

pub(super) fn blmove(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let (from, to) = side(request.arg(3)).zip(side(request.arg(4))).ok_or(text::SYNTAX)?;
    let effect = [b"LMOVE", request.arg(1), request.arg(2), request.arg(3), request.arg(4)];
    move_or_wait(cx, request, from, to, &effect)
}

pub(super) fn brpoplpush(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let effect = [b"RPOPLPUSH", request.arg(1), request.arg(2)];
    move_or_wait(cx, request, Side::Right, Side::Left, &effect)
}

/// `effect` is the request without its timeout, as the command that does not block.
fn move_or_wait(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    from: Side,
    to: Side,
    effect: &[&[u8]],
) -> Result<(), &'static str> {
    let millis = timeout::parse(request.arg(effect.len()), cx.data.now)?;
    if move_element(cx, request, from, to)? {
        cx.data.effects.command(1, effect)
    } else {
        *cx.block = Some(Block::new(1..2, Kind::List, millis))
    }
    Ok(())
}

/// Moves an element and replies with it, or with nil. Returns whether there was one.
fn move_element(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    from: Side,
    to: Side,
) -> Result<bool, &'static str> {
    let limit = limit(cx);
    let from = End { key: request.arg(1), hash: request.hash, side: from };
    let to = End { key: request.arg(2), hash: cx.data.keyspace.hash(request.arg(2)), side: to };
    if as_list(cx.data.peek(from.hash, from.key))?.is_none() {
        cx.reply.null();
        return Ok(false);
    }
    as_list(cx.data.peek(to.hash, to.key))?;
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
    } else {
        cx.reply.null();
    }
    cx.data.keyspace.scratch = scratch;
    Ok(moved)
}
