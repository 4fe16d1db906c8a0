//! The open cursors of one index. They exist only on the server that has opened them.

use super::IndexError;
use crate::lazy_free::LazyFreeQueue;
use search::Cursor;
use std::collections::BTreeMap;
use wire::reply::Reply;

/// Redis has the same limit.
const MAX_CURSORS: usize = 128;

#[derive(Default)]
pub(crate) struct Cursors(BTreeMap<u64, OpenCursor>);

struct OpenCursor {
    cursor: Cursor,
    /// In Unix milliseconds.
    expires: u64,
}

impl Cursors {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn footprint(&self) -> usize {
        self.0.values().map(|open| open.cursor.footprint()).sum()
    }

    /// Replies with the first rows, and keeps the rest. A `random` ID is not that of a cursor which
    /// a client has opened before a failover.
    pub(crate) fn open(
        &mut self,
        cursor: Cursor,
        (random, now): (u64, u64),
        reply: &mut Reply<'_>,
    ) -> Result<(), IndexError> {
        if self.len() >= MAX_CURSORS {
            return Err(IndexError::TooManyCursors);
        }
        // It is exact as a number of JavaScript, and 0 means that no rows remain.
        let id = random >> 11 | 1;
        self.0.insert(id, OpenCursor { cursor, expires: u64::MAX });
        self.read(id, None, now, reply)
    }

    pub(crate) fn read(
        &mut self,
        id: u64,
        count: Option<usize>,
        now: u64,
        reply: &mut Reply<'_>,
    ) -> Result<(), IndexError> {
        let open = self.0.get_mut(&id).filter(|open| open.expires >= now);
        let open = open.ok_or(IndexError::UnknownCursor(id))?;
        open.expires = now.saturating_add(open.cursor.max_idle_ms());
        if !open.cursor.read(id, count, reply) {
            self.0.remove(&id);
        }
        Ok(())
    }

    /// Has a cursor freed with the expired ones.
    pub(crate) fn close(&mut self, id: u64, now: u64) -> Result<(), IndexError> {
        let open = self.0.get_mut(&id).filter(|open| open.expires >= now);
        open.ok_or(IndexError::UnknownCursor(id))?.expires = 0;
        Ok(())
    }

    /// Frees the cursors that have expired. Returns when the next one does.
    pub(crate) fn expire(&mut self, now: u64, dropped: &mut LazyFreeQueue) -> Option<u64> {
        for (_, open) in self.0.extract_if(.., |_, open| open.expires < now) {
            dropped.push_derived(open.cursor.footprint(), open.cursor);
        }
        self.0.values().map(|open| open.expires).min()
    }
}
