//! The state that a script has overwritten, from which its writes can be undone.

use crate::indexes::Definitions;
use crate::keyspace::DbSlot;
use crate::table::{EntryRef, Hash, Table};
use crate::value::EntryCopy;
use std::collections::BTreeSet;

/// A longer log saves only whole keys, each of them once.
const MAX_STEPS_FOR_PARTS: usize = 1024;

/// The changes of a keyspace, oldest first. It grows with the number of keys that are changed, and
/// not with the number of writes.
#[derive(Default)]
pub struct UndoLog {
    pub(crate) steps: Vec<Step>,
    /// The table of each [`Step::Flush`].
    pub(crate) flushed: Vec<Table>,
    /// The keys that were saved whole after the last step that affected whole tables. As for WATCH,
    /// collisions of the keyed 64-bit hash are negligible.
    saved: BTreeSet<(u32, Hash)>,
}

/// One change, with what is needed to reverse it.
pub(crate) enum Step {
    /// A key was changed, added or removed.
    Key { db: u32, hash: Hash, key: Box<[u8]>, before: Before },
    /// A table was moved to [`UndoLog::flushed`].
    Flush(DbSlot),
    /// Two databases were swapped.
    Swap(u32, u32),
    /// A flush has dropped these indexes.
    Indexes(Definitions),
}

/// What a key was before a change.
pub(crate) enum Before {
    Missing,
    Entry(EntryCopy),
    /// Only its expiry has changed.
    Expiry(Option<u64>),
    /// Only these bytes of a long string have been overwritten, and the string may have grown.
    Bytes {
        at: usize,
        bytes: Vec<u8>,
        string_len: usize,
    },
}

impl UndoLog {
    /// The hash of each changed key, and `None` for each change of whole tables.
    pub fn changed_keys(&self) -> impl Iterator<Item = Option<Hash>> {
        self.steps.iter().map(|step| match step {
            Step::Key { hash, .. } => Some(*hash),
            Step::Flush(_) | Step::Swap(..) | Step::Indexes(_) => None,
        })
    }

    /// Records a key that is about to change. `entry` is `None` if the key does not exist.
    #[inline(never)]
    pub(crate) fn save_key(
        &mut self,
        db: u32,
        hash: Hash,
        key: &[u8],
        entry: Option<EntryRef<'_>>,
    ) {
        if self.saved.insert((db, hash)) {
            let before = entry.map_or(Before::Missing, |entry| Before::Entry(EntryCopy::of(entry)));
            self.steps.push(Step::Key { db, hash, key: key.into(), before });
        }
    }

    /// Records a change of a part of an entry. Sharing a long string instead would take time for
    /// each of its pages, and would make the write copy one.
    #[inline(never)]
    pub(crate) fn save_part(
        &mut self,
        (db, hash, key): (u32, Hash, &[u8]),
        entry: EntryRef<'_>,
        before: impl FnOnce() -> Before,
    ) {
        if self.steps.len() >= MAX_STEPS_FOR_PARTS {
            self.save_key(db, hash, key, Some(entry));
        } else if !self.saved.contains(&(db, hash)) {
            self.steps.push(Step::Key { db, hash, key: key.into(), before: before() });
        }
    }

    /// Records a flush or a swap, after which the same names may stand for other keys.
    pub(crate) fn save_tables(&mut self, step: Step) {
        self.saved.clear();
        self.steps.push(step);
    }
}
