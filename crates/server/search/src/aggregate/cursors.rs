//! The open cursors of one index. They exist only in the process that has opened them.

use std::collections::BTreeMap;

use wire::number::parse_u64;
use wire::reply::Reply;

use super::Cursor;
use crate::Error;
use crate::args::Args;

/// Redis has the same limit.
const MAX_CURSORS: usize = 128;

/// Cursors by ID. Times are in milliseconds, on any one clock.
#[derive(Default)]
pub struct Cursors(BTreeMap<u64, OpenCursor>);

struct OpenCursor {
    cursor: Cursor,
    expires: u64,
}

/// The arguments of FT.CURSOR READ or DEL after the index name.
#[derive(Clone, Copy)]
pub struct CursorRequest {
    /// The ID of the cursor.
    pub id: u64,
    count: Option<usize>,
}

impl CursorRequest {
    /// Parses `id [COUNT count]`.
    pub fn parse(args: &[&[u8]]) -> Result<CursorRequest, Error> {
        let syntax = || Error::invalid("ERR syntax error");
        let mut args = Args::new(args);
        let id = args.next().and_then(parse_u64).ok_or_else(syntax)?;
        let count = args.accept("COUNT").then(|| args.count("COUNT").unwrap_or(0));
        if count == Some(0) || args.next().is_some() {
            return Err(syntax());
        }
        Ok(CursorRequest { id, count })
    }
}

impl Cursors {
    /// No cursor is opened while those of all indexes hold this many bytes.
    pub const MAX_TOTAL_BYTES: usize = 256 << 20;

    /// Returns the number of cursors.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether there is no cursor.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Estimates the memory of the unread rows in bytes.
    pub fn footprint(&self) -> usize {
        self.0.values().map(|open| open.cursor.footprint()).sum()
    }

    /// Replies with the first rows, and keeps the rest. A `random` ID is not that of a cursor which
    /// a client has opened before a failover.
    pub fn open(
        &mut self,
        cursor: Cursor,
        (random, now): (u64, u64),
        reply: &mut Reply<'_>,
    ) -> Result<(), Error> {
        if self.len() >= MAX_CURSORS {
            return Err(Error::TooManyCursors);
        }
        // It is exact as a number of JavaScript, and 0 means that no rows remain.
        let id = random >> 11 | 1;
        self.0.insert(id, OpenCursor { cursor, expires: u64::MAX });
        self.read(CursorRequest { id, count: None }, now, reply)
    }

    /// Writes the reply of FT.CURSOR READ.
    pub fn read(
        &mut self,
        CursorRequest { id, count }: CursorRequest,
        now: u64,
        reply: &mut Reply<'_>,
    ) -> Result<(), Error> {
        let open = self.find(id, now)?;
        open.expires = now.saturating_add(open.cursor.max_idle_ms());
        if !open.cursor.read(id, count, reply) {
            self.0.remove(&id);
        }
        Ok(())
    }

    /// Writes the reply of FT.CURSOR DEL. The cursor is freed with the expired ones.
    pub fn close(&mut self, id: u64, now: u64, reply: &mut Reply<'_>) -> Result<(), Error> {
        self.find(id, now)?.expires = 0;
        reply.ok();
        Ok(())
    }

    /// Removes the cursors that have expired. Dropping one can take long.
    pub fn take_expired(&mut self, now: u64) -> impl Iterator<Item = Cursor> {
        self.0.extract_if(.., move |_, open| open.expires < now).map(|(_, open)| open.cursor)
    }

    /// Returns the time after which the next cursor has expired.
    pub fn next_expiry(&self) -> Option<u64> {
        self.0.values().map(|open| open.expires).min()
    }

    fn find(&mut self, id: u64, now: u64) -> Result<&mut OpenCursor, Error> {
        self.0.get_mut(&id).filter(|open| open.expires >= now).ok_or(Error::UnknownCursor(id))
    }
}
