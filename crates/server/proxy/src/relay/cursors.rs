//! The cursors of FT.AGGREGATE in a cluster. The proxy has them, because it merges their rows.

use super::login::Login;
use super::request::Request;
use machine::{Instant, Job, Out, Span};
use search::{Cursor, CursorRequest, Cursors, Error};
use std::collections::BTreeMap;
use wire::command::CommandId;
use wire::reply::Reply;

/// The name of the user that has opened a cursor, and the name by which it has queried the index.
/// No node may be there to check a later request, so no other user can read the cursor.
type Owner = (Option<Vec<u8>>, Vec<u8>);

#[derive(Default)]
pub(crate) struct SearchCursors {
    by_owner: BTreeMap<Owner, Cursors>,
    /// No cursor expires before this time.
    due: Option<Instant>,
}

fn owner(login: &Login, index: &[u8]) -> Owner {
    let user = login.credentials.as_ref().and_then(|credentials| credentials.user.as_deref());
    (user.filter(|user| *user != b"default").map(Vec::from), index.into())
}

fn millis(time: Instant) -> u64 {
    time.since(Instant(0)).as_millis()
}

impl SearchCursors {
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.due
    }

    /// Replies with the first rows, and keeps the rest.
    pub(crate) fn open(
        &mut self,
        (login, index): (&Login, &[u8]),
        (cursor, random): (Cursor, u64),
        now: Instant,
        reply: &mut Reply<'_>,
    ) -> Result<(), Error> {
        if self.by_owner.values().map(Cursors::footprint).sum::<usize>() >= Cursors::MAX_TOTAL_BYTES
        {
            return Err(Error::TooManyCursors);
        }
        self.due = Some(now);
        let cursors = self.by_owner.entry(owner(login, index)).or_default();
        cursors.open(cursor, (random, millis(now)), reply)
    }

    /// FT.CURSOR READ and DEL.
    pub(crate) fn run(
        &mut self,
        Request { spec, args, .. }: Request<'_>,
        login: &Login,
        now: Instant,
        reply: &mut Reply<'_>,
    ) -> Result<(), Error> {
        let request = CursorRequest::parse(&args[3..])?;
        let cursors = self.by_owner.get_mut(&owner(login, args[2]));
        let cursors = cursors.ok_or(Error::UnknownCursor(request.id))?;
        if spec.id == CommandId::FtCursorRead {
            return cursors.read(request, millis(now), reply);
        }
        self.due = Some(now);
        cursors.close(request.id, millis(now), reply)
    }

    /// Frees the cursors that have expired or have been closed, on another thread.
    pub(crate) fn expire(&mut self, now: Instant, out: &mut Out) {
        if self.due.is_none_or(|due| now < due) {
            return;
        }
        let all = self.by_owner.values_mut();
        let expired = Vec::from_iter(all.flat_map(|cursors| cursors.take_expired(millis(now))));
        if !expired.is_empty() {
            out.offload_job(Job::new(move |_| {
                drop(expired);
                Box::new(())
            }));
        }
        self.by_owner.retain(|_, cursors| !cursors.is_empty());
        let next = self.by_owner.values().filter_map(Cursors::next_expiry).min();
        self.due = next.map(|time| Instant(0) + Span::millis(time + 1));
    }
}
