//! Inputs and result storage for ZUNION, ZINTER and ZDIFF.

use super::super::args::text;
use super::{Context, Data, ErrorText};
use crate::effects::Effects;
use crate::events::Event;
use crate::pack::Element;
use crate::random::Random;
use crate::set::SetRef;
use crate::value::View;
use crate::zset::{Limits, ZsetRef, new};
use wire::number::DoubleBuffer;

/// An input: a sorted set, or a set whose members all score 1.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    /// No such key.
    Nothing,
    Sorted(ZsetRef<'a>),
    Set(SetRef<'a>),
}

impl<'a> Source<'a> {
    /// A value as a source; `None` when it is of another type.
    fn of(view: View<'a>) -> Option<Self> {
        SetRef::of(view).map(Source::Set).or_else(|| ZsetRef::of(view).map(Source::Sorted))
    }

    pub(super) fn len(self) -> usize {
        match self {
            Source::Nothing => 0,
            Source::Sorted(sorted) => sorted.len(),
            Source::Set(set) => set.len(),
        }
    }

    /// The score of a member.
    pub(super) fn score(self, data: &Data<'_>, member: &[u8]) -> Option<f64> {
        match self {
            Source::Nothing => None,
            Source::Sorted(sorted) => sorted.score(member),
            Source::Set(set) => set.contains(data.keyspace.hasher(), member).then_some(1.0),
        }
    }

    /// A random member, if there is one.
    pub(super) fn random(self, random: &mut Random) -> Option<Vec<u8>> {
        match self {
            Source::Nothing => None,
            Source::Sorted(sorted) => {
                let rank = random.below(sorted.len() as u64) as usize;
                let mut found = None;
                sorted.range(rank..rank + 1, false, |member, _| found = Some(member.to_vec()));
                found
            }
            Source::Set(set) => set.random(|| random.number()).map(Element::to_vec),
        }
    }

    /// Visits members and scores until `each` returns false.
    pub(super) fn each(self, mut each: impl FnMut(Element<'a>, f64) -> bool) {
        let mut more = true;
        let mut give = |member, score| more = more && each(member, score);
        match self {
            Source::Nothing => {}
            Source::Sorted(sorted) => sorted.each(give),
            Source::Set(set) => set.each(|member| give(member, 1.0)),
        }
    }
}

/// Looks up the keys as reads and fails on the first that is neither a set nor a sorted set.
pub(super) fn check_types(data: &mut Data<'_>, keys: &[&[u8]]) -> Result<(), ErrorText> {
    for key in keys {
        let hash = data.keyspace.hash(key);
        if let Some(entry) = data.read(hash, key)
            && Source::of(entry.view()).is_none()
        {
            return Err(text::WRONG_TYPE);
        }
    }
    Ok(())
}

/// Returns the inputs for checked keys. Expired keys count as missing.
pub(super) fn sources<'d>(data: &'d Data<'_>, keys: &[&[u8]]) -> Vec<Source<'d>> {
    let source = |key| data.get(key).and_then(|entry| Source::of(entry.view()));
    keys.iter().map(|key| source(key).unwrap_or(Source::Nothing)).collect()
}

/// How a command that stores a result reaches replicas and the AOF.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::command) enum Propagation {
    /// As the request.
    Verbatim,
    /// As DEL and ZADD, because the request has an option that Redis 7.0 lacks.
    Result,
}

/// Stores a result, replacing the key, and replies with its size. An empty result deletes the key.
pub(in crate::command) fn store(
    cx: &mut Context<'_>,
    key: &[u8],
    elements: Vec<(Vec<u8>, f64)>,
    event: Event,
    propagation: Propagation,
) {
    let (hash, hasher) = (cx.data.keyspace.hash(key), cx.data.keyspace.hasher());
    let len = elements.len();
    if propagation == Propagation::Result && len > 0 {
        // An expired key must be deleted first, or its DEL would follow the ZADD.
        cx.data.peek(hash, key);
        propagate_result(cx.data.effects, key, &elements);
    }
    let existed = if len == 0 {
        cx.data.clear(hash, key)
    } else {
        let limits = Limits::from(cx.data.thresholds);
        let mut edit = cx.data.edit(hash, key);
        new(elements, limits, hasher, |value| edit.put(value, None));
        !edit.has_added()
    };
    match propagation {
        Propagation::Verbatim if existed || len > 0 => cx.data.effects.verbatim(1),
        Propagation::Result if existed && len == 0 => cx.data.effects.command(1, &[b"DEL", key]),
        _ => {}
    }
    cx.data.notify_store(event, key, existed, len);
    cx.reply.integer(len as i64);
}

fn propagate_result(effects: &mut Effects, key: &[u8], elements: &[(Vec<u8>, f64)]) {
    const MEMBERS_PER_COMMAND: usize = 1024;
    effects.command(1, &[b"DEL", key]);
    if !effects.is_recording() {
        return;
    }
    for elements in elements.chunks(MEMBERS_PER_COMMAND) {
        let mut buffers: Vec<_> = elements.iter().map(|_| DoubleBuffer::new()).collect();
        let mut args = vec![b"ZADD", key];
        for ((member, score), buffer) in elements.iter().zip(&mut buffers) {
            args.extend([buffer.format(*score), member]);
        }
        effects.command(0, &args);
    }
}
