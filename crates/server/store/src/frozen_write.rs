//! A write whose result is computed on another thread, and then installed in one step.
//!
//! The command's usual handler runs on frozen copies of its keys. The result is valid as long as
//! nothing has changed those keys, which WATCH's counters show. A long read in a transaction runs
//! in the same way.

use crate::command::{Context, Data, Expired, Handler, Request, is_expired};
use crate::effects::Effects;
use crate::events::EventClasses;
use crate::frozen_read::{FrozenRequest, SplicedReply};
use crate::hash::HashRef;
use crate::keyspace::{DbSlot, Keyspace};
use crate::table::EntryRef;
use crate::value::EntryCopy;
use machine::Splice;
use wire::command::{Command, key_positions};
use wire::reply::Protocol;

/// The keys of a write, and how often each had been changed when it was frozen.
pub struct WriteInputs {
    db: u32,
    keys: Vec<(Vec<u8>, u64)>,
    frozen_at: u64,
}

/// A write with everything that its handler needs.
pub struct FrozenWrite {
    request: FrozenRequest,
    keys: Vec<Vec<u8>>,
    effects: Effects,
}

/// The keys after the handler has run, with its reply and its effects.
pub struct ComputedWrite {
    write: FrozenWrite,
    reply: SplicedReply,
}

impl FrozenWrite {
    /// Copies the keys of a request, and watches them until [`WriteInputs::release`]. That deletes
    /// the keys that have expired, and has no other effect.
    pub fn new(
        data: &mut Data<'_>,
        (spec, handler): (&Command, Handler),
        request: &Request<'_>,
        protocol: Protocol,
    ) -> (Self, WriteInputs) {
        let mut keys = Vec::from_iter(
            key_positions(spec, request.args)
                .into_iter()
                .map(|key| request.arg(key.index).to_vec()),
        );
        keys.sort_unstable();
        keys.dedup();
        let mut frozen = FrozenRequest::new(data, handler, request, protocol);
        let mut inputs =
            WriteInputs { db: data.db_slot.db(), keys: Vec::new(), frozen_at: data.now };
        for key in &keys {
            if let Some(entry) = data.peek(data.keyspace.hash(key), key) {
                frozen.add(entry);
            }
            frozen.keyspace.watch(0, key);
            inputs.keys.push((key.clone(), data.keyspace.watch(inputs.db, key)));
        }
        let mut effects = Effects::default();
        // A replica may connect meanwhile, or a client begin to wait for one of the keys.
        effects.record(true);
        effects.set_event_classes(EventClasses::ALL.and(EventClasses::SILENT));
        (FrozenWrite { request: frozen, keys, effects }, inputs)
    }

    /// Runs the handler.
    pub fn run(mut self, expected_len: usize) -> ComputedWrite {
        let (bytes, splices) = self.request.run(&mut self.effects, expected_len);
        ComputedWrite { write: self, reply: SplicedReply::of(bytes, splices) }
    }
}

impl WriteInputs {
    /// Whether the write names this key.
    pub fn has(&self, db: u32, key: &[u8]) -> bool {
        db == self.db && self.keys.binary_search_by(|(own, _)| own[..].cmp(key)).is_ok()
    }

    /// Whether no key has changed, and no key or field has expired, since the write was frozen.
    pub fn are_unchanged(&self, keyspace: &Keyspace, now: u64, expired: Expired) -> bool {
        let is_live = |entry: EntryRef<'_>| {
            let fields = |at| HashRef::of(entry.view(), at).map(HashRef::live_len);
            !is_expired(entry, now, expired)
                && (expired == Expired::Ignore || fields(now) == fields(self.frozen_at))
        };
        self.keys.iter().all(|(key, changes)| {
            keyspace.touched(self.db, key) == *changes
                && keyspace.find(self.db, key).is_none_or(is_live)
        })
    }

    /// Stops watching the keys.
    pub fn release(self, keyspace: &mut Keyspace) {
        for (key, _) in &self.keys {
            keyspace.unwatch(self.db, key);
        }
    }
}

impl ComputedWrite {
    /// Whether the write is propagated as this other command, as ZMPOP is as ZPOPMIN.
    pub fn is_propagated_as(&self, args: &[&[u8]]) -> bool {
        self.write.effects.is_only(args)
    }

    /// Does what the handler would do now. Returns false, and does nothing, if that may differ from
    /// the computed result.
    pub fn install(&mut self, inputs: &WriteInputs, cx: &mut Context<'_>) -> bool {
        let (data, write) = (&mut cx.data, &mut self.write);
        if !inputs.are_unchanged(data.keyspace, data.now, data.expired) {
            return false;
        }
        let computed = &write.request.keyspace;
        for key in &write.keys {
            let hash = computed.hash(key);
            let entry = computed.get(DbSlot::default(), hash, key);
            let mut edit = data.keyspace.edit(data.db_slot, hash, key);
            match entry {
                Some(entry) if computed.touched(0, key) > 0 => EntryCopy::of(entry).put(edit),
                Some(entry) => {
                    edit.entry().into_iter().for_each(|own| own.set_access(entry.access()))
                }
                None => _ = edit.remove(),
            }
        }
        data.effects.append(&mut write.effects, inputs.db);
        data.counters.hits += write.request.counters.hits;
        data.counters.misses += write.request.counters.misses;
        cx.reply.raw(&self.reply.head);
        let at = cx.reply.position();
        cx.splices.extend(self.reply.parts.drain(..).map(|part| Splice { at, ..part }));
        true
    }
}
