//! Commands that set, show and remove expiries.

use super::args::{is, text};
use super::set_options::Unit;
use super::string::remove_expiry;
use super::{Context, Handler, Request};
use crate::events::Event;
use wire::command::CommandId;
use wire::number;

pub(super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Expire, |cx, request| change(cx, request, Unit::Ex, "expire")),
    (CommandId::Expireat, |cx, request| change(cx, request, Unit::Exat, "expireat")),
    (CommandId::Expiretime, |cx, request| show(cx, request, Unit::Exat)),
    (CommandId::Persist, persist),
    (CommandId::Pexpire, |cx, request| change(cx, request, Unit::Px, "pexpire")),
    (CommandId::Pexpireat, |cx, request| change(cx, request, Unit::Pxat, "pexpireat")),
    (CommandId::Pexpiretime, |cx, request| show(cx, request, Unit::Pxat)),
    (CommandId::Pttl, |cx, request| show(cx, request, Unit::Px)),
    (CommandId::Ttl, |cx, request| show(cx, request, Unit::Ex)),
];

/// The NX, XX, GT and LT options.
#[derive(Default)]
pub(super) struct Conditions {
    none: bool,
    some: bool,
    greater: bool,
    less: bool,
}

impl Conditions {
    pub(super) fn parse(words: &[&[u8]]) -> Result<Self, Vec<u8>> {
        let mut conditions = Conditions::default();
        for word in words {
            let flag = match word {
                word if is(word, "nx") => &mut conditions.none,
                word if is(word, "xx") => &mut conditions.some,
                word if is(word, "gt") => &mut conditions.greater,
                word if is(word, "lt") => &mut conditions.less,
                _ => {
                    // Truncate at NUL, as Redis does.
                    let shown = word.split(|&byte| byte == 0).next().unwrap_or_default();
                    return Err([b"ERR Unsupported option ", shown].concat());
                }
            };
            *flag = true;
        }
        let Conditions { none, some, greater, less } = conditions;
        if none && (some || greater || less) {
            let error = b"ERR NX and XX, GT or LT options at the same time are not compatible";
            return Err(error.to_vec());
        }
        if greater && less {
            let error = b"ERR GT and LT options at the same time are not compatible";
            return Err(error.to_vec());
        }
        Ok(conditions)
    }

    /// Whether the conditions allow the new expiry. No TTL counts as infinite.
    pub(super) fn allow(&self, current: Option<u64>, at: i64) -> bool {
        let current = current.map(|at| at as i64);
        !(self.none && current.is_some()
            || self.some && current.is_none()
            || self.greater && current.is_none_or(|current| at <= current)
            || self.less && current.is_some_and(|current| at >= current))
    }
}

fn change(cx: &mut Context<'_>, request: &Request<'_>, unit: Unit, name: &str) {
    let conditions = match Conditions::parse(&request.args[3..]) {
        Ok(conditions) => conditions,
        Err(error) => return cx.reply.error_bytes(&error),
    };
    let at = match number::parse_i64(request.arg(2)).map(|value| unit.to_unix(value, cx.data.now)) {
        Some(Some(at)) => at,
        Some(None) => {
            return cx.reply.error(&format!("ERR invalid expire time in '{name}' command"));
        }
        None => return cx.reply.error(text::NOT_INTEGER),
    };
    let key = request.arg(1);
    let gone = cx.data.has_passed(at.max(0) as u64);
    let mut edit = cx.data.edit(request.hash, key);
    let Some(entry) = edit.entry() else { return cx.reply.integer(0) };
    if !conditions.allow(entry.expires(), at) {
        return cx.reply.integer(0);
    }
    cx.reply.integer(1);
    if gone {
        edit.remove();
        cx.data.effects.command(1, &[b"DEL", key]);
        return cx.data.notify(Event::DEL, key);
    }
    edit.set_expires(Some(at.max(0) as u64));
    cx.data.notify(Event::EXPIRE, key);
    effect(cx, request, at, unit);
}

/// Propagates the command as PEXPIREAT with the same conditions.
fn effect(cx: &mut Context<'_>, request: &Request<'_>, at: i64, unit: Unit) {
    if unit == Unit::Pxat {
        return cx.data.effects.verbatim(1);
    }
    let mut digits = itoa::Buffer::new();
    let at = digits.format(at).as_bytes();
    let key = request.arg(1);
    if request.args.len() == 3 {
        return cx.data.effects.command(1, &[b"PEXPIREAT", key, at]);
    }
    let words: Vec<&[u8]> =
        [b"PEXPIREAT", key, at].into_iter().chain(request.args[3..].iter().copied()).collect();
    cx.data.effects.command(1, &words);
}

fn show(cx: &mut Context<'_>, request: &Request<'_>, unit: Unit) {
    let now = cx.data.now;
    let answer = match cx.data.read_no_touch(request.hash, request.arg(1)) {
        None => -2,
        Some(entry) => entry.expires().map_or(-1, |at| unit.of_unix(at, now)),
    };
    cx.reply.integer(answer);
}

fn persist(cx: &mut Context<'_>, request: &Request<'_>) {
    let removed = remove_expiry(cx, request);
    if removed {
        cx.data.effects.verbatim(1);
        cx.data.notify(Event::PERSIST, request.arg(1));
    }
    cx.reply.integer(i64::from(removed));
}
