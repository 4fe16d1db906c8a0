//! Commands on sorted sets.

mod add;
mod algebra;
mod bounds;
mod overlap;
mod pop;
mod random;
mod range;
mod read;
mod remove;
mod source;

pub(super) use add::zadd;
pub(super) use algebra::HANDLERS as ALGEBRA;
pub(super) use overlap::{Combination, result_len};
pub(super) use range::range_len;
pub(super) use remove::removed_len;
pub(super) use source::{Propagation, store};

use super::args::text;
use super::{Context, Data, Handler, Request, finish};
use crate::pack::Element;
use crate::table::Hash;
use crate::zset::{Limits, ZsetEditor, ZsetRef};
use bounds::By;
use pop::End;
use remove::remove_range;
use wire::command::CommandId;
use wire::reply::{Protocol, Reply};

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Bzmpop, |cx, request| finish(pop::bzmpop(cx, request), cx)),
    (CommandId::Bzpopmax, |cx, request| finish(pop::pop_or_wait(cx, request, End::Max), cx)),
    (CommandId::Bzpopmin, |cx, request| finish(pop::pop_or_wait(cx, request, End::Min), cx)),
    (CommandId::Zadd, |cx, request| finish(zadd(cx, request, false), cx)),
    (CommandId::Zcard, read::zcard),
    (CommandId::Zcount, |cx, request| finish(read::count(cx, request, By::Score), cx)),
    (CommandId::Zincrby, |cx, request| finish(add::zincrby(cx, request), cx)),
    (CommandId::Zlexcount, |cx, request| finish(read::count(cx, request, By::Lex), cx)),
    (CommandId::Zmpop, |cx, request| finish(pop::zmpop(cx, request), cx)),
    (CommandId::Zmscore, |cx, request| finish(read::zmscore(cx, request), cx)),
    (CommandId::Zpopmax, |cx, request| finish(pop::pop(cx, request, End::Max), cx)),
    (CommandId::Zpopmin, |cx, request| finish(pop::pop(cx, request, End::Min), cx)),
    (CommandId::Zrandmember, random::zrandmember),
    (CommandId::Zrange, |cx, request| range::run(cx, request, CommandId::Zrange)),
    (CommandId::Zrangebylex, |cx, request| range::run(cx, request, CommandId::Zrangebylex)),
    (CommandId::Zrangebyscore, |cx, request| range::run(cx, request, CommandId::Zrangebyscore)),
    (CommandId::Zrangestore, |cx, request| finish(range::zrangestore(cx, request), cx)),
    (CommandId::Zrank, |cx, request| finish(read::rank(cx, request, false), cx)),
    (CommandId::Zrem, remove::zrem),
    (CommandId::Zremrangebylex, |cx, request| finish(remove_range(cx, request, By::Lex), cx)),
    (CommandId::Zremrangebyrank, |cx, request| finish(remove_range(cx, request, By::Rank), cx)),
    (CommandId::Zremrangebyscore, |cx, request| finish(remove_range(cx, request, By::Score), cx)),
    (CommandId::Zrevrange, |cx, request| range::run(cx, request, CommandId::Zrevrange)),
    (CommandId::Zrevrangebylex, |cx, request| range::run(cx, request, CommandId::Zrevrangebylex)),
    (CommandId::Zrevrangebyscore, |cx, request| {
        range::run(cx, request, CommandId::Zrevrangebyscore)
    }),
    (CommandId::Zrevrank, |cx, request| finish(read::rank(cx, request, true), cx)),
    (CommandId::Zscan, random::zscan),
    (CommandId::Zscore, read::zscore),
];

/// The sum of two infinities.
const NOT_A_NUMBER: &str = "ERR resulting score is not a number (NaN)";

/// The text of an error reply.
type ErrorText = &'static str;

impl Data<'_> {
    /// The sorted set of the request's first key for reading; one that is not there is `None`.
    pub(super) fn sorted(
        &mut self,
        request: &Request<'_>,
    ) -> Result<Option<ZsetRef<'_>>, ErrorText> {
        match self.read(request.hash, request.arg(1)) {
            None => Ok(None),
            Some(entry) => ZsetRef::of(entry.view()).map(Some).ok_or(text::WRONG_TYPE),
        }
    }

    /// The sorted set of a key for changing.
    fn change<'s, 'k>(
        &'s mut self,
        hash: Hash,
        key: &'k [u8],
    ) -> Result<ZsetEditor<'s, 'k>, ErrorText> {
        let hasher = self.keyspace.hasher();
        let limits = Limits::from(self.thresholds);
        let change = ZsetEditor::new(self.edit(hash, key), limits, hasher);
        if change.is_wrong_type() { Err(text::WRONG_TYPE) } else { Ok(change) }
    }
}

/// Writes members and optional scores: flat in RESP2, as pairs in RESP3.
struct Pairs {
    scores: bool,
}

impl Pairs {
    fn begin(&self, reply: &mut Reply<'_>, len: usize) {
        let flat = self.scores && reply.protocol() == Protocol::Resp2;
        reply.array(if flat { 2 * len } else { len });
    }

    fn add(&self, reply: &mut Reply<'_>, member: Element<'_>, score: f64) {
        if self.scores && reply.protocol() == Protocol::Resp3 {
            reply.array(2);
        }
        member.reply(reply);
        if self.scores {
            reply.double(score);
        }
    }
}
