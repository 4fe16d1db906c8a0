//! Reading a member, or counting them.

use super::super::args::{is, text};
use super::bounds::{By, RangeSpec};
use super::{Context, ErrorText, Request, finish};

pub(super) fn zcard(cx: &mut Context<'_>, request: &Request<'_>) {
    let result = cx.data.sorted(request).map(|zset| zset.map_or(0, |zset| zset.len()));
    let result = result.map(|len| cx.reply.integer(len as i64));
    finish(result, cx);
}

pub(super) fn zscore(cx: &mut Context<'_>, request: &Request<'_>) {
    let score = cx.data.sorted(request).map(|zset| zset?.score(request.arg(2)));
    match score {
        Ok(Some(score)) => cx.reply.double(score),
        Ok(None) => cx.reply.null(),
        Err(error) => cx.reply.error(error),
    }
}

pub(super) fn zmscore(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), ErrorText> {
    let zset = cx.data.sorted(request)?;
    cx.reply.array(request.args.len() - 2);
    for member in &request.args[2..] {
        match zset.and_then(|zset| zset.score(member)) {
            Some(score) => cx.reply.double(score),
            None => cx.reply.null(),
        }
    }
    Ok(())
}

pub(super) fn rank(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    reverse: bool,
) -> Result<(), ErrorText> {
    let with_score = match &request.args[3..] {
        [] => false,
        [word] if is(word, "withscore") => true,
        _ => return Err(text::SYNTAX),
    };
    let found = cx.data.sorted(request)?.and_then(|zset| {
        let (rank, score) = zset.rank(request.arg(2))?;
        Some((if reverse { zset.len() - 1 - rank } else { rank }, score))
    });
    match (found, with_score) {
        (None, false) => cx.reply.null(),
        (None, true) => cx.reply.null_array(),
        (Some((rank, _)), false) => cx.reply.integer(rank as i64),
        (Some((rank, score)), true) => {
            cx.reply.array(2);
            cx.reply.integer(rank as i64);
            cx.reply.double(score);
        }
    }
    Ok(())
}

pub(super) fn count(cx: &mut Context<'_>, request: &Request<'_>, by: By) -> Result<(), ErrorText> {
    let ends = RangeSpec::parse(by, request.arg(2), request.arg(3))?;
    let count = cx.data.sorted(request)?.map_or(0, |zset| ends.ranks(zset, false).len());
    cx.reply.integer(count as i64);
    Ok(())
}
