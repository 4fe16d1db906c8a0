//! ZRANGE, its variants and ZRANGESTORE.

use super::super::args::{is, text};
use super::super::cost::SMALL_COUNT;
use super::bounds::{By, RangeSpec};
use super::source::{Propagation, store};
use super::{Context, ErrorText, Pairs, Request, finish};
use crate::events::Event;
use crate::zset::ZsetRef;
use std::ops::Range;
use wire::command::CommandId;
use wire::number::parse_i64;

/// The LIMIT option.
#[derive(Clone, Copy)]
struct Limit {
    offset: i64,
    /// All of it if negative.
    count: i64,
}

/// The parsed arguments of a range command.
#[derive(Clone, Copy)]
struct RangeOptions<'a> {
    ends: RangeSpec<'a>,
    reverse: bool,
    limit: Limit,
    scores: bool,
}

/// The range type and direction implied by the command name; `None` for ZRANGE.
type Named = Option<(By, bool)>;

#[inline]
fn named(id: CommandId) -> Named {
    match id {
        CommandId::Zrangebylex => Some((By::Lex, false)),
        CommandId::Zrangebyscore => Some((By::Score, false)),
        CommandId::Zrevrange => Some((By::Rank, true)),
        CommandId::Zrevrangebylex => Some((By::Lex, true)),
        CommandId::Zrevrangebyscore => Some((By::Score, true)),
        _ => None,
    }
}

impl<'a> RangeOptions<'a> {
    /// Reads both ends and the options. `storing`: the result is not replied.
    fn parse(words: &'a [&'a [u8]], named: Named, storing: bool) -> Result<Self, ErrorText> {
        let (mut by, mut reverse) = named.unwrap_or((By::Rank, false));
        let mut limit = Limit { offset: 0, count: -1 };
        let (mut scores, mut ranks) = (false, named.is_none());
        let [from, to, options @ ..] = words else { return Err(text::SYNTAX) };
        let mut options = options.iter();
        while let Some(word) = options.next() {
            if is(word, "withscores") && !storing {
                scores = true;
            } else if is(word, "limit") && options.len() >= 2 {
                let mut number =
                    || options.next().and_then(|word| parse_i64(word)).ok_or(text::NOT_INTEGER);
                limit = Limit { offset: number()?, count: number()? };
            } else if is(word, "rev") && named.is_none() {
                reverse = true;
            } else if is(word, "bylex") && ranks {
                (by, ranks) = (By::Lex, false);
            } else if is(word, "byscore") && ranks {
                (by, ranks) = (By::Score, false);
            } else {
                return Err(text::SYNTAX);
            }
        }
        if limit.count != -1 && by == By::Rank {
            return Err("ERR syntax error, LIMIT is only supported in combination with either \
                        BYSCORE or BYLEX");
        }
        if scores && by == By::Lex {
            return Err("ERR syntax error, WITHSCORES not supported in combination with BYLEX");
        }
        let (min, max) = if reverse && by != By::Rank { (to, from) } else { (from, to) };
        let ends = RangeSpec::parse(by, min, max)?;
        Ok(RangeOptions { ends, reverse, limit, scores })
    }

    /// The ranks wanted.
    fn ranks(&self, sorted: ZsetRef<'_>) -> Range<usize> {
        let ranks = self.ends.ranks(sorted, self.reverse);
        if let RangeSpec::Ranks(..) = self.ends {
            return ranks;
        }
        // A negative offset selects nothing, a negative count everything.
        let offset = usize::try_from(self.limit.offset).unwrap_or(usize::MAX).min(ranks.len());
        let count = usize::try_from(self.limit.count).unwrap_or(usize::MAX);
        let count = count.min(ranks.len() - offset);
        if self.reverse {
            let end = ranks.end - offset;
            end - count..end
        } else {
            let start = ranks.start + offset;
            start..start + count
        }
    }
}

/// The number of members in the reply to a valid request. With LIMIT, a small count is returned as
/// it is, which saves the search for the ends of the range.
pub(in crate::command) fn range_len(
    id: CommandId,
    request: &Request<'_>,
    sorted: ZsetRef<'_>,
) -> Option<usize> {
    let is_stored = id == CommandId::Zrangestore;
    let words = &request.args[2 + usize::from(is_stored)..];
    let options = RangeOptions::parse(words, named(id), is_stored).ok()?;
    Some(match usize::try_from(options.limit.count) {
        Ok(count @ ..=SMALL_COUNT) => count,
        _ => options.ranks(sorted).len(),
    })
}

pub(super) fn run(cx: &mut Context<'_>, request: &Request<'_>, id: CommandId) {
    let options = RangeOptions::parse(&request.args[2..], named(id), false);
    let result = options.and_then(|options| reply(cx, request, &options));
    finish(result, cx);
}

fn reply(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    options: &RangeOptions<'_>,
) -> Result<(), ErrorText> {
    let Some(sorted) = cx.data.sorted(request)? else {
        cx.reply.array(0);
        return Ok(());
    };
    let ranks = options.ranks(sorted);
    let pairs = Pairs { scores: options.scores };
    pairs.begin(&mut cx.reply, ranks.len());
    sorted.range(ranks, options.reverse, |member, score| pairs.add(&mut cx.reply, member, score));
    Ok(())
}

pub(super) fn zrangestore(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), ErrorText> {
    let options = RangeOptions::parse(&request.args[3..], None, true)?;
    let (to, from) = (request.arg(1), request.arg(2));
    let hash = cx.data.keyspace.hash(from);
    let mut elements = Vec::new();
    if let Some(entry) = cx.data.read(hash, from) {
        let sorted = ZsetRef::of(entry.view()).ok_or(text::WRONG_TYPE)?;
        let ranks = options.ranks(sorted);
        elements.reserve(ranks.len());
        sorted.range(ranks, false, |member, score| elements.push((member.to_vec(), score)));
    }
    store(cx, to, elements, Event::ZRANGESTORE, Propagation::Verbatim);
    Ok(())
}
