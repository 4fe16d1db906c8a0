//! Commands that read and write whole strings.

use super::args::text;
use super::set_options::{ForCommand, Options, Time, Unit};
use super::{Context, Handler, Request, finish, reply_string};
use crate::events::Event;
use crate::value::{BigString, INLINE_MAX, Kind, NewEntryValue};
use std::sync::Arc;
use wire::command::CommandId;
use wire::number::parse_i64;

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Get, get),
    (CommandId::Getdel, getdel),
    (CommandId::Getex, getex),
    (CommandId::Getset, getset),
    (CommandId::Mget, mget),
    (CommandId::Mset, mset),
    (CommandId::Msetex, |cx, request| finish(msetex(cx, request), cx)),
    (CommandId::Msetnx, msetnx),
    (CommandId::Psetex, psetex),
    (CommandId::Set, set),
    (CommandId::Setex, setex),
    (CommandId::Setnx, setnx),
];

fn get(cx: &mut Context<'_>, request: &Request<'_>) {
    match cx.data.read(request.hash, request.arg(1)).map(|entry| entry.view()) {
        None => cx.reply.null(),
        Some(view) if view.kind() == Kind::String => {
            reply_string(&mut cx.reply, cx.splices, view);
        }
        Some(_) => cx.reply.error(text::WRONG_TYPE),
    }
}

fn set(cx: &mut Context<'_>, request: &Request<'_>) {
    if request.args.len() == 3 {
        let value = new_string(request, 2);
        let mut edit = cx.data.edit(request.hash, request.arg(1));
        edit.put(value, None);
        let new = edit.has_added();
        cx.data.effects.verbatim(1);
        cx.data.notify_write(Event::SET, request.arg(1), new);
        return cx.reply.ok();
    }
    let invalid = "ERR invalid expire time in 'set' command";
    let options = Options::parse(&request.args[3..], ForCommand::Set).and_then(|options| {
        let at = options.time.as_ref().map(|time| time.at(cx.data.now, invalid)).transpose()?;
        Ok((options, at))
    });
    match options {
        Ok((options, at)) => set_with(cx, request, &options, at),
        Err(error) => cx.reply.error(error),
    }
}

fn set_with(cx: &mut Context<'_>, request: &Request<'_>, options: &Options<'_>, at: Option<u64>) {
    let key = request.arg(1);
    let value = new_string(request, 2);
    let mut edit = cx.data.edit(request.hash, key);
    let old = edit.entry().map(|entry| entry.view());
    let exists = old.is_some();
    let mut refused = (options.only_new && exists) || (options.only_old && !exists);
    if let Some((comparison, argument)) = options.condition.filter(|_| !refused) {
        match comparison.holds(old, argument) {
            Ok(holds) => refused = !holds,
            Err(error) => return cx.reply.error(error),
        }
    }
    if options.get {
        match old {
            None => cx.reply.null(),
            Some(view) if view.kind() == Kind::String => {
                reply_string(&mut cx.reply, cx.splices, view);
            }
            Some(_) => {
                cx.data.counters.hits += 1;
                return cx.reply.error(text::WRONG_TYPE);
            }
        }
    }
    if !refused {
        if options.keep {
            edit.put_keeping_expiry(value);
        } else {
            edit.put(value, at);
        }
    }
    let new = edit.has_added();
    if options.get {
        cx.data.counters.looked_up(exists);
        if !exists {
            cx.data.notify(Event::KEYMISS, key);
        }
    } else if refused {
        cx.reply.null();
    } else {
        cx.reply.ok();
    }
    match (at, options.condition) {
        _ if refused => return,
        (None, None) => cx.data.effects.verbatim(1),
        _ => effect_of_set(cx, key, request.arg(2), at, options.keep),
    }
    cx.data.notify_write(Event::SET, key, new);
    if at.is_some() {
        cx.data.notify(Event::EXPIRE, key);
    }
}

/// Propagates a SET without conditions, which any replica understands.
fn effect_of_set(cx: &mut Context<'_>, key: &[u8], value: &[u8], at: Option<u64>, keep: bool) {
    match at {
        Some(at) => effect_of_set_at(cx, key, value, at),
        None if keep => cx.data.effects.command(1, &[b"SET", key, value, b"KEEPTTL"]),
        None => cx.data.effects.command(1, &[b"SET", key, value]),
    }
}

fn effect_of_set_at(cx: &mut Context<'_>, key: &[u8], value: &[u8], at: u64) {
    let mut digits = itoa::Buffer::new();
    let at = digits.format(at).as_bytes();
    cx.data.effects.command(1, &[b"SET", key, value, b"PXAT", at]);
}

/// Converts an argument to a value, sharing its allocation if it has one.
pub(super) fn new_string<'a>(request: &Request<'a>, index: usize) -> NewEntryValue<'a> {
    match request.bodies.get(index) {
        Some(body) if body.len() > INLINE_MAX => {
            NewEntryValue::Big(BigString::Shared(Arc::clone(body)))
        }
        _ => NewEntryValue::string(request.arg(index)),
    }
}

fn setnx(cx: &mut Context<'_>, request: &Request<'_>) {
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    let free = edit.entry().is_none();
    if free {
        edit.put(new_string(request, 2), None);
        cx.data.effects.verbatim(1);
        cx.data.notify_write(Event::SET, request.arg(1), true);
    }
    cx.reply.integer(i64::from(free));
}

fn setex(cx: &mut Context<'_>, request: &Request<'_>) {
    set_for(cx, request, Unit::Ex, "ERR invalid expire time in 'setex' command");
}

fn psetex(cx: &mut Context<'_>, request: &Request<'_>) {
    set_for(cx, request, Unit::Px, "ERR invalid expire time in 'psetex' command");
}

fn set_for(cx: &mut Context<'_>, request: &Request<'_>, unit: Unit, invalid: &'static str) {
    match (Time { unit, word: request.arg(2) }).at(cx.data.now, invalid) {
        Ok(at) => {
            let (key, value) = (request.arg(1), new_string(request, 3));
            let mut edit = cx.data.edit(request.hash, key);
            edit.put(value, Some(at));
            let new = edit.has_added();
            effect_of_set_at(cx, key, request.arg(3), at);
            cx.data.notify_write(Event::SET, key, new);
            cx.data.notify(Event::EXPIRE, key);
            cx.reply.ok();
        }
        Err(error) => cx.reply.error(error),
    }
}

/// Replies with the key's current string. Returns `None` for a missing key and `Some(false)` for a
/// wrong type.
fn reply_old(cx: &mut Context<'_>, request: &Request<'_>) -> Option<bool> {
    match cx.data.read(request.hash, request.arg(1)).map(|entry| entry.view()) {
        None => {
            cx.reply.null();
            None
        }
        Some(view) if view.kind() == Kind::String => {
            reply_string(&mut cx.reply, cx.splices, view);
            Some(true)
        }
        Some(_) => {
            cx.reply.error(text::WRONG_TYPE);
            Some(false)
        }
    }
}

fn getset(cx: &mut Context<'_>, request: &Request<'_>) {
    let old = reply_old(cx, request);
    if old == Some(false) {
        return;
    }
    let (key, value) = (request.arg(1), new_string(request, 2));
    cx.data.edit(request.hash, key).put(value, None);
    cx.data.effects.command(1, &[b"SET", key, request.arg(2)]);
    cx.data.notify_write(Event::SET, key, old.is_none());
}

fn getdel(cx: &mut Context<'_>, request: &Request<'_>) {
    if reply_old(cx, request) == Some(true) {
        let key = request.arg(1);
        cx.data.edit(request.hash, key).remove();
        cx.data.effects.command(1, &[b"DEL", key]);
        cx.data.notify(Event::DEL, key);
    }
}

fn getex(cx: &mut Context<'_>, request: &Request<'_>) {
    let options = match Options::parse(&request.args[2..], ForCommand::Getex) {
        Ok(options) => options,
        Err(error) => return cx.reply.error(error),
    };
    let before = cx.reply.position();
    let spliced = cx.splices.len();
    if reply_old(cx, request) != Some(true) {
        return;
    }
    let key = request.arg(1);
    let Some(time) = &options.time else {
        if options.persist && remove_expiry(cx, request) {
            cx.data.effects.command(1, &[b"PERSIST", key]);
            cx.data.notify(Event::PERSIST, key);
        }
        return;
    };
    match time.at(cx.data.now, "ERR invalid expire time in 'getex' command") {
        Err(error) => {
            cx.reply.rewind(before);
            cx.splices.truncate(spliced);
            cx.reply.error(error);
        }
        Ok(at) => {
            // Only a primary expires keys.
            let gone = time.unit.is_absolute() && cx.data.has_passed(at);
            let mut edit = cx.data.edit(request.hash, key);
            if gone {
                edit.remove();
                cx.data.effects.command(1, &[b"DEL", key]);
                return cx.data.notify(Event::DEL, key);
            }
            edit.set_expires(Some(at));
            let mut digits = itoa::Buffer::new();
            let at = digits.format(at).as_bytes();
            cx.data.effects.command(1, &[b"PEXPIREAT", key, at]);
            cx.data.notify(Event::EXPIRE, key);
        }
    }
}

/// Clears the key's expiry and returns whether it had one.
pub(super) fn remove_expiry(cx: &mut Context<'_>, request: &Request<'_>) -> bool {
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    let volatile = edit.entry().is_some_and(|entry| entry.expires().is_some());
    volatile && edit.set_expires(None)
}

fn mget(cx: &mut Context<'_>, request: &Request<'_>) {
    cx.reply.array(request.args.len() - 1);
    for (index, key) in request.args[1..].iter().enumerate() {
        let hash = if index == 0 { request.hash } else { cx.data.keyspace.hash(key) };
        match cx.data.read(hash, key).map(|entry| entry.view()) {
            Some(view) if view.kind() == Kind::String => {
                reply_string(&mut cx.reply, cx.splices, view);
            }
            _ => cx.reply.null(),
        }
    }
}

fn mset(cx: &mut Context<'_>, request: &Request<'_>) {
    if request.args.len().is_multiple_of(2) {
        return cx.reply.error("ERR wrong number of arguments for 'mset' command");
    }
    set_all(cx, request);
    cx.reply.ok();
}

fn msetnx(cx: &mut Context<'_>, request: &Request<'_>) {
    if request.args.len().is_multiple_of(2) {
        return cx.reply.error("ERR wrong number of arguments for 'msetnx' command");
    }
    for key in request.args[1..].iter().step_by(2) {
        let hash = cx.data.keyspace.hash(key);
        if cx.data.peek(hash, key).is_some() {
            return cx.reply.integer(0);
        }
    }
    set_all(cx, request);
    cx.reply.integer(1);
}

fn msetex(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let count = parse_i64(request.arg(1)).filter(|count| (1..=i64::from(i32::MAX)).contains(count));
    let end = 2 + 2 * count.ok_or("ERR invalid numkeys value or out of range")? as usize;
    let options = Options::parse(request.args.get(end..).ok_or(text::SYNTAX)?, ForCommand::Msetex)?;
    let invalid = "ERR invalid expire time in 'msetex' command";
    let at = options.time.as_ref().map(|time| time.at(cx.data.now, invalid)).transpose()?;
    if options.only_new || options.only_old {
        for key in request.args[2..end].iter().step_by(2) {
            if cx.data.peek(cx.data.keyspace.hash(key), key).is_some() != options.only_old {
                cx.reply.integer(0);
                return Ok(());
            }
        }
    }
    for index in (2..end).step_by(2) {
        let (key, value) = (request.arg(index), new_string(request, index + 1));
        let mut edit = cx.data.edit(cx.data.keyspace.hash(key), key);
        if options.keep {
            edit.put_keeping_expiry(value);
        } else {
            edit.put(value, at);
        }
        let new = edit.has_added();
        effect_of_set(cx, key, request.arg(index + 1), at, options.keep);
        cx.data.notify_write(Event::SET, key, new);
        if at.is_some() {
            cx.data.notify(Event::EXPIRE, key);
        }
    }
    cx.reply.integer(1);
    Ok(())
}

fn set_all(cx: &mut Context<'_>, request: &Request<'_>) {
    for index in (1..request.args.len()).step_by(2) {
        let key = request.arg(index);
        let hash = if index == 1 { request.hash } else { cx.data.keyspace.hash(key) };
        let mut edit = cx.data.edit(hash, key);
        edit.put(new_string(request, index + 1), None);
        let new = edit.has_added();
        cx.data.notify_write(Event::SET, key, new);
    }
    cx.data.effects.verbatim((request.args.len() / 2) as u64);
}
