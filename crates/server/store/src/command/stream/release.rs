//! XNACK: releases pending entries, so that any consumer can claim them at once.

use super::arguments::{self, ErrorReply};
use super::{Outcome, change, key_at, pending};
use crate::command::args::{is, positive};
use crate::command::{Context, Expired, Request};
use crate::stream::Pending;

/// What happens to the delivery count.
#[derive(Clone, Copy)]
enum Count {
    /// SILENT.
    Decrement,
    /// FAIL.
    Keep,
    /// FATAL or RETRYCOUNT.
    Set(u64),
}

struct Options<'a> {
    count: Count,
    /// Entries that are not pending become so.
    force: bool,
    /// Even if they have been deleted. Only a slot migration sends this option.
    deleted: bool,
    ids: &'a [&'a [u8]],
}

impl<'a> Options<'a> {
    fn read(mode: &[u8], mut rest: &'a [&'a [u8]], rule: Expired) -> Result<Self, ErrorReply> {
        let count = match &mode.to_ascii_lowercase()[..] {
            b"silent" => Count::Decrement,
            b"fail" => Count::Keep,
            b"fatal" => Count::Set(Pending::MAX_COUNT),
            _ => return Err("ERR mode must be SILENT, FAIL, or FATAL".into()),
        };
        let mut options = Options { count, force: false, deleted: false, ids: &[] };
        while let Some(word) = rest.split_off_first() {
            if is(word, "force") {
                options.force = true;
                continue;
            } else if is(word, "deleted") && rule == Expired::Ignore {
                options.deleted = true;
                continue;
            }
            match rest.split_off_first() {
                Some(count) if is(word, "ids") => {
                    let count = positive(count);
                    let count = count.ok_or("ERR numids must be a positive integer")?;
                    let ids = rest.split_off(..count);
                    options.ids = ids.ok_or("ERR number of IDs doesn't match numids")?;
                }
                Some(count) if is(word, "retrycount") => {
                    let count = u64::try_from(arguments::integer(count)?);
                    let negative = "ERR Invalid RETRYCOUNT value, must be >= 0";
                    options.count = Count::Set(count.map_err(|_| negative)?);
                }
                _ => return Err(ErrorReply::of(&[b"ERR Unrecognized XNACK option '", word, b"'"])),
            }
        }
        if options.ids.is_empty() {
            return Err("ERR syntax error, expected IDS keyword".into());
        }
        Ok(options)
    }
}

pub(super) fn xnack(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    pending::group(&mut cx.data, request)?;
    let options = Options::read(request.arg(3), &request.args[4..], cx.data.expired)?;
    let (ids, default) = (arguments::ids(options.ids)?, cx.data.thresholds.stream_idmp);
    let released = change(&mut cx.data, key_at(request, 1), |stream, effects| {
        let released = stream.edit_group(request.arg(2), |group, log| {
            let released = ids.iter().filter(|id| {
                let old = match group.pending().get(id) {
                    Some(pending) => pending.count,
                    None if options.force && (options.deleted || log.get(**id).is_some()) => 0,
                    None => return false,
                };
                let count = match options.count {
                    Count::Decrement => old.saturating_sub(1),
                    Count::Keep => old,
                    Count::Set(count) => count,
                };
                group.release(**id, count);
                true
            });
            released.count() as u64
        });
        let released = released.unwrap_or(0);
        if released > 0 {
            // The RDB type that has released entries also has these limits.
            stream.idempotency_mut(default);
            effects.verbatim(released);
        }
        released
    });
    cx.reply.integer(released as i64);
    Ok(())
}
