//! Commands on sorted sets.

mod add;
mod algebra;
mod bounds;
mod pop;
mod random;
mod range;
mod read;
mod remove;
mod source;

pub(super) use add::zadd_rewritten;
pub(super) use source::{Propagation, store};

use super::args::text;
use super::{Context, Data, Handler, Request, finish};
use crate::pack::Element;
use crate::table::Hash;
use crate::zset::{Limits, ZsetEditor, ZsetRef};
use wire::command::CommandId;
use wire::reply::{Protocol, Reply};

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Bzmpop, pop::bzmpop),
    (CommandId::Bzpopmax, pop::bzpopmax),
    (CommandId::Bzpopmin, pop::bzpopmin),
    (CommandId::Zadd, add::zadd),
    (CommandId::Zcard, read::zcard),
    (CommandId::Zcount, read::zcount),
    (CommandId::Zdiff, algebra::zdiff),
    (CommandId::Zdiffstore, algebra::zdiffstore),
    (CommandId::Zincrby, add::zincrby),
    (CommandId::Zinter, algebra::zinter),
    (CommandId::Zintercard, algebra::zintercard),
    (CommandId::Zinterstore, algebra::zinterstore),
    (CommandId::Zlexcount, read::zlexcount),
    (CommandId::Zmpop, pop::zmpop),
    (CommandId::Zmscore, read::zmscore),
    (CommandId::Zpopmax, pop::zpopmax),
    (CommandId::Zpopmin, pop::zpopmin),
    (CommandId::Zrandmember, random::zrandmember),
    (CommandId::Zrange, range::zrange),
    (CommandId::Zrangebylex, range::zrangebylex),
    (CommandId::Zrangebyscore, range::zrangebyscore),
    (CommandId::Zrangestore, range::zrangestore),
    (CommandId::Zrank, read::zrank),
    (CommandId::Zrem, remove::zrem),
    (CommandId::Zremrangebylex, remove::zremrangebylex),
    (CommandId::Zremrangebyrank, remove::zremrangebyrank),
    (CommandId::Zremrangebyscore, remove::zremrangebyscore),
    (CommandId::Zrevrange, range::zrevrange),
    (CommandId::Zrevrangebylex, range::zrevrangebylex),
    (CommandId::Zrevrangebyscore, range::zrevrangebyscore),
    (CommandId::Zrevrank, read::zrevrank),
    (CommandId::Zscan, random::zscan),
    (CommandId::Zscore, read::zscore),
    (CommandId::Zunion, algebra::zunion),
    (CommandId::Zunionstore, algebra::zunionstore),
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
