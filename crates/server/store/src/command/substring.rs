//! APPEND, GETRANGE, SETRANGE and STRLEN.

use super::args::text;
use super::string::new_string;
use super::{Context, Handler, Request, finish, reply_range};
use crate::events::Event;
use crate::string::write;
use crate::value::{Kind, View};
use wire::command::CommandId;
use wire::number;
use wire::reply::EMPTY_BULK;

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Append, |cx, request| finish(append(cx, request), cx)),
    (CommandId::Getrange, getrange),
    (CommandId::Setrange, |cx, request| finish(setrange(cx, request), cx)),
    (CommandId::Strlen, strlen),
    (CommandId::Substr, getrange),
];

fn strlen(cx: &mut Context<'_>, request: &Request<'_>) {
    match cx.data.read(request.hash, request.arg(1)).map(|entry| entry.view()) {
        None => cx.reply.integer(0),
        Some(view) if view.kind() == Kind::String => cx.reply.integer(view.string_len() as i64),
        Some(_) => cx.reply.error(text::WRONG_TYPE),
    }
}

fn getrange(cx: &mut Context<'_>, request: &Request<'_>) {
    let bounds = (number::parse_i64(request.arg(2)), number::parse_i64(request.arg(3)));
    let (Some(start), Some(end)) = bounds else {
        return cx.reply.error(text::NOT_INTEGER);
    };
    let view = match cx.data.read(request.hash, request.arg(1)).map(|entry| entry.view()) {
        None => return cx.reply.raw(EMPTY_BULK),
        Some(view) if view.kind() == Kind::String => view,
        Some(_) => return cx.reply.error(text::WRONG_TYPE),
    };
    match clip(start, end, view.string_len()) {
        Some(range) => reply_range(&mut cx.reply, cx.splices, view, range),
        None => cx.reply.raw(EMPTY_BULK),
    }
}

/// The bytes from `start` to `end`, both included and counted from the end if negative.
fn clip(start: i64, end: i64, len: usize) -> Option<std::ops::Range<usize>> {
    let len = len as i64;
    let from_start = |at: i64| if at < 0 { (len + at).max(0) } else { at };
    // Both before the string would otherwise meet at its first byte.
    if start < 0 && end < 0 && start > end {
        return None;
    }
    let (start, end) = (from_start(start), from_start(end).min(len - 1));
    (start <= end && len > 0).then(|| start as usize..end as usize + 1)
}

fn append(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let tail = request.arg(2);
    let max = cx.data.max_string_len();
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    let end = match edit.entry().map(|entry| entry.view()) {
        None => {
            edit.put(new_string(request, 2), None);
            tail.len()
        }
        Some(view) if view.kind() != Kind::String => return Err(text::WRONG_TYPE),
        Some(view) => {
            let len = view.string_len();
            let end = fits(len, tail, max)?;
            write(&mut edit, len, tail);
            end
        }
    };
    let new = edit.has_added();
    cx.data.effects.verbatim(1);
    cx.data.notify_write(Event::APPEND, request.arg(1), new);
    cx.reply.integer(end as i64);
    Ok(())
}

fn setrange(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let offset = number::parse_i64(request.arg(2)).ok_or(text::NOT_INTEGER)?;
    let offset = usize::try_from(offset).map_err(|_| "ERR offset is out of range")?;
    let bytes = request.arg(3);
    let max = cx.data.max_string_len();
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    let mut len = match edit.entry().map(|entry| entry.view()) {
        Some(view) if view.kind() != Kind::String => return Err(text::WRONG_TYPE),
        old => old.map_or(0, View::string_len),
    };
    if !bytes.is_empty() {
        len = len.max(fits(offset, bytes, max)?);
        write(&mut edit, offset, bytes);
        let new = edit.has_added();
        cx.data.effects.verbatim(1);
        cx.data.notify_write(Event::SETRANGE, request.arg(1), new);
    }
    cx.reply.integer(len as i64);
    Ok(())
}

/// Returns where `bytes` written at `at` end, unless that is beyond `max`.
fn fits(at: usize, bytes: &[u8], max: usize) -> Result<usize, &'static str> {
    at.checked_add(bytes.len()).filter(|&end| end <= max).ok_or(text::TOO_LONG)
}
