//! ZADD and ZINCRBY.

use super::super::args::{is, text};
use super::{Context, ErrorText, NOT_A_NUMBER, Request};
use crate::events::Event;
use crate::zset::ZsetEditor;
use smallvec::SmallVec;
use wire::number::parse_f64;

/// The options of ZADD.
#[derive(Clone, Copy, Default)]
struct Options {
    /// NX.
    only_new: bool,
    /// XX.
    only_old: bool,
    /// GT.
    greater: bool,
    /// LT.
    less: bool,
    /// CH.
    changed: bool,
    /// INCR.
    increment: bool,
}

/// The outcome for one member.
enum Done {
    Added(f64),
    Changed(f64),
    /// It had this score before.
    Same(f64),
    /// An option forbids it.
    Refused,
}

impl Options {
    /// Parses the options and returns them with the number of arguments consumed.
    fn parse(words: &[&[u8]]) -> (Self, usize) {
        let mut options = Options::default();
        for (index, word) in words.iter().enumerate() {
            let option = match word {
                word if is(word, "nx") => &mut options.only_new,
                word if is(word, "xx") => &mut options.only_old,
                word if is(word, "gt") => &mut options.greater,
                word if is(word, "lt") => &mut options.less,
                word if is(word, "ch") => &mut options.changed,
                word if is(word, "incr") => &mut options.increment,
                _ => return (options, index),
            };
            *option = true;
        }
        (options, words.len())
    }

    fn check(self, words: usize) -> Result<(), ErrorText> {
        if words == 0 || !words.is_multiple_of(2) {
            return Err(text::SYNTAX);
        }
        if self.only_new && self.only_old {
            return Err("ERR XX and NX options at the same time are not compatible");
        }
        let bounds = [self.greater, self.less, self.only_new];
        if bounds.iter().filter(|bound| **bound).count() > 1 {
            return Err("ERR GT, LT, and/or NX options at the same time are not compatible");
        }
        if self.increment && words > 2 {
            return Err("ERR INCR option supports a single increment-element pair");
        }
        Ok(())
    }

    fn apply(
        self,
        zset: &mut ZsetEditor<'_, '_>,
        member: &[u8],
        score: f64,
    ) -> Result<Done, ErrorText> {
        let Some(old) = zset.score(member) else {
            if self.only_old {
                return Ok(Done::Refused);
            }
            zset.put(member, score);
            return Ok(Done::Added(score));
        };
        if self.only_new {
            return Ok(Done::Refused);
        }
        let new = if self.increment { old + score } else { score };
        if new.is_nan() {
            return Err(NOT_A_NUMBER);
        }
        if (self.greater && new <= old) || (self.less && new >= old) {
            return Ok(Done::Refused);
        }
        if new == old {
            return Ok(Done::Same(new));
        }
        zset.put(member, new);
        Ok(Done::Changed(new))
    }
}

/// If `rewritten`, the ZADD stands for another command, and is propagated instead of that command.
pub(in crate::command) fn zadd(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    rewritten: bool,
) -> Result<(), ErrorText> {
    let (options, count) = Options::parse(&request.args[2..]);
    add(cx, request, options, &request.args[2 + count..], rewritten)
}

pub(super) fn zincrby(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), ErrorText> {
    let options = Options { increment: true, ..Options::default() };
    add(cx, request, options, &request.args[2..], false)
}

fn add(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    options: Options,
    pairs: &[&[u8]],
    rewritten: bool,
) -> Result<(), ErrorText> {
    options.check(pairs.len())?;
    // All of them are read before anything changes.
    let mut scores = SmallVec::<f64, 8>::new();
    for pair in pairs.as_chunks::<2>().0 {
        scores.push(parse_f64(pair[0]).ok_or(text::NOT_FLOAT)?);
    }
    let elements =
        || pairs.as_chunks::<2>().0.iter().map(|pair| pair[1]).zip(scores.iter().copied());
    let mut zset = cx.data.change(request.hash, request.arg(1))?;
    let created = if !options.only_old && zset.create(elements()) { scores.len() } else { 0 };
    let (mut added, mut changed, mut last) = (created as u64, 0, None);
    for (member, score) in elements().skip(created) {
        last = match options.apply(&mut zset, member, score)? {
            Done::Added(score) => {
                added += 1;
                Some(score)
            }
            Done::Changed(score) => {
                changed += 1;
                Some(score)
            }
            Done::Same(score) => Some(score),
            Done::Refused => None,
        };
    }
    let new = zset.has_added();
    if added + changed > 0 {
        if rewritten {
            cx.data.effects.command(added + changed, request.args);
        } else {
            cx.data.effects.verbatim(added + changed);
        }
        let event = if options.increment { Event::ZINCR } else { Event::ZADD };
        cx.data.notify_write(event, request.arg(1), new);
    }
    match (options.increment, last) {
        (true, Some(score)) => cx.reply.double(score),
        (true, None) => cx.reply.null(),
        (false, _) => {
            cx.reply.integer((added + if options.changed { changed } else { 0 }) as i64);
        }
    }
    Ok(())
}
