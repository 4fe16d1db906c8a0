//! DUMP and RESTORE.

use super::args::{is, text};
use super::{Args, Context, Data, Handler, Request, finish};
use crate::effects::Effects;
use crate::events::Event;
use crate::hash::ExpiringRef;
use crate::rdb::lzf::Compressor;
use crate::rdb::payload::{self, PayloadError};
use crate::rdb::{Error, ErrorKind, Settings};
use crate::value::{NewEntryValue, View};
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
    finish(try_restore(&mut cx.data, request).map(|()| cx.reply.ok()), cx);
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

fn try_restore(data: &mut Data<'_>, request: &Request<'_>) -> Result<(), Vec<u8>> {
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
            format!("{BAD_FORMAT}: {kind}")
        }
        PayloadError::Format(_) => BAD_FORMAT.into(),
    })?;
    let expires = match (ttl, options.absolute) {
        (0, _) => None,
        (at, true) => Some(at),
        (ttl, false) => Some(data.now.saturating_add(ttl)),
    };
    // Only a primary expires keys.
    if expires.is_some_and(|at| data.has_passed(at)) {
        data.delete(hash, key);
        return Ok(());
    }
    // Decoding rejects empty collections.
    let (new, view) = value.as_new().zip(value.view()).ok_or(BAD_FORMAT)?;
    put(data, request, new, expires, &options);
    propagate(data.effects, request, view, expires.filter(|_| !options.absolute));
    Ok(())
}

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
}

/// Propagates RESTORE, with the absolute time `expires` instead of a relative TTL.
///
/// A replica that rejects the payload's version silently lacks the key, and each vendor rejects the
/// other's newer versions. So the payload is converted to the oldest version that holds the value.
fn propagate(effects: &mut Effects, request: &Request<'_>, value: View<'_>, expires: Option<u64>) {
    let convert = effects.is_recording() && !payload::is_portable(request.arg(3));
    if expires.is_none() && !convert {
        return effects.verbatim(1);
    }
    let hash = ExpiringRef::of(value).filter(|_| convert);
    let converted = convert.then(|| match hash {
        Some(hash) => payload::encode_without_expiries(hash).to_vec(),
        None => payload::encode(value, None).to_vec(),
    });
    let (mut args, mut digits) = (request.args.to_vec(), itoa::Buffer::new());
    if let Some(converted) = &converted {
        args[3] = converted;
    }
    if let Some(at) = expires {
        args[2] = digits.format(at).as_bytes();
        args.push(b"ABSTTL");
    }
    effects.command(1, &args);
    let Some(hash) = hash else { return };
    hash.each(|field, value| {
        let Some(at) = value.expires else { return };
        let (key, at) = (request.arg(1), digits.format(at).as_bytes());
        field.with(|field| effects.command(0, &[b"HPEXPIREAT", key, at, b"FIELDS", b"1", field]));
    });
}
