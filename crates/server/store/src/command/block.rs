//! Wake-up conditions of blocking commands.

use crate::list::ListRef;
use crate::stream::{Id, Stream};
use crate::value::{Kind, View};
use std::ops::Range;
use std::sync::Arc;

/// A request to block the client until one of the keys can serve it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Block {
    /// Which of the arguments are the keys.
    pub keys: Range<usize>,
    /// The wake-up condition of each key.
    pub wants: Vec<WakeCondition>,
    /// Timeout in milliseconds; 0 blocks indefinitely.
    pub millis: u64,
}

/// The condition that unblocks a client waiting on a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WakeCondition {
    /// A value of this type.
    Elements(Kind),
    /// A list with at least this many elements.
    ListOf(usize),
    /// A stream's entry with a greater ID.
    After(Id),
    /// An entry not yet delivered to this group, or deletion of the group.
    NewTo(Arc<[u8]>),
    /// The same, or an entry that has been pending in the group for this many milliseconds.
    Claimable(Arc<[u8]>, u64),
}

impl Block {
    /// Blocks until any of the keys holds a value of type `kind`.
    pub(super) fn new(keys: Range<usize>, kind: Kind, millis: u64) -> Self {
        Block { wants: vec![WakeCondition::Elements(kind); keys.len()], keys, millis }
    }

    /// Passes `keep` the request to retry, with `$` resolved to the current ID.
    pub fn with_request<R>(&self, args: &[&[u8]], keep: impl FnOnce(&[&[u8]]) -> R) -> R {
        let id = |want: &WakeCondition| {
            if let WakeCondition::After(id) = want { Some(id.text()) } else { None }
        };
        let ids: Vec<_> = self.wants.iter().filter_map(id).collect();
        let others = args[..args.len() - ids.len()].iter().copied();
        keep(&others.chain(ids.iter().map(|id| &id[..])).collect::<Vec<_>>())
    }
}

impl WakeCondition {
    /// Whether it can be met without a change to the key.
    pub fn depends_on_time(&self) -> bool {
        matches!(self, WakeCondition::Claimable(..))
    }

    /// Whether the key's value satisfies the condition at `now`, in Unix milliseconds.
    pub fn is_met(&self, value: Option<View<'_>>, now: u64) -> bool {
        let stream = value.and_then(Stream::of);
        match self {
            WakeCondition::Elements(kind) => value.is_some_and(|value| value.kind() == *kind),
            WakeCondition::ListOf(len) => {
                value.and_then(ListRef::of).is_some_and(|list| list.len() >= *len)
            }
            WakeCondition::After(id) => stream.is_some_and(|stream| stream.log.has_after(*id)),
            WakeCondition::NewTo(name) | WakeCondition::Claimable(name, _) => {
                let group =
                    stream.and_then(|stream| Some((stream.groups().get(&name[..])?, &stream.log)));
                group.is_none_or(|(group, log)| match self {
                    _ if log.has_after(group.last_id) => true,
                    WakeCondition::Claimable(_, idle) => {
                        group.claimable(log, *idle, now).is_none_or(|mut ids| ids.next().is_some())
                    }
                    _ => false,
                })
            }
        }
    }
}
