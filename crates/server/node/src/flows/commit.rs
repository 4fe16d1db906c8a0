//! Propagates every change of the dataset to the replication stream and to key event consumers.
//!
//! Code that modifies keys records the commands to replicate and the key events in
//! [`Effects`](store::effects::Effects), then calls `commit`. That covers client and replicated
//! commands, expiry, eviction and MIGRATE.

use super::notifications::INVALIDATING_EVENTS;
use crate::data::EXPIRY_SHARE;
use crate::node::Node;
use crate::replication_stream::Change;
use authority::access::Operation;
use config::DEFAULT_BACKLOG_SIZE;
use machine::{Now, Out, ProcessMetrics, Span};
use replication::Extension;
use store::effects::EffectsSummary;
use store::events::{Event, EventClasses};
use store::keyspace::Reclaimed;

impl Node {
    /// Propagates the recorded effects. `args` is the request, and `raw` its bytes if it arrived in
    /// one piece.
    #[inline]
    pub(crate) fn commit(&mut self, db: u32, args: &[&[u8]], raw: &[u8]) {
        self.commit_taking(db, args, raw);
    }

    /// Like `commit`, and returns a summary. The effects stay in `data.encoded`.
    #[inline]
    pub(crate) fn commit_taking(&mut self, db: u32, args: &[&[u8]], raw: &[u8]) -> EffectsSummary {
        let taken = self.data.effects.take(&mut self.data.encoded);
        self.data.changes += taken.changes;
        let primary = self.role.is_primary();
        if self.stream.has_backlog() && primary && (taken.verbatim || taken.commands > 0) {
            let effects = &self.data.encoded;
            let shared = &self.data.effects.take_shared();
            let change = Change { db, taken, effects, shared, args, raw };
            match self.config.admission.renames.new_name(args).filter(|_| taken.verbatim) {
                None => self.stream.write(&change),
                Some(name) => self.stream.write_renamed(&change, &name),
            }
            if self.slot_export.is_some() {
                self.forward_to_target(db, taken, args);
            }
        }
        self.data.keyspace.index_new_changes();
        if !self.data.effects.key_events().is_empty() {
            self.dispatch_key_events();
        }
        taken
    }

    /// Dispatches key events to blocked clients, tracking and keyspace notifications.
    #[cold]
    pub(crate) fn dispatch_key_events(&mut self) {
        let mut key_events = std::mem::take(&mut self.data.key_events);
        self.data.effects.take_key_events(&mut key_events);
        for (index, (event, db, key)) in key_events.iter().enumerate() {
            self.blocking.on_key_event(event, db, key);
            if self.tracking.is_on() {
                self.queue_invalidations(event, key);
            }
            if self.files.is_loading() {
                // Subscribers received this event when the write was first executed.
                continue;
            }
            if !self.slot_markers.is_empty() && self.data.keyspace.is_hidden(self.data.slot(key)) {
                // To clients, a key does not change when its slot migrates.
                continue;
            }
            if self.notifies_overwrites() {
                for event in self.data.overwrites.expand(event, db, key, &self.data.keyspace) {
                    self.notify(event, db, key);
                }
            } else {
                self.notify(event, db, key);
            }
            if self.data.effects.records_any(EventClasses::FIELDS) {
                self.notify_fields(event, db, key, &key_events.fields(index));
            }
        }
        self.data.key_events = key_events;
    }

    /// Records only the key events needed by blocked clients, tracking and keyspace notifications.
    pub(crate) fn update_key_event_filter(&mut self) {
        let cached = if self.tracking.is_on() { INVALIDATING_EVENTS } else { EventClasses::NONE };
        let wanted =
            self.blocking.wanted().and(cached).and(self.config.clients.keyspace_events.classes());
        let sources = if self.notifies_overwrites() { EventClasses::CHANGES } else { wanted };
        self.data.effects.set_event_classes(wanted.and(sources));
    }

    /// Runs an active expiry cycle on a primary.
    pub(crate) fn expire(&mut self, units: u32, now: Now, out: &mut Out) {
        if !self.may(Operation::Expire)
            || self.files.is_loading()
            || self.switches.lazy_expiry_only
            || self.is_importing()
            || self.member.held().is_some_and(|held| held.delays_expiry())
        {
            return;
        }
        let mut gone = Vec::new();
        let ticks = out.ticks();
        let cycle =
            self.data.keyspace.expire_cycle(now.wall.millis(), units, |db_slot, key, what| {
                gone.push((db_slot.db(), key.to_vec(), what));
            });
        let start = self.stream.end();
        for (db, key, what) in gone {
            self.record_expiry(db, &key, what);
            self.commit(db, &[], &[]);
        }
        if let Some(held) = self.member.held_mut() {
            held.record_expiry(self.stream.end() - start, self.stream.end());
        }
        let spent = out.ticks().wrapping_sub(ticks);
        self.statistics.expiry.record_cycle(spent, cycle);
        self.statistics.record_latency(
            "expire-cycle",
            spent,
            &self.config.latency,
            now.wall.secs(),
        );
        if cycle.more {
            out.more_work(EXPIRY_SHARE);
        }
    }

    /// Records the effects of removing an expired key, or expired fields of a hash.
    fn record_expiry(&mut self, db: u32, key: &[u8], what: Reclaimed) {
        let (effects, counters) = (&mut self.data.effects, &mut self.data.counters);
        let Reclaimed::Fields { fields, was_emptied } = what else {
            counters.expired += 1;
            effects.notify(Event::EXPIRED, db, key);
            return effects.command(1, &[b"DEL", key]);
        };
        counters.expired_fields += fields.len() as u64;
        let words = [b"HDEL", key].into_iter().chain(fields.iter().map(Vec::as_slice));
        effects.command(fields.len() as u64, &words.collect::<Vec<_>>());
        effects.notify(Event::HEXPIRED, db, key);
        effects.name_fields(Event::HEXPIRED, fields.iter());
        if was_emptied {
            effects.notify(Event::DEL, db, key);
        }
    }

    /// Expires the keys that clients wrote to this writable replica.
    pub(crate) fn expire_local_keys(&mut self, now: Now) {
        if self.role.is_primary() {
            return self.data.local_keys.forget();
        }
        let gone = self.data.local_keys.expire(&mut self.data.keyspace, now.wall.millis());
        for (db, key) in gone {
            self.data.counters.expired += 1;
            self.data.effects.notify(Event::EXPIRED, db, &key);
            self.log_local_removal(db, &key);
            self.commit(db, &[], &[]);
        }
    }
}

/// The replication stream.
impl Node {
    /// Creates the backlog, if there is none, and starts recording effects.
    pub(crate) fn ensure_backlog(&mut self) {
        if self.stream.create_backlog(self.config.repl_backlog_size) {
            self.data.effects.record(true);
        }
    }

    /// At the end of an event-loop iteration, passes its writes to the AOF and the replicas, and
    /// releases the replies that no longer have to wait for them.
    #[inline]
    pub(crate) fn pass_on_writes(&mut self, now: Now, out: &mut Out) {
        self.replicate_replies();
        if self.member.delays_flight(self.stream.end(), now.mono) {
            // This iteration may have brought the acknowledgement for which the writes wait.
            self.release_replies(now, out);
            if self.member.delays_flight(self.stream.end(), now.mono) {
                self.sync_aof(now, out);
                return self.answer_waits(now, out);
            }
        }
        self.write_aof(now, out);
        self.release_replies(now, out);
        self.emit_stream(now, out);
        if let Some(held) = self.member.held_mut() {
            held.on_flight_sent(self.stream.end());
        }
    }

    /// Acknowledges the offset to the primary and feeds the replicas.
    fn emit_stream(&mut self, now: Now, out: &mut Out) {
        self.primary_link.acknowledge(self.ack_offsets(), now.mono, out);
        self.answer_waits(now, out);
        self.stream.emit_messages();
        self.statistics.traffic.repl_output += self.replica_links.feed(&mut self.stream, out);
        self.check_replica_output(out);
    }

    /// On a primary, appends a PING to the replication stream when one is due.
    pub(crate) fn heartbeat(&mut self, now: Now) {
        if !self.pause.stops_stream() && self.role.is_primary() {
            let period = Span::secs(self.config.repl_ping_period);
            self.replica_links.heartbeat(period, &mut self.stream, now.mono);
        }
    }

    /// Sends REPLCONF GETACK to all replicas.
    pub(crate) fn request_acks(&mut self) {
        if !self.pause.is_on() && self.role.is_primary() && !self.member.awaits_first_term() {
            self.stream.append_raw(replication::GETACK);
        }
    }

    /// What the backlog of a deployment's member keeps, so that restarts need no full resync. A
    /// restart takes longer the more data there is, and so does the full resync that this avoids.
    fn backlog_extension(&self) -> Extension {
        if !self.is_member() || self.config.repl_backlog_size < DEFAULT_BACKLOG_SIZE {
            return Extension::default();
        }
        let used = self.memory.counted();
        let backlog = self.stream.backlog().map_or(0, |backlog| backlog.footprint() as u64);
        let resident = self.metrics.memory_resident.saturating_sub(backlog);
        let taken = resident.max(used) + ProcessMetrics::HEADROOM;
        let free = self.metrics.capacity.usable().saturating_sub(taken);
        let copies = self.member.copy_count();
        let awaits_replica = copies as u64 <= self.config.deployment.replicas;
        // After a failover, the replicas and a backup come online one by one. What each of them is
        // sent must not push the offsets of the others out of the backlog.
        let sent_per_join = self.member.reply_table_bytes();
        let wanted = used / 4 + (self.config.deployment.replicas + 2) * sent_per_join as u64;
        Extension { max_len: wanted.min(free / 2), awaits_replica }
    }

    /// Sizes the backlog, and frees it when it has been unused for `repl-backlog-ttl`.
    pub(crate) fn check_backlog(&mut self, now: Now, out: &mut Out) {
        self.stream.extend_backlog(self.backlog_extension(), now.mono);
        let read = self.replica_links.has_readers()
            || self.files.aof().is_enabled()
            || self.slot_export.is_some();
        let wanted = self.role.is_replicating() || read || self.member.is_enrolled();
        let ttl = self.config.repl.backlog_ttl;
        if self.stream.is_backlog_expired(wanted || self.files.is_loading(), ttl, now.mono) {
            self.stream.free_backlog(crate::replication_stream::new_id(&mut self.random));
            self.data.effects.record(false);
            out.log(
                machine::Level::Notice,
                format_args!(
                    "Replication backlog freed after {ttl} seconds without connected replicas."
                ),
            );
        }
    }
}
