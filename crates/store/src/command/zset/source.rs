//! Inputs and result storage for ZUNION, ZINTER and ZDIFF.

use super::super::args::text;
use super::{Context, Data, ErrorText};
use crate::events::Event;
use crate::pack::Element;
use crate::set::SetRef;
use crate::value::View;
use crate::zset::{Limits, ZsetRef, new};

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
    let source = |key: &&[u8]| {
        let entry = data.keyspace.get(data.db_slot, data.keyspace.hash(key), key);
        let entry = entry.filter(|entry| !super::super::is_expired(*entry, data.now, data.expired));
        entry.and_then(|entry| Source::of(entry.view())).unwrap_or(Source::Nothing)
    };
    keys.iter().map(source).collect()
}

/// Stores a result, replacing the key, and replies with its size. An empty result deletes the key.
pub(super) fn store(cx: &mut Context<'_>, key: &[u8], elements: Vec<(Vec<u8>, f64)>, event: Event) {
    let (hash, hasher) = (cx.data.keyspace.hash(key), cx.data.keyspace.hasher());
    let len = elements.len();
    let existed = if len == 0 {
        cx.data.clear(hash, key)
    } else {
        let limits = Limits::from(cx.data.thresholds);
        let mut edit = cx.data.edit(hash, key);
        new(elements, limits, hasher, |value| edit.put(value, None));
        !edit.has_added()
    };
    if existed || len > 0 {
        cx.data.effects.verbatim(1);
    }
    cx.data.notify_store(event, key, existed, len);
    cx.reply.integer(len as i64);
}
