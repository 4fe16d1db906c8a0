//! XCLAIM and XAUTOCLAIM.

use super::arguments::{self, ErrorReply};
use super::delivery::{self, Delivery};
use super::{Outcome, key_at, pending, reply_each, reply_entry};
use crate::command::args::{is, text};
use crate::command::{Context, Data, Expired, Request};
use crate::stream::{Id, Pending};
use wire::number::parse_i64;
use wire::reply::Reply;

/// XAUTOCLAIM scans at most COUNT times this many pending entries.
const EFFORT: i64 = 10;

/// The options of XCLAIM and XAUTOCLAIM.
#[derive(Default)]
struct ClaimOptions {
    least_idle: u64,
    /// Also those that are not pending.
    force: bool,
    /// Also those that have been deleted. Only a slot migration sends this option.
    deleted: bool,
    just_id: bool,
    delivered: Option<u64>,
    count: Option<u64>,
    last_id: Id,
}

/// The outcome for one entry.
#[derive(PartialEq, Eq)]
enum Claim {
    Taken,
    Left,
    Deleted,
}

impl ClaimOptions {
    fn new(least_idle: &[u8], wrong: &'static str) -> Result<Self, &'static str> {
        let least_idle = parse_i64(least_idle).ok_or(wrong)?.max(0) as u64;
        Ok(ClaimOptions { least_idle, ..ClaimOptions::default() })
    }

    /// The options of XCLAIM.
    fn read(&mut self, mut rest: &[&[u8]], data: &Data<'_>) -> Outcome {
        let now = data.now;
        // Clocks differ, so a negative or future time is treated as now.
        let past = |time: i64| u64::try_from(time).ok().filter(|time| *time <= now);
        while let Some(word) = rest.split_off_first() {
            let name = word.to_ascii_uppercase();
            let unknown = || ErrorReply::of(&[b"ERR Unrecognized XCLAIM option '", word, b"'"]);
            let wrong =
                || ErrorReply::of(&[b"ERR Invalid ", &name, b" option argument for XCLAIM"]);
            let mut value = || rest.split_off_first().ok_or_else(unknown);
            let mut number = || parse_i64(value()?).ok_or_else(wrong);
            match &name[..] {
                b"FORCE" => self.force = true,
                b"DELETED" if data.expired == Expired::Ignore => self.deleted = true,
                b"JUSTID" => self.just_id = true,
                b"IDLE" => self.delivered = past((now as i64).saturating_sub(number()?)),
                b"TIME" => self.delivered = past(number()?),
                b"RETRYCOUNT" => self.count = u64::try_from(number()?).ok(),
                b"LASTID" => self.last_id = arguments::id(value()?)?,
                _ => return Err(unknown()),
            }
        }
        Ok(())
    }

    /// Claims an entry if it is eligible and writes it to the reply.
    fn claim(&self, id: Id, delivery: &mut Delivery<'_>, reply: &mut Reply<'_>) -> Claim {
        let entry = delivery.log.get(id);
        if entry.is_none() && !self.deleted {
            delivery.forget(id);
            return Claim::Deleted;
        }
        let before = match delivery.group.pending().get(&id) {
            Some(pending) if pending.idle(delivery.now) >= self.least_idle => pending.count,
            None if self.force => 1,
            _ => return Claim::Left,
        };
        let count = self
            .count
            .unwrap_or(before.saturating_add(u64::from(!self.just_id)).min(Pending::MAX_COUNT));
        delivery.assign(id, self.delivered.unwrap_or(delivery.now), count);
        match entry.filter(|_| !self.just_id) {
            Some(entry) => reply_entry(reply, entry),
            None => reply.bulk(&id.text()),
        }
        Claim::Taken
    }
}

pub(super) fn xclaim(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (data, reply) = (&mut cx.data, &mut cx.reply);
    pending::group(data, request)?;
    let mut options =
        ClaimOptions::new(request.arg(4), "ERR Invalid min-idle-time argument for XCLAIM")?;
    let ids: Vec<Id> = request.args[5..].iter().map_while(|word| Id::parse(word, 0)).collect();
    options.read(&request.args[5 + ids.len()..], data)?;
    delivery::visit(data, key_at(request, 1), [request.arg(2), request.arg(3)], |delivery| {
        delivery.group.last_id = delivery.group.last_id.max(options.last_id);
        let start = reply.position();
        let taken = ids.iter().filter(|id| options.claim(**id, delivery, reply) == Claim::Taken);
        let taken = taken.count();
        reply.insert(start, |reply| reply.array(taken));
    });
    Ok(())
}

pub(super) fn xautoclaim(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (data, reply) = (&mut cx.data, &mut cx.reply);
    let mut options =
        ClaimOptions::new(request.arg(4), "ERR Invalid min-idle-time argument for XAUTOCLAIM")?;
    let (from, mut count, mut rest) = (arguments::start(request.arg(5))?, 100, &request.args[6..]);
    while let Some(word) = rest.split_off_first() {
        if is(word, "justid") {
            options.just_id = true;
            continue;
        }
        let value = rest.split_off_first().filter(|_| is(word, "count")).ok_or(text::SYNTAX)?;
        let value = parse_i64(value).filter(|count| (1..=i64::MAX / 16).contains(count));
        count = value.ok_or("ERR COUNT must be > 0")?;
    }
    pending::group(data, request)?;
    delivery::visit(data, key_at(request, 1), [request.arg(2), request.arg(3)], |delivery| {
        let first =
            |delivery: &Delivery<'_>, from| Some(delivery.group.pending().from(from).next()?.0);
        let (start, mut next) = (reply.position(), first(delivery, from));
        let (mut taken, mut deleted) = (0, Vec::new());
        for _ in 0..count * EFFORT {
            let Some(id) = next.filter(|_| taken + deleted.len() < count as usize) else { break };
            match options.claim(id, delivery, reply) {
                Claim::Taken => taken += 1,
                Claim::Deleted => deleted.push(id),
                Claim::Left => {}
            }
            next = id.next().and_then(|from| first(delivery, from));
        }
        reply.insert(start, |reply| {
            reply.array(3);
            reply.bulk(&next.unwrap_or(Id::MIN).text());
            reply.array(taken);
        });
        reply_each(reply, deleted.iter(), |reply, id| reply.bulk(&id.text()));
    });
    Ok(())
}
