//! LMOVEM and BLMOVEM. They are propagated as a pop and a push, which Redis 7.0 applies too.

use super::super::args::{is, positive, text};
use super::super::{Block, WakeCondition, timeout};
use super::editor::ListEditor;
use super::{Context, Request, as_list, limit, popped, pushed, side};
use crate::list::Side;

struct Move {
    from: Side,
    to: Side,
    /// The fewest and the most elements.
    counts: (usize, usize),
    /// The elements keep their order. Otherwise they are pushed as they are popped.
    is_bulk: bool,
}

impl Move {
    fn parse(request: &Request<'_>, options: &[&[u8]]) -> Result<Self, &'static str> {
        let (from, to) = side(request.arg(3)).zip(side(request.arg(4))).ok_or(text::SYNTAX)?;
        let (counts, is_bulk) = match options {
            [] => ((1, 1), true),
            [how, count, order] if is(how, "count") || is(how, "exactly") => {
                let count = positive(count).ok_or("ERR count should be greater than 0")?;
                if !is(order, "obo") && !is(order, "bulk") {
                    return Err(text::SYNTAX);
                }
                ((if is(how, "count") { 1 } else { count }, count), is(order, "bulk"))
            }
            _ => return Err(text::SYNTAX),
        };
        Ok(Move { from, to, counts, is_bulk })
    }

    /// Replies with the elements in their new order, or with nil. Returns whether it has moved any.
    fn run(&self, cx: &mut Context<'_>, request: &Request<'_>) -> Result<bool, &'static str> {
        let (source, target) = (request.arg(1), request.arg(2));
        let list = as_list(cx.data.peek(request.hash, source))?;
        let Some(list) = list.filter(|list| list.len() >= self.counts.0) else {
            cx.reply.null_array();
            return Ok(false);
        };
        let (len, count) = (list.len(), list.len().min(self.counts.1));
        let ranks = if self.from == Side::Left { 0..count } else { len - count..len };
        let mut moved = Vec::with_capacity(count);
        list.each(ranks, Side::Left, |item| moved.push(item.element().to_vec()));
        as_list(cx.data.peek(cx.data.keyspace.hash(target), target))?;
        if !self.is_bulk && self.from == self.to {
            moved.reverse();
        }
        cx.reply.array(count);
        for element in &moved {
            cx.reply.bulk(element);
        }
        let mut moved: Vec<&[u8]> = moved.iter().map(Vec::as_slice).collect();
        // A list that is moved onto itself must not be deleted in between.
        let is_whole = source == target && count == len;
        let is_new = if is_whole {
            push(cx, target, Side::Right, &moved);
            pop(cx, request, Side::Left, count);
            false
        } else {
            pop(cx, request, self.from, count);
            if self.to == Side::Left {
                moved.reverse();
            }
            push(cx, target, self.to, &moved)
        };
        cx.data.notify_write(pushed(self.to), target, is_new);
        cx.data.notify_removal(popped(self.from), request.hash, source);
        Ok(true)
    }
}

/// Returns whether that has created the key.
fn push(cx: &mut Context<'_>, key: &[u8], side: Side, elements: &[&[u8]]) -> bool {
    let (limit, hash) = (limit(cx), cx.data.keyspace.hash(key));
    let mut edit = cx.data.edit(hash, key);
    ListEditor::new(&mut edit, limit).push(side, elements, &[]);
    let is_new = edit.has_added();
    let name: &[u8] = if side == Side::Left { b"LPUSH" } else { b"RPUSH" };
    cx.data.effects.command(elements.len() as u64, &[&[name, key], elements].concat());
    is_new
}

fn pop(cx: &mut Context<'_>, request: &Request<'_>, side: Side, count: usize) {
    let limit = limit(cx);
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    let len = as_list(edit.entry()).ok().flatten().map_or(0, |list| list.len());
    let mut change = ListEditor::new(&mut edit, limit);
    change.remove(if side == Side::Left { 0..count } else { len - count..len });
    change.finish();
    let name: &[u8] = if side == Side::Left { b"LPOP" } else { b"RPOP" };
    cx.data.effects.command(0, &[name, request.arg(1), count.to_string().as_bytes()]);
}

pub(super) fn lmovem(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    Move::parse(request, &request.args[5..])?.run(cx, request).map(drop)
}

pub(super) fn blmovem(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let options = Move::parse(request, &request.args[6..])?;
    let millis = timeout::parse(request.arg(5), cx.data.now)?;
    if !options.run(cx, request)? {
        let wants = vec![WakeCondition::ListOf(options.counts.0)];
        *cx.block = Some(Block { keys: 1..2, wants, millis });
    }
    Ok(())
}
