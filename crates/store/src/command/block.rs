//! What commands wait for.

use crate::stream::{Id, Stream};
use crate::value::{Kind, View};
use std::ops::Range;
use std::sync::Arc;

/// What a command waits for: that one of its keys holds something to take.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Block {
    /// Which of the arguments are the keys.
    pub keys: Range<usize>,
    /// What it wants of each.
    pub wants: Vec<Want>,
    /// For how long, in milliseconds; 0: for ever.
    pub millis: u64,
}

/// What ends the wait for one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Want {
    /// A value of this type.
    Elements(Kind),
    /// A stream's entry with a greater ID.
    After(Id),
    /// An entry that is new to the group of this name; or that there is no such group any more.
    NewTo(Arc<[u8]>),
}

impl Block {
    /// For elements of a type, in any of the keys.
    pub(super) fn new(keys: Range<usize>, kind: Kind, millis: u64) -> Self {
        Block { wants: vec![Want::Elements(kind); keys.len()], keys, millis }
    }

    /// Gives `keep` the request that is to be run later: by then `$` would mean another ID.
    pub fn with_request<R>(&self, args: &[&[u8]], keep: impl FnOnce(&[&[u8]]) -> R) -> R {
        let id = |want: &Want| if let Want::After(id) = want { Some(id.text()) } else { None };
        let ids: Vec<_> = self.wants.iter().filter_map(id).collect();
        let others = args[..args.len() - ids.len()].iter().copied();
        keep(&others.chain(ids.iter().map(|id| &id[..])).collect::<Vec<_>>())
    }
}

impl Want {
    /// Whether the command has an answer now that the key holds this.
    pub fn is_met(&self, value: Option<View<'_>>) -> bool {
        let stream = value.and_then(Stream::of);
        match self {
            Want::Elements(kind) => value.is_some_and(|value| value.kind() == *kind),
            Want::After(id) => stream.is_some_and(|stream| stream.log.has_after(*id)),
            Want::NewTo(name) => stream.is_none_or(|Stream { log, groups }| {
                groups.get(name).is_none_or(|group| log.has_after(group.last_id))
            }),
        }
    }
}
