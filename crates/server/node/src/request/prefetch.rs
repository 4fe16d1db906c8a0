//! Looks up requests before they run and prefetches the memory that they will access.
//!
//! Prefetching runs in passes over a batch, so that cache misses overlap: slots, tables, buckets,
//! entries, members. It has no visible effect.

use crate::node::Node;
use machine::ConnId;
use store::command::member_of;
use store::keyspace::DbSlot;
use store::table::Hash;
use wire::command::{self, Command};
use wire::request::{BATCH, Batch};
use wire::slot::slot;

/// The command and first key of a request, looked up before it runs.
#[derive(Clone, Copy, Default)]
pub(super) struct Lookahead {
    pub(super) spec: Option<&'static Command>,
    /// The hash of the first key; the default if there is none.
    pub(super) hash: Hash,
    pub(super) db_slot: DbSlot,
}

impl Node {
    /// Prefetches for connections that have sent one request each; a pipeline does its own. Returns
    /// a bit for each input that may be slow: a pipeline, or a command whose cost is not bounded by
    /// the request's size.
    pub(crate) fn prefetch_requests(&self, inputs: &[(ConnId, &[u8])]) -> u32 {
        // Sessions miss the cache too, so they are loaded in one pass.
        let mut databases = [None; BATCH];
        for (db, (conn, _)) in databases.iter_mut().zip(inputs) {
            *db = self.sessions.get(*conn).map(|session| session.db);
        }
        let (mut batch, mut ahead) = (Batch::new(), [Lookahead::default(); BATCH]);
        let mut lasting = !0;
        for (input, ((_, bytes), db)) in inputs.iter().zip(databases).enumerate() {
            let Some(db) = db else { continue };
            let at = batch.len();
            if batch.take_single(bytes) {
                ahead[at] = self.look_ahead(db, batch.args(at));
                let brief = ahead[at].spec.is_some_and(|spec| self.specs[spec.id as usize].brief);
                lasting ^= u32::from(brief) << input;
            }
        }
        self.prefetch_batch(&batch, &ahead[..batch.len()]);
        lasting
    }

    /// Prefetches for a batch from the replication stream or the AOF.
    pub(crate) fn prefetch_stream(&self, batch: &Batch<'_>) {
        let (mut ahead, db) = ([Lookahead::default(); BATCH], self.stream.applied_db());
        for (i, ahead) in ahead[..batch.len()].iter_mut().enumerate() {
            let args = batch.args(i);
            if let Some(spec) = args.first().and_then(|name| command::lookup(name)) {
                *ahead = self.look_ahead_as(spec, db, args);
            }
        }
        self.prefetch_batch(batch, &ahead[..batch.len()]);
    }

    /// Looks up a request's command, and the hash and slot of its first key.
    #[inline]
    pub(super) fn look_ahead(&self, db: u32, args: &[&[u8]]) -> Lookahead {
        let renames = &self.config.admission.renames;
        let Some(spec) = args.first().and_then(|name| renames.find(name)) else {
            return Lookahead::default();
        };
        self.look_ahead_as(spec, db, args)
    }

    /// Like `look_ahead`, for a request whose command is known.
    #[inline]
    pub(super) fn look_ahead_as(
        &self,
        spec: &'static Command,
        db: u32,
        args: &[&[u8]],
    ) -> Lookahead {
        let key = match spec.first_key {
            0 => self.find_movable_key(spec, args),
            index => args.get(usize::from(index)),
        };
        let Some(key) = key else { return Lookahead { spec: Some(spec), ..Lookahead::default() } };
        let slot = if self.clustering.is_some() { slot(key) } else { 0 };
        let place = DbSlot::new(db, slot);
        Lookahead { spec: Some(spec), hash: self.data.keyspace.hash(key), db_slot: place }
    }

    /// Finds the first key of a command with no fixed key index: OBJECT ENCODING, LMPOP, XREAD.
    #[inline]
    fn find_movable_key<'r, 'a>(
        &self,
        spec: &Command,
        args: &'r [&'a [u8]],
    ) -> Option<&'r &'a [u8]> {
        if !spec.subcommands.is_empty() {
            let index = command::lookup_sub(spec, args.get(1)?)?.first_key;
            return args.get(usize::from(index)).filter(|_| index > 0);
        }
        // Such handlers hash their keys themselves, and need only the slot.
        self.specs[spec.id as usize].handler.filter(|_| self.clustering.is_some())?;
        args.get(command::key_positions(spec, args).first()?.index)
    }

    /// Prefetches what these requests will access. Each pass is short, so that the CPU waits for
    /// several cache misses at once.
    #[inline]
    pub(super) fn prefetch_batch(&self, batch: &Batch<'_>, ahead: &[Lookahead]) {
        let keyspace = &self.data.keyspace;
        let keyed = || ahead.iter().enumerate().filter(|(_, ahead)| ahead.hash != Hash::default());
        if self.clustering.is_some() {
            keyed().for_each(|(_, ahead)| keyspace.prefetch_slot(ahead.db_slot));
            keyed().for_each(|(_, ahead)| keyspace.prefetch_table(ahead.db_slot));
        }
        keyed().for_each(|(_, ahead)| keyspace.prefetch_bucket(ahead.db_slot, ahead.hash));
        for (i, ahead) in keyed() {
            // Guess the entry's size from the new value, or for a read from recent replies.
            let len = batch.args(i).get(2).map_or(self.average_reply_len, |value| value.len());
            keyspace.prefetch_entry(ahead.db_slot, ahead.hash, len);
        }
        for (i, ahead) in keyed() {
            let args = batch.args(i);
            if let Some(member) = ahead.spec.and_then(|spec| member_of(spec.id, args)) {
                keyspace.prefetch_member(ahead.db_slot, ahead.hash, args[1], member);
            }
        }
    }
}
