//! ZPOPMIN, ZPOPMAX, ZMPOP and their blocking variants.

use super::super::args::{MultiPop, is, text};
use super::super::{Block, timeout};
use super::{Context, Data, ErrorText, Pairs, Request};
use crate::events::Event;
use crate::value::Kind;
use crate::zset::ZsetEditor;
use wire::number::parse_i64;

/// Which end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum End {
    Min,
    Max,
}

impl End {
    fn parse(word: &[u8]) -> Option<End> {
        is(word, "min").then_some(End::Min).or(is(word, "max").then_some(End::Max))
    }

    /// The command that takes from this end.
    fn command(self) -> &'static [u8] {
        match self {
            End::Min => b"ZPOPMIN",
            End::Max => b"ZPOPMAX",
        }
    }

    /// Returns the event for a pop from this end.
    fn event(self) -> Event {
        match self {
            End::Min => Event::ZPOPMIN,
            End::Max => Event::ZPOPMAX,
        }
    }
}

impl Data<'_> {
    /// The sorted set of the first of several keys that has one, for changing, and the key's index.
    /// A key of another type before it is an error.
    fn change_first<'s, 'k>(
        &'s mut self,
        keys: &[&'k [u8]],
    ) -> Result<Option<(usize, ZsetEditor<'s, 'k>)>, ErrorText> {
        for (index, key) in keys.iter().enumerate() {
            let hash = self.keyspace.hash(key);
            // A key that is not there must not get a table made for it.
            if self.peek(hash, key).is_some() {
                return Ok(Some((index, self.change(hash, key)?)));
            }
        }
        Ok(None)
    }
}

pub(super) fn pop(cx: &mut Context<'_>, request: &Request<'_>, end: End) -> Result<(), ErrorText> {
    let count = match &request.args[2..] {
        [] => None,
        [word] => {
            let count = parse_i64(word).and_then(|count| usize::try_from(count).ok());
            Some(count.ok_or("ERR value is out of range, must be positive")?)
        }
        _ => return Err(text::SYNTAX),
    };
    let (data, reply) = (&mut cx.data, &mut cx.reply);
    let mut zset = data.change(request.hash, request.arg(1))?;
    let taken = count.unwrap_or(1).min(zset.len());
    // Without a count, the member and score are not nested in an array.
    if count.is_none() {
        reply.array(2 * taken);
        zset.pop(end == End::Max, taken, |member, score| {
            member.reply(reply);
            reply.double(score);
        });
    } else {
        let pairs = Pairs { scores: true };
        pairs.begin(reply, taken);
        zset.pop(end == End::Max, taken, |member, score| pairs.add(reply, member, score));
    }
    if taken > 0 {
        data.effects.verbatim(taken as u64);
        data.notify_removal(end.event(), request.hash, request.arg(1));
    }
    Ok(())
}

pub(super) fn zmpop(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), ErrorText> {
    pop_many(cx, &MultiPop::parse(&request.args[1..], End::parse)?).map(drop)
}

pub(super) fn bzmpop(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), ErrorText> {
    let millis = timeout::parse(request.arg(1), cx.data.now)?;
    let options = MultiPop::parse(&request.args[2..], End::parse)?;
    if !pop_many(cx, &options)? {
        *cx.block = Some(Block::new(3..3 + options.keys.len(), Kind::Zset, millis));
    }
    Ok(())
}

pub(super) fn pop_or_wait(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    end: End,
) -> Result<(), ErrorText> {
    let last = request.args.len() - 1;
    let millis = timeout::parse(request.arg(last), cx.data.now)?;
    let keys = &request.args[1..last];
    let (data, reply) = (&mut cx.data, &mut cx.reply);
    let Some((index, mut zset)) = data.change_first(keys)? else {
        reply.null_array();
        *cx.block = Some(Block::new(1..last, Kind::Zset, millis));
        return Ok(());
    };
    reply.array(3);
    reply.bulk(keys[index]);
    zset.pop(end == End::Max, 1, |member, score| {
        member.reply(reply);
        reply.double(score);
    });
    data.effects.command(1, &[end.command(), keys[index]]);
    data.notify_removal(end.event(), data.keyspace.hash(keys[index]), keys[index]);
    Ok(())
}

/// Pops from the first key that has any members; whether there was one.
fn pop_many(cx: &mut Context<'_>, options: &MultiPop<'_, End>) -> Result<bool, ErrorText> {
    let (data, reply) = (&mut cx.data, &mut cx.reply);
    let Some((index, mut zset)) = data.change_first(options.keys)? else {
        reply.null_array();
        return Ok(false);
    };
    let (key, count) = (options.keys[index], options.count.min(zset.len()));
    // The reply has the same shape in RESP2 and RESP3.
    reply.array(2);
    reply.bulk(key);
    reply.array(count);
    zset.pop(options.end == End::Max, count, |member, score| {
        reply.array(2);
        member.reply(reply);
        reply.double(score);
    });
    let mut digits = itoa::Buffer::new();
    let effect = [options.end.command(), key, digits.format(count).as_bytes()];
    data.effects.command(count as u64, &effect);
    data.notify_removal(options.end.event(), data.keyspace.hash(key), key);
    Ok(true)
}
