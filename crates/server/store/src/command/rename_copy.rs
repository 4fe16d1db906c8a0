//! RENAME, RENAMENX, MOVE and COPY.

use super::args::{is, text};
use super::{Args, Context, Data, Handler, Request, finish, is_expired};
use crate::events::Event;
use crate::keyspace::DbSlot;
use crate::table::Hash;
use crate::value::EntryCopy;
use wire::command::CommandId;

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Copy, |cx, request| reply_done(copy(&mut cx.data, request), cx)),
    (CommandId::Move, |cx, request| reply_done(move_to(&mut cx.data, request), cx)),
    (CommandId::Rename, |cx, request| {
        finish(rename(cx, request, false).map(|_| cx.reply.ok()), cx)
    }),
    (CommandId::Renamenx, |cx, request| reply_done(rename(cx, request, true), cx)),
];

fn reply_done(result: Result<bool, &'static str>, cx: &mut Context<'_>) {
    finish(result.map(|done| cx.reply.integer(i64::from(done))), cx);
}

/// Renames, unless the new name is taken and must not be.
fn rename(cx: &mut Context<'_>, request: &Request<'_>, taken: bool) -> Result<bool, &'static str> {
    let (from, to) = (request.arg(1), request.arg(2));
    let entry = cx.data.edit(request.hash, from).into_entry().ok_or("ERR no such key")?;
    if from == to {
        return Ok(!taken);
    }
    let copied = EntryCopy::of(entry);
    let hash = cx.data.keyspace.hash(to);
    // An expired destination key is deleted first, and the deletion is propagated.
    let exists = cx.data.edit(hash, to).entry().is_some();
    if taken && exists {
        return Ok(false);
    }
    let db_slot = cx.data.db_slot;
    cx.data.edit(request.hash, from).move_away();
    copied.put(cx.data.keyspace.edit(db_slot, hash, to));
    cx.data.effects.verbatim(1);
    // An existing destination is replaced, so the key always counts as new.
    cx.data.notify(Event::NEW, to);
    cx.data.notify(Event::RENAME_FROM, from);
    cx.data.notify(Event::RENAME_TO, to);
    Ok(true)
}

/// Returns the current slot in database `db`, or an error if `db` is out of range.
fn target_db_slot(data: &Data<'_>, db: i32) -> Result<DbSlot, &'static str> {
    let known = u32::try_from(db).ok().filter(|&db| db < data.keyspace.databases());
    known.map(|db| DbSlot::new(db, data.db_slot.slot())).ok_or(text::NO_DATABASE)
}

/// Whether a key exists, possibly in another database. If it has expired there, its deletion is
/// propagated between two SELECTs.
fn is_taken(data: &mut Data<'_>, db_slot: DbSlot, hash: Hash, key: &[u8]) -> bool {
    if db_slot.db() == data.db_slot.db() {
        return data.edit(hash, key).entry().is_some();
    }
    let Some(entry) = data.keyspace.get(db_slot, hash, key) else { return false };
    let due = is_expired(entry, data.now, data.expired);
    if due {
        super::note_expired(entry, db_slot, data.now, data.effects, data.counters);
        data.keyspace.edit(db_slot, hash, key).remove();
        let mut digits = itoa::Buffer::new();
        data.effects.command(0, &[b"SELECT", digits.format(db_slot.db()).as_bytes()]);
        data.effects.command(1, &[b"DEL", key]);
        data.effects.command(0, &[b"SELECT", digits.format(data.db_slot.db()).as_bytes()]);
    }
    !due
}

fn move_to(data: &mut Data<'_>, request: &Request<'_>) -> Result<bool, &'static str> {
    if data.keyspace.is_slotted() && data.keyspace.databases() == 1 {
        return Err("ERR MOVE is not allowed in cluster mode");
    }
    let mut args = Args::new(&request.args[2..]);
    let db = args.small_integer();
    args.finish()?;
    let target = target_db_slot(data, db)?;
    if target == data.db_slot {
        return Err(text::SAME_OBJECT);
    }
    let (hash, key) = (request.hash, request.arg(1));
    let Some(copied) = data.edit(hash, key).into_entry().map(EntryCopy::of) else {
        return Ok(false);
    };
    if is_taken(data, target, hash, key) {
        return Ok(false);
    }
    data.edit(hash, key).move_away();
    copied.put(data.keyspace.edit(target, hash, key));
    data.effects.verbatim(1);
    data.effects.notify(Event::NEW, target.db(), key);
    data.notify(Event::MOVE_FROM, key);
    data.effects.notify(Event::MOVE_TO, target.db(), key);
    Ok(true)
}

fn copy(data: &mut Data<'_>, request: &Request<'_>) -> Result<bool, &'static str> {
    let mut args = Args::new(&request.args[3..]);
    let mut target = data.db_slot;
    let mut replace = false;
    while let Some(word) = args.next() {
        if is(word, "replace") {
            replace = true;
        } else if is(word, "db") && !args.is_empty() {
            let db = args.small_integer();
            // An error in the number comes before what this makes of it.
            match target_db_slot(data, db) {
                Ok(db_slot) => target = db_slot,
                Err(error) => args.fail(error),
            }
        } else {
            args.fail(text::SYNTAX);
        }
    }
    args.finish()?;
    let (from, to) = (request.arg(1), request.arg(2));
    if target == data.db_slot && from == to {
        return Err(text::SAME_OBJECT);
    }
    let Some(copied) = data.read(request.hash, from).map(EntryCopy::of) else {
        return Ok(false);
    };
    let hash = data.keyspace.hash(to);
    if is_taken(data, target, hash, to) && !replace {
        return Ok(false);
    }
    copied.with_access(data.access.bits()).put(data.keyspace.edit(target, hash, to));
    data.effects.verbatim(1);
    data.effects.notify(Event::NEW, target.db(), to);
    data.effects.notify(Event::COPY_TO, target.db(), to);
    Ok(true)
}
