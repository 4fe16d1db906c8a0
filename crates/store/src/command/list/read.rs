//! LLEN, LINDEX, LRANGE and LPOS.

use super::super::args::{is, text};
use super::{Context, Request, clip, reply_item};
use crate::list::{Items, ListRef};
use crate::pack::Needle;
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
    match list.rank(index).and_then(|rank| list.get(rank)) {
        Some(item) => reply_item(&mut cx.reply, cx.splices, item),
        None => cx.reply.null(),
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
            for item in list.items(range.start).take(range.len()) {
                reply_item(&mut cx.reply, cx.splices, item);
            }
        }
    }
}

/// The place of the first element with this text.
pub(super) fn find(mut items: Items<'_>, text: &[u8]) -> Option<usize> {
    let needle = Needle::new(text);
    items.position(|item| needle.matches(item.element()))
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
    fn run(&self, list: ListRef<'_>, needle: &[u8]) -> impl Iterator<Item = usize> {
        let back = self.rank < 0;
        let (len, needle) = (list.len(), Needle::new(needle));
        let items = match len.checked_sub(1) {
            Some(last) if back => list.items_back(last),
            _ => list.items(0),
        };
        let limit = |most: u64| match most {
            0 => usize::MAX,
            most => usize::try_from(most).unwrap_or(usize::MAX),
        };
        let passed = usize::try_from(self.rank.unsigned_abs() - 1).unwrap_or(usize::MAX);
        items
            .take(limit(self.most))
            .enumerate()
            .filter(move |(_, item)| needle.matches(item.element()))
            .map(move |(index, _)| if back { len - 1 - index } else { index })
            .skip(passed)
            .take(limit(self.count.unwrap_or(1)))
    }
}

pub(super) fn lpos(cx: &mut Context<'_>, request: &Request<'_>) {
    let search = match Search::parse(request.args.get(3..).unwrap_or_default()) {
        Ok(search) => search,
        Err(error) => return cx.reply.error(error),
    };
    let list =
        match cx.data.read(request.hash, request.arg(1)).map(|entry| ListRef::of(entry.view())) {
            None if search.count.is_some() => return cx.reply.raw(EMPTY_ARRAY),
            None => return cx.reply.null(),
            Some(None) => return cx.reply.error(text::WRONG_TYPE),
            Some(Some(list)) => list,
        };
    let mut found = search.run(list, request.arg(2));
    if search.count.is_none() {
        match found.next() {
            Some(rank) => cx.reply.integer(rank as i64),
            None => cx.reply.null(),
        }
        return;
    }
    let ranks: Vec<usize> = found.collect();
    cx.reply.array(ranks.len());
    ranks.iter().for_each(|rank| cx.reply.integer(*rank as i64));
}
