//! DUMP and RESTORE.

use super::args::{is, text};
use super::{Args, Context, Data, Expired, Handler, Request};
use crate::events::Event;
use crate::rdb::lzf::Compressor;
use crate::rdb::payload::{self, PayloadError};
use crate::rdb::{Error, ErrorKind, Settings};
use crate::value::NewEntryValue;
use std::borrow::Cow;
use wire::command::CommandId;
use wire::number;

pub(super) const HANDLERS: &[(CommandId, Handler)] =
    &[(CommandId::Dump, dump), (CommandId::Restore, restore), (CommandId::RestoreAsking, restore)];

fn dump(cx: &mut Context<'_>, request: &Request<'_>) {
    let vendor = cx.data.thresholds.rdb.vendor;
    match cx.data.read_no_touch(request.hash, request.arg(1)) {
        None => cx.reply.null(),
        Some(entry) => {
            let payload = payload::encode_with_pauses(
                entry.view(),
                vendor,
                Some(&mut Compressor::new()),
                &mut || {},
            );
            cx.reply.bulk_header(payload.len());
            payload.pieces().for_each(|piece| cx.reply.raw(piece));
            cx.reply.bulk_trailer();
        }
    }
}

fn restore(cx: &mut Context<'_>, request: &Request<'_>) {
    match try_restore(&mut cx.data, request) {
        Ok(()) => cx.reply.ok(),
        Err(error) => cx.reply.error(&error),
    }
}

/// The options of RESTORE.
#[derive(Default)]
struct Options {
    replace: bool,
    absolute: bool,
    idle: Option<u64>,
    frequency: Option<u8>,
}

impl Options {
    fn read(words: &[&[u8]]) -> Result<Self, &'static str> {
        let mut options = Options::default();
        let mut args = Args::new(words);
        while let Some(word) = args.next() {
            if is(word, "replace") {
                options.replace = true;
            } else if is(word, "absttl") {
                options.absolute = true;
            } else if is(word, "idletime") && !args.is_empty() && options.frequency.is_none() {
                match u64::try_from(args.integer()) {
                    Ok(idle) => options.idle = Some(idle),
                    Err(_) => args.fail("ERR Invalid IDLETIME value, must be >= 0"),
                }
            } else if is(word, "freq") && !args.is_empty() && options.idle.is_none() {
                match u8::try_from(args.integer()) {
                    Ok(frequency) => options.frequency = Some(frequency),
                    Err(_) => args.fail("ERR Invalid FREQ value, must be >= 0 and <= 255"),
                }
            } else {
                args.fail(text::SYNTAX);
            }
        }
        args.finish()?;
        Ok(options)
    }
}

const BAD_FORMAT: &str = "ERR Bad data format";

fn try_restore(data: &mut Data<'_>, request: &Request<'_>) -> Result<(), Cow<'static, str>> {
    let options = Options::read(&request.args[4..])?;
    let (key, hash) = (request.arg(1), request.hash);
    if !options.replace && data.edit(hash, key).entry().is_some() {
        return Err("BUSYKEY Target key name already exists.".into());
    }
    let ttl = number::parse_i64(request.arg(2)).ok_or(text::NOT_INTEGER)?;
    let ttl = u64::try_from(ttl).map_err(|_| "ERR Invalid TTL value, must be >= 0")?;
    let settings = Settings::new(data.keyspace, data.thresholds);
    let value = payload::decode(request.arg(3), &settings).map_err(|error| match error {
        PayloadError::VersionOrChecksum => "ERR DUMP payload version or checksum are wrong".into(),
        PayloadError::Format(Error {
            kind: ErrorKind::UnsupportedType { type_name, .. }, ..
        }) => {
            let kind = ErrorKind::UnsupportedType { type_name, key: key.to_vec() };
            Cow::from(format!("{BAD_FORMAT}: {kind}"))
        }
        PayloadError::Format(_) => BAD_FORMAT.into(),
    })?;
    let expires = match (ttl, options.absolute) {
        (0, _) => None,
        (at, true) => Some(at),
        (ttl, false) => Some(data.now.saturating_add(ttl)),
    };
    // Only a primary expires keys.
    if expires.is_some_and(|at| at <= data.now) && data.expired == Expired::Delete {
        if data.clear(hash, key) {
            data.effects.command(1, &[b"DEL", key]);
            data.notify(Event::DEL, key);
        }
        return Ok(());
    }
    // Decoding rejects empty collections.
    let value = value.as_new().ok_or(BAD_FORMAT)?;
    put(data, request, value, expires, &options);
    Ok(())
}

/// Stores the value and propagates the command with an absolute TTL.
fn put(
    data: &mut Data<'_>,
    request: &Request<'_>,
    value: NewEntryValue<'_>,
    expires: Option<u64>,
    options: &Options,
) {
    let access = data.access.restored_bits(options.idle, options.frequency);
    let mut edit = data.keyspace.edit(data.db_slot, request.hash, request.arg(1));
    edit.put(value, expires);
    if let Some(entry) = edit.entry() {
        entry.set_access(access);
    }
    // An existing key is replaced, so the key always counts as new.
    data.notify_write(Event::RESTORE, request.arg(1), true);
    if options.absolute || expires.is_none() {
        return data.effects.verbatim(1);
    }
    let mut digits = itoa::Buffer::new();
    let mut args = request.args.to_vec();
    args[2] = digits.format(expires.unwrap_or(0)).as_bytes();
    args.push(b"ABSTTL");
    data.effects.command(1, &args);
}
