//! XGROUP.

use super::arguments::{self, ErrorReply};
use super::{Outcome, change, change_group, find, key_at, make};
use crate::command::args::is;
use crate::command::{Context, Data, Expired, Request};
use crate::events::Event;
use crate::stream::{Group, Log};

pub(super) const HELP: &[&str] = &[
    "XGROUP <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CREATE <key> <groupname> <id|$> [MKSTREAM] [ENTRIESREAD <count>]",
    "    Create a group that reads entries after the ID. MKSTREAM creates a missing stream.",
    "CREATECONSUMER <key> <groupname> <consumer>",
    "    Add a consumer to a group.",
    "DELCONSUMER <key> <groupname> <consumer>",
    "    Remove a consumer and its pending entries from a group.",
    "DESTROY <key> <groupname>",
    "    Delete a group.",
    "SETID <key> <groupname> <id|$> [ENTRIESREAD <count>]",
    "    Set the last delivered ID of a group.",
    "HELP",
    "    Print this help.",
];

const NO_STREAM: &str = "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE \
    you may want to use the MKSTREAM option to create an empty stream automatically.";

/// Parses MKSTREAM and ENTRIESREAD.
fn options(args: &[&[u8]], may_make: bool) -> Result<(bool, Option<u64>), ErrorReply> {
    let (mut makes, mut read, mut rest) = (false, -1, &args[5..]);
    while let Some(word) = rest.split_off_first() {
        if may_make && is(word, "mkstream") {
            makes = true;
            continue;
        }
        let value = rest.split_off_first().filter(|_| is(word, "entriesread"));
        read = arguments::integer(value.ok_or_else(|| ErrorReply::subcommand(args))?)?;
        if read < -1 {
            return Err("ERR value for ENTRIESREAD must be positive or -1".into());
        }
    }
    if args.len() > 8 {
        Err(ErrorReply::subcommand(args))
    } else {
        Ok((makes, read.try_into().ok()))
    }
}

/// Looks up the request's group and its stream's entries.
fn named<'d>(
    data: &'d mut Data<'_>,
    request: &Request<'_>,
) -> Result<(&'d Group, &'d Log), ErrorReply> {
    let (key, name) = (key_at(request, 2), request.arg(3));
    let stream = find(data, key)?.ok_or(NO_STREAM)?;
    Ok((stream.groups().get(name).ok_or_else(|| ErrorReply::no_group(key.1, name))?, &stream.log))
}

/// Edits the request's group and propagates the request unchanged.
fn edit<R>(
    data: &mut Data<'_>,
    request: &Request<'_>,
    event: Event,
    edit: impl FnOnce(&mut Group) -> R,
) -> R {
    propagate_and_notify(data, request, event);
    change_group(data, key_at(request, 2), request.arg(3), |group, _, _| edit(group))
}

fn propagate_and_notify(data: &mut Data<'_>, request: &Request<'_>, event: Event) {
    data.effects.verbatim(1);
    data.notify(event, request.arg(2));
}

/// Propagates CREATE or SETID, and returns its ENTRIESREAD, which is at most the entries `added`.
/// A replica takes the primary's counter as it is, because XSETID can leave that higher.
fn propagate_counter(
    data: &mut Data<'_>,
    request: &Request<'_>,
    read: Option<u64>,
    added: u64,
) -> Option<u64> {
    if read <= Some(added) || data.expired == Expired::Ignore {
        data.effects.verbatim(1);
        return read;
    }
    let (mut args, text) = (request.args.to_vec(), added.to_string());
    if let Some(option) = args.iter().rposition(|word| is(word, "entriesread")) {
        args[option + 1] = text.as_bytes();
    }
    data.effects.command(1, &args);
    Some(added)
}

pub(super) fn create(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (data, key, name) = (&mut cx.data, key_at(request, 2), request.arg(3));
    let (makes, read) = options(request.args, true)?;
    let stream = find(data, key)?;
    let last_id = match request.arg(4) {
        _ if stream.is_none() && !makes => return Err(NO_STREAM.into()),
        b"$" => stream.map(|stream| stream.log.last_id).unwrap_or_default(),
        word => arguments::id(word)?,
    };
    let added = stream.map_or(0, |stream| stream.log.added);
    match stream.map(|stream| stream.groups().get(name)) {
        Some(Some(_)) => return Err("BUSYGROUP Consumer Group name already exists".into()),
        Some(None) => {}
        None => make(data, key),
    }
    let read = propagate_counter(data, request, read, added);
    change(data, key, |stream, _| stream.insert_group(name.into(), Group::new(last_id, read)));
    data.notify(Event::XGROUP_CREATE, key.1);
    cx.reply.ok();
    Ok(())
}

pub(super) fn set_id(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (_, read) = options(request.args, false)?;
    let (_, log) = named(&mut cx.data, request)?;
    let id =
        if request.arg(4) == b"$" { log.last_id } else { arguments::bound(request.arg(4), 0)? };
    let (added, key) = (log.added, key_at(request, 2));
    let read = propagate_counter(&mut cx.data, request, read, added);
    cx.data.notify(Event::XGROUP_SETID, key.1);
    change_group(&mut cx.data, key, request.arg(3), |group, _, _| {
        (group.last_id, group.read) = (id, read.into());
    });
    cx.reply.ok();
    Ok(())
}

pub(super) fn destroy(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (data, key, name) = (&mut cx.data, key_at(request, 2), request.arg(3));
    let there = find(data, key)?.ok_or(NO_STREAM)?.groups().get(name).is_some();
    if there {
        change(data, key, |stream, _| stream.remove_group(name));
        propagate_and_notify(data, request, Event::XGROUP_DESTROY);
    }
    cx.reply.integer(there.into());
    Ok(())
}

/// CREATECONSUMER.
pub(super) fn create_consumer(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (name, now) = (request.arg(4), cx.data.now);
    let new = named(&mut cx.data, request)?.0.consumers().get(name).is_none();
    if new {
        edit(&mut cx.data, request, Event::XGROUP_CREATECONSUMER, |group| {
            group.touch_consumer(name, now)
        });
    }
    cx.reply.integer(new.into());
    Ok(())
}

/// DELCONSUMER.
pub(super) fn delete_consumer(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (data, name, mut pending) = (&mut cx.data, request.arg(4), None);
    if named(data, request)?.0.consumers().get(name).is_some() {
        pending = edit(data, request, Event::XGROUP_DELCONSUMER, |of| of.remove_consumer(name));
    }
    cx.reply.integer(pending.unwrap_or(0) as i64);
    Ok(())
}
