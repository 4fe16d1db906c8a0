//! XLEN, XRANGE, XREVRANGE, XREAD and XREADGROUP.

use super::arguments::{self, ErrorReply};
use super::delivery::{self, Delivery};
use super::{Key, Outcome, key_at, read, reply_each, reply_entry};
use crate::command::args::{is, text};
use crate::command::{Block, Context, Data, Request, WakeCondition, timeout};
use crate::stream::{Id, Log};
use smallvec::SmallVec;
use std::ops::Range;
use wire::reply::{Protocol, Reply};

pub(super) fn xlen(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let stream = read(&mut cx.data, key_at(request, 1))?;
    cx.reply.integer(stream.map_or(0, |stream| stream.log.len() as i64));
    Ok(())
}

pub(super) fn range(cx: &mut Context<'_>, request: &Request<'_>, reverse: bool) -> Outcome {
    let start = arguments::start(request.arg(2 + usize::from(reverse)))?;
    let end = arguments::end(request.arg(3 - usize::from(reverse)))?;
    let mut count = usize::MAX;
    for option in request.args[4..].chunks(2) {
        match option {
            [name, word] if is(name, "count") => count = arguments::count(word)?,
            _ => return Err(text::SYNTAX.into()),
        }
    }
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
struct XreadOptions<'a> {
    count: usize,
    block: Option<u64>,
    /// The group and the consumer.
    member: Option<[&'a [u8]; 2]>,
    acknowledges: bool,
    /// Which arguments are keys; as many IDs follow.
    keys: Range<usize>,
}

/// What `>` is read as: nothing is pending after it.
const NEW: Id = Id::MAX;

impl<'a> XreadOptions<'a> {
    fn read(args: &[&'a [u8]], grouped: bool, now: u64) -> Result<Self, ErrorReply> {
        let only_grouped = |option: &[u8]| {
            let why = b" option is only supported by XREADGROUP. You called XREAD instead.";
            if grouped { Ok(()) } else { Err(ErrorReply::of(&[b"ERR The ", option, why])) }
        };
        let mut options = XreadOptions {
            count: usize::MAX,
            block: None,
            member: None,
            acknowledges: true,
            keys: 0..0,
        };
        let mut rest = &args[1..];
        loop {
            rest = match rest {
                [name, _, ..] if is(name, "streams") => break,
                [name, word, rest @ ..] if is(name, "count") => {
                    options.count = arguments::or_all(arguments::count(word)?);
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
                [name, rest @ ..] if is(name, "noack") => {
                    only_grouped(b"NOACK")?;
                    options.acknowledges = false;
                    rest
                }
                _ => return Err(text::SYNTAX.into()),
            };
        }
        if rest.len().is_multiple_of(2) {
            let (name, sign) = if grouped { ("xreadgroup", '>') } else { ("xread", '$') };
            let text = format!(
                "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{sign}' \
                 must be specified."
            );
            return Err(ErrorReply(text.into_bytes().into()));
        }
        if grouped && options.member.is_none() {
            return Err("ERR Missing GROUP option for XREADGROUP".into());
        }
        options.keys = args.len() + 1 - rest.len()..args.len() - rest.len() / 2;
        Ok(options)
    }

    /// After which ID a stream is to be read.
    fn after(&self, data: &mut Data<'_>, key: Key<'_>, word: &[u8]) -> Result<Id, ErrorReply> {
        let stream = read(data, key)?;
        if let Some([name, _]) = self.member
            && stream.is_none_or(|stream| stream.groups.get(name).is_none())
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
            (b"$", Some(_)) => Err(NOT_GROUPED.into()),
            (b"$", None) => Ok(stream.map_or(Id::MIN, |stream| stream.log.last_id)),
            _ => Ok(arguments::id(word)?),
        }
    }
}

const ONLY_GROUPED: &str = "ERR The > ID can be specified only when calling XREADGROUP using the \
    GROUP <group> <consumer> option.";
const NOT_GROUPED: &str = "ERR The $ ID is meaningless in the context of XREADGROUP: you want to \
    read the history of this consumer by specifying a proper ID, or use the > ID to get new \
    messages. The $ ID would just return an empty result set.";

pub(super) fn xread(cx: &mut Context<'_>, request: &Request<'_>, grouped: bool) -> Outcome {
    let (data, reply) = (&mut cx.data, &mut cx.reply);
    let options = XreadOptions::read(request.args, grouped, data.now)?;
    let mut streams = SmallVec::<[(Key<'_>, Id); 2]>::new();
    for (name, word) in
        request.args[options.keys.clone()].iter().zip(&request.args[options.keys.end..])
    {
        let key = (data.keyspace.hash(name), *name);
        streams.push((key, options.after(data, key, word)?));
    }
    let (start, mut answered) = (reply.position(), 0);
    let mut begin = |reply: &mut Reply<'_>, key: Key<'_>| {
        answered += 1;
        if reply.protocol() == Protocol::Resp2 {
            reply.array(2);
        }
        reply.bulk(key.1);
    };
    for &(key, after) in &streams {
        if let Some(member) = options.member {
            delivery::visit(data, key, member, |delivery| {
                if let Some(from) = after.next() {
                    begin(reply, key);
                    deliver_again(delivery, (member[1], from), options.count, reply);
                } else if let Some(from) = next(delivery.log, delivery.group.last_id) {
                    begin(reply, key);
                    deliver(delivery, from, &options, reply);
                }
            });
        } else if let Some(stream) = read(data, key)?
            && let Some(from) = next(&stream.log, after)
        {
            begin(reply, key);
            reply_each(reply, stream.log.from(from).take(options.count), reply_entry);
        }
    }
    match (answered, reply.protocol()) {
        (0, _) => reply.null_array(),
        (_, Protocol::Resp2) => reply.insert(start, |reply| reply.array(answered)),
        (_, Protocol::Resp3) => reply.insert(start, |reply| reply.map(answered)),
    }
    if let Some(millis) = options.block.filter(|_| answered == 0) {
        let new = options.member.map(|[group, _]| WakeCondition::NewTo(group.into()));
        let wants =
            streams.iter().map(|(_, after)| new.clone().unwrap_or(WakeCondition::After(*after)));
        *cx.block = Some(Block { keys: options.keys, wants: wants.collect(), millis });
    }
    Ok(())
}

/// Where the entries after an ID begin, if there are any.
fn next(log: &Log, after: Id) -> Option<Id> {
    after.next().filter(|_| log.has_after(after))
}

/// Delivers entries that are new to the group.
fn deliver(
    delivery: &mut Delivery<'_>,
    from: Id,
    options: &XreadOptions<'_>,
    reply: &mut Reply<'_>,
) {
    let log = delivery.log;
    reply_each(reply, log.from(from).take(options.count), |reply, entry| {
        delivery.group.advance(entry.id, log);
        if options.acknowledges {
            delivery.assign(entry.id, delivery.now, 1);
        }
        reply_entry(reply, entry);
    });
}

/// Redelivers a consumer's pending entries; only the ID for deleted ones.
fn deliver_again(
    delivery: &mut Delivery<'_>,
    (consumer, from): (&[u8], Id),
    count: usize,
    reply: &mut Reply<'_>,
) {
    let own = delivery.group.pending_of(consumer, from).take(count);
    let own: Vec<_> = own.map(|(id, pending)| (id, pending.clone())).collect();
    reply.array(own.len());
    for (id, pending) in own {
        if let Some(entry) = delivery.log.get(id) {
            reply_entry(reply, entry);
            delivery.repeat(id, pending);
        } else {
            reply.array(2);
            reply.bulk(&id.text());
            reply.null_array();
        }
    }
}
