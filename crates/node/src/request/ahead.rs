//! Looking ahead: what is known of requests before they run, and the memory that they will need.
//!
//! Memory is asked for in sweeps over several requests, so that it has time to arrive: what leads
//! to the tables of a cluster's slots, the tables, buckets, entries, members. Nothing here changes
//! anything that can be seen.

use crate::node::Node;
use machine::ConnId;
use store::command::member_of;
use store::keyspace::Place;
use store::table::Hash;
use wire::command::{self, Command};
use wire::request::{BATCH, Batch};
use wire::slot::slot;

/// What is known of a request before it runs.
#[derive(Clone, Copy, Default)]
pub(super) struct Ahead {
    pub(super) row: Option<&'static Command>,
    /// Of its first key; the default if there is none.
    pub(super) hash: Hash,
    pub(super) place: Place,
}

impl Node {
    /// Has memory fetched for connections that have sent one request each. A pipeline looks ahead
    /// by itself. Returns a bit for each input that may take long: a pipeline, and what depends on
    /// more than the request's own size.
    pub(crate) fn expect_requests(&self, inputs: &[(ConnId, &[u8])]) -> u32 {
        if !self.stages.prefetch {
            return !0;
        }
        // Sessions are out of the cache, too: they are looked at side by side.
        let mut databases = [None; BATCH];
        for (db, (conn, _)) in databases.iter_mut().zip(inputs) {
            *db = self.sessions.get(*conn).map(|session| session.db);
        }
        let (mut batch, mut ahead) = (Batch::new(), [Ahead::default(); BATCH]);
        let mut lasting = !0;
        for (input, ((_, bytes), db)) in inputs.iter().zip(databases).enumerate() {
            let Some(db) = db else { continue };
            let at = batch.len();
            if batch.take_single(bytes) {
                ahead[at] = self.look_ahead(db, batch.args(at));
                let brief = ahead[at].row.is_some_and(|row| self.specs[row.id as usize].brief);
                lasting ^= u32::from(brief) << input;
            }
        }
        self.fetch(&batch, &ahead[..batch.len()]);
        lasting
    }

    /// The same for commands of a stream that is repeated here.
    pub(crate) fn expect_stream(&self, batch: &Batch<'_>) {
        let (mut ahead, db) = ([Ahead::default(); BATCH], self.stream.followed_db());
        for (i, ahead) in ahead[..batch.len()].iter_mut().enumerate() {
            let args = batch.args(i);
            if let Some(row) = args.first().and_then(|name| command::lookup(name)) {
                *ahead = self.look_ahead_as(row, db, args);
            }
        }
        self.fetch(batch, &ahead[..batch.len()]);
    }

    /// Finds a request's row, and the place of its first key.
    #[inline]
    pub(super) fn look_ahead(&self, db: u32, args: &[&[u8]]) -> Ahead {
        let renames = &self.config.admission.renames;
        let Some(row) = args.first().and_then(|name| renames.find(name)) else {
            return Ahead::default();
        };
        self.look_ahead_as(row, db, args)
    }

    /// The same for a request whose row is known.
    #[inline]
    pub(super) fn look_ahead_as(&self, row: &'static Command, db: u32, args: &[&[u8]]) -> Ahead {
        let key = match row.first_key {
            0 => self.key_elsewhere(row, args),
            index => args.get(usize::from(index)),
        };
        let Some(key) = key else { return Ahead { row: Some(row), ..Ahead::default() } };
        let slot = if self.clustering.is_some() { slot(key) } else { 0 };
        let place = Place::new(db, slot);
        Ahead { row: Some(row), hash: self.data.keyspace.hash(key), place }
    }

    /// The first key of a command that has it at no fixed place: OBJECT ENCODING, LMPOP, XREAD.
    #[inline]
    fn key_elsewhere<'r, 'a>(&self, row: &Command, args: &'r [&'a [u8]]) -> Option<&'r &'a [u8]> {
        if !row.subcommands.is_empty() {
            let index = command::lookup_sub(row, args.get(1)?)?.first_key;
            return args.get(usize::from(index)).filter(|_| index > 0);
        }
        // Such handlers hash their keys themselves, and only need to be told the slot.
        self.specs[row.id as usize].handler.filter(|_| self.clustering.is_some())?;
        args.get(command::key_positions(row, args).first()?.index)
    }

    /// Has fetched what these requests will look at. Each sweep is short: the processor then waits
    /// for several pieces of memory at once.
    #[inline]
    pub(super) fn fetch(&self, batch: &Batch<'_>, ahead: &[Ahead]) {
        let keyspace = &self.data.keyspace;
        let keyed = || ahead.iter().enumerate().filter(|(_, ahead)| ahead.hash != Hash::default());
        if self.clustering.is_some() {
            keyed().for_each(|(_, ahead)| keyspace.prefetch_slot(ahead.place));
            keyed().for_each(|(_, ahead)| keyspace.prefetch_table(ahead.place));
        }
        keyed().for_each(|(_, ahead)| keyspace.prefetch_bucket(ahead.place, ahead.hash));
        for (i, ahead) in keyed() {
            // A new value is about as long as the old one, and a read one as the last ones.
            let len = batch.args(i).get(2).map_or(self.usual_reply, |value| value.len());
            keyspace.prefetch_entry(ahead.place, ahead.hash, len);
        }
        for (i, ahead) in keyed() {
            let args = batch.args(i);
            if let Some(member) = ahead.row.and_then(|row| member_of(row.id, args)) {
                keyspace.prefetch_member(ahead.place, ahead.hash, args[1], member);
            }
        }
    }
}
