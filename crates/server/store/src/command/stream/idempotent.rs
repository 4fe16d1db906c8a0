//! XCFGSET, XIDMPRECORD and the idempotent IDs of XADD.

use super::arguments::{self, ErrorReply, NO_KEY};
use super::{Outcome, change, find, key_at};
use crate::command::args::{is, text};
use crate::command::{Context, Request};
use crate::stream::IdempotencyLimits;
use twox_hash::XxHash3_128;

/// The idempotent ID that IDMPAUTO derives from fields and values, whatever their order. It equals
/// Redis's, so that a retry is recognised after a migration.
pub(super) fn content_id(words: &[&[u8]]) -> [u8; 16] {
    let (mut sums, mut xors) = ([0u64; 2], [0u64; 2]);
    for pair in words.as_chunks::<2>().0 {
        let field_len = (pair[0].len() as u64).to_le_bytes();
        let digest = XxHash3_128::oneshot(&[pair[0], &field_len, pair[1]].concat());
        for (index, half) in [digest as u64, (digest >> 64) as u64].into_iter().enumerate() {
            sums[index] = sums[index].wrapping_add(half);
            xors[index] ^= half;
        }
    }
    let (low, high) = (sums[0] ^ xors[1].rotate_left(1), sums[1] ^ xors[0].rotate_left(1));
    (u128::from(high) << 64 | u128::from(low)).to_le_bytes()
}

pub(super) fn xcfgset(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (default, data, key) = (cx.data.thresholds.stream_idmp, &mut cx.data, key_at(request, 1));
    let stream = find(data, key)?.ok_or(NO_KEY)?;
    let old = stream.idempotency().map_or(default, |idempotency| idempotency.limits());
    let (mut duration, mut max_size, most) = (None, None, IdempotencyLimits::MAX);
    for option in request.args[2..].chunks(2) {
        match option {
            [name, word] if is(name, "idmp-duration") => {
                read_limit(&mut duration, word, "IDMP-DURATION", most.duration, "seconds")?;
            }
            [name, word] if is(name, "idmp-maxsize") => {
                read_limit(&mut max_size, word, "IDMP-MAXSIZE", most.max_size, "entries")?;
            }
            _ => return Err(text::SYNTAX.into()),
        }
    }
    duration.or(max_size).ok_or("ERR At least one parameter must be specified")?;
    let (duration, max_size) = (duration.unwrap_or(old.duration), max_size.unwrap_or(old.max_size));
    let limits = IdempotencyLimits { duration, max_size };
    if limits != old {
        change(data, key, |stream, effects| {
            let idempotency = stream.idempotency_mut(default);
            idempotency.set_limits(limits);
            idempotency.is_custom = limits != default;
            effects.verbatim(1);
        });
    }
    cx.reply.ok();
    Ok(())
}

fn read_limit(limit: &mut Option<u64>, word: &[u8], name: &str, most: u64, unit: &str) -> Outcome {
    let error = |text: String| ErrorReply(text.into_bytes().into());
    if limit.is_some() {
        return Err(error(format!("ERR {name} specified multiple times")));
    }
    *limit = u64::try_from(arguments::integer(word)?).ok().filter(|n| (1..=most).contains(n));
    limit.map(drop).ok_or_else(|| error(format!("ERR {name} must be between 1 and {most} {unit}")))
}

pub(super) fn xidmprecord(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (data, key, id) = (&mut cx.data, key_at(request, 1), arguments::id(request.arg(4))?);
    let names = match [request.arg(2), request.arg(3)] {
        [b"", _] => return Err("ERR producer ID must be non-empty".into()),
        [_, b""] => return Err("ERR idempotent ID must be non-empty".into()),
        names => names,
    };
    let (now, default, obeys) = (data.now, data.thresholds.stream_idmp, data.is_replicated());
    let stream = find(data, key)?.ok_or(NO_KEY)?;
    stream.log.get(id).ok_or("ERR No such message in stream")?;
    match stream.idempotency().and_then(|idempotency| idempotency.get(names, now)) {
        Some(known) if known == id => {}
        Some(_) if !obeys => {
            return Err(
                "ERR IID already exists for this producer with a different stream ID".into()
            );
        }
        _ => change(data, key, |stream, effects| {
            stream.idempotency_mut(default).insert(names, id);
            effects.verbatim(1);
        }),
    }
    cx.reply.ok();
    Ok(())
}
