//! LLEN, LINDEX, LRANGE and LPOS.

use super::super::args::{is, text};
use super::{Context, Request, as_list, clip, reply_item};
use crate::list::{Item, ListRef, Side};
use crate::pack::Needle;
use smallvec::SmallVec;
use wire::number;
use wire::reply::EMPTY_ARRAY;

pub(super) fn llen(cx: &mut Context<'_>, request: &Request<'_>) {
    match cx.data.read(request.hash, request.arg(1)).map(|entry| ListRef::of(entry.view())) {
        None => cx.reply.integer(0),
        Some(Some(list)) => cx.reply.integer(list.len() as i64),
        Some(None) => cx.reply.error(text::WRONG_TYPE),
    }
}

pub(super) fn lindex(cx: &mut Context<'_>, request: &Request<'_>) {
    let list =
        match cx.data.read(request.hash, request.arg(1)).map(|entry| ListRef::of(entry.view())) {
            None => return cx.reply.null(),
            Some(Some(list)) => list,
            Some(None) => return cx.reply.error(text::WRONG_TYPE),
        };
    let Some(index) = number::parse_i64(request.arg(2)) else {
        return cx.reply.error(text::NOT_INTEGER);
    };
    let reply = |item: Item<'_>| reply_item(&mut cx.reply, cx.splices, item);
    if list.rank(index).and_then(|rank| list.with(rank, reply)).is_none() {
        cx.reply.null();
    }
}

pub(super) fn lrange(cx: &mut Context<'_>, request: &Request<'_>) {
    let bounds = (number::parse_i64(request.arg(2)), number::parse_i64(request.arg(3)));
    let (Some(start), Some(end)) = bounds else {
        return cx.reply.error(text::NOT_INTEGER);
    };
    match cx.data.read(request.hash, request.arg(1)).map(|entry| ListRef::of(entry.view())) {
        None => cx.reply.raw(EMPTY_ARRAY),
        Some(None) => cx.reply.error(text::WRONG_TYPE),
        Some(Some(list)) => {
            let range = clip(start, end, list.len());
            cx.reply.array(range.len());
            list.each(range, Side::Left, |item| reply_item(&mut cx.reply, cx.splices, item));
        }
    }
}

/// The place of the first element with this text.
pub(super) fn find(list: ListRef<'_>, text: &[u8]) -> Option<usize> {
    let needle = Needle::new(text);
    list.find(0..list.len(), Side::Left, |item| needle.matches(item.element()))
}

/// What LPOS looks for.
struct Search {
    /// The first match that counts, from 1 on; negative from the end.
    rank: i64,
    /// COUNT, where 0 means all; `None` replies with a single index.
    count: Option<u64>,
    /// How many elements to compare with at most; 0 for all of them.
    most: u64,
}

impl Search {
    fn parse(args: &[&[u8]]) -> Result<Self, &'static str> {
        let mut search = Search { rank: 1, count: None, most: 0 };
        for pair in args.chunks(2) {
            let &[name, value] = pair else { return Err(text::SYNTAX) };
            let number = number::parse_i64(value);
            let positive = number.and_then(|number| u64::try_from(number).ok());
            if is(name, "rank") {
                search.rank = match number.ok_or(text::NOT_INTEGER)? {
                    i64::MIN => return Err(text::OUT_OF_SYMMETRIC_RANGE),
                    0 => {
                        return Err(
                            "ERR RANK can't be zero: use 1 to start from the first match, \
                                    2 from the second ... or use negative to start from the end \
                                    of the list",
                        );
                    }
                    rank => rank,
                };
            } else if is(name, "count") {
                search.count = Some(positive.ok_or("ERR COUNT can't be negative")?);
            } else if is(name, "maxlen") {
                search.most = positive.ok_or("ERR MAXLEN can't be negative")?;
            } else {
                return Err(text::SYNTAX);
            }
        }
        Ok(search)
    }

    /// The ranks that are found, in the order of the search.
    fn run(&self, list: ListRef<'_>, needle: &[u8]) -> SmallVec<usize, 1> {
        let (len, needle, back) = (list.len(), Needle::new(needle), self.rank < 0);
        let limit = |most: u64| match most {
            0 => usize::MAX,
            most => usize::try_from(most).unwrap_or(usize::MAX),
        };
        let (compared, count) = (limit(self.most).min(len), limit(self.count.unwrap_or(1)));
        let (ranks, from) =
            if back { (len - compared..len, Side::Right) } else { (0..compared, Side::Left) };
        let (mut found, mut steps, mut matches) = (SmallVec::new(), 0, 0);
        list.find(ranks, from, |item| {
            if needle.matches(item.element()) {
                matches += 1;
                if matches >= self.rank.unsigned_abs() {
                    found.push(if back { len - 1 - steps } else { steps });
                }
            }
            steps += 1;
            found.len() == count
        });
        found
    }
}

pub(super) fn lpos(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let search = Search::parse(request.args.get(3..).unwrap_or_default())?;
    let list = as_list(cx.data.read(request.hash, request.arg(1)))?;
    let ranks = list.map(|list| search.run(list, request.arg(2))).unwrap_or_default();
    match (search.count, ranks.first()) {
        (None, Some(rank)) => cx.reply.integer(*rank as i64),
        (None, None) => cx.reply.null(),
        (Some(_), _) => {
            cx.reply.array(ranks.len());
            for rank in &ranks {
                cx.reply.integer(*rank as i64);
            }
        }
    }
    Ok(())
}
