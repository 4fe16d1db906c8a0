//! XLEN, XRANGE, XREVRANGE, XREAD and XREADGROUP.

use super::arguments::{self, ErrorReply};
use super::delivery::{self, Delivery};
use super::{Key, Outcome, key_at, read, reply_each, reply_entry, reply_id_and_fields};
use crate::command::args::{is, text};
use crate::command::cost::SMALL_COUNT;
use crate::command::{Block, Context, Data, Request, WakeCondition, timeout};
use crate::stream::{Entry, Id, Log, Stream};
use smallvec::SmallVec;
use std::cell::Cell;
use std::ops::Range;
use wire::reply::{Protocol, Reply};

pub(super) fn xlen(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let stream = read(&mut cx.data, key_at(request, 1))?;
    cx.reply.integer(stream.map_or(0, |stream| stream.log.len() as i64));
    Ok(())
}

/// The first and the last ID of XRANGE or XREVRANGE, and the count.
fn range_options(request: &Request<'_>, reverse: bool) -> Result<(Id, Id, usize), ErrorReply> {
    let start = arguments::start(request.arg(2 + usize::from(reverse)))?;
    let end = arguments::end(request.arg(3 - usize::from(reverse)))?;
    let mut count = usize::MAX;
    for option in request.args[4..].chunks(2) {
        match option {
            [name, word] if is(name, "count") => count = arguments::count(word)?,
            _ => return Err(text::SYNTAX.into()),
        }
    }
    Ok((start, end, count))
}

/// About how many entries the reply to a valid request has. A small COUNT is returned as it is,
/// which saves the search for the ends of the range.
pub(in crate::command) fn range_len(
    request: &Request<'_>,
    reverse: bool,
    log: &Log,
) -> Option<usize> {
    let (start, end, count) = range_options(request, reverse).ok()?;
    let len = || log.rank(end).saturating_sub(log.rank(start)).min(count);
    Some(if count <= SMALL_COUNT { count } else { len() })
}

pub(super) fn range(cx: &mut Context<'_>, request: &Request<'_>, reverse: bool) -> Outcome {
    let (start, end, count) = range_options(request, reverse)?;
    let reply = &mut cx.reply;
    match read(&mut cx.data, key_at(request, 1))? {
        None => reply.array(0),
        Some(_) if count == 0 => reply.null_array(),
        Some(stream) if reverse => {
            let entries = stream.log.back_from(end).take_while(|entry| entry.id >= start);
            reply_each(reply, entries.take(count), reply_entry);
        }
        Some(stream) => {
            let entries = stream.log.from(start).take_while(|entry| entry.id <= end);
            reply_each(reply, entries.take(count), reply_entry);
        }
    }
    Ok(())
}

/// The options of XREAD or XREADGROUP.
#[derive(Default)]
struct XreadOptions<'a> {
    count: usize,
    budget: Budget,
    block: Option<u64>,
    /// The group and the consumer.
    member: Option<[&'a [u8]; 2]>,
    acknowledges: bool,
    /// CLAIM: first take the entries that have been pending for this many milliseconds.
    claim: Option<u64>,
    /// Which arguments are keys; as many IDs follow.
    keys: Range<usize>,
}

/// MAXCOUNT and MAXSIZE, which limit the reply for all streams together.
#[derive(Default)]
struct Budget {
    entries: Option<usize>,
    bytes: Option<usize>,
    /// Where the reply begins.
    start: usize,
    /// The entries so far, and the size of the reply after the last.
    used: Cell<usize>,
    size: Cell<usize>,
}

impl Budget {
    fn parse(word: &[u8], error: &'static str) -> Result<Option<usize>, ErrorReply> {
        let limit = usize::try_from(arguments::integer(word)?).ok().filter(|limit| *limit > 0);
        Ok(Some(limit.ok_or(error)?))
    }

    fn has_room(&self) -> bool {
        self.entries.is_none_or(|most| self.used.get() < most)
            && self.bytes.is_none_or(|most| self.size.get() < most)
    }

    /// Calls `write` for each item for which there is room, and returns their number.
    fn spend<T>(
        &self,
        reply: &mut Reply<'_>,
        items: impl Iterator<Item = T>,
        mut write: impl FnMut(&mut Reply<'_>, T),
    ) -> usize {
        let before = self.used.get();
        for item in items.take_while(|_| self.has_room()) {
            write(reply, item);
            self.used.set(self.used.get() + 1);
            self.size.set(reply.position() - self.start);
        }
        self.used.get() - before
    }
}

/// What `>` is read as: nothing is pending after it.
const NEW: Id = Id::MAX;

impl<'a> XreadOptions<'a> {
    fn read(args: &[&'a [u8]], grouped: bool, now: u64) -> Result<Self, ErrorReply> {
        let only_grouped = |option: &[u8]| {
            let why = b" option is only supported by XREADGROUP. You called XREAD instead.";
            if grouped { Ok(()) } else { Err(ErrorReply::of(&[b"ERR The ", option, why])) }
        };
        let mut options = XreadOptions { count: usize::MAX, acknowledges: true, ..Self::default() };
        let mut rest = &args[1..];
        loop {
            rest = match rest {
                [name, _, ..] if is(name, "streams") => break,
                [name, word, rest @ ..] if is(name, "count") => {
                    options.count = arguments::or_all(arguments::count(word)?);
                    rest
                }
                [name, word, rest @ ..] if is(name, "maxcount") => {
                    options.budget.entries = Budget::parse(word, BAD_MAXCOUNT)?;
                    rest
                }
                [name, word, rest @ ..] if is(name, "maxsize") => {
                    options.budget.bytes = Budget::parse(word, BAD_MAXSIZE)?;
                    rest
                }
                [name, word, rest @ ..] if is(name, "block") => {
                    options.block = Some(timeout::parse_millis(word, now)?);
                    rest
                }
                [name, group, consumer, rest @ ..] if is(name, "group") => {
                    only_grouped(b"GROUP")?;
                    options.member = Some([group, consumer]);
                    rest
                }
                [name, word, rest @ ..] if is(name, "claim") => {
                    only_grouped(b"CLAIM")?;
                    options.claim = Some(least_idle(word)?);
                    rest
                }
                [name, rest @ ..] if is(name, "noack") => {
                    only_grouped(b"NOACK")?;
                    options.acknowledges = false;
                    rest
                }
                _ => return Err(text::SYNTAX.into()),
            };
        }
        options.keys = args.len() + 1 - rest.len()..args.len() - rest.len() / 2;
        if rest.len().is_multiple_of(2) { Err(unbalanced(grouped)) } else { options.check(grouped) }
    }

    fn check(self, grouped: bool) -> Result<Self, ErrorReply> {
        if grouped && self.member.is_none() {
            Err("ERR Missing GROUP option for XREADGROUP".into())
        } else if self
            .budget
            .entries
            .is_some_and(|most| most < self.count && self.count < usize::MAX)
        {
            Err("ERR MAXCOUNT must be greater than or equal to COUNT".into())
        } else {
            Ok(self)
        }
    }

    /// After which ID a stream is to be read.
    fn after(&self, data: &mut Data<'_>, key: Key<'_>, word: &[u8]) -> Result<Id, ErrorReply> {
        let stream = read(data, key)?;
        if let Some([name, _]) = self.member
            && stream.is_none_or(|stream| stream.groups().get(name).is_none())
        {
            return Err(ErrorReply::no_key_or_group(
                key.1,
                name,
                b" in XREADGROUP with GROUP option",
            ));
        }
        match (word, self.member) {
            (b">", Some(_)) => Ok(NEW),
            (b">", None) => Err(ONLY_GROUPED.into()),
            (b"$" | b"+", Some(_)) => Err(not_grouped(word)),
            (b"+", None) => {
                Ok(stream.and_then(|stream| stream.log.last()?.id.previous()).unwrap_or(Id::MIN))
            }
            (b"$", None) => Ok(stream.map_or(Id::MIN, |stream| stream.log.last_id)),
            _ => Ok(arguments::id(word)?),
        }
    }
}

const BAD_MAXCOUNT: &str = "ERR MAXCOUNT must be a positive integer";
const BAD_MAXSIZE: &str = "ERR MAXSIZE must be a positive integer";
const ONLY_GROUPED: &str = "ERR The > ID can be specified only when calling XREADGROUP using the \
    GROUP <group> <consumer> option.";

fn not_grouped(id: &[u8]) -> ErrorReply {
    let why = b" ID is meaningless in the context of XREADGROUP: you want to read the history of \
        this consumer by specifying a proper ID, or use the > ID to get new messages. The ";
    ErrorReply::of(&[b"ERR The ", id, why, id, b" ID would just return an empty result set."])
}

fn unbalanced(grouped: bool) -> ErrorReply {
    let (name, sign) = if grouped { ("xreadgroup", '>') } else { ("xread", '$') };
    let text = format!(
        "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{sign}' must be \
         specified."
    );
    ErrorReply(text.into_bytes().into())
}

fn least_idle(word: &[u8]) -> Result<u64, &'static str> {
    let idle = arguments::integer(word);
    let idle = idle.map_err(|_| "ERR min-idle-time is not an integer or out of range")?;
    u64::try_from(idle).map_err(|_| "ERR min-idle-time must be a positive integer")
}

/// An XREAD or XREADGROUP whose reply may be long.
pub(in crate::command) struct LongReads<'r>(XreadOptions<'r>);

/// Returns `None` if the request is invalid, or if a small count or a limit makes the reply short.
pub(in crate::command) fn long_reads<'r>(
    request: &Request<'r>,
    grouped: bool,
    now: u64,
) -> Option<LongReads<'r>> {
    let mut options = XreadOptions::read(request.args, grouped, now).ok()?;
    options.count = options.count.min(options.budget.entries.unwrap_or(usize::MAX));
    (options.count > SMALL_COUNT && options.budget.bytes.is_none()).then_some(LongReads(options))
}

impl LongReads<'_> {
    /// Which arguments are keys.
    pub(in crate::command) fn keys(&self) -> Range<usize> {
        self.0.keys.clone()
    }

    /// Whether the delivered entries become pending.
    pub(in crate::command) fn acknowledges(&self) -> bool {
        self.0.acknowledges
    }

    /// About how many new entries the request reads from the stream of this argument.
    pub(in crate::command) fn len(
        &self,
        request: &Request<'_>,
        key_index: usize,
        stream: &Stream,
    ) -> Option<usize> {
        let after = match (request.arg(key_index + self.0.keys.len()), self.0.member) {
            (b">", Some([group, _])) => stream.groups().get(group)?.last_id,
            (id, None) => arguments::id(id).ok()?,
            _ => return None,
        };
        let len = stream.log.len().saturating_sub(stream.log.rank(after));
        // The rank is not exact, and a request without entries may have to block.
        stream.log.has_after(after).then_some(len.min(self.0.count))
    }
}

pub(super) fn xread(cx: &mut Context<'_>, request: &Request<'_>, grouped: bool) -> Outcome {
    let (data, reply) = (&mut cx.data, &mut cx.reply);
    let mut options = XreadOptions::read(request.args, grouped, data.now)?;
    options.budget.start = reply.position();
    let mut streams = SmallVec::<(Key<'_>, Id), 2>::new();
    for (name, word) in
        request.args[options.keys.clone()].iter().zip(&request.args[options.keys.end..])
    {
        let key = (data.keyspace.hash(name), *name);
        streams.push((key, options.after(data, key, word)?));
    }
    let (start, answered) = (reply.position(), read_streams(data, &streams, &options, reply)?);
    match (answered, reply.protocol()) {
        (0, _) => reply.null_array(),
        (_, Protocol::Resp2) => reply.insert(start, |reply| reply.array(answered)),
        (_, Protocol::Resp3) => reply.insert(start, |reply| reply.map(answered)),
    }
    if let Some(millis) = options.block.filter(|_| answered == 0) {
        let new = options.member.map(|[group, _]| match options.claim {
            Some(least_idle) => WakeCondition::Claimable(group.into(), least_idle),
            None => WakeCondition::NewTo(group.into()),
        });
        let wants =
            streams.iter().map(|(_, after)| new.clone().unwrap_or(WakeCondition::After(*after)));
        *cx.block = Some(Block { keys: options.keys, wants: wants.collect(), millis });
    }
    Ok(())
}

/// Replies for each stream that has entries, and returns their number.
fn read_streams(
    data: &mut Data<'_>,
    streams: &[(Key<'_>, Id)],
    options: &XreadOptions<'_>,
    reply: &mut Reply<'_>,
) -> Result<usize, ErrorReply> {
    let mut answered = 0;
    let mut begin = |reply: &mut Reply<'_>, key: Key<'_>| {
        answered += 1;
        if reply.protocol() == Protocol::Resp2 {
            reply.array(2);
        }
        reply.bulk(key.1);
        reply.position()
    };
    let end = |reply: &mut Reply<'_>, start, count| reply.insert(start, |reply| reply.array(count));
    for &(key, after) in streams {
        if !options.budget.has_room() {
            break;
        } else if let Some(member) = options.member {
            delivery::visit(data, key, member, |delivery| {
                if let Some(from) = after.next() {
                    let start = begin(reply, key);
                    let count = deliver_again(delivery, member[1], from, options, reply);
                    end(reply, start, count);
                } else if let Some(least_idle) = options.claim {
                    claim_and_deliver(delivery, least_idle, options, reply, |reply| {
                        begin(reply, key)
                    });
                } else if let Some(from) = next(delivery.log, delivery.group.last_id) {
                    let start = begin(reply, key);
                    let count = deliver(delivery, from, options.count, options, reply);
                    end(reply, start, count);
                }
            });
        } else if let Some(stream) = read(data, key)?
            && let Some(from) = next(&stream.log, after)
        {
            let (start, entries) = (begin(reply, key), stream.log.from(from).take(options.count));
            let count = options.budget.spend(reply, entries, reply_entry);
            end(reply, start, count);
        }
    }
    Ok(answered)
}

/// Where the entries after an ID begin, if there are any.
fn next(log: &Log, after: Id) -> Option<Id> {
    after.next().filter(|_| log.has_after(after))
}

/// Delivers up to `most` entries that are new to the group, and returns their number.
fn deliver(
    delivery: &mut Delivery<'_>,
    from: Id,
    most: usize,
    options: &XreadOptions<'_>,
    reply: &mut Reply<'_>,
) -> usize {
    let log = delivery.log;
    options.budget.spend(reply, log.from(from).take(most), |reply, entry| {
        delivery.group.advance(entry.id, log);
        if options.acknowledges {
            delivery.assign(entry.id, delivery.now, 1);
        }
        match options.claim {
            Some(_) => reply_claimed(reply, entry, [0, 0]),
            None => reply_entry(reply, entry),
        }
    })
}

/// Delivers entries that have been idle for long enough, then new ones. Calls `begin` first, unless
/// there are none.
fn claim_and_deliver(
    delivery: &mut Delivery<'_>,
    least_idle: u64,
    options: &XreadOptions<'_>,
    reply: &mut Reply<'_>,
    begin: impl FnOnce(&mut Reply<'_>) -> usize,
) {
    let (log, now) = (delivery.log, delivery.now);
    delivery.group.prepare_claims();
    let idle = delivery.group.claimable(log, least_idle, now).into_iter().flatten();
    let idle: Vec<_> = idle.take(options.count).map(|(id, entry)| (id, entry.clone())).collect();
    let from = next(log, delivery.group.last_id);
    if idle.is_empty() && from.is_none() {
        return;
    }
    let start = begin(reply);
    let entries = idle.iter().filter_map(|(id, old)| Some((log.get(*id)?, old)));
    let claimed = options.budget.spend(reply, entries, |reply, (entry, old)| {
        reply_claimed(reply, entry, [now.saturating_sub(old.delivered()), old.count]);
        delivery.assign(entry.id, now, old.next_count());
    });
    let most = options.count - claimed;
    let new = from.map_or(0, |from| deliver(delivery, from, most, options, reply));
    reply.insert(start, |reply| reply.array(claimed + new));
}

/// Writes an entry with its idle time and its previous delivery count.
fn reply_claimed(reply: &mut Reply<'_>, entry: Entry<'_>, numbers: [u64; 2]) {
    reply.array(4);
    reply_id_and_fields(reply, entry);
    for number in numbers {
        reply.integer(number as i64);
    }
}

/// Redelivers a consumer's pending entries; only the ID for deleted ones.
fn deliver_again(
    delivery: &mut Delivery<'_>,
    consumer: &[u8],
    from: Id,
    options: &XreadOptions<'_>,
    reply: &mut Reply<'_>,
) -> usize {
    let own = delivery.group.pending_of(consumer, from).take(options.count);
    let own: Vec<_> = own.map(|(id, pending)| (id, pending.clone())).collect();
    options.budget.spend(reply, own.into_iter(), |reply, (id, pending)| {
        if let Some(entry) = delivery.log.get(id) {
            reply_entry(reply, entry);
            delivery.repeat(id, &pending);
        } else {
            reply.array(2);
            reply.bulk(&id.text());
            reply.null_array();
        }
    })
}
