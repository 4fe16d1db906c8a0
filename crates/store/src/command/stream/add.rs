//! XADD, XTRIM, XDEL and XSETID: what changes a stream's entries.

use super::{Outcome, arguments, change, change_log, find, key_at, make};
use crate::command::args::{is, text};
use crate::command::{Context, Data, Expired, Request};
use crate::events::Event;
use crate::stream::{Id, Log, NodeLimits, TrimStrategy};

/// The most bytes of an entry's fields and values.
const LARGEST: usize = 1 << 30;

/// The ID that XADD is given.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum IdSpec {
    /// `*`.
    #[default]
    Any,
    /// `ms-*`.
    Within(u64),
    Exactly(Id),
}

impl IdSpec {
    fn read(word: &[u8]) -> Result<Self, &'static str> {
        match word.strip_suffix(b"-*").filter(|ms| !ms.contains(&b'-')) {
            _ if word == b"*" => Ok(IdSpec::Any),
            Some(ms) => Ok(IdSpec::Within(arguments::id(ms)?.ms)),
            None => arguments::id(word).map(IdSpec::Exactly),
        }
    }

    /// The ID of an entry after `last`.
    fn after(self, last: Id, now: u64) -> Result<Id, &'static str> {
        let next = last.next();
        let next = next
            .ok_or("ERR The stream has exhausted the last possible ID, unable to add more items")?;
        match self {
            IdSpec::Any => Ok(next.max(Id { ms: now, seq: 0 })),
            IdSpec::Within(ms) if ms >= next.ms => Ok(next.max(Id { ms, seq: 0 })),
            IdSpec::Exactly(id) if id >= next => Ok(id),
            _ => Err(
                "ERR The ID specified in XADD is equal or smaller than the target stream top item",
            ),
        }
    }
}

/// The options of XADD or XTRIM.
#[derive(Default)]
struct Options {
    keep: Option<TrimStrategy>,
    /// Index of the `~` argument: trim only whole nodes, at most `limit` entries.
    roughly: Option<usize>,
    limit: Option<usize>,
    only_existing: bool,
    wanted: IdSpec,
    /// Which argument follows the options.
    end: usize,
}

impl Options {
    fn read(args: &[&[u8]], adds: bool, data: &Data<'_>) -> Result<Self, &'static str> {
        let mut options = Options { end: 2, ..Options::default() };
        while let [word, rest @ ..] = &args[options.end..] {
            if (is(word, "maxlen") || is(word, "minid")) && !rest.is_empty() {
                options.read_keep(is(word, "maxlen"), rest)?;
            } else if is(word, "limit") && !rest.is_empty() {
                let limit = usize::try_from(arguments::integer(rest[0])?);
                options.limit = Some(limit.map_err(|_| "ERR The LIMIT argument must be >= 0.")?);
                options.end += 2;
            } else if !adds {
                return Err(text::SYNTAX);
            } else if is(word, "nomkstream") {
                (options.only_existing, options.end) = (true, options.end + 1);
            } else {
                options.wanted = IdSpec::read(word)?;
                break;
            }
        }
        options.settle_limit(adds, data)?;
        Ok(options)
    }

    fn read_keep(&mut self, by_length: bool, rest: &[&[u8]]) -> Result<(), &'static str> {
        if self.keep.is_some() {
            return Err(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            );
        }
        let signs = usize::from(matches!(rest, [b"~" | b"=", _, ..]));
        self.roughly = (signs == 1 && rest[0] == b"~").then_some(self.end + 1);
        self.end += 2 + signs;
        self.keep = Some(if by_length {
            let count = usize::try_from(arguments::integer(rest[signs])?);
            TrimStrategy::MaxLen(count.map_err(|_| "ERR The MAXLEN argument must be >= 0.")?)
        } else {
            TrimStrategy::MinId(arguments::id(rest[signs])?)
        });
        Ok(())
    }

    fn settle_limit(&mut self, adds: bool, data: &Data<'_>) -> Result<(), &'static str> {
        if self.keep.is_none() && self.limit.is_some_and(|limit| limit > 0) {
            return Err(
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
            );
        }
        if self.keep.is_none() && !adds {
            return Err("ERR syntax error, XTRIM must be called with a trimming strategy");
        }
        self.limit = match (self.limit, data.thresholds.stream_entries) {
            // The primary propagates an exact threshold but leaves LIMIT in the command.
            _ if data.expired == Expired::Ignore => None,
            (Some(_), _) if self.roughly.is_none() => {
                return Err("ERR syntax error, LIMIT cannot be used without the special ~ option");
            }
            (Some(limit), _) => Some(arguments::or_all(limit)),
            (None, 0) => Some(10_000),
            (None, entries) => Some(100 * entries.min(10_000) as usize),
        };
        Ok(())
    }

    /// Returns the number of entries to trim.
    fn excess(&self, log: &Log) -> usize {
        match (self.keep, self.roughly) {
            (None, _) => 0,
            (Some(keep), None) => log.excess(keep),
            (Some(keep), Some(_)) => log.excess_in_nodes(keep, self.limit.unwrap_or(usize::MAX)),
        }
    }

    /// Trims and returns the number removed and, for `~`, the equivalent exact threshold.
    fn trim(&self, log: &mut Log) -> (usize, Option<TrimStrategy>) {
        let excess = self.excess(log);
        if excess > 0 {
            log.trim(excess);
        }
        let kept = self.roughly.and(self.keep).map(|keep| match keep {
            TrimStrategy::MaxLen(_) => TrimStrategy::MaxLen(log.len()),
            TrimStrategy::MinId(_) => {
                TrimStrategy::MinId(log.first().map_or(Id::MAX, |entry| entry.id))
            }
        });
        (excess, kept)
    }

    /// Propagates the request with an explicit ID and exact threshold, independent of time and node
    /// layout.
    fn propagate(
        &self,
        args: &[&[u8]],
        done: (Option<&[u8]>, Option<TrimStrategy>),
        changes: u64,
        data: &mut Data<'_>,
    ) {
        if !data.effects.is_recording() || matches!(done, (None, None)) {
            return data.effects.verbatim(changes);
        }
        let kept = done.1.map(|kept| match kept {
            TrimStrategy::MaxLen(count) => count.to_string().into_bytes(),
            TrimStrategy::MinId(id) => id.text().to_vec(),
        });
        let mut args = args.to_vec();
        if let Some(id) = done.0 {
            args[self.end] = id;
        }
        if let Some((at, kept)) = self.roughly.zip(kept.as_ref()) {
            (args[at], args[at + 1]) = (b"=", kept);
        }
        data.effects.command(changes, &args);
    }
}

pub(super) fn xadd(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (data, key) = (&mut cx.data, key_at(request, 1));
    let options = Options::read(request.args, true, data)?;
    let words = request.args.get(options.end + 1..).unwrap_or_default();
    if words.is_empty() || words.len() % 2 == 1 {
        return Err("ERR wrong number of arguments for 'xadd' command".into());
    }
    if options.wanted == IdSpec::Exactly(Id::MIN) {
        return Err("ERR The ID specified in XADD must be greater than 0-0".into());
    }
    let last = find(data, key)?.map(|stream| stream.log.last_id);
    if last.is_none() && options.only_existing {
        cx.reply.null();
        return Ok(());
    }
    let id = options.wanted.after(last.unwrap_or_default(), data.now)?;
    if words.iter().map(|word| word.len()).sum::<usize>() > LARGEST {
        return Err("ERR Elements are too large to be stored".into());
    }
    if last.is_none() {
        make(data, key);
    }
    let limits = NodeLimits::of(data.thresholds);
    let (trimmed, kept) = change_log(data, key, |log| {
        log.push(id, words, limits);
        options.trim(log)
    });
    data.notify(Event::XADD, key.1);
    if trimmed > 0 {
        data.notify(Event::XTRIM, key.1);
    }
    let text = id.text();
    let made = (options.wanted != IdSpec::Exactly(id)).then_some(&text[..]);
    options.propagate(request.args, (made, kept), 1, data);
    cx.reply.bulk(&text);
    Ok(())
}

pub(super) fn xtrim(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (data, key) = (&mut cx.data, key_at(request, 1));
    let options = Options::read(request.args, false, data)?;
    let excess = find(data, key)?.map_or(0, |stream| options.excess(&stream.log));
    if excess > 0 {
        let (_, kept) = change_log(data, key, |log| options.trim(log));
        data.notify(Event::XTRIM, key.1);
        options.propagate(request.args, (None, kept), excess as u64, data);
    }
    cx.reply.integer(excess as i64);
    Ok(())
}

pub(super) fn xdel(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (data, key) = (&mut cx.data, key_at(request, 1));
    let mut deleted = 0;
    if let Some(stream) = find(data, key)? {
        let ids = arguments::ids(&request.args[2..])?;
        if ids.iter().any(|id| stream.log.get(*id).is_some()) {
            deleted = change_log(data, key, |log| ids.iter().filter(|id| log.delete(**id)).count());
            data.notify(Event::XDEL, key.1);
            data.effects.verbatim(deleted as u64);
        }
    }
    cx.reply.integer(deleted as i64);
    Ok(())
}

pub(super) fn xsetid(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let smaller = |what: &str, than: &str| {
        let text = format!("ERR The {what} specified in XSETID is smaller than {than}");
        Err(arguments::ErrorReply(text.into_bytes().into()))
    };
    let (data, key) = (&mut cx.data, key_at(request, 1));
    let (id, mut added, mut deleted) = (arguments::id(request.arg(2))?, None, Id::MIN);
    for option in request.args[3..].chunks(2) {
        match option {
            [name, count] if is(name, "entriesadded") => {
                let count = u64::try_from(arguments::integer(count)?);
                added = Some(count.map_err(|_| "ERR entries_added must be positive")?);
            }
            [name, word] if is(name, "maxdeletedid") => deleted = arguments::id(word)?,
            _ => return Err(text::SYNTAX.into()),
        }
        if id < deleted {
            return smaller("ID", "the provided max_deleted_entry_id");
        }
    }
    // Primaries before Redis 7.2 allow more.
    let strict = data.expired != Expired::Ignore;
    let log = &find(data, key)?.ok_or(arguments::NO_KEY)?.log;
    if id < log.max_deleted && strict {
        return smaller("ID", "current max_deleted_entry_id");
    }
    if log.has_after(id) {
        return smaller("ID", "the target stream top item");
    }
    if added.is_some_and(|added| added < log.len() as u64) {
        return smaller("entries_added", "the target stream length");
    }
    change(data, key, |stream, effects| {
        (stream.log.last_id, stream.log.added) = (id, added.unwrap_or(stream.log.added));
        if deleted != Id::MIN {
            stream.log.max_deleted = deleted;
        }
        effects.verbatim(1);
    });
    data.notify(Event::XSETID, key.1);
    cx.reply.ok();
    Ok(())
}
