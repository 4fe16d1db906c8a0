//! Deleting entries that consumer groups may refer to: XDELEX, XACKDEL, and the options KEEPREF,
//! DELREF and ACKED.
//!
//! Replicas get XACK and XDEL, which every version of Redis applies.

use super::{Key, Outcome, arguments, change, change_entries, find, key_at, read};
use crate::command::args::{is, positive, text};
use crate::command::{Context, Data, Request};
use crate::effects::Effects;
use crate::events::Event;
use crate::stream::{Id, Name, Stream};

/// What happens to the references of consumer groups to a deleted entry.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum References {
    /// KEEPREF: they stay pending.
    #[default]
    Keep,
    /// DELREF: they are acknowledged.
    Delete,
    /// ACKED: the entry is deleted only if every group has read and acknowledged it.
    Acked,
}

impl References {
    pub(super) fn parse(word: &[u8]) -> Option<Self> {
        let all = [("keepref", Self::Keep), ("delref", Self::Delete), ("acked", Self::Acked)];
        all.into_iter().find(|(name, _)| is(word, name)).map(|(_, references)| references)
    }

    /// Returns whether an entry may be deleted, after acknowledging it if that is the policy.
    pub(super) fn release(
        self,
        stream: &mut Stream,
        key: &[u8],
        id: Id,
        effects: &mut Effects,
    ) -> bool {
        if self == References::Delete {
            let groups = stream.groups().iter();
            let holders = groups.filter(|(_, group)| group.pending().get(&id).is_some());
            for name in holders.map(|(name, _)| name.clone()).collect::<Vec<Name>>() {
                acknowledge(stream, [key, &name], id, effects);
            }
        }
        self != References::Acked || !stream.is_referenced(id)
    }
}

/// Acknowledges an entry for a group, and returns whether it was pending.
fn acknowledge(
    stream: &mut Stream,
    [key, name]: [&[u8]; 2],
    id: Id,
    effects: &mut Effects,
) -> bool {
    let was_pending = stream.edit_group(name, |group, _| group.acknowledge(id)).flatten().is_some();
    if was_pending {
        effects.command(1, &[b"XACK", key, name, &id.text()]);
    }
    was_pending
}

/// Replies about one ID.
mod status {
    pub(super) const NO_ID: i64 = -1;
    pub(super) const DELETED: i64 = 1;
    pub(super) const REFERENCED: i64 = 2;
}

/// Parses `[KEEPREF | DELREF | ACKED] IDS numids id ...` in any order.
fn options<'a>(mut rest: &'a [&'a [u8]]) -> Result<(References, &'a [&'a [u8]]), &'static str> {
    let (mut references, mut ids) = (None, None);
    while let Some(word) = rest.split_off_first() {
        if let Some(parsed) = References::parse(word).filter(|_| references.is_none()) {
            references = Some(parsed);
            continue;
        }
        let count = rest.split_off_first().filter(|_| is(word, "ids")).ok_or(text::SYNTAX)?;
        let count = positive(count).ok_or("ERR Number of IDs must be a positive integer");
        let mismatch = "ERR The `numids` parameter must match the number of arguments";
        ids = Some(rest.split_off(..count?).ok_or(mismatch)?);
    }
    Ok((references.unwrap_or_default(), ids.ok_or("ERR IDS option is required")?))
}

pub(super) fn xdelex(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let key = key_at(request, 1);
    let exists = find(&mut cx.data, key)?.is_some();
    let (references, words) = options(&request.args[2..])?;
    delete_each(cx, key, exists, words, |stream, id, effects| {
        if !references.release(stream, key.1, id, effects) {
            status::REFERENCED
        } else if stream.log.get(id).is_some() {
            status::DELETED
        } else {
            status::NO_ID
        }
    })
}

pub(super) fn xackdel(cx: &mut Context<'_>, request: &Request<'_>) -> Outcome {
    let (key, name) = (key_at(request, 1), request.arg(2));
    let exists = read(&mut cx.data, key)?.is_some_and(|stream| stream.groups().get(name).is_some());
    let (references, words) = options(&request.args[3..])?;
    delete_each(cx, key, exists, words, |stream, id, effects| {
        if !acknowledge(stream, [key.1, name], id, effects) {
            return status::NO_ID;
        }
        if references.release(stream, key.1, id, effects) {
            status::DELETED
        } else {
            status::REFERENCED
        }
    })
}

/// Replies with the status that `decide` gives each ID, and deletes the entries accordingly.
fn delete_each(
    cx: &mut Context<'_>,
    key: Key<'_>,
    exists: bool,
    words: &[&[u8]],
    decide: impl Fn(&mut Stream, Id, &mut Effects) -> i64,
) -> Outcome {
    let (data, reply): (&mut Data<'_>, _) = (&mut cx.data, &mut cx.reply);
    if !exists {
        reply.array(words.len());
        for _ in words {
            reply.integer(status::NO_ID);
        }
        return Ok(());
    }
    let (ids, mut deleted) = (arguments::ids(words)?, Vec::new());
    reply.array(ids.len());
    change(data, key, |stream, effects| {
        for (id, word) in ids.iter().zip(words) {
            let status = decide(stream, *id, effects);
            if status == status::DELETED && stream.log.delete(*id) {
                deleted.push(*word);
            }
            reply.integer(status);
        }
    });
    if !deleted.is_empty() {
        // Only a deletion triggers WATCH.
        change_entries(data, key, |_, effects| {
            effects.command(deleted.len() as u64, &[&[b"XDEL", key.1], &deleted[..]].concat());
        });
        data.notify(Event::XDEL, key.1);
    }
    Ok(())
}
