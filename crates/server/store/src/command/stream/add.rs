//! XADD, XTRIM, XDEL and XSETID: what changes a stream's entries.

use super::trim::TrimOptions;
use super::{Key, Outcome, arguments, change, change_entries, find, idempotent, key_at, make};
use crate::command::args::{is, text};
use crate::command::{Context, Data, Request};
use crate::effects::Effects;
use crate::events::Event;
use crate::stream::{Id, NodeLimits, Stream};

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
struct Options<'a> {
    trim: TrimOptions,
    only_existing: bool,
    /// The producer, and its idempotent ID unless that is derived from the content.
    producer: Option<(&'a [u8], Option<&'a [u8]>)>,
    wanted: IdSpec,
    /// Which argument follows the options.
    end: usize,
}

impl<'a> Options<'a> {
    fn read(args: &[&'a [u8]], adds: bool, data: &Data<'_>) -> Result<Self, &'static str> {
        let mut options = Options { end: 2, ..Options::default() };
        while let [word, rest @ ..] = &args[options.end..] {
            if adds && *word == b"*" {
                break;
            }
            options.end += match (options.trim.read(args, options.end)?, rest) {
                (taken @ 1.., _) => taken,
                _ if !adds => return Err(text::SYNTAX),
                _ if is(word, "nomkstream") => {
                    options.only_existing = true;
                    1
                }
                (_, [name, ..]) if is(word, "idmpauto") => options.read_producer(name, None)?,
                (_, [name, iid, ..]) if is(word, "idmp") => {
                    options.read_producer(name, Some(iid))?
                }
                _ => {
                    options.wanted = IdSpec::read(word)?;
                    if options.producer.is_some() && !data.is_replicated() {
                        return Err(ONLY_AUTOMATIC);
                    }
                    break;
                }
            };
        }
        options.trim.finish(adds, data)?;
        Ok(options)
    }

    /// Reads IDMP or IDMPAUTO, and returns the number of its arguments.
    fn read_producer(
        &mut self,
        name: &'a [u8],
        iid: Option<&'a [u8]>,
    ) -> Result<usize, &'static str> {
        match (self.producer.replace((name, iid)), name, iid) {
            (Some(_), ..) => Err("ERR syntax error, IDMP/IDMPAUTO specified multiple times"),
            (_, b"", None) => Err("ERR syntax error, IDMPAUTO requires a non-empty producer ID"),
            (_, b"", _) => Err("ERR syntax error, IDMP requires a non-empty producer ID"),
            (_, _, Some(b"")) => Err("ERR syntax error, IDMP requires a non-empty idempotent ID"),
            _ => Ok(2 + usize::from(iid.is_some())),
        }
    }

    /// Propagates the request with an explicit ID and exact threshold, independent of time and node
    /// layout.
    fn propagate(
        &self,
        args: &[&[u8]],
        id: Option<&[u8]>,
        trimmed: &Stream,
        changes: u64,
        effects: &mut Effects,
    ) {
        let exact = effects.is_recording().then(|| self.trim.exact_threshold(trimmed));
        let Some(exact) = exact.filter(|exact| exact.is_some() || id.is_some()) else {
            return effects.verbatim(changes);
        };
        let mut args = args.to_vec();
        if let Some(id) = id {
            args[self.end] = id;
        }
        if let Some((at, threshold)) = &exact {
            (args[*at], args[at + 1]) = (b"=", threshold);
        }
        effects.command(changes, &args);
    }
}

const ONLY_AUTOMATIC: &str =
    "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs";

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
    let derived =
        matches!(options.producer, Some((_, None))).then(|| idempotent::content_id(words));
    let derived = derived.as_ref().map(|id| &id[..]);
    let names = options.producer.and_then(|(producer, iid)| Some([producer, iid.or(derived)?]));
    if let Some(names) = names.filter(|_| options.wanted == IdSpec::Any && last.is_some())
        && let Some(id) = duplicate(data, key, names)
    {
        cx.reply.bulk(&id.text());
        return Ok(());
    }
    let id = options.wanted.after(last.unwrap_or_default(), data.now)?;
    if words.iter().map(|word| word.len()).sum::<usize>() > LARGEST {
        return Err("ERR Elements are too large to be stored".into());
    }
    if last.is_none() {
        make(data, key);
    }
    let (limits, default) = (NodeLimits::of(data.thresholds), data.thresholds.stream_idmp);
    let (text, now) = (id.text(), data.now);
    let trimmed = change_entries(data, key, |stream, effects| {
        stream.log.push(id, words, limits);
        if let Some(names) = names {
            stream.idempotency_mut(default).insert(names, id);
            // A replica has no active expiry, so each ID makes room for itself.
            stream.expire_idempotent_ids(now, 2);
        }
        if options.trim.has_references() {
            let idmp = names.map(|[producer, iid]| [b"IDMP", producer, iid]);
            let idmp = idmp.as_ref().map_or(&[][..], |words| words);
            effects.command(1, &[&[b"XADD", key.1], idmp, &[&text], words].concat());
            return options.trim.trim(stream, key.1, effects);
        }
        let trimmed = options.trim.trim(stream, key.1, effects);
        let made = (options.wanted != IdSpec::Exactly(id)).then_some(&text[..]);
        options.propagate(request.args, made, stream, 1, effects);
        trimmed
    });
    data.notify(Event::XADD, key.1);
    if trimmed > 0 {
        data.notify(Event::XTRIM, key.1);
    }
    cx.reply.bulk(&text);
    Ok(())
}

/// Counts a duplicate and returns the first entry's ID, if the producer has added it before.
fn duplicate(data: &mut Data<'_>, key: Key<'_>, names: [&[u8]; 2]) -> Option<Id> {
    let (now, default, is_replicated) =
        (data.now, data.thresholds.stream_idmp, data.is_replicated());
    let stream = find(data, key).ok()??;
    let known = stream.idempotency().and_then(|idempotency| idempotency.get(names, now));
    // Redis propagates only a duplicate with `*`, which this node may have forgotten already.
    let id = known.or(is_replicated.then_some(stream.log.last_id))?;
    change(data, key, |stream, _| stream.idempotency_mut(default).duplicates += 1);
    Some(id)
}

pub(super) fn xtrim(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (data, key) = (&mut cx.data, key_at(request, 1));
    let options = Options::read(request.args, false, data)?;
    let excess = find(data, key)?.map_or(0, |stream| options.trim.excess(stream).len());
    if excess > 0 {
        change_entries(data, key, |stream, effects| {
            options.trim.trim(stream, key.1, effects);
            if !options.trim.has_references() {
                options.propagate(request.args, None, stream, excess as u64, effects);
            }
        });
        data.notify(Event::XTRIM, key.1);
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
            deleted = change_entries(data, key, |stream, _| {
                ids.iter().filter(|id| stream.log.delete(**id)).count()
            });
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
    let strict = !data.is_replicated();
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
