//! Intersections, unions and differences of sets.

use super::super::args::{is, positive, text};
use super::super::{Context, Data, Handler, Request, finish};
use super::as_set;
use crate::events::Event;
use crate::map::Map;
use crate::pack::Element;
use crate::set::{self, SetRef};
use crate::table::{Hash, Hasher};
use crate::value::{Large, NewEntryValue};
use wire::command::CommandId;

pub(in super::super) const HANDLERS: &[(CommandId, Handler)] = &[
    (CommandId::Sdiff, |cx, request| reply_result(cx, request, Operation::Difference)),
    (CommandId::Sdiffcard, |cx, request| finish(count(cx, request, Operation::Difference), cx)),
    (CommandId::Sdiffstore, |cx, request| store_result(cx, request, Operation::Difference)),
    (CommandId::Sinter, |cx, request| reply_result(cx, request, Operation::Intersection)),
    (CommandId::Sintercard, |cx, request| finish(count(cx, request, Operation::Intersection), cx)),
    (CommandId::Sinterstore, |cx, request| store_result(cx, request, Operation::Intersection)),
    (CommandId::Sunion, |cx, request| reply_result(cx, request, Operation::Union)),
    (CommandId::Sunioncard, |cx, request| finish(count(cx, request, Operation::Union), cx)),
    (CommandId::Sunionstore, |cx, request| store_result(cx, request, Operation::Union)),
];

/// What is done with the sets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

fn reply_result(cx: &mut Context<'_>, request: &Request<'_>, operation: Operation) {
    let inputs = match Inputs::read(&mut cx.data, &request.args[1..]) {
        Ok(inputs) => inputs,
        Err(error) => return cx.reply.error(error),
    };
    let start = cx.reply.position();
    let len = inputs.each(operation, usize::MAX, |member| member.reply(&mut cx.reply));
    cx.reply.insert(start, |reply| reply.set(len));
}

fn store_result(cx: &mut Context<'_>, request: &Request<'_>, operation: Operation) {
    let most_packed = cx.data.thresholds.intset_entries.max(cx.data.thresholds.set_entries);
    let members = match Inputs::read(&mut cx.data, &request.args[2..]) {
        Ok(inputs) => inputs.collect(operation, most_packed as usize),
        Err(error) => return cx.reply.error(error),
    };
    let len = members.len();
    let existed = store(&mut cx.data, request, members);
    if existed || len > 0 {
        cx.data.effects.verbatim(1);
    }
    let event = match operation {
        Operation::Union => Event::SUNIONSTORE,
        Operation::Intersection => Event::SINTERSTORE,
        Operation::Difference => Event::SDIFFSTORE,
    };
    cx.data.notify_store(event, request.arg(1), existed, len);
    cx.reply.integer(len as i64);
}

/// Replaces the first key with a set, or deletes it if `members` is empty. Returns whether the key
/// existed.
fn store(data: &mut Data<'_>, request: &Request<'_>, members: Members) -> bool {
    if members.len() == 0 {
        return data.clear(request.hash, request.arg(1));
    }
    let settings = (data.keyspace.hasher(), data.thresholds);
    let mut edit = data.edit(request.hash, request.arg(1));
    let existed = edit.remove();
    let members = match members {
        Members::Few(members) => members,
        Members::Many(map) => {
            edit.put(NewEntryValue::Large(Large::Set(map)), None);
            return existed;
        }
    };
    // Add a non-integer first, if any, so that the initial encoding suits all members.
    let odd = members.iter().position(|member| wire::number::parse_i64(member).is_none());
    let first = odd.map(|odd| &members[odd]);
    for member in first.into_iter().chain(&members) {
        set::add(&mut edit, settings, member, members.len());
    }
    existed
}

fn count(
    cx: &mut Context<'_>,
    request: &Request<'_>,
    operation: Operation,
) -> Result<(), &'static str> {
    let count = positive(request.arg(1)).ok_or("ERR numkeys should be greater than 0")?;
    let split = request.args[2..].split_at_checked(count);
    let (keys, mut options) =
        split.ok_or("ERR Number of keys can't be greater than number of args")?;
    let mut most = usize::MAX;
    while !options.is_empty() {
        (most, options) = match options {
            [name, b"0", rest @ ..] if is(name, "limit") => (usize::MAX, rest),
            [name, limit, rest @ ..] if is(name, "limit") => {
                (positive(limit).ok_or("ERR LIMIT can't be negative")?, rest)
            }
            // The exact number is a valid estimate.
            [name, rest @ ..] if is(name, "approx") && operation == Operation::Union => {
                (most, rest)
            }
            _ => return Err(text::SYNTAX),
        };
    }
    let len = Inputs::read(&mut cx.data, keys)?.each(operation, most, |_| {});
    cx.reply.integer(len as i64);
    Ok(())
}

/// A result that is to be stored.
enum Members {
    Few(Vec<Vec<u8>>),
    /// Too many for a packed encoding.
    Many(Map),
}

impl Members {
    fn len(&self) -> usize {
        match self {
            Members::Few(members) => members.len(),
            Members::Many(map) => map.len(),
        }
    }
}

fn insert(map: &mut Map, hasher: Hasher, member: &[u8]) -> bool {
    let hash = hasher.hash(member);
    // Storing a member again would copy a node that the map shares.
    map.get(hash, member).is_none() && map.put(hasher, (hash, member), b"", None)
}

/// The sets of a request. `None` stands for a missing key.
struct Inputs<'a> {
    sets: Vec<Option<SetRef<'a>>>,
    hasher: Hasher,
}

impl<'a> Inputs<'a> {
    /// Checks every key's type, even if the result is already empty.
    fn read(data: &'a mut Data<'_>, keys: &[&[u8]]) -> Result<Self, &'static str> {
        let mut found: Vec<(Hash, bool)> = Vec::with_capacity(keys.len());
        for key in keys {
            let hash = data.keyspace.hash(key);
            let set = as_set(data.read(hash, key))?;
            found.push((hash, set.is_some()));
        }
        let (keyspace, db_slot) = (&*data.keyspace, data.db_slot);
        let sets = keys
            .iter()
            .zip(found)
            // On a replica an expired key still exists but is hidden.
            .map(|(key, (hash, shown))| keyspace.get(db_slot, hash, key).filter(|_| shown))
            .map(|entry| entry.and_then(|entry| SetRef::of(entry.view())))
            .collect();
        Ok(Inputs { sets, hasher: keyspace.hasher() })
    }

    /// Takes the largest set that is a map.
    fn take_largest_map(&mut self) -> Option<&'a Map> {
        let maps = self.sets.iter_mut().filter(|set| matches!(set, Some(SetRef::Map(_))));
        match maps.max_by_key(|set| set.map(SetRef::len))?.take()? {
            SetRef::Map(map) => Some(map),
            _ => None,
        }
    }

    /// Computes the result. A union shares the nodes of its largest input.
    fn collect(mut self, operation: Operation, most_packed: usize) -> Members {
        let hasher = self.hasher;
        let is_large = |set: &SetRef<'_>| set.len() > most_packed;
        if operation == Operation::Union
            && self.sets.iter().flatten().any(is_large)
            && let Some(mut map) = self.take_largest_map().cloned()
        {
            for set in self.sets.iter().flatten() {
                set.each(|member| _ = member.with(|member| insert(&mut map, hasher, member)));
            }
            map.take_copied();
            return Members::Many(map);
        }
        let (mut few, mut many) = (Vec::new(), Map::default());
        self.each(operation, usize::MAX, |member| {
            if few.len() < most_packed {
                few.push(member.to_vec());
            } else {
                member.with(|member| many.put(hasher, (hasher.hash(member), member), b"", None));
            }
        });
        if many.is_empty() {
            return Members::Few(few);
        }
        for member in few {
            insert(&mut many, hasher, &member);
        }
        Members::Many(many)
    }

    /// Visits up to `most` members of the result, and returns their number.
    fn each(
        mut self,
        operation: Operation,
        most: usize,
        mut visit: impl FnMut(Element<'a>),
    ) -> usize {
        let (hasher, mut len) = (self.hasher, 0);
        let mut filter = |set: SetRef<'a>, belongs: &mut dyn FnMut(&[u8]) -> bool| {
            set.each(|member| {
                if len < most && member.with(&mut *belongs) {
                    len += 1;
                    visit(member);
                }
            });
        };
        match operation {
            Operation::Union => {
                let largest = self.take_largest_map().map(SetRef::Map);
                if let Some(largest) = largest {
                    filter(largest, &mut |_| true);
                }
                let mut seen = Map::default();
                for set in self.sets.into_iter().flatten() {
                    filter(set, &mut |member| {
                        largest.is_none_or(|largest| !largest.contains(hasher, member))
                            && seen.put(hasher, (hasher.hash(member), member), b"", None)
                    });
                }
            }
            Operation::Intersection => {
                let mut sets =
                    self.sets.into_iter().collect::<Option<Vec<_>>>().unwrap_or_default();
                // The smallest one bounds the result.
                sets.sort_by_key(|set| set.len());
                if let Some((first, others)) = sets.split_first() {
                    filter(*first, &mut |member| {
                        others.iter().all(|set| set.contains(hasher, member))
                    });
                }
            }
            Operation::Difference => {
                if let Some((Some(first), others)) = self.sets.split_first() {
                    let mut others: Vec<SetRef<'_>> = others.iter().copied().flatten().collect();
                    // The largest one is the most likely to hold a member.
                    others.sort_by_key(|set| std::cmp::Reverse(set.len()));
                    filter(*first, &mut |member| {
                        !others.iter().any(|set| set.contains(hasher, member))
                    });
                }
            }
        }
        len
    }
}
