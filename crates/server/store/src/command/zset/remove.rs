//! ZREM, and removing ranges.

use super::bounds::{By, RangeSpec};
use super::{Context, ErrorText, Request, finish};
use crate::events::Event;
use crate::zset::ZsetRef;
use wire::command::CommandId;

pub(super) fn zrem(cx: &mut Context<'_>, request: &Request<'_>) {
    let result = cx.data.change(request.hash, request.arg(1)).map(|mut zset| {
        let members = request.args[2..].iter();
        members.filter(|member| zset.remove(member)).count()
    });
    let result = result.map(|removed| report(cx, request, removed, Event::ZREM));
    finish(result, cx);
}

/// The number of members that a valid request for a range removes.
pub(in crate::command) fn removed_len(
    id: CommandId,
    request: &Request<'_>,
    sorted: ZsetRef<'_>,
) -> Option<usize> {
    let by = match id {
        CommandId::Zremrangebyrank => By::Rank,
        CommandId::Zremrangebyscore => By::Score,
        _ => By::Lex,
    };
    Some(RangeSpec::parse(by, request.arg(2), request.arg(3)).ok()?.ranks(sorted, false).len())
}

pub(super) fn remove_range(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    by: By,
) -> Result<(), ErrorText> {
    let ends = RangeSpec::parse(by, request.arg(2), request.arg(3))?;
    let mut zset = cx.data.change(request.hash, request.arg(1))?;
    let ranks = zset.sorted().map_or(0..0, |sorted| ends.ranks(sorted, false));
    let removed = ranks.len();
    zset.remove_range(ranks);
    let event = match by {
        By::Rank => Event::ZREMRANGEBYRANK,
        By::Score => Event::ZREMRANGEBYSCORE,
        By::Lex => Event::ZREMRANGEBYLEX,
    };
    report(cx, request, removed, event);
    Ok(())
}

fn report(cx: &mut Context<'_>, request: &Request<'_>, removed: usize, event: Event) {
    if removed > 0 {
        cx.data.effects.verbatim(removed as u64);
        cx.data.notify_removal(event, request.hash, request.arg(1));
    }
    cx.reply.integer(removed as i64);
}
