//! LPOP, RPOP, LMPOP and their blocking variants.

use super::super::args::{is, text};
use super::super::{Block, timeout};
use super::editor::ListEditor;
use super::{Context, Request, limit, popped, reply_item, side};
use crate::list::{Item, ListRef, Side};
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

/// The outcome of a pop.
enum Taken {
    /// This many elements were popped and written to the reply.
    Some(usize),
    /// The key does not exist; no reply was written.
    Absent,
    /// A WRONGTYPE error was written.
    Refused,
}

/// Takes up to `count` elements off an end of a key's list and answers with them.
fn take(
    cx: &mut Context<'_>,
    hash: Hash,
    key: &[u8],
    side: Side,
    count: usize,
    shape: Shape,
) -> Taken {
    let limit = limit(cx);
    let mut edit = cx.data.edit(hash, key);
    let list = match edit.entry().map(|entry| ListRef::of(entry.view())) {
        None => return Taken::Absent,
        Some(None) => {
            cx.reply.error(text::WRONG_TYPE);
            return Taken::Refused;
        }
        Some(Some(list)) => list,
    };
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
        (0, _) => return Taken::Some(0),
        (1, _) => change.pop(side),
        (_, Side::Left) => change.remove(0..taken),
        (_, Side::Right) => change.remove(len - taken..len),
    }
    change.finish();
    cx.data.notify_removal(popped(side), hash, key);
    Taken::Some(taken)
}

/// LPOP and RPOP.
pub(super) fn pop(cx: &mut Context<'_>, request: &Request<'_>, side: Side) {
    let (count, shape) = match request.args {
        [_, _] => (1, Shape::One),
        [_, _, count] => match number::parse_i64(count).and_then(|n| usize::try_from(n).ok()) {
            Some(count) => (count, Shape::Array),
            None => return cx.reply.error("ERR value is out of range, must be positive"),
        },
        _ => {
            return cx.reply.error(match side {
                Side::Left => "ERR wrong number of arguments for 'lpop' command",
                Side::Right => "ERR wrong number of arguments for 'rpop' command",
            });
        }
    };
    match take(cx, request.hash, request.arg(1), side, count, shape) {
        Taken::Some(0) | Taken::Refused => {}
        Taken::Some(taken) => cx.data.effects.verbatim(taken as u64),
        Taken::Absent if shape == Shape::One => cx.reply.null(),
        Taken::Absent => cx.reply.null_array(),
    }
}

/// The arguments of LMPOP.
struct LmpopOptions<'a> {
    keys: &'a [&'a [u8]],
    side: Side,
    count: usize,
}

impl<'a> LmpopOptions<'a> {
    fn parse(args: &'a [&'a [u8]]) -> Result<Self, &'static str> {
        let positive = |word: &[u8]| {
            number::parse_i64(word).and_then(|n| usize::try_from(n).ok()).filter(|n| *n > 0)
        };
        let (count, rest) = args.split_first().ok_or(text::SYNTAX)?;
        let count = positive(count).ok_or("ERR numkeys should be greater than 0")?;
        let (keys, rest) = rest.split_at_checked(count).ok_or(text::SYNTAX)?;
        let (word, rest) = rest.split_first().ok_or(text::SYNTAX)?;
        let side = side(word).ok_or(text::SYNTAX)?;
        let count = match rest {
            [] => 1,
            [name, count, rest @ ..] if is(name, "count") => {
                let count = positive(count).ok_or("ERR count should be greater than 0")?;
                if !rest.is_empty() {
                    return Err(text::SYNTAX);
                }
                count
            }
            _ => return Err(text::SYNTAX),
        };
        Ok(LmpopOptions { keys, side, count })
    }
}

pub(super) fn lmpop(cx: &mut Context<'_>, request: &Request<'_>) {
    match LmpopOptions::parse(request.args.get(1..).unwrap_or_default()) {
        Err(error) => cx.reply.error(error),
        Ok(many) => {
            if !take_first(cx, &many) {
                cx.reply.null_array();
            }
        }
    }
}

/// BLMPOP.
pub(super) fn blmpop(cx: &mut Context<'_>, request: &Request<'_>) {
    let asked = timeout::parse(request.arg(1), cx.data.now).and_then(|millis| {
        LmpopOptions::parse(request.args.get(2..).unwrap_or_default()).map(|many| (many, millis))
    });
    match asked {
        Err(error) => cx.reply.error(error),
        Ok((many, millis)) => {
            if !take_first(cx, &many) {
                cx.reply.null_array();
                *cx.block = Some(Block::new(3..3 + many.keys.len(), Kind::List, millis));
            }
        }
    }
}

/// BLPOP and BRPOP.
pub(super) fn pop_or_wait(cx: &mut Context<'_>, request: &Request<'_>, side: Side) {
    let last = request.args.len() - 1;
    let millis = match timeout::parse(request.arg(last), cx.data.now) {
        Ok(millis) => millis,
        Err(error) => return cx.reply.error(error),
    };
    for key in &request.args[1..last] {
        let hash = cx.data.keyspace.hash(key);
        match take(cx, hash, key, side, 1, Shape::OneNamed) {
            Taken::Absent => {}
            Taken::Refused => return,
            Taken::Some(_) => {
                let name: &[u8] = if side == Side::Left { b"LPOP" } else { b"RPOP" };
                return cx.data.effects.command(1, &[name, key]);
            }
        }
    }
    cx.reply.null_array();
    *cx.block = Some(Block::new(1..last, Kind::List, millis));
}

/// Pops from the first non-empty key. Returns whether a reply was written.
fn take_first(cx: &mut Context<'_>, many: &LmpopOptions<'_>) -> bool {
    for &key in many.keys {
        let hash = cx.data.keyspace.hash(key);
        match take(cx, hash, key, many.side, many.count, Shape::Named) {
            Taken::Absent => {}
            Taken::Refused => return true,
            Taken::Some(taken) => {
                let name: &[u8] = if many.side == Side::Left { b"LPOP" } else { b"RPOP" };
                let mut digits = itoa::Buffer::new();
                let count = digits.format(taken).as_bytes();
                cx.data.effects.command(taken as u64, &[name, key, count]);
                return true;
            }
        }
    }
    false
}
