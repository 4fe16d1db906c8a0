//! INCR, DECR, INCRBY, DECRBY and INCRBYFLOAT.

use super::args::text;
use super::long_double::LongDouble;
use super::{Context, Handler, Request};
use crate::events::Event;
use crate::value::{Kind, NewEntryValue, View};
use wire::command::CommandId;
use wire::number;

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Incr, |cx, request| add(cx, request, 1)),
    (CommandId::Decr, |cx, request| add(cx, request, -1)),
    (CommandId::Incrby, incrby),
    (CommandId::Decrby, decrby),
    (CommandId::Incrbyfloat, incrbyfloat),
];

fn incrby(cx: &mut Context<'_>, request: &Request<'_>) {
    match number::parse_i64(request.arg(2)) {
        Some(by) => add(cx, request, by),
        None => cx.reply.error(text::NOT_INTEGER),
    }
}

fn decrby(cx: &mut Context<'_>, request: &Request<'_>) {
    match number::parse_i64(request.arg(2)) {
        Some(i64::MIN) => cx.reply.error("ERR decrement would overflow"),
        Some(by) => add(cx, request, -by),
        None => cx.reply.error(text::NOT_INTEGER),
    }
}

fn add(cx: &mut Context<'_>, request: &Request<'_>, by: i64) {
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    let old = edit.entry().map_or(Ok(0), |entry| integer_of(entry.view()));
    let overflow = "ERR increment or decrement would overflow";
    match old.and_then(|old| old.checked_add(by).ok_or(overflow)) {
        Ok(sum) => {
            if !edit.set_int(sum) {
                edit.put_keeping_expiry(NewEntryValue::Int(sum));
            }
            let new = edit.has_added();
            cx.data.effects.verbatim(1);
            cx.data.notify_write(Event::INCRBY, request.arg(1), new);
            cx.reply.integer(sum);
        }
        Err(error) => cx.reply.error(error),
    }
}

fn incrbyfloat(cx: &mut Context<'_>, request: &Request<'_>) {
    let key = request.arg(1);
    let mut edit = cx.data.edit(request.hash, key);
    let old = edit.entry().map_or(Ok(LongDouble::ZERO), |entry| float_of(entry.view()));
    let sum = old.and_then(|old| {
        let by = LongDouble::parse(request.arg(2)).ok_or(text::NOT_FLOAT)?;
        old.add(by).ok_or("ERR increment would produce NaN or Infinity")
    });
    match sum {
        Ok(sum) => {
            let digits = sum.to_text();
            // Redis stores the result as a string even if it is an integer.
            edit.put_keeping_expiry(NewEntryValue::raw(&digits));
            let new = edit.has_added();
            cx.data.effects.command(1, &[b"SET", key, &digits, b"KEEPTTL"]);
            cx.data.notify_write(Event::INCRBYFLOAT, key, new);
            cx.reply.bulk(&digits);
        }
        Err(error) => cx.reply.error(error),
    }
}

/// Reads a value as an integer.
#[inline]
pub(super) fn integer_of(view: View<'_>) -> Result<i64, &'static str> {
    match view {
        View::Int(n) => Ok(n),
        View::Bytes(bytes) => number::parse_i64(bytes).ok_or(text::NOT_INTEGER),
        View::Big(_) => Err(text::NOT_INTEGER),
        View::Packed(..) | View::Large(_) => Err(text::WRONG_TYPE),
    }
}

/// Reads a value as a floating-point number.
pub(super) fn float_of(view: View<'_>) -> Result<LongDouble, &'static str> {
    match view {
        view if view.kind() != Kind::String => Err(text::WRONG_TYPE),
        View::Bytes(bytes) => LongDouble::parse(bytes).ok_or(text::NOT_FLOAT),
        view if view.string_len() > LongDouble::LONGEST => Err(text::NOT_FLOAT),
        view => LongDouble::parse(&view.to_vec()).ok_or(text::NOT_FLOAT),
    }
}
