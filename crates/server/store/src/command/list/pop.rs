//! LPOP, RPOP, LMPOP and their blocking variants.

use super::super::args::MultiPop;
use super::super::{Block, timeout};
use super::editor::ListEditor;
use super::{Context, Request, as_list, limit, popped, reply_item, side};
use crate::list::{Item, Side};
use crate::table::Hash;
use crate::value::Kind;
use wire::number;

/// The reply shape of a pop.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// One, as itself.
    One,
    /// As an array.
    Array,
    /// As an array after the key.
    Named,
    /// One, as itself after the key.
    OneNamed,
}

/// Takes up to `count` elements off an end of a key's list and replies with them. Returns their
/// number, or `None` without a reply if the key does not exist.
fn take(
    cx: &mut Context<'_>,
    hash: Hash,
    key: &[u8],
    side: Side,
    count: usize,
    shape: Shape,
) -> Result<Option<usize>, &'static str> {
    let limit = limit(cx);
    let mut edit = cx.data.edit(hash, key);
    let Some(list) = as_list(edit.entry())? else { return Ok(None) };
    let len = list.len();
    let taken = count.min(len);
    if matches!(shape, Shape::Named | Shape::OneNamed) {
        cx.reply.array(2);
        cx.reply.bulk(key);
    }
    if matches!(shape, Shape::Array | Shape::Named) {
        cx.reply.array(taken);
    }
    let reply = |item: Item<'_>| reply_item(&mut cx.reply, cx.splices, item);
    match (taken, side) {
        // Most are popped one by one, and a walk costs as much as the pop.
        (1, _) => list.with_end(side, reply).unwrap_or_default(),
        (_, Side::Left) => list.each(0..taken, side, reply),
        (_, Side::Right) => list.each(len - taken..len, side, reply),
    }
    let mut change = ListEditor::new(&mut edit, limit);
    match (taken, side) {
        (0, _) => return Ok(Some(0)),
        (1, _) => change.pop(side),
        (_, Side::Left) => change.remove(0..taken),
        (_, Side::Right) => change.remove(len - taken..len),
    }
    change.finish();
    cx.data.notify_removal(popped(side), hash, key);
    Ok(Some(taken))
}

/// LPOP and RPOP.
pub(super) fn pop(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    side: Side,
) -> Result<(), &'static str> {
    let (count, shape) = match request.args {
        [_, _] => (1, Shape::One),
        [_, _, count] => {
            let count = number::parse_i64(count).and_then(|n| usize::try_from(n).ok());
            (count.ok_or("ERR value is out of range, must be positive")?, Shape::Array)
        }
        _ if side == Side::Left => return Err("ERR wrong number of arguments for 'lpop' command"),
        _ => return Err("ERR wrong number of arguments for 'rpop' command"),
    };
    match take(cx, request.hash, request.arg(1), side, count, shape)? {
        Some(0) => {}
        Some(taken) => cx.data.effects.verbatim(taken as u64),
        None if shape == Shape::One => cx.reply.null(),
        None => cx.reply.null_array(),
    }
    Ok(())
}

pub(super) fn lmpop(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    take_first(cx, &MultiPop::parse(&request.args[1..], side)?).map(drop)
}

pub(super) fn blmpop(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let millis = timeout::parse(request.arg(1), cx.data.now)?;
    let options = MultiPop::parse(&request.args[2..], side)?;
    if !take_first(cx, &options)? {
        *cx.block = Some(Block::new(3..3 + options.keys.len(), Kind::List, millis));
    }
    Ok(())
}

/// BLPOP and BRPOP.
pub(super) fn pop_or_wait(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    side: Side,
) -> Result<(), &'static str> {
    let last = request.args.len() - 1;
    let millis = timeout::parse(request.arg(last), cx.data.now)?;
    for key in &request.args[1..last] {
        if take(cx, cx.data.keyspace.hash(key), key, side, 1, Shape::OneNamed)?.is_some() {
            let name: &[u8] = if side == Side::Left { b"LPOP" } else { b"RPOP" };
            cx.data.effects.command(1, &[name, key]);
            return Ok(());
        }
    }
    cx.reply.null_array();
    *cx.block = Some(Block::new(1..last, Kind::List, millis));
    Ok(())
}

/// Pops from the first key that has a list, and returns whether there was one.
fn take_first(cx: &mut Context<'_>, options: &MultiPop<'_, Side>) -> Result<bool, &'static str> {
    for &key in options.keys {
        let hash = cx.data.keyspace.hash(key);
        if let Some(taken) = take(cx, hash, key, options.end, options.count, Shape::Named)? {
            let name: &[u8] = if options.end == Side::Left { b"LPOP" } else { b"RPOP" };
            let mut digits = itoa::Buffer::new();
            cx.data.effects.command(taken as u64, &[name, key, digits.format(taken).as_bytes()]);
            return Ok(true);
        }
    }
    cx.reply.null_array();
    Ok(false)
}
