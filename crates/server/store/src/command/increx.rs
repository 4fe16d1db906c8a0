//! INCREX: increments a number within bounds and sets its expiry.

use super::args::{is, text};
use super::long_double::LongDouble;
use super::set_options::{Time, Unit};
use super::{Context, Handler, Request, finish};
use crate::events::Event;
use crate::value::{NewEntryValue, View};
use wire::command::CommandId;
use wire::number::parse_i64;
use wire::reply::Reply;

pub(super) const HANDLERS: &[(CommandId, Handler)] =
    &[(CommandId::Increx, |cx, request| finish(increx(cx, request), cx))];

/// The options. Bounds are parsed later, because their type depends on the increment's.
#[derive(Default)]
struct Options<'a> {
    increment: Option<Increment>,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    saturate: bool,
    time: Option<Time<'a>>,
    persist: bool,
    /// ENX: set the expiry only if the key has none.
    keep_existing_ttl: bool,
}

#[derive(Clone, Copy)]
enum Increment {
    Integer(i64),
    Float(LongDouble),
}

fn increx(cx: &mut Context<'_>, request: &Request<'_>) -> Result<(), &'static str> {
    let options = Options::parse(&request.args[2..])?;
    match options.increment.unwrap_or(Increment::Integer(1)) {
        Increment::Integer(by) => run(cx, request, &options, by),
        Increment::Float(by) => run(cx, request, &options, by),
    }
}

fn run<N: Number>(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    options: &Options<'_>,
    by: N,
) -> Result<(), &'static str> {
    let lower = options.lower.map_or(Some(N::MIN), N::parse).ok_or(N::BAD_LOWER)?;
    let upper = options.upper.map_or(Some(N::MAX), N::parse).ok_or(N::BAD_UPPER)?;
    if lower > upper {
        return Err("ERR LBOUND can't be greater than UBOUND");
    }
    if options.keep_existing_ttl && options.time.is_none() {
        return Err("ERR ENX flag requires an expiration");
    }
    let invalid = "ERR invalid expire time in 'increx' command";
    let at = options.time.as_ref().map(|time| time.at(cx.data.now, invalid)).transpose()?;
    let edit = cx.data.edit_existing(request.hash, request.arg(1));
    let entry = edit.and_then(|edit| edit.into_entry());
    let old = entry.map_or(Ok(N::ZERO), |entry| N::of_value(entry.view()))?;
    let has_ttl = entry.is_some_and(|entry| entry.expires().is_some());
    let new = match old.checked_add(by) {
        Some(sum) if lower <= sum && sum <= upper => Some(sum),
        _ if !options.saturate => None,
        Some(sum) => Some(if sum < lower { lower } else { upper }),
        None => Some(if by < N::ZERO { lower } else { upper }),
    };
    let applied = new.map_or(Ok(N::ZERO), |new| new.applied_since(old))?;
    cx.reply.array(2);
    new.unwrap_or(old).reply(&mut cx.reply);
    applied.reply(&mut cx.reply);
    if let Some(new) = new {
        let at = at.filter(|_| !(options.keep_existing_ttl && has_ttl));
        store(cx, request, new, at, options.persist && has_ttl);
    }
    Ok(())
}

/// Stores the result with a new expiry, without its old one, or else keeping that.
fn store<N: Number>(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    new: N,
    at: Option<u64>,
    persist: bool,
) {
    let (data, key) = (&mut cx.data, request.arg(1));
    // Only a primary expires keys.
    if at.is_some_and(|at| data.has_passed(at)) {
        data.delete(request.hash, key);
        return;
    }
    let digits = new.digits();
    let mut edit = data.keyspace.edit(data.db_slot, request.hash, key);
    edit.start_with_access(data.access.bits());
    let kept = edit.entry().and_then(|entry| entry.expires()).filter(|_| !persist);
    edit.put(N::value(&digits), at.or(kept));
    let added = edit.has_added();
    data.notify_write(N::EVENT, key, added);
    if let Some(at) = at {
        let mut buffer = itoa::Buffer::new();
        data.effects.command(1, &[b"SET", key, &digits, b"PXAT", buffer.format(at).as_bytes()]);
        data.notify(Event::EXPIRE, key);
    } else if persist {
        data.effects.command(1, &[b"SET", key, &digits]);
        data.notify(Event::PERSIST, key);
    } else {
        data.effects.command(1, &[b"SET", key, &digits, b"KEEPTTL"]);
    }
}

impl<'a> Options<'a> {
    /// Unlike SET, INCREX rejects a repeated option.
    fn parse(words: &[&'a [u8]]) -> Result<Self, &'static str> {
        let mut options = Options::default();
        let mut words = words.iter().copied();
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or(text::SYNTAX);
            let expiry_is_open = options.time.is_none() && !options.persist;
            if is(word, "byint") && options.increment.is_none() {
                let by =
                    parse_i64(value()?).ok_or("ERR Increment is not an integer or out of range")?;
                options.increment = Some(Increment::Integer(by));
            } else if is(word, "byfloat") && options.increment.is_none() {
                let by = LongDouble::parse(value()?).ok_or("ERR Increment is not a valid float")?;
                if by.is_infinite() {
                    return Err("ERR BYFLOAT increment cannot be Infinity");
                }
                options.increment = Some(Increment::Float(by));
            } else if is(word, "lbound") && options.lower.is_none() {
                options.lower = Some(value()?);
            } else if is(word, "ubound") && options.upper.is_none() {
                options.upper = Some(value()?);
            } else if is(word, "saturate") && !options.saturate {
                options.saturate = true;
            } else if is(word, "enx") && !options.keep_existing_ttl && !options.persist {
                options.keep_existing_ttl = true;
            } else if is(word, "persist") && expiry_is_open && !options.keep_existing_ttl {
                options.persist = true;
            } else {
                let unit = Unit::of(word).filter(|_| expiry_is_open).ok_or(text::SYNTAX)?;
                options.time = Some(Time { unit, word: value()? });
            }
        }
        Ok(options)
    }
}

/// What differs between BYINT and BYFLOAT.
trait Number: Copy + PartialOrd {
    const ZERO: Self;
    const MIN: Self;
    const MAX: Self;
    const EVENT: Event;
    const BAD_LOWER: &str;
    const BAD_UPPER: &str;

    fn parse(word: &[u8]) -> Option<Self>;
    fn of_value(view: View<'_>) -> Result<Self, &'static str>;
    fn checked_add(self, other: Self) -> Option<Self>;
    /// Returns the increment that led from `old` to this value.
    fn applied_since(self, old: Self) -> Result<Self, &'static str>;
    fn reply(self, reply: &mut Reply<'_>);
    fn digits(self) -> Vec<u8>;
    fn value(digits: &[u8]) -> NewEntryValue<'_>;
}

impl Number for i64 {
    const ZERO: Self = 0;
    const MIN: Self = i64::MIN;
    const MAX: Self = i64::MAX;
    const EVENT: Event = Event::INCRBY;
    const BAD_LOWER: &str = "ERR LBOUND is not an integer or out of range";
    const BAD_UPPER: &str = "ERR UBOUND is not an integer or out of range";

    fn parse(word: &[u8]) -> Option<Self> {
        parse_i64(word)
    }

    fn of_value(view: View<'_>) -> Result<Self, &'static str> {
        super::incr::integer_of(view)
    }

    fn checked_add(self, other: Self) -> Option<Self> {
        i64::checked_add(self, other)
    }

    fn applied_since(self, old: Self) -> Result<Self, &'static str> {
        self.checked_sub(old).ok_or("ERR applied increment would overflow")
    }

    fn reply(self, reply: &mut Reply<'_>) {
        reply.integer(self);
    }

    fn digits(self) -> Vec<u8> {
        View::Int(self).to_vec()
    }

    fn value(digits: &[u8]) -> NewEntryValue<'_> {
        NewEntryValue::string(digits)
    }
}

impl Number for LongDouble {
    const ZERO: Self = LongDouble::ZERO;
    const MIN: Self = LongDouble::MAX.negated();
    const MAX: Self = LongDouble::MAX;
    const EVENT: Event = Event::INCRBYFLOAT;
    const BAD_LOWER: &str = "ERR LBOUND is not a valid float";
    const BAD_UPPER: &str = "ERR UBOUND is not a valid float";

    fn parse(word: &[u8]) -> Option<Self> {
        LongDouble::parse(word)
    }

    fn of_value(view: View<'_>) -> Result<Self, &'static str> {
        let value = super::incr::float_of(view)?;
        if value.is_infinite() { Err("ERR value cannot be Infinity") } else { Ok(value) }
    }

    fn checked_add(self, other: Self) -> Option<Self> {
        self.add(other)
    }

    fn applied_since(self, old: Self) -> Result<Self, &'static str> {
        self.add(old.negated()).ok_or("ERR applied increment would be Infinity")
    }

    fn reply(self, reply: &mut Reply<'_>) {
        LongDouble::reply(self, reply);
    }

    fn digits(self) -> Vec<u8> {
        self.to_text()
    }

    fn value(digits: &[u8]) -> NewEntryValue<'_> {
        NewEntryValue::raw(digits)
    }
}
