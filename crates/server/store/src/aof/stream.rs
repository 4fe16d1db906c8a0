//! The commands that recreate a stream in an AOF base file.

use crate::stream::{Id, Log, Part, Pending};
use wire::request::{encode, put_count, put_word};

/// Whether a part is a pending entry that has been deleted from the stream.
pub(super) fn is_deleted(log: &Log, part: &Part<'_>) -> bool {
    matches!(part, Part::Pending(_, id, _) | Part::Released(_, id, _) if log.get(*id).is_none())
}

/// Appends the commands for one part of a stream. `is_deleted` adds the option DELETED, which keeps
/// such a pending entry, and which Redis does not have.
pub(super) fn put(key: &[u8], log: &Log, part: Part<'_>, is_deleted: bool, out: &mut Vec<u8>) {
    let mut emit = |words: &[&[u8]]| {
        if is_deleted { encode(&[words, &[b"DELETED"]].concat(), out) } else { encode(words, out) }
    };
    let digits = |number: i64| number.to_string().into_bytes();
    match part {
        Part::Node(node) => node.entries().for_each(|entry| {
            put_count(3 + 2 * entry.width(), out);
            for word in &[&b"XADD"[..], key, &entry.id.text()] {
                put_word(word, out);
            }
            entry.pairs().flatten().for_each(|word| word.with(|word| put_word(word, out)));
        }),
        Part::Summary => {
            if log.is_empty() {
                emit(&[b"XADD", key, b"MAXLEN", b"0", b"0-1", b"x", b"y"]);
            }
            // Data loaded from other servers may hold values that XSETID would reject.
            let added = digits((log.added as i64).max(log.len() as i64));
            let (last, deleted) =
                (log.last_id.text(), Id::min(log.max_deleted, log.last_id).text());
            emit(&[b"XSETID", key, &last, b"ENTRIESADDED", &added, b"MAXDELETEDID", &deleted]);
        }
        Part::Group(name, group) => {
            let (last, read) = (group.last_id.text(), digits(group.read_or_unknown()));
            emit(&[b"XGROUP", b"CREATE", key, name, &last, b"ENTRIESREAD", &read]);
        }
        Part::Pending(_, _, Pending { consumer: None, .. }) => {}
        Part::Pending(group, id, pending) => pending.as_claim([key, group], &[id], Id::MIN, emit),
        Part::Consumer([group, name], _) => emit(&[b"XGROUP", b"CREATECONSUMER", key, group, name]),
        Part::Released(group, id, pending) => {
            let (id, count) = (&id.text(), &digits(pending.count as i64));
            emit(&[
                b"XNACK",
                key,
                group,
                b"FAIL",
                b"IDS",
                b"1",
                id,
                b"RETRYCOUNT",
                count,
                b"FORCE",
            ]);
        }
        Part::Idempotency(idempotency) if idempotency.is_custom => {
            let limits = idempotency.limits();
            let (duration, size) =
                (&digits(limits.duration as i64), &digits(limits.max_size as i64));
            emit(&[b"XCFGSET", key, b"IDMP-DURATION", duration, b"IDMP-MAXSIZE", size]);
        }
        Part::IdempotentId([producer, iid], id) if log.get(id).is_some() => {
            emit(&[b"XIDMPRECORD", key, producer, iid, &id.text()]);
        }
        Part::Consumers(_)
        | Part::Owned(_)
        | Part::ReleasedEntries(_)
        | Part::Idempotency(_)
        | Part::Producer(..)
        | Part::IdempotentId(..)
        | Part::Counters(_) => {}
    }
}
