//! Commands that treat a string as an array of bits. Bit 0 is the highest bit of the first byte.

mod bitfield;
mod bitop;
mod search;

use super::args::text;
use super::{Context, Data, Handler, Request, finish};
use crate::events::Event;
use crate::string::{self, StringRef};
use crate::table::Edit;
use wire::command::CommandId;
use wire::number::parse_i64;

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Bitcount, |cx, request| finish(search::bitcount(cx, request), cx)),
    (CommandId::Bitfield, |cx, request| finish(bitfield::bitfield(cx, request, true), cx)),
    (CommandId::BitfieldRo, |cx, request| finish(bitfield::bitfield(cx, request, false), cx)),
    (CommandId::Bitop, |cx, request| finish(bitop::bitop(cx, request), cx)),
    (CommandId::Bitpos, |cx, request| finish(search::bitpos(cx, request), cx)),
    (CommandId::Getbit, |cx, request| finish(getbit(cx, request), cx)),
    (CommandId::Setbit, |cx, request| finish(setbit(cx, request), cx)),
];

fn getbit(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let offset = check_offset(&cx.data, parse_i64(request.arg(2)))?;
    let string = cx.data.read_string(request.hash, request.arg(1))?;
    cx.reply.integer(i64::from(string.is_some_and(|string| bit_at(&string, offset))));
    Ok(())
}

fn setbit(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let offset = check_offset(&cx.data, parse_i64(request.arg(2)))?;
    let bit = match request.arg(3) {
        b"0" => false,
        b"1" => true,
        _ => return Err("ERR bit is not an integer or out of range"),
    };
    let (at, mask) = ((offset / 8) as usize, 0x80 >> (offset % 8));
    let mut edit = cx.data.edit(request.hash, request.arg(1));
    let old = string_of(&edit)?.run_at(at).first().copied();
    let byte = old.unwrap_or(0) & !mask | if bit { mask } else { 0 };
    if old != Some(byte) {
        string::write(&mut edit, at, &[byte]);
        let new = edit.has_added();
        cx.data.effects.verbatim(1);
        cx.data.notify_write(Event::SETBIT, request.arg(1), new);
    }
    cx.reply.integer(i64::from(old.unwrap_or(0) & mask != 0));
    Ok(())
}

/// Returns the string of a key that is being edited; a missing one is empty.
#[inline]
fn string_of<'e>(edit: &'e Edit<'_, '_>) -> Result<StringRef<'e>, &'static str> {
    let Some(entry) = edit.entry() else { return Ok(StringRef::EMPTY) };
    StringRef::of(entry.view()).ok_or(text::WRONG_TYPE)
}

/// Accepts a bit offset that lies within the longest allowed string.
#[inline]
fn check_offset(data: &Data<'_>, offset: Option<i64>) -> Result<u64, &'static str> {
    let offset = offset.and_then(|offset| u64::try_from(offset).ok());
    let offset = offset.filter(|offset| offset / 8 < data.max_string_len() as u64);
    offset.ok_or("ERR bit offset is not an integer or out of range")
}

fn bit_at(string: &StringRef<'_>, offset: u64) -> bool {
    let [byte] = string.read((offset / 8) as usize);
    byte & 0x80 >> (offset % 8) != 0
}
